//! The report, as a table and as JSON, and its pass criteria.

use std::fmt;
use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::outcome::Outcome;

use super::affinity::CpuAffinity;

/// How many times as long a caller may wait beside a greedy one.
const RATIO_MAX: f64 = 3.0;

/// Everything.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) machine: Machine,
    pub(crate) places: CpuAffinity,
    pub(crate) alone: Reading,
    pub(crate) beside: Reading,
    /// What the greedy caller was answered.
    pub(crate) greedy: String,
}

/// What the honest caller saw.
#[derive(Debug, Serialize)]
pub(crate) struct Reading {
    calls: u64,
    failed: u64,
    /// The first failure's error.
    first_failure: Option<String>,
    p50_ms: f64,
    p99_ms: f64,
    max_ms: f64,
    cpu: CpuShares,
}

/// Cores that each side had, on average.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct CpuShares {
    node: f64,
    honest: f64,
    greedy: f64,
}

impl CpuShares {
    /// Of the CPU time of node, honest and greedy caller before and after so long.
    pub(crate) fn between(before: [Duration; 3], after: [Duration; 3], took: Duration) -> Self {
        let share = |side: usize| {
            after[side].saturating_sub(before[side]).as_secs_f64() / took.as_secs_f64()
        };
        Self { node: share(0), honest: share(1), greedy: share(2) }
    }
}

impl Reading {
    pub(crate) fn new(outcome: &Outcome, cpu: CpuShares) -> Self {
        let millis = |nanos: u64| nanos as f64 / 1e6;
        let at = |quantile| millis(outcome.latency.value_at_quantile(quantile));
        // The limit is never reached, so any denial is an error.
        let unexpected = outcome.over + outcome.other;
        Self {
            calls: outcome.completed() + outcome.failed,
            failed: outcome.failed + unexpected,
            first_failure: outcome.first_failure.clone(),
            p50_ms: at(0.5),
            p99_ms: at(0.99),
            max_ms: millis(outcome.latency.max()),
            cpu,
        }
    }
}

impl Report {
    fn ratios(&self) -> [f64; 2] {
        let Self { alone, beside, .. } = self;
        [beside.p50_ms / alone.p50_ms, beside.p99_ms / alone.p99_ms]
    }

    /// Checks that the greedy caller does not harm the honest one.
    ///
    /// # Errors
    /// Names the violated criterion.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        for reading in [&self.alone, &self.beside] {
            let reason = reading.first_failure.as_deref().unwrap_or("a wrong answer");
            ensure!(reading.failed == 0, "{} honest calls failed: {reason}", reading.failed);
        }
        let [_, p99] = self.ratios();
        ensure!(
            p99 <= RATIO_MAX,
            "p99 is {p99:.1} times that without a greedy caller, not {RATIO_MAX}"
        );
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}\n{}\n", self.machine, self.places)?;
        writeln!(
            out,
            "the honest caller          calls  failed   p50 ms   p99 ms   max ms   cores: node, honest, greedy"
        )?;
        for (name, reading) in [("alone", &self.alone), ("beside a greedy one", &self.beside)] {
            let Reading { calls, failed, p50_ms, p99_ms, max_ms, cpu, .. } = reading;
            let CpuShares { node, honest, greedy } = cpu;
            writeln!(
                out,
                "{name:<22} {calls:>9} {failed:>7} {p50_ms:>8.2} {p99_ms:>8.2} {max_ms:>8.2}   {node:.2}, {honest:.2}, {greedy:.2}"
            )?;
        }
        let [p50, p99] = self.ratios();
        writeln!(out, "{:<22} {:>9} {:>7} {p50:>8.1} {p99:>8.1}", "times as long", "", "")?;
        writeln!(out, "\nthe greedy caller was answered: {}", self.greedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(failed: u64, p99_ms: f64) -> Reading {
        let cpu = CpuShares { node: 1.0, honest: 0.1, greedy: 0.9 };
        let (calls, first_failure) = (100, None);
        Reading { calls, failed, first_failure, p50_ms: 1.0, p99_ms, max_ms: 9.0, cpu }
    }

    #[test]
    fn slowdown_or_failures_fail_the_check() {
        let passes = |failed, p99_ms| {
            let (alone, beside) = (reading(0, 1.0), reading(failed, p99_ms));
            let (machine, places) = (Machine::read(), CpuAffinity::Together);
            Report { machine, places, alone, beside, greedy: String::new() }.check().is_ok()
        };
        assert_eq!([passes(0, 3.0), passes(0, 3.1), passes(1, 1.0)], [true, false, false]);
    }

    #[test]
    fn share_is_the_core_fraction_used() {
        let millis = Duration::from_millis;
        let before = [millis(500), millis(100), Duration::ZERO];
        let after = [millis(1_500), millis(100), millis(1_000)];
        let shares = CpuShares::between(before, after, millis(2_000));
        assert_eq!(shares, CpuShares { node: 0.5, honest: 0.0, greedy: 0.5 });
    }
}
