//! The difference between two binaries, over the rounds of a run.

use std::fmt;

use serde::Serialize;

use super::spread::Spread;

/// The probability that the true median lies beyond each end of the interval.
const TAIL_MAX: f64 = 0.025;

/// This build's figure above the other's, in percent of the other's.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Difference {
    /// The median over the rounds.
    median: f64,
    /// The median's 95 % confidence interval; with fewer than six rounds, the minimum and maximum.
    low: f64,
    high: f64,
}

impl Difference {
    /// Summarizes the difference of each round.
    pub(crate) fn new(percent: &[f64]) -> Self {
        let mut percent = percent.to_vec();
        percent.sort_by(f64::total_cmp);
        let outside = trim_count(percent.len());
        let at = |index: usize| percent.get(index).copied().unwrap_or_default();
        Self {
            median: Spread::from_values(percent.iter().copied()).median,
            low: at(outside),
            high: at(percent.len().saturating_sub(1 + outside)),
        }
    }
}

/// How many values may be trimmed from each end of the interval, by the sign test: each lies above
/// the true median with probability one half.
fn trim_count(count: usize) -> usize {
    let mut chance = 0.5_f64.powi(i32::try_from(count).unwrap_or(i32::MAX));
    let (mut tail, mut outside) = (chance, 0);
    while outside < count {
        chance *= (count - outside) as f64 / (outside + 1) as f64;
        tail += chance;
        if tail > TAIL_MAX {
            break;
        }
        outside += 1;
    }
    outside
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:+.2} % ({:+.2} to {:+.2})", self.median, self.low, self.high)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_matches_the_sign_test_table() {
        // Of the sign test, two-sided, at 5 %.
        for (count, left_out) in [(0, 0), (5, 0), (6, 0), (8, 0), (9, 1), (12, 2), (15, 3), (20, 5)]
        {
            assert_eq!(trim_count(count), left_out, "{count}");
        }
    }
}
