//! The memory of `tollgate backup`, and the latency of a steady caller while backups run: on a single
//! node, and on a cluster that is restored from its backup.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::memory_usage::peak_bytes;
use tollgate_tests::tollgate::Tollgate;

use super::{RATE, SECTIONS};
use crate::load::clock::Stopwatch;
use crate::load::report::Row;
use crate::load::usage::mib;
use crate::neighbours::honest::{self, Client};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Measures a single node's backups, and returns the last one.
pub(super) async fn of_node(
    node: &Tollgate,
    time: Duration,
    row: &mut Row,
) -> anyhow::Result<PathBuf> {
    let file = node.dir().join("backup");
    measure(|| node.command_line(), &node.rls().await?, &file, time, row).await?;
    Ok(file)
}

/// Restores `backup` into three members, and measures the backups of the one that the caller uses.
pub(super) async fn of_cluster(backup: &Path, time: Duration, row: &mut Row) -> anyhow::Result<()> {
    let keys = "  durability: os\n  data_dir: data\n";
    let mut cluster = Cluster::start_with(keys, honest::LIMITS, SECTIONS).await?;
    for name in NAMES {
        cluster.kill(name)?;
    }
    fs::remove_dir_all(cluster.dir().join("data"))?;
    let stopwatch = Stopwatch::start();
    for name in NAMES {
        let process = match name {
            "a" => cluster.launch_recovered(name, backup)?,
            _ => cluster.launch(name)?,
        };
        // This takes longer than the harness waits.
        cluster.run_json(name, &["status", "--wait", "--timeout", "10m"])?;
        cluster.rejoin(name, process).await?;
    }
    row.median("restore s", stopwatch.elapsed().as_secs_f64());
    let (client, file) = (cluster.node("b")?.rls().await?, cluster.dir().join("backup"));
    measure(|| cluster.command_line("b"), &client, &file, time, row).await
}

async fn measure(
    command_line: impl Fn() -> anyhow::Result<Command>,
    client: &Client,
    file: &Path,
    time: Duration,
    row: &mut Row,
) -> anyhow::Result<()> {
    let mut backup = command_line()?;
    backup.arg("backup").arg(file);
    let stopwatch = Stopwatch::start();
    let mut peak = peak_of(&mut backup)?;
    let duration = stopwatch.elapsed();
    peak = peak.max(peak_of(command_line()?.args(["backup", "--verify"]).arg(file))?);
    // The readings cover every part of a backup.
    let time = time.max(duration * 2);
    let alone = honest::run(client, RATE, time).await?.latency_ms(0.99);
    let is_over = Arc::new(AtomicBool::new(false));
    let (until, path) = (Arc::clone(&is_over), file.to_owned());
    let backups = tokio::task::spawn_blocking(move || {
        while !until.load(Ordering::Relaxed) {
            fs::remove_file(&path)?;
            peak = peak.max(peak_of(&mut backup)?);
        }
        anyhow::Ok(peak)
    });
    let beside = honest::run(client, RATE, time).await;
    is_over.store(true, Ordering::Relaxed);
    let peak = backups.await??;
    row.median("backup s", duration.as_secs_f64())
        .median("file MiB", mib(fs::metadata(file)?.len()))
        .median("command MiB", mib(peak))
        .median("p99 ms alone", alone)
        .median("p99 ms in backups", beside?.latency_ms(0.99));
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
