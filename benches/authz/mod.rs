//! `bench authz`: the cost of an authorization, relative to a no-op server.
//!
//! All servers run as child processes on loopback, in one run, interleaved. It prints a table, or
//! with `--json` one object on standard output and the table on standard error. It does not keep
//! results and does not say whether they are good.

mod api_keys;
mod cases;
mod cold_jwt;
mod in_process;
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
use tollgate_benches::{run, settings};
use tollgate_tests::issuer::Issuer;

use self::cases::{CASES, Case, LIMITED_CASES, sections};
use self::in_process::AuthzFixture;
use self::report::Report;
use self::servers::Launcher;

/// Measures ext_authz decisions of Tollgate beside the answers of a server that decides nothing.
///
/// `floor` answers leave and nothing else, `writer` what Tollgate answers: between them lies what it
/// costs to write headers and metadata, and above them what it costs to decide.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    extent: settings::Options,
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
    // Read first: afterwards the load average includes this run itself.
    let machine = Machine::read();
    let extent = arguments.extent.settings();
    let issuer = Issuer::rsa("bench")?;
    let (floor, tollgate) = (arguments.floor_bin.as_deref(), arguments.server_bin.as_deref());
    let launcher = Launcher::new(floor, tollgate, extent.workers, &sections(&issuer)?)?;
    let mut rows = Vec::new();
    for case in CASES.iter().filter(|case| arguments.is_selected(case.name)) {
        rows.extend(rounds::measure(case, &issuer, &launcher, &extent).await?);
    }
    // As in a node, whose counters are real ones.
    tollgate_telemetry::metrics::install();
    let service = AuthzFixture::new(&issuer, Handle::current())?;
    let all = CASES.iter().filter(|_| arguments.is_selected(in_process::NAME));
    let is_selected =
        |case: &&Case| arguments.is_selected(in_process::NAME) || arguments.is_selected(case.name);
    let in_process = all.chain(LIMITED_CASES.iter().filter(is_selected));
    let in_process = in_process.map(|case| in_process::measure(case, &service, &issuer));
    let in_process = in_process.collect::<anyhow::Result<_>>()?;
    let cold = arguments
        .is_selected(cold_jwt::NAME)
        .then(|| cold_jwt::measure(&service, &issuer))
        .transpose()?;
    let keys = arguments
        .is_selected(api_keys::NAME)
        .then(|| api_keys::measure(arguments.keys))
        .transpose()?;
    Ok(Report { machine, extent, rows, in_process, cold, keys })
}

impl Arguments {
    fn is_selected(&self, case: &str) -> bool {
        self.cases.is_empty() || self.cases.iter().any(|selected| selected == case)
    }
}

fn names() -> impl Iterator<Item = &'static str> {
    CASES.iter().chain(&LIMITED_CASES).map(|case| case.name).chain([
        in_process::NAME,
        cold_jwt::NAME,
        api_keys::NAME,
    ])
}
