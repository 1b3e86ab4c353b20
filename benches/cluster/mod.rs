//! `bench cluster`: the cost of a decision on three nodes, compared with a single node.
//!
//! All nodes run as child processes on loopback, in one run, interleaved. It prints a table, or
//! with `--json` one object on standard output and the table on standard error. It does not keep
//! results.

mod cases;
mod clients;
mod flood;
mod measurement;
pub(crate) mod nodes;
mod report;
mod rounds;
pub(crate) mod status;
mod table;
mod tenants;

use std::num::{NonZeroU32, NonZeroU64, NonZeroUsize};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Parser;
use clap::builder::PossibleValuesParser;
use tollgate_benches::machine::Machine;
use tollgate_benches::run;

use self::cases::CASES;
use self::nodes::Nodes;
use self::report::{FloodRow, Report, Row};
use self::rounds::{Bench, TARGETS};

/// Below, a reading is shorter than an election; above, a slow spell fits into one.
const READING_TIME: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(60);

/// Measures decisions of a cluster of three nodes beside those of a single one.
///
/// Every case is asked in three ways: of a node that is no member (single), of the node that leads the
/// client's group (leaders), and of all nodes alike. Each way is read at full load and then at half of
/// the rate that was reached, where latency counts from when a call was due.
///
/// Cases: `rls` asks over the rate-limit protocol, `stream` over CheckStream of the native API; with
/// one limit a decision, or four (client, route, address, one for all) of which all or none are
/// charged; of 100 000 clients, or (`hot`) always the same one. `flood` asks for a client that is over
/// its limit and counts what its denials write into the logs.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Readings of each case and way.
    #[arg(long, default_value = "5")]
    rounds: NonZeroU32,
    /// Seconds of each reading.
    #[arg(long, default_value = "0.4", value_parser = seconds)]
    seconds: Duration,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(names()))]
    cases: Vec<String>,
    /// Tollgate; default: the one built beside this program.
    #[arg(long, value_name = "PATH")]
    server_bin: Option<PathBuf>,
    /// Threads of each node that serve.
    #[arg(long, default_value = "1")]
    workers: NonZeroUsize,
    /// Seconds after which the whole run fails.
    #[arg(long, default_value = "600", value_name = "SECONDS")]
    timeout: NonZeroU64,
}

// One thread: the driver is one core's load, whatever the machine.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let time_max = Duration::from_secs(arguments.timeout.get());
    run::run(measure(arguments), time_max, arguments.json).await
}

async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    // Read first: afterwards the load average includes this run itself.
    let machine = Machine::read();
    let built = std::env::current_exe().context("the path of this program")?;
    let binary = arguments.server_bin.clone();
    let binary = binary.unwrap_or_else(|| built.with_file_name("tollgate"));
    let nodes = Nodes::start(&binary, arguments.workers, cases::LIMITS).await?;
    let mut bench = Bench::new(nodes).await?;
    let cases: Vec<_> = CASES.into_iter().filter(|case| arguments.is_selected(case.name)).collect();
    for case in &cases {
        bench.prepare(case).await?;
    }
    let mut samples: Vec<_> = cases.iter().map(|_| Vec::new()).collect();
    let mut floods = Vec::new();
    for round in 0..arguments.rounds.get() {
        eprintln!("round {} of {}", round + 1, arguments.rounds);
        for (case, samples) in cases.iter().zip(&mut samples) {
            samples.push(bench.round(case, round, arguments.seconds).await?);
        }
        if arguments.is_selected(flood::NAME) {
            for times in flood::TIMES {
                floods.push(flood::run(&bench, round, times).await?);
            }
        }
    }
    let rows = cases.iter().zip(&samples);
    let rows = rows
        .flat_map(|(case, samples)| TARGETS.map(|target| Row::from_rounds(case, target, samples)));
    Ok(Report {
        machine,
        rounds: arguments.rounds.get(),
        seconds: arguments.seconds.as_secs_f64(),
        workers: arguments.workers.get(),
        rows: rows.collect(),
        floods: FloodRow::all(&floods),
    })
}

impl Arguments {
    fn is_selected(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|selected| selected == case)
    }
}

fn names() -> impl Iterator<Item = &'static str> {
    CASES.into_iter().map(|case| case.name).chain([flood::NAME])
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(READING_TIME.contains(&time), "not between 0.05 and 60 seconds");
    Ok(time)
}
