//! `bench cluster`: the cost of a decision on three nodes, compared with a single node.
//!
//! All nodes run as child processes on loopback, in one run, interleaved.

mod bench;
mod cases;
mod clients;
mod figures;
mod flood;
mod measurement;
pub(crate) mod nodes;
pub(crate) mod round;
pub(crate) mod status;
mod tenants;

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::builder::PossibleValuesParser;
use clap::{Parser, ValueEnum as _};

use self::bench::Bench;
use self::cases::CASES;
use self::figures::TARGETS;
use self::nodes::{GROUPS, Nodes};
use self::round::Lineup;
use self::round::service::Load;
use self::round::stores::Others;
use crate::load::node::Binary;
use crate::load::report::Report;
use crate::load::runner::{self, in_turn, is_selected, seconds};

/// Measures decisions of a cluster of three nodes beside those of a single one.
///
/// Every case goes to three targets: a node that is no member (single), the leader of the client's
/// group (leaders), and all nodes alike. Each is measured at full load and then at half of the rate
/// that it reached, where latency counts from when a call was due.
///
/// Cases: `rls` uses the rate-limit protocol, and `stream` CheckStream of the decision API. A
/// decision charges one limit, or four atomically (client, route, address, global), for one of
/// 100,000 clients or (`hot`) always the same one. `flood` counts the log entries that the denials
/// of one client cause.
///
/// `round` measures light loads too, beside each `durability`, a bare Raft group, and Redis with
/// two replicas (redis-server on PATH, or TOLLGATE_REDIS). It counts allocations if `perf` may trace.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Readings of each case and target.
    #[arg(long, default_value = "5")]
    rounds: NonZeroU32,
    /// Seconds of each reading.
    #[arg(long, default_value = "0.4", value_parser = seconds)]
    seconds: Duration,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(names()))]
    cases: Vec<String>,
    #[command(flatten)]
    binary: Binary,
    /// Threads of each node that serve.
    #[arg(long, default_value = "1")]
    workers: NonZeroUsize,
    /// The value of `cluster.groups`.
    #[arg(long, default_value_t = GROUPS)]
    groups: usize,
    /// Only this load of the case `round`; may be repeated.
    #[arg(long = "load", default_values_t = Load::value_variants().to_vec())]
    loads: Vec<Load>,
    /// Another binary for the case `round`, instead of the other stores; may be repeated.
    #[arg(long, value_name = "BINARY")]
    against: Vec<PathBuf>,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let Arguments { rounds, seconds, workers, groups, .. } = *arguments;
    report.note(format!(
        "{rounds} rounds of {seconds:?} at each load; {workers} worker(s) a node; {groups} group(s)"
    ));
    if is_selected(&arguments.cases, round::NAME) {
        measure_round(arguments, report).await?;
    } else if !arguments.against.is_empty() || arguments.loads != Load::value_variants() {
        anyhow::bail!("`--load` and `--against` need the case `round`; add `--case round`");
    }
    if arguments.cases == [round::NAME] {
        return Ok(());
    }
    let nodes = Nodes::start(&arguments.binary.path, workers, groups, cases::LIMITS).await?;
    let mut bench = Bench::new(nodes).await?;
    let cases = || CASES.iter().filter(|case| is_selected(&arguments.cases, case.name));
    for case in cases() {
        bench.prepare(case).await?;
    }
    for round in runner::rounds("cluster", rounds) {
        for case in cases() {
            let readings = in_turn(round, &TARGETS, async |&(name, target)| {
                bench.sample(case, target, round, seconds).await.context(name)
            });
            figures::record(case, &readings.await.context(case.name)?, report);
        }
        if is_selected(&arguments.cases, flood::NAME) {
            for times in flood::TIMES {
                flood::run(&bench, round, times, report).await?;
            }
        }
    }
    Ok(())
}

async fn measure_round(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let Arguments { rounds, seconds, workers, groups, .. } = *arguments;
    let (mut lineup, mut others) = (Lineup::default(), None);
    lineup.add_nodes("Tollgate", &arguments.binary.path, workers, groups).await?;
    for binary in &arguments.against {
        lineup.add_nodes(&binary.display().to_string(), binary, workers, groups).await?;
    }
    if arguments.against.is_empty() {
        lineup.add_other_durabilities(&arguments.binary.path, workers, groups).await?;
        lineup.services.append(&mut others.insert(Others::start(report).await?).services);
    }
    lineup.measure(&arguments.loads, rounds, seconds, report).await
}

fn names() -> impl Iterator<Item = &'static str> {
    CASES.into_iter().map(|case| case.name).chain([flood::NAME, round::NAME])
}
