//! A rate-limit caller's latency: first alone, then beside a [greedy one](greedy_client) on every
//! listener.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{bail, ensure};
use tollgate_tests::greedy_client::{self, GreedyClient, Intensity, Listeners};
use tollgate_tests::tollgate::Tollgate;

use super::affinity::CpuAffinity;
use super::reading::{self, Reading};
use super::{Arguments, honest, spawn_at_lowest_priority};
use crate::load::report::{Report, Row};
use crate::load::usage;

const TITLE: &str = "the honest caller";

/// The greedy caller's connections: active ones per activity, and idle ones per listener. The
/// latter are more than a client opens by accident, and fewer than the file limit.
const GREEDY_LOAD: Intensity = Intensity { callers: 6, silent: 200 };

/// How often the greedy caller reports its answers.
const REPORT_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let node = Tollgate::builder().workers(1).edge("").limits("honest.yaml", honest::LIMITS);
    let mut node = node.sections(greedy_client::SECTION).start().await?;
    let mut pids = vec![node.process().pid(), std::process::id()];
    report.note(CpuAffinity::assign(pids[0], "core-").to_string());
    let time = Duration::from_secs(arguments.seconds);
    // Connections, buckets and caches are there before anything counts.
    honest::run(&node.rls().await?, arguments.rate, Duration::from_secs(1)).await?;
    eprintln!("alone, {time:?}");
    let row = report.row(TITLE, &[("case", "alone")]);
    let alone = sample(&node, &pids, arguments.rate, time, row).await?;
    let listeners = [node.decide_addr(), node.http_addr(), node.admin_addr(), node.edge_addr()?];
    let listeners = listeners.map(|listener| listener.to_string());
    let mut greedy = spawn_at_lowest_priority("greedy", &listeners).await?;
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
    let reading = super::record(&outcome, row);
    let shares = reading::cpu_shares(&cpu, outcome.elapsed);
    for (heading, share) in ["node cores", "honest cores", "greedy cores"].iter().zip(shares) {
        row.median(heading, share);
    }
    Ok(reading)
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
