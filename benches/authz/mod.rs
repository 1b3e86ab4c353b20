//! `bench-authz`: what it costs to find out whether a request may go on, as a multiple of a server that
//! finds out nothing.
//!
//! All servers run as child processes on loopback, in one run, interleaved. It prints a table, or with
//! `--json` one object on standard output and the table on standard error. It does not keep results and
//! does not say whether they are good.

mod cases;
mod cold;
mod in_process;
mod keys;
mod report;
mod rounds;
mod servers;

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use tokio::runtime::Handle;
use tollgate_benches::machine::Machine;
use tollgate_benches::{extent, run};
use tollgate_tests::issuer::Issuer;

use self::cases::{CASES, COUNTED, Case, sections};
use self::in_process::Judge;
use self::report::Report;
use self::servers::Starter;

/// Measures ext_authz decisions of Tollgate beside the answers of a server that decides nothing.
///
/// `floor` answers leave and nothing else, `writer` what Tollgate answers: between them lies what it
/// costs to write headers and metadata, and above them what it costs to decide.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    extent: extent::Options,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(names()))]
    cases: Vec<String>,
    /// API keys that are kept at once, to know what one takes.
    #[arg(long, default_value = "1000000", value_name = "COUNT")]
    keys: u32,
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
    run::run(measure(arguments), time_max, arguments.json).await
}

async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    // Read first: afterwards the load average tells of this run itself.
    let machine = Machine::read();
    let extent = arguments.extent.extent();
    let issuer = Issuer::rsa("bench")?;
    let (floor, tollgate) = (arguments.floor_bin.as_deref(), arguments.server_bin.as_deref());
    let starter = Starter::new(floor, tollgate, extent.workers, &sections(&issuer)?)?;
    let mut rows = Vec::new();
    for case in CASES.iter().filter(|case| arguments.wants(case.name)) {
        rows.extend(rounds::measure(case, &issuer, &starter, &extent).await?);
    }
    // As in a node, whose counters are real ones.
    tollgate_telemetry::metrics::install();
    let judge = Judge::new(&issuer, Handle::current())?;
    let all = CASES.iter().filter(|_| arguments.wants(in_process::NAME));
    let wants = |case: &&Case| arguments.wants(in_process::NAME) || arguments.wants(case.name);
    let in_process = all.chain(COUNTED.iter().filter(wants));
    let in_process = in_process.map(|case| in_process::measure(case, &judge, &issuer));
    let in_process = in_process.collect::<anyhow::Result<_>>()?;
    let cold = arguments.wants(cold::NAME).then(|| cold::measure(&judge, &issuer)).transpose()?;
    let keys = arguments.wants(keys::NAME).then(|| keys::measure(arguments.keys)).transpose()?;
    Ok(Report { machine, extent, rows, in_process, cold, keys })
}

impl Arguments {
    fn wants(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|wanted| wanted == case)
    }
}

fn names() -> impl Iterator<Item = &'static str> {
    CASES.iter().chain(&COUNTED).map(|case| case.name).chain([
        in_process::NAME,
        cold::NAME,
        keys::NAME,
    ])
}
