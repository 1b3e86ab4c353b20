//! The memory of `tollgate backup`, and the latency of a steady caller while backups run.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::memory_usage::peak_bytes;
use tollgate_tests::tollgate::Tollgate;

use crate::load::clock::Stopwatch;
use crate::load::report::Row;
use crate::neighbours::honest;

const MIB: f64 = (1 << 20) as f64;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn measure(node: &Tollgate, time: Duration, row: &mut Row) -> anyhow::Result<()> {
    let file = node.dir().join("backup");
    let mut backup = node.command_line()?;
    backup.arg("backup").arg(&file);
    let mut verify = node.command_line()?;
    verify.args(["backup", "--verify"]).arg(&file);
    let is_over = Arc::new(AtomicBool::new(false));
    let until = Arc::clone(&is_over);
    let backups = tokio::task::spawn_blocking(move || {
        let (mut seconds, mut peak) = (0.0_f64, 0);
        while !until.load(Ordering::Relaxed) {
            drop(fs::remove_file(&file));
            let stopwatch = Stopwatch::start();
            peak = peak.max(peak_of(&mut backup)?);
            seconds = seconds.max(stopwatch.elapsed().as_secs_f64());
        }
        anyhow::Ok((seconds, peak.max(peak_of(&mut verify)?), fs::metadata(&file)?.len()))
    });
    let beside = honest::run(node, super::RATE, time).await;
    is_over.store(true, Ordering::Relaxed);
    let (seconds, peak, bytes) = backups.await??;
    row.median("slowest backup s", seconds)
        .median("p99 ms in backups", beside?.latency_ms(0.99))
        .median("backup MiB", bytes as f64 / MIB)
        .median("backup command MiB", peak as f64 / MIB);
    Ok(())
}

/// Runs a command, and returns its most resident bytes.
fn peak_of(command: &mut Command) -> anyhow::Result<u64> {
    let mut child = command.stdout(Stdio::null()).spawn()?;
    let mut peak = 0;
    while child.try_wait()?.is_none() {
        peak = peak_bytes(child.id()).unwrap_or(peak);
        std::thread::sleep(POLL_INTERVAL); // tidy: bounded poll
    }
    ensure!(child.wait()?.success(), "{command:?} failed");
    Ok(peak)
}
