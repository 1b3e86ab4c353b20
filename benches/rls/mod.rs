//! `bench rls`: what a rate-limit decision costs, as a multiple of a server that decides nothing.
//!
//! Both servers run as child processes on loopback, in one run, interleaved.

mod balance;
mod cases;
mod dashboards;
mod in_process;
mod memory;

use anyhow::ensure;
use clap::Parser;
use clap::builder::PossibleValuesParser;

use self::cases::{Case, NAMES};
use crate::floor;
use crate::load::pair::{self, Pair};
use crate::load::report::Report;
use crate::load::runner::is_selected;
use crate::load::workload::{Settings, Side};

/// Measures rate-limit decisions of Tollgate beside those of a server that decides nothing.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    pair: pair::Options,
    /// Measure only what this many open dashboards cost, at 1,000 decisions a second: beside the
    /// same binary without any, or beside `--against`.
    #[arg(long, value_name = "NUMBER", conflicts_with = "instructions")]
    dashboards: Option<usize>,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(names()))]
    cases: Vec<String>,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    if let Some(count) = arguments.dashboards {
        return dashboards::measure(arguments, count, report).await;
    }
    if arguments.pair.against.is_some() {
        return measure_pair(arguments, report).await;
    }
    let Arguments { settings, cases, .. } = arguments;
    report.note(settings.describe());
    let tollgate = || cases::node(settings.workers).start(&settings.binary.path);
    for case in arguments.grpc_cases() {
        // Each case has its own servers, so that their memory is the case's.
        let floor = floor::start(settings.workers, None)?;
        let sides = [
            Side { name: "floor", server: floor, workload: case.workload.allowed() },
            Side { name: "tollgate", server: tollgate()?, workload: case.workload.clone() },
        ];
        for side in &sides {
            case.prefill(&side.workload, &side.server).await?;
        }
        settings.compare(case.name, &sides, report).await?;
    }
    if is_selected(cases, in_process::NAME) {
        // As in a node, whose counters are real ones.
        tollgate_telemetry::metrics::install();
        for name in NAMES {
            let nanos = in_process::measure(name)?;
            report.row(in_process::NAME, &[("case", name)]).median("ns/decision", nanos);
        }
    }
    if is_selected(cases, balance::NAME) {
        balance::measure(settings, report).await?;
    }
    if is_selected(cases, memory::NAME) {
        for rule in ["remote_address", "bucket", "sliding"] {
            memory::measure(rule, &tollgate()?, report).await?;
        }
    }
    Ok(())
}

impl Arguments {
    /// The selected cases that call a server.
    fn grpc_cases(&self) -> impl Iterator<Item = Case> {
        NAMES.into_iter().filter(|name| is_selected(&self.cases, name)).filter_map(Case::named)
    }
}

/// Runs the same cases against two Tollgate binaries.
async fn measure_pair(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let Arguments { settings, pair: options, .. } = arguments;
    let cases: Vec<_> = arguments.grpc_cases().collect();
    ensure!(!cases.is_empty(), "only cases that are asked over the wire can be paired: {NAMES:?}");
    let pair = Pair::new(&settings.binary.path, cases::node(settings.workers), options, report)?;
    for case in &cases {
        pair.measure_calls(case.name, &case.workload, settings, report).await?;
    }
    Ok(())
}

fn names() -> impl Iterator<Item = &'static str> {
    NAMES.into_iter().chain([in_process::NAME, balance::NAME, memory::NAME])
}
