//! `bench neighbours`: a caller's latency next to a noisy neighbour.
//!
//! An honest caller calls at a steady rate, first alone, then beside a greedy one on every listener
//! ([`greedy_client`]). The node's one worker has a core for itself and serves all with it; the
//! callers have the others, where the honest one goes first. So what the two figures differ by is
//! how the node shares its time. Where cores cannot be kept apart, the table says so. It ends with
//! an error if calls failed, or if the greedy caller made others wait too long.

mod affinity;
pub(crate) mod honest;
mod reading;

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Parser;
use tollgate_tests::greedy_client::{self, GreedyClient, Intensity, Listeners};
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use self::affinity::CpuAffinity;
use self::reading::Reading;
use crate::load::process::START_TIME_MAX;
use crate::load::report::{Report, Row};
use crate::load::usage;

const TITLE: &str = "the honest caller";

/// The greedy caller's connections: active ones per activity, and idle ones per listener. The
/// latter are more than a client opens by accident, and fewer than the file limit.
const GREEDY_LOAD: Intensity = Intensity { callers: 6, silent: 200 };

/// How often the greedy caller reports its answers.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// Measures what a steady caller waits at a node, alone and beside a greedy one.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Seconds of each of the two readings.
    #[arg(long, default_value = "60", value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Calls of the honest caller a second.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    rate: u64,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let node = Tollgate::builder().workers(1).edge("").limits("honest.yaml", honest::LIMITS);
    let mut node = node.sections(greedy_client::SECTION).start().await?;
    let mut pids = vec![node.process().pid(), std::process::id()];
    report.note(CpuAffinity::assign(pids[0]).to_string());
    let time = Duration::from_secs(arguments.seconds);
    // Connections, buckets and caches are there before anything counts.
    honest::run(&node.rls().await?, arguments.rate, Duration::from_secs(1)).await?;
    eprintln!("alone, {time:?}");
    let row = report.row(TITLE, &[("case", "alone")]);
    let alone = sample(&node, &pids, arguments.rate, time, row).await?;
    let mut greedy = spawn_greedy(&node).await?;
    eprintln!("beside a greedy caller, {time:?}");
    pids.push(greedy.pid());
    let row = report.row(TITLE, &[("case", "beside a greedy one")]);
    let beside = sample(&node, &pids, arguments.rate, time, row).await?;
    ensure!(greedy.exited()?.is_none(), "the greedy caller ended\n{}", greedy.log_tail());
    report.note(format!("the greedy caller was answered: {}", greedy.stdout().last(1).concat()));
    let [p50, p99] = reading::ratios(&alone, &beside);
    report.row("beside a greedy one ÷ alone", &[]).median("p50", p50).median("p99", p99);
    reading::check(&alone, &beside)
}

/// `pids` are those of the node, this process and the greedy caller, if it runs.
async fn sample(
    node: &Tollgate,
    pids: &[u32],
    rate: u64,
    time: Duration,
    row: &mut Row,
) -> anyhow::Result<Reading> {
    let client = node.rls().await?;
    let (outcome, cpu) = usage::cpu_during(pids, honest::run(&client, rate, time)).await?;
    let failed = outcome.failed + outcome.over + outcome.other;
    let [p50_ms, p99_ms, max_ms] = [0.5, 0.99, 1.0].map(|quantile| outcome.latency_ms(quantile));
    row.median("calls", (outcome.ok + failed) as f64).median("failed", failed as f64);
    row.median("p50 ms", p50_ms).median("p99 ms", p99_ms).median("max ms", max_ms);
    let shares = reading::cpu_shares(&cpu, outcome.elapsed);
    for (heading, share) in ["node cores", "honest cores", "greedy cores"].iter().zip(shares) {
        row.median(heading, share);
    }
    Ok(Reading { failed, first_failure: outcome.first_failure, p50_ms, p99_ms })
}

/// Starts the greedy caller as a lower-priority process.
async fn spawn_greedy(node: &Tollgate) -> anyhow::Result<Process> {
    let built = std::env::current_exe().context("the path of this program")?;
    let listeners = [node.decide_addr(), node.http_addr(), node.admin_addr(), node.edge_addr()?];
    let mut command = Command::new("nice");
    // The lowest priority, whatever this process has.
    command.args(["-n", "39"]).arg(built).arg("greedy");
    command.args(listeners.map(|listener| listener.to_string()));
    let greedy = Process::start("the greedy caller", &mut command)?;
    // It is running once it reports responses.
    wait::until("a greedy caller", START_TIME_MAX, async || {
        if greedy.stdout().all().is_empty() {
            Probe::NotYet(greedy.log_tail())
        } else {
            Probe::Ready(())
        }
    })
    .await?;
    Ok(greedy)
}

/// Loads the listeners decide, http, admin and edge until the process is killed.
pub(crate) async fn run_greedy(listeners: &[SocketAddr]) -> anyhow::Result<()> {
    let [decide, http, admin, edge] = *listeners else { bail!("`greedy` takes four listeners") };
    let greedy = GreedyClient::start(Listeners { decide, http, admin, edge }, GREEDY_LOAD)?;
    let mut pace = tokio::time::interval(REPORT_EVERY);
    pace.tick().await;
    loop {
        pace.tick().await;
        let responses = greedy.completed().map(|(kind, count)| format!("{kind:?} {count}"));
        println!("{}", responses.join(", "));
    }
}
