//! `bench neighbours`: a caller's latency next to a noisy neighbour.
//!
//! The node's one worker has a core for itself and serves all with it; the callers have the others,
//! where the honest one goes first. So what the figures differ by is how the node shares its time.
//! Where cores cannot be kept apart, the report says so. The driver ends with an error if calls
//! failed, or if a greedy caller made others wait too long.

mod affinity;
pub(crate) mod floods;
pub(crate) mod honest;
pub(crate) mod listeners;
mod reading;
mod refusals;

use std::process::Command;

use anyhow::Context as _;
use clap::{Parser, ValueEnum};
use tollgate_tests::flood::Kind;
use tollgate_tests::process::Process;
use tollgate_tests::wait::{self, Probe};

use self::reading::Reading;
use crate::load::outcome::Outcome;
use crate::load::process::START_TIME_MAX;
use crate::load::report::{Report, Row};

/// Measures what a steady caller waits at a node beside a greedy one, and what a refusal costs.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Seconds of each reading.
    #[arg(long, default_value = "10", value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Calls of the honest caller a second.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    rate: u64,
    /// The parts to run.
    #[arg(long, value_enum, default_values = ["refusals", "listeners", "floods"])]
    part: Vec<Part>,
    /// The floods to run, such as `GzipBombs`; all by default.
    #[arg(long, value_parser = floods::parse_kind)]
    flood: Vec<Kind>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// The cost of refusing a request at the edge.
    Refusals,
    /// A rate-limit caller, beside one that loads every listener.
    Listeners,
    /// A customer at the edge, beside each flood.
    Floods,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    for part in &arguments.part {
        affinity::reset();
        match part {
            Part::Refusals => refusals::measure(report).await?,
            Part::Listeners => listeners::measure(arguments, report).await?,
            Part::Floods => floods::measure(arguments, report).await?,
        }
    }
    Ok(())
}

/// Adds the honest caller's figures to a row.
fn record(outcome: &Outcome, row: &mut Row) -> Reading {
    let failed = outcome.failed + outcome.over + outcome.other;
    let p50_ms = outcome.latency_ms(0.5);
    let p99_ms = outcome.latency_ms(0.99);
    row.median("calls", (outcome.ok + failed) as f64).median("failed", failed as f64);
    row.median("p50 ms", p50_ms).median("p99 ms", p99_ms).median("max ms", outcome.latency_ms(1.0));
    Reading { failed, first_failure: outcome.first_failure.clone(), p50_ms, p99_ms }
}

/// Starts this program in a greedy role, and waits for its first line.
async fn spawn_at_lowest_priority(role: &str, arguments: &[String]) -> anyhow::Result<Process> {
    let built = std::env::current_exe().context("the path of this program")?;
    let mut command = Command::new("nice");
    // The lowest priority, whatever this process has.
    command.args(["-n", "39"]).arg(built).arg(role).args(arguments);
    let greedy = Process::start("the greedy caller", &mut command)?;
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
