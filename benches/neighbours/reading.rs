//! The honest caller's figures, and the criteria that they must meet.

use std::time::Duration;

use anyhow::ensure;

/// The factor by which a greedy caller may raise another's p99.
const RATIO_MAX: f64 = 3.0;

pub(crate) struct Reading {
    /// Calls that failed or were denied; the limit is never reached.
    pub(crate) failed: u64,
    pub(crate) first_failure: Option<String>,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
}

/// The factors by which the greedy caller raises p50 and p99.
pub(crate) fn ratios(alone: &Reading, beside: &Reading) -> [f64; 2] {
    [beside.p50_ms / alone.p50_ms, beside.p99_ms / alone.p99_ms]
}

/// Fails if the greedy caller harms the honest one.
pub(crate) fn check(alone: &Reading, beside: &Reading) -> anyhow::Result<()> {
    for reading in [alone, beside] {
        let reason = reading.first_failure.as_deref().unwrap_or("a wrong answer");
        ensure!(reading.failed == 0, "{} honest calls failed: {reason}", reading.failed);
    }
    let [_, p99] = ratios(alone, beside);
    ensure!(p99 <= RATIO_MAX, "p99 is {p99:.1} times that of the control, not at most {RATIO_MAX}");
    Ok(())
}

/// The cores that each process used on average.
pub(crate) fn cpu_shares(cpu_seconds: &[f64], took: Duration) -> Vec<f64> {
    cpu_seconds.iter().map(|seconds| seconds / took.as_secs_f64()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slowdown_or_failures_fail_the_check() {
        let reading = |failed, p99_ms| Reading { failed, first_failure: None, p50_ms: 1.0, p99_ms };
        let passes = |failed, p99_ms| check(&reading(0, 1.0), &reading(failed, p99_ms)).is_ok();
        assert_eq!([passes(0, 3.0), passes(0, 3.1), passes(1, 1.0)], [true, false, false]);
    }

    #[test]
    fn share_is_the_core_fraction_used() {
        assert_eq!(cpu_shares(&[1.0, 0.0, 1.0], Duration::from_secs(2)), [0.5, 0.0, 0.5]);
    }
}
