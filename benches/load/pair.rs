//! A/B comparison of two Tollgate binaries in one run, sensitive to a change of two percent.
//!
//! Every round restarts both, because memory layout biases a process for its lifetime. Each is
//! measured twice per round, in ABBA order, so that machine drift affects both. Differences are
//! taken within a round.

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use super::callers::RunLength;
use super::drive::Shape;
use super::measurement::Sample;
use super::node::NodeSpec;
use super::process::ServerProcess;
use super::report::Report;
use super::workload::{Settings, Workload};
use super::{instructions, runner};

#[derive(Clone, Debug, clap::Args)]
#[group(id = "pair")]
pub(crate) struct Options {
    /// Another Tollgate binary: both get the same load in turn, and their figures are compared.
    #[arg(long, value_name = "PATH")]
    pub(crate) against: Option<PathBuf>,
    /// With `--against`: only count the instructions of a request, with callgrind.
    #[arg(long, requires = "against")]
    pub(crate) instructions: bool,
    /// With `--instructions`: keep callgrind's profiles in this folder, for `callgrind_annotate`.
    #[arg(long, requires = "instructions", value_name = "FOLDER")]
    profiles: Option<PathBuf>,
}

/// The workload for both binaries.
pub(crate) trait Load {
    /// The label in the report.
    fn name(&self) -> String;

    /// Sends every request once, so that buckets and connections exist before measuring.
    async fn warm_up(&self, server: &ServerProcess) -> anyhow::Result<()>;

    /// One reading under full load.
    async fn read(&self, server: &ServerProcess, round: u32) -> anyhow::Result<Sample>;

    /// Sends requests one at a time, because queue depth changes the cost per request.
    async fn send_sequential(&self, server: &ServerProcess, requests: u64) -> anyhow::Result<()>;
}

/// A gRPC workload in one shape.
struct Calls<'a> {
    case: &'a str,
    workload: &'a Workload,
    shape: Shape,
    length: RunLength,
}

impl Load for Calls<'_> {
    fn name(&self) -> String {
        format!("{} {}", self.case, self.shape)
    }

    async fn warm_up(&self, server: &ServerProcess) -> anyhow::Result<()> {
        let pool = self.workload.connect(server, Shape::PROXY).await?;
        self.workload.send(&pool, self.workload.bodies.count()).await
    }

    async fn read(&self, server: &ServerProcess, round: u32) -> anyhow::Result<Sample> {
        self.workload.measure(server, self.shape, self.length, round).await
    }

    async fn send_sequential(&self, server: &ServerProcess, requests: u64) -> anyhow::Result<()> {
        let pool = self.workload.connect(server, self.shape).await?;
        self.workload.send(&pool, requests).await
    }
}

pub(crate) const TITLE: &str = "differences within a round, with their 95 % confidence intervals";

/// Instruction counts hardly vary, so three rounds suffice.
const COUNTS: NonZeroU32 = NonZeroU32::MIN.saturating_add(2);

type Metric = fn(&Sample) -> f64;

const METRICS: [(&str, Metric); 5] = [
    ("CPU µs/request", |sample| sample.cpu_us),
    ("requests/s", |sample| sample.per_second),
    ("p50 µs", |sample| sample.p50_us),
    ("p99 µs", |sample| sample.p99_us),
    ("MiB resident", |sample| sample.rss_mib),
];

/// Two binaries with the same configuration.
pub(crate) struct Pair<'a> {
    this: &'a Path,
    against: &'a Path,
    node: NodeSpec,
    options: &'a Options,
}

impl<'a> Pair<'a> {
    pub(crate) fn new(
        this: &'a Path,
        node: NodeSpec,
        options: &'a Options,
        report: &mut Report,
    ) -> anyhow::Result<Self> {
        let against = options.against.as_deref().context("nothing to compare with")?;
        for (side, binary) in [("this", this), ("against", against)] {
            ensure!(binary.is_file(), "there is no binary at {}", binary.display());
            report.note(format!("{side}: {}", binary.display()));
        }
        Ok(Self { this, against, node, options })
    }

    /// Measures a gRPC workload in the chosen shapes.
    pub(crate) async fn measure_calls(
        &self,
        case: &str,
        workload: &Workload,
        settings: &Settings,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let is_serial = self.options.instructions;
        for shape in if is_serial { vec![Shape::SERIAL] } else { settings.shapes().collect() } {
            let load = Calls { case, workload, shape, length: settings.length() };
            self.measure(&load, settings.rounds, report).await?;
        }
        Ok(())
    }

    /// Puts both under the load, and measures time or instructions.
    pub(crate) async fn measure(
        &self,
        load: &impl Load,
        rounds: NonZeroU32,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let name = load.name();
        let mut record = |figure, this, against| {
            report.row(TITLE, &[("load", &name), ("figure", figure)]).compare(this, against);
        };
        if self.options.instructions {
            for _ in runner::rounds(&name, COUNTS) {
                let this = self.count(load, "this", self.this).await?;
                let against = self.count(load, "against", self.against).await?;
                record("instructions/request", this, against);
            }
            return Ok(());
        }
        for round in runner::rounds(&name, rounds) {
            let samples = self.read(load, round).await.with_context(|| name.clone())?;
            for (figure, of) in METRICS {
                let [this, against] = samples.map(|two| of(&two[0]).midpoint(of(&two[1])));
                record(figure, this, against);
            }
        }
        Ok(())
    }

    async fn count(&self, load: &impl Load, side: &str, binary: &Path) -> anyhow::Result<f64> {
        let name = load.name().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        let path = self.options.profiles.as_ref().map(|dir| dir.join(format!("{side}-{name}.out")));
        let send = async |server: &ServerProcess, count| load.send_sequential(server, count).await;
        instructions::count(&self.node, binary, send, path.as_deref()).await
    }

    /// Two readings of each binary.
    async fn read(&self, load: &impl Load, round: u32) -> anyhow::Result<[[Sample; 2]; 2]> {
        let servers = [self.node.start(self.this)?, self.node.start(self.against)?];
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
}
