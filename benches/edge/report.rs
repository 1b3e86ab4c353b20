//! The report: one object, and the table made from it.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::measurement::{Sample, SampleStats, cpu_ratio};
use tollgate_benches::spread::Spread;

use super::idle::IdleMemory;
use super::load::Load;
use super::servers::{COMPOSED, Case, HYPER, LEGS, PLAIN};

/// All of one run.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) machine: Machine,
    pub(crate) versions: BTreeMap<&'static str, String>,
    pub(crate) load: Load,
    pub(crate) rounds: u32,
    pub(crate) idle_wanted: usize,
    /// Fewer where the limit of open files allows no more.
    pub(crate) idle_connections: usize,
    pub(crate) rows: Vec<Row>,
    pub(crate) skipped: Vec<String>,
    /// CPU of an answer from several legs, divided by that of as many single requests in the same
    /// round.
    pub(crate) composed: Option<f64>,
}

/// One case's measurements.
#[derive(Debug)]
pub(crate) struct CaseResult {
    name: &'static str,
    compare_with: Option<&'static str>,
    /// Rate and cost at saturation, latency at half of that rate.
    pub(crate) samples: Vec<Sample>,
    pub(crate) idle: Option<IdleMemory>,
}

/// One proxy, or one of its scenarios. Ratios are of the CPU per request, within each round.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    name: &'static str,
    #[serde(flatten)]
    stats: SampleStats,
    idle: Option<IdleMemory>,
    to_hyper: Option<Spread>,
    /// To the case in which Tollgate does the same.
    to_tollgate: Option<Spread>,
}

impl CaseResult {
    /// Before anything was measured.
    pub(crate) fn empty(case: &Case) -> Self {
        Self { name: case.name, compare_with: case.compare_with, samples: Vec::new(), idle: None }
    }
}

fn samples<'a>(all: &'a [CaseResult], name: &str) -> Option<&'a [Sample]> {
    all.iter().find(|result| result.name == name).map(|result| &*result.samples)
}

/// The cost of a composed response, relative to as many single requests.
pub(crate) fn composed(all: &[CaseResult]) -> Option<f64> {
    Some(cpu_ratio(samples(all, COMPOSED)?, samples(all, PLAIN)?).median / f64::from(LEGS))
}

impl Row {
    /// Sums the rounds up.
    pub(crate) fn all(all: &[CaseResult]) -> Vec<Self> {
        let row = |own: &CaseResult| {
            let ratio = |name| Some(cpu_ratio(&own.samples, samples(all, name)?));
            Self {
                name: own.name,
                stats: SampleStats::from_samples(own.samples.iter().copied()),
                idle: own.idle,
                to_hyper: ratio(HYPER),
                to_tollgate: own.compare_with.and_then(ratio),
            }
        };
        all.iter().map(row).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Load { connections, length } = self.load;
        let versions: Vec<_> =
            self.versions.iter().map(|(name, version)| format!("{name} {version}")).collect();
        writeln!(out, "{}\nbeside: {}", self.machine, versions.join(", "))?;
        writeln!(
            out,
            "{} rounds of {length:?}; {connections} connections, 1 KiB a body, one worker; latency at \
             half load; median (min-max)",
            self.rounds
        )?;
        write!(out, "idle KiB: each of {} idle connections", self.idle_connections)?;
        if self.idle_connections < self.idle_wanted {
            write!(out, "; {} need a higher limit of open files", self.idle_wanted)?;
        }
        let [name, idle, hyper, tollgate] = ["", "idle KiB", "÷ hyper (CPU)", "÷ tollgate"];
        let head = SampleStats::TABLE_HEADER;
        writeln!(out, "\n\n{name:<26} {head} {idle:>8} {hyper:>17} {tollgate:>10}")?;
        self.rows.iter().try_for_each(|row| writeln!(out, "{row}"))?;
        if let Some(composed) = &self.composed {
            writeln!(
                out,
                "CPU of {LEGS} legs in one answer ÷ that of {LEGS} requests: {composed:.2}"
            )?;
        }
        self.skipped.iter().try_for_each(|peer| writeln!(out, "skipped {peer}"))
    }
}

impl fmt::Display for Row {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [idle, hyper, tollgate] = [
            self.idle.map(|idle| format!("{:.1}", idle.kib_per_connection)),
            self.to_hyper.map(|ratio| ratio.to_string()),
            self.to_tollgate.map(|ratio| format!("{:.2}", ratio.median)),
        ]
        .map(|figure| figure.unwrap_or_else(|| "-".to_owned()));
        write!(out, "{:<26} {} {idle:>8} {hyper:>17} {tollgate:>10}", self.name, self.stats)
    }
}
