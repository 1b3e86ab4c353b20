//! `bench rls`: what a rate-limit decision costs, as a multiple of a server that decides nothing.
//!
//! Both servers run as child processes on loopback, in one run, interleaved. It prints a table,
//! or with `--json` one object on standard output and the table on standard error. It does not
//! keep results and does not say whether they are good.

mod balance;
mod cases;
mod dashboards;
mod in_process;
mod memory;
mod paired;
mod report;
mod rounds;
mod servers;

use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Parser;
use clap::builder::PossibleValuesParser;
use tollgate_benches::machine::Machine;
use tollgate_benches::{pair, run, settings};

use self::cases::{Case, NAMES};
use self::report::Report;
use self::servers::Launcher;

/// Balance needs at least two cores.
const CORES_MIN: NonZeroUsize = NonZeroUsize::MIN.saturating_add(1);

/// Measures rate-limit decisions of Tollgate beside those of a server that decides nothing.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    extent: settings::Options,
    #[command(flatten)]
    pair: pair::Options,
    /// Measure only what this many open dashboards cost, at 1,000 decisions a second: beside the same
    /// binary without any, or beside `--against`.
    #[arg(long, value_name = "NUMBER", conflicts_with = "instructions")]
    dashboards: Option<usize>,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(names()))]
    cases: Vec<String>,
    /// Tollgate; default: the one built beside this program.
    #[arg(long, value_name = "PATH")]
    server_bin: Option<PathBuf>,
    /// The server that decides nothing; default: the one built beside this program.
    #[arg(long, value_name = "PATH")]
    floor_bin: Option<PathBuf>,
    /// Seconds after which the whole run fails.
    #[arg(long, default_value = "900", value_name = "SECONDS")]
    timeout: NonZeroU64,
}

// One thread: the driver is one core's load, whatever the machine.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let time_max = Duration::from_secs(arguments.timeout.get());
    if let Some(count) = arguments.dashboards {
        return run::run(dashboards::measure(arguments, count), time_max, arguments.json).await;
    }
    if arguments.pair.against.is_some() {
        return run::run(paired::measure(arguments), time_max, arguments.json).await;
    }
    run::run(measure(arguments), time_max, arguments.json).await
}

async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    // Read first: afterwards the load average reflects this run itself.
    let machine = Machine::read();
    let extent = arguments.extent.settings();
    let (floor, tollgate) = (arguments.floor_bin.as_deref(), arguments.server_bin.as_deref());
    let launcher = Launcher::new(floor, tollgate, arguments.extent.workers)?;
    let mut report = Report::new(machine, extent.clone());
    for name in NAMES.into_iter().filter(|name| arguments.is_selected(name)) {
        let case = Case::named(name).with_context(|| format!("no case {name}"))?;
        report.rows.extend(rounds::measure(&case, &launcher, &extent).await?);
    }
    if arguments.is_selected(in_process::NAME) {
        // As in a node, whose counters are real ones.
        tollgate_telemetry::metrics::install();
        for name in NAMES {
            report.in_process.push(in_process::measure(name)?);
        }
    }
    if arguments.is_selected(balance::NAME) {
        let case = Case::named(NAMES[0]).context("no case")?;
        let cores = std::thread::available_parallelism()?.max(CORES_MIN);
        let launcher = Launcher::new(floor, tollgate, cores)?;
        report.balances = balance::measure(&case, &launcher, cores, &extent).await?;
    }
    if arguments.is_selected(memory::NAME) {
        for rule in ["remote_address", "bucket", "sliding"] {
            report.memories.push(memory::measure(rule, &launcher).await?);
        }
    }
    Ok(report)
}

impl Arguments {
    fn is_selected(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|selected| selected == case)
    }
}

fn names() -> impl Iterator<Item = &'static str> {
    NAMES.into_iter().chain([in_process::NAME, balance::NAME, memory::NAME])
}
