//! `bench usage`: a node with many clients that have a full history.
//!
//! It measures the memory of a metered counter, the CPU time of a start, the time of a month's export,
//! and the latency of a steady caller while exports or backups run without a pause.

mod backup;
mod fill;
mod plans;

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Parser;
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;
use tollgate_telemetry::time_format::rfc3339;
use tollgate_tests::tollgate::Tollgate;

use crate::load::clock::Stopwatch;
use crate::load::report::{Report, Row};
use crate::load::usage;
use crate::neighbours::honest;

const SECTIONS: &str = "limits:
  monthly: {by: [client], limit: 100000000, window: month, metered: true}
counter_store: {max_durable_counters: 10000000}";

/// Calls of the steady caller a second.
const RATE: u64 = 1_000;

/// Measures the costs of many clients with a full usage history.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Clients that the node has; may be repeated.
    #[arg(long, default_values_t = [100_000, 1_000_000])]
    clients: Vec<u64>,
    /// Seconds of each reading of the latency.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Measure clients with ten expiring top-ups or ten values each instead.
    #[arg(long)]
    plans: bool,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    for &clients in &arguments.clients {
        eprintln!("a node with {clients} clients");
        if arguments.plans {
            plans::measure(clients, report).await?;
            continue;
        }
        let row = report.row("clients with a full history", &[("clients", &clients.to_string())]);
        let node = Tollgate::builder().workers(1).node("data_dir: data").sections(SECTIONS);
        let mut node = node.limits("honest.yaml", honest::LIMITS).start().await?;
        let empty = usage::private_bytes(node.process().pid())?;
        node.stop().await?;
        fill::counters(&node.config_file(), clients)?;
        node.start_again().await?;
        let grown = usage::private_bytes(node.process().pid())?.saturating_sub(empty);
        row.median("bytes a counter", grown as f64 / clients as f64);
        node.stop().await?;
        fill::records(&node.dir().join("data"), clients).await?;
        node.start_again().await?;
        node.kill()?;
        node.start_again().await?;
        let pid = node.process().pid();
        row.median("start CPU s", usage::cpu_time(pid)?.as_secs_f64());
        let time = Duration::from_secs(arguments.seconds);
        export(&node, clients, time, row).await?;
        row.median("node MiB", usage::resident_mib(&[pid])?);
        let count = clients.to_string();
        let labels = |ledger| [("clients", count.as_str()), ("ledger", ledger)];
        let file = backup::of_node(&node, time, report.row("backups", &labels("one node"))).await?;
        node.kill()?;
        backup::of_cluster(&file, time, report.row("backups", &labels("three nodes"))).await?;
    }
    Ok(())
}

async fn export(
    node: &Tollgate,
    clients: u64,
    time: Duration,
    row: &mut Row,
) -> anyhow::Result<()> {
    let client = node.rls().await?;
    // The journal is compacted after a start.
    honest::run(&client, RATE, time / 2).await?;
    let alone = honest::run(&client, RATE, time).await?.latency_ms(0.99);
    let (mut command, month) = (node.command_line()?, rfc3339(SystemClock::start().wall()));
    command
        .args(["usage", "-o", "csv", "--period", &month[.."2026-11".len()]])
        .stderr(Stdio::inherit());
    let is_over = Arc::new(AtomicBool::new(false));
    let until = Arc::clone(&is_over);
    let exports = tokio::task::spawn_blocking(move || {
        let mut seconds = Vec::new();
        while !until.load(Ordering::Relaxed) {
            let (stopwatch, csv) = (Stopwatch::start(), command.output()?.stdout);
            seconds.push(stopwatch.elapsed().as_secs_f64());
            let rows = csv.split(|byte| *byte == b'\n').count() as u64;
            ensure!(rows == clients + 2, "the export has {rows} lines");
        }
        Ok(seconds)
    });
    let beside = honest::run(&client, RATE, time).await?.latency_ms(0.99);
    is_over.store(true, Ordering::Relaxed);
    let slowest = exports.await??.into_iter().reduce(f64::max).context("no export ran")?;
    row.median("slowest export s", slowest)
        .median("p99 ms alone", alone)
        .median("p99 ms in exports", beside);
    Ok(())
}
