//! What was measured, as a table and as JSON, and whether it is as it must be.

use std::fmt;
use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::outcome::Outcome;

use super::cores::Places;

/// How many times as long a caller may wait beside a greedy one.
const RATIO_MAX: f64 = 3.0;

/// Everything.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) machine: Machine,
    pub(crate) places: Places,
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
    /// What the first of them died of.
    first_failure: Option<String>,
    p50_ms: f64,
    p99_ms: f64,
    max_ms: f64,
    cpu: Shares,
}

/// Cores that each side had, on average.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Shares {
    node: f64,
    honest: f64,
    greedy: f64,
}

impl Shares {
    /// Of the CPU time of node, honest and greedy caller before and after so long.
    pub(crate) fn of(before: [Duration; 3], after: [Duration; 3], took: Duration) -> Self {
        let share = |side: usize| {
            after[side].saturating_sub(before[side]).as_secs_f64() / took.as_secs_f64()
        };
        Self { node: share(0), honest: share(1), greedy: share(2) }
    }
}

impl Reading {
    pub(crate) fn new(outcome: &Outcome, cpu: Shares) -> Self {
        let millis = |nanos: u64| nanos as f64 / 1e6;
        let at = |quantile| millis(outcome.latency.value_at_quantile(quantile));
        // Whoever is denied by a limit that nobody reaches got a wrong answer.
        let wrong = outcome.over + outcome.other;
        Self {
            calls: outcome.answered() + outcome.failed,
            failed: outcome.failed + wrong,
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

    /// Whether nobody pays for a greedy caller.
    ///
    /// # Errors
    /// Says what is not as it must be.
    pub(crate) fn judge(&self) -> anyhow::Result<()> {
        for reading in [&self.alone, &self.beside] {
            let why = reading.first_failure.as_deref().unwrap_or("a wrong answer");
            ensure!(reading.failed == 0, "{} honest calls failed: {why}", reading.failed);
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
            let Shares { node, honest, greedy } = cpu;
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
        let cpu = Shares { node: 1.0, honest: 0.1, greedy: 0.9 };
        let (calls, first_failure) = (100, None);
        Reading { calls, failed, first_failure, p50_ms: 1.0, p99_ms, max_ms: 9.0, cpu }
    }

    #[test]
    fn waits_and_failures_beyond_the_bound_are_errors() {
        let judged = |failed, p99_ms| {
            let (alone, beside) = (reading(0, 1.0), reading(failed, p99_ms));
            let (machine, places) = (Machine::read(), Places::Together);
            Report { machine, places, alone, beside, greedy: String::new() }.judge().is_ok()
        };
        assert_eq!([judged(0, 3.0), judged(0, 3.1), judged(1, 1.0)], [true, false, false]);
    }

    #[test]
    fn a_share_is_the_part_of_a_core_that_was_used() {
        let millis = Duration::from_millis;
        let before = [millis(500), millis(100), Duration::ZERO];
        let after = [millis(1_500), millis(100), millis(1_000)];
        let shares = Shares::of(before, after, millis(2_000));
        assert_eq!(shares, Shares { node: 0.5, honest: 0.0, greedy: 0.5 });
    }
}
