//! The report: one object, and the table made from it.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::spread::Spread;

use super::idle::IdleMemory;
use super::load::{Load, Sample};
use super::servers::{COMPOSED, Case, LEGS, PLAIN};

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
    pub(crate) absent: Vec<&'static str>,
    /// CPU of an answer from several legs, divided by that of as many single requests in the same
    /// round.
    pub(crate) composed: Option<Spread>,
}

/// One case's measurements.
#[derive(Debug)]
pub(crate) struct CaseResult {
    name: &'static str,
    compare_with: Option<&'static str>,
    pub(crate) samples: Vec<Sample>,
    pub(crate) idle: Option<IdleMemory>,
}

/// One proxy, or one of its scenarios.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    name: &'static str,
    cpu_us_per_request: Spread,
    requests_per_second: Spread,
    p50_us: Spread,
    p99_us: Spread,
    p999_us: Spread,
    resident_mib: Spread,
    idle: Option<IdleMemory>,
    tollgate: Option<Ratios>,
}

/// Tollgate's figures, each divided by this proxy's in the same round.
#[derive(Debug, Serialize)]
struct Ratios {
    /// What Tollgate did.
    case: &'static str,
    cpu: Spread,
    requests_per_second: Spread,
    p50: Spread,
    p99: Spread,
    p999: Spread,
    resident: Spread,
    resident_with_idle: Option<f64>,
}

impl CaseResult {
    /// Before anything was measured.
    pub(crate) fn empty(case: &Case) -> Self {
        Self { name: case.name, compare_with: case.compare_with, samples: Vec::new(), idle: None }
    }
}

/// The cost of a composed response, relative to as many single requests.
pub(crate) fn composed(found: &[CaseResult]) -> Option<Spread> {
    let of = |name| found.iter().find(|found| found.name == name);
    let (composed, single) = (of(COMPOSED)?, of(PLAIN)?);
    let rounds = composed.samples.iter().zip(&single.samples);
    Some(Spread::from_values(
        rounds.map(|(one, other)| one.cpu_us / (other.cpu_us * f64::from(LEGS))),
    ))
}

impl Row {
    /// Sums the rounds up.
    pub(crate) fn all(found: &[CaseResult]) -> Vec<Self> {
        found.iter().map(|one| Self::from_result(one, found)).collect()
    }

    fn from_result(own: &CaseResult, all: &[CaseResult]) -> Self {
        let of = |figure: fn(&Sample) -> f64| Spread::from_values(own.samples.iter().map(figure));
        let tollgate =
            own.compare_with.and_then(|name| all.iter().find(|found| found.name == name));
        Self {
            name: own.name,
            cpu_us_per_request: of(|sample| sample.cpu_us),
            requests_per_second: of(|sample| sample.per_second),
            p50_us: of(|sample| sample.p50_us),
            p99_us: of(|sample| sample.p99_us),
            p999_us: of(|sample| sample.p999_us),
            resident_mib: of(|sample| sample.resident_mib),
            idle: own.idle,
            tollgate: tollgate.map(|tollgate| Ratios::between(tollgate, own)),
        }
    }
}

impl Ratios {
    fn between(tollgate: &CaseResult, other: &CaseResult) -> Self {
        let of = |figure: fn(&Sample) -> f64| {
            let rounds = tollgate.samples.iter().zip(&other.samples);
            Spread::from_values(rounds.map(|(tollgate, other)| figure(tollgate) / figure(other)))
        };
        let idle = tollgate.idle.zip(other.idle);
        Self {
            case: tollgate.name,
            cpu: of(|sample| sample.cpu_us),
            requests_per_second: of(|sample| sample.per_second),
            p50: of(|sample| sample.p50_us),
            p99: of(|sample| sample.p99_us),
            p999: of(|sample| sample.p999_us),
            resident: of(|sample| sample.resident_mib),
            resident_with_idle: idle.map(|(own, other)| own.resident_mib / other.resident_mib),
        }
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
            "{} rounds of {length:?}, {connections} connections that ask one after the other, 1 KiB a body, one \
             worker; median (min-max)",
            self.rounds
        )?;
        write!(out, "idle: with {} connections that stay", self.idle_connections)?;
        if self.idle_connections < self.idle_wanted {
            write!(out, "; {} need a higher limit of open files", self.idle_wanted)?;
        }
        writeln!(out, "\n÷: Tollgate's CPU for the same, divided by this\n")?;
        let [name, cpu, rate] = ["", "CPU µs/request", "requests/s"];
        let [p50, p99, p999] = ["p50 µs", "p99 µs", "p99.9 µs"];
        let [resident, idle, each, ratio] = ["MiB", "MiB idle", "KiB each", "÷"];
        writeln!(
            out,
            "{name:<26} {cpu:>22} {rate:>10} {p50:>7} {p99:>7} {p999:>8} {resident:>6} {idle:>8} \
             {each:>8} {ratio:>5}"
        )?;
        self.rows.iter().try_for_each(|row| writeln!(out, "{row}"))?;
        if let Some(composed) = &self.composed {
            writeln!(
                out,
                "CPU of {LEGS} legs in one answer ÷ that of {LEGS} requests: {composed}"
            )?;
        }
        if !self.absent.is_empty() {
            writeln!(out, "not here: {}", self.absent.join(", "))?;
        }
        Ok(())
    }
}

impl fmt::Display for Row {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, cpu) = (self.name, self.cpu_us_per_request.to_string());
        let [rate, resident] = [self.requests_per_second, self.resident_mib].map(|of| of.median);
        let [p50, p99, p999] = [self.p50_us, self.p99_us, self.p999_us].map(|of| of.median);
        let or_dash = |figure: Option<String>| figure.unwrap_or_else(|| "-".to_owned());
        let idle = or_dash(self.idle.map(|idle| format!("{:.1}", idle.resident_mib)));
        let each = or_dash(self.idle.map(|idle| format!("{:.1}", idle.kib_per_connection)));
        let ratio = self.tollgate.as_ref().map(|ratios| format!("{:.2}", ratios.cpu.median));
        let ratio = or_dash(ratio);
        write!(
            out,
            "{name:<26} {cpu:>22} {rate:>10.0} {p50:>7.0} {p99:>7.0} {p999:>8.0} {resident:>6.1} {idle:>8} \
             {each:>8} {ratio:>5}"
        )
    }
}
