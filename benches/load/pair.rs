//! A/B comparison of two Tollgate binaries in one run, sensitive to a change of two percent.
//!
//! Every round restarts both, because memory layout biases a process for its lifetime. Each is
//! measured twice per round, in ABBA order, so that machine drift affects both. Differences are
//! taken within a round.

mod difference;
mod instructions;
mod report;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;

use crate::machine::Machine;
use crate::measurement::Sample;
use crate::node;
use crate::process::ServerProcess;

pub use report::{Report, Row};

/// Under callgrind, on a busy machine.
const START_TIME_MAX: Duration = Duration::from_secs(60);

/// A driver's arguments that have it compare two binaries.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "pair")]
pub struct Options {
    /// Another binary of Tollgate: both are asked the same in turn, and every figure is printed for both, with the
    /// difference.
    #[arg(long, value_name = "PATH")]
    pub against: Option<PathBuf>,
    /// With `--against`: count the instructions of a request with callgrind, and measure nothing else.
    #[arg(long, requires = "against")]
    pub instructions: bool,
    /// With `--instructions`: keep callgrind's profiles in this folder, for `callgrind_annotate`.
    #[arg(long, requires = "instructions", value_name = "FOLDER")]
    profiles: Option<PathBuf>,
}

/// The workload for both binaries.
pub trait Load {
    /// The listener under load.
    const LISTENER: &'static str;

    /// Its name in the report.
    fn name(&self) -> String;

    /// What starts this binary, with a log of JSON lines.
    fn command(&self, binary: &Path) -> Command;

    /// Sends every request once, so that buckets and connections exist before measuring.
    fn warm_up(&self, server: &ServerProcess) -> impl Future<Output = anyhow::Result<()>>;

    /// One reading under full load.
    fn read(
        &self,
        server: &ServerProcess,
        round: u32,
    ) -> impl Future<Output = anyhow::Result<Sample>>;

    /// Sends requests one at a time, because queue depth changes the cost per request.
    fn send_sequential(
        &self,
        server: &ServerProcess,
        requests: u64,
    ) -> impl Future<Output = anyhow::Result<()>>;
}

/// The two binaries.
#[derive(Clone, Copy)]
pub(crate) struct Pair<'a> {
    this: &'a Path,
    against: &'a Path,
}

type Metric = fn(&Sample) -> f64;

/// A sample's metrics and their labels.
const METRICS: [(&str, Metric); 5] = [
    ("CPU µs/request", |sample| sample.cpu_us_per_decision),
    ("requests/s", |sample| sample.requests_per_second),
    ("p50 µs", |sample| sample.p50_us),
    ("p99 µs", |sample| sample.p99_us),
    ("MiB resident", |sample| sample.rss_bytes as f64 / f64::from(1 << 20)),
];

/// Puts `this` and the binary that `options` name under each load, and measures time or
/// instructions.
///
/// # Errors
/// If a binary does not start, or a request is not answered as it should be.
pub async fn measure<L: Load>(
    loads: &[L],
    this: &Path,
    rounds: u32,
    options: &Options,
) -> anyhow::Result<Report> {
    let against = options.against.as_deref().context("nothing to compare with")?;
    let pair = Pair { this, against };
    for binary in [this, against] {
        ensure!(binary.is_file(), "there is no binary at {}", binary.display());
    }
    // Read first: afterwards the load average includes this run itself.
    let machine = Machine::read();
    let mut rows = Vec::new();
    for load in loads {
        if options.instructions {
            rows.push(instructions::count(load, pair, options.profiles.as_deref()).await?);
        } else {
            rows.extend(read(load, pair, rounds).await?);
        }
    }
    Ok(Report::new(machine, [this, against].map(|path| path.display().to_string()), rows))
}

async fn read<L: Load>(load: &L, pair: Pair<'_>, rounds: u32) -> anyhow::Result<Vec<Row>> {
    let name = load.name();
    let mut samples = Vec::new();
    for round in 0..rounds {
        eprintln!("{name}: round {} of {rounds}", round + 1);
        samples.push(read_round(load, pair, round).await.with_context(|| name.clone())?);
    }
    let rows = METRICS.into_iter().map(|(figure, of)| {
        let mean = |two: &[Sample; 2]| two.iter().map(of).sum::<f64>() / 2.0;
        let values: Vec<_> =
            samples.iter().map(|[this, other]| [mean(this), mean(other)]).collect();
        Row::from_rounds(&name, figure, &values)
    });
    Ok(rows.collect())
}

/// Two readings of each binary.
async fn read_round<L: Load>(
    load: &L,
    pair: Pair<'_>,
    round: u32,
) -> anyhow::Result<[[Sample; 2]; 2]> {
    let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
    let start = |binary, dir| start(L::LISTENER, load.command(binary), dir);
    let servers = [start(pair.this, &dirs[0])?, start(pair.against, &dirs[1])?];
    let mut samples = [[Sample::default(); 2]; 2];
    for server in &servers {
        load.warm_up(server).await?;
    }
    // Alternate which binary goes first and last.
    let outer = round as usize % 2;
    for (side, turn) in [(outer, 0), (1 - outer, 0), (1 - outer, 1), (outer, 1)] {
        samples[side][turn] = load.read(&servers[side], round).await?;
    }
    Ok(samples)
}

/// Starts a node whose admin socket is in a folder of its own: two would contend for the usual
/// place.
fn start(
    listener: &'static str,
    mut command: Command,
    dir: &TempDir,
) -> anyhow::Result<ServerProcess> {
    command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
    Ok(node::launch_for(command, listener, START_TIME_MAX)?)
}
