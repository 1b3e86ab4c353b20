//! `bench client`: what a decision costs through the client crate, on both sides of the wire.
//!
//! One Tollgate runs as a child process on loopback; the client is this process, on one thread. The
//! baseline in each round is the rate-limit protocol, called through `tonic` as the client crate
//! calls the native one: what is above it is the price of the decision API and of the crate.

mod cases;

use std::num::{NonZeroU32, NonZeroUsize};

use anyhow::ensure;
use clap::Parser;
use clap::builder::PossibleValuesParser;

use self::cases::{Case, LIMIT, Load};
use crate::load::clock::Stopwatch;
use crate::load::node::{Binary, DECIDE, NodeSpec};
use crate::load::report::Report;
use crate::load::runner::{in_turn, is_selected, rounds};
use crate::load::usage;

/// Keys that the checks are spread over.
pub(crate) const KEYS: u64 = 1_000;

/// Measures decisions through the client crate: calls, batches of 100, and a stream.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Readings of each case.
    #[arg(long, default_value = "7")]
    rounds: NonZeroU32,
    /// Decisions of each reading.
    #[arg(long, default_value = "200000")]
    decisions: NonZeroU32,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(Case::NAMES))]
    cases: Vec<String>,
    #[command(flatten)]
    binary: Binary,
    /// Threads of the node that serve.
    #[arg(long, default_value = "1")]
    workers: NonZeroUsize,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let decisions = u64::from(arguments.decisions.get());
    report.note(format!("{} rounds of {decisions} decisions", arguments.rounds));
    let limits = format!("limits: {{{LIMIT}: {{by: [client], limit: 1000000000, window: 365d}}}}");
    let node = NodeSpec::new(arguments.workers, DECIDE, &limits).start(&arguments.binary.path)?;
    let mut loads = Vec::new();
    for case in Case::ALL.into_iter().filter(|case| is_selected(&arguments.cases, case.name())) {
        let load = Load::connect(case, node.address()).await?;
        load.run(decisions / 10).await?;
        loads.push((case, load));
    }
    for round in rounds("client", arguments.rounds) {
        let read = async |(_, load): &(Case, Load)| sample(load, node.pid(), decisions).await;
        let readings = in_turn(round, &loads, read).await?;
        let baseline = loads.iter().position(|(case, _)| *case == Case::Rls).map(|at| readings[at]);
        for ((case, _), reading) in loads.iter().zip(readings) {
            let row = report.row("transports", &[("case", case.name())]);
            row.median("callers", case.concurrency() as f64)
                .median("decisions/s", reading.per_second)
                .median("client CPU µs", reading.client_us)
                .median("server CPU µs", reading.server_us);
            if let Some(baseline) = baseline {
                row.median("client ÷ rls", reading.client_us / baseline.client_us);
                row.median("server ÷ rls", reading.server_us / baseline.server_us);
            }
        }
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Reading {
    per_second: f64,
    client_us: f64,
    server_us: f64,
}

async fn sample(load: &Load, node: u32, decisions: u64) -> anyhow::Result<Reading> {
    let run = async {
        let stopwatch = Stopwatch::start();
        Ok((load.run(decisions).await?, stopwatch.elapsed()))
    };
    let ((completed, elapsed), cpu) = usage::cpu_during(&[std::process::id(), node], run).await?;
    ensure!(completed >= decisions, "{completed} of {decisions} decisions");
    let [client_us, server_us] = [cpu[0], cpu[1]].map(|cpu| cpu * 1e6 / completed as f64);
    Ok(Reading { per_second: completed as f64 / elapsed.as_secs_f64(), client_us, server_us })
}
