//! `bench failover`: how long a cluster is unavailable on node loss or leadership transfer, and how
//! long a rejoin takes.
//!
//! Three nodes run as child processes on loopback. Callers on the surviving nodes send sequential
//! requests for decisions of one group; the time without decisions is the longest time between two
//! answers. It prints a table, or with `--json` one object on standard output.

mod gap;
mod rejoin;

use std::num::NonZeroU32;
use std::time::Duration;

use anyhow::bail;
use clap::Parser;
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};
use tollgate_benches::machine::Machine;
use tollgate_tests::cluster::Cluster;

use self::gap::{Event, Gaps};
use self::rejoin::RejoinTimes;

/// A run that takes longer has gone wrong.
const TIME_MAX: Duration = Duration::from_secs(1_800);

const LIMITS: &str = "domain: unused\ndescriptors: [{key: unused}]\n";

const SECTIONS: &str = "ledger: {keys_max: 4000000, bytes_max: 1GiB}\n\
                        limits: {many: {by: [client], limit: 1000000000, window: 365d}}";

/// Measures the time without decisions when a leader is killed, a group is handed on, and a follower is
/// killed; and how long a node takes to be a member again, by the keys that the cluster has.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// How often each thing happens.
    #[arg(long, default_value = "20")]
    rounds: NonZeroU32,
    /// Keys that the cluster has when a node comes back; may be repeated. Default: 0, 100000, 1000000.
    #[arg(long = "keys")]
    keys: Vec<u64>,
    /// What counters outlast: memory, os or disk.
    #[arg(long, default_value = "memory", value_parser = ["memory", "os", "disk"])]
    durability: String,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    machine: Machine,
    durability: String,
    without_decisions: Vec<Gaps>,
    rejoined: Vec<RejoinTimes>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    // Whichever comes first, leaving here ends the nodes.
    let report = tokio::select! {
        report = measure(arguments) => report?,
        () = tokio::time::sleep(TIME_MAX) => bail!("not done after {TIME_MAX:?}"),
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminated.recv() => bail!("terminated"),
    };
    let table = table(&report);
    if arguments.json {
        eprint!("{table}");
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{table}");
    }
    Ok(())
}

async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    let machine = Machine::read();
    let keys = match &arguments.keys[..] {
        [] => vec![0, 100_000, 1_000_000],
        keys => keys.to_vec(),
    };
    let durability = &arguments.durability;
    let settings = match durability.as_str() {
        "memory" => String::new(),
        durable => format!("  durability: {durable}\n  data_dir: data\n"),
    };
    let start = || Cluster::start_with(&settings, LIMITS, SECTIONS);
    let mut cluster = start().await?;
    let mut without_decisions = Vec::new();
    for event in Event::ALL {
        eprintln!("{}: {} times", event.description(), arguments.rounds);
        without_decisions.push(gap::measure(&mut cluster, event, arguments.rounds.get()).await?);
    }
    drop(cluster);
    let mut rejoined = Vec::new();
    for keys in keys {
        eprintln!("a node comes back to {keys} keys");
        rejoined.push(rejoin::measure(&mut start().await?, keys).await?);
    }
    Ok(Report { machine, durability: durability.clone(), without_decisions, rejoined })
}

fn table(report: &Report) -> String {
    let mut text = format!("{}\ncounters: {}\n\n", report.machine, report.durability);
    text.push_str("time without decisions, ms        n     p50     p99     max  calls failed\n");
    for Gaps { event, rounds, p50, p99, max, failed } in &report.without_decisions {
        let event = event.description();
        text.push_str(&format!(
            "{event:<30} {rounds:>4} {p50:>7.1} {p99:>7.1} {max:>7.1} {failed:>13}\n"
        ));
    }
    text.push_str("\na killed node comes back      n  ready after, s (median, max)\n");
    for RejoinTimes { keys, rounds, median, max } in &report.rejoined {
        text.push_str(&format!("{keys:>9} keys          {rounds:>4}  {median:>14.2} {max:>8.2}\n"));
    }
    text
}
