//! How one charge counts in a limit's statistics: the reference service's arithmetic.

use crate::bucket::Outcome;
use crate::descriptor::Charge;

/// The fraction of a limit above which hits count as near it.
pub const NEAR_LIMIT_RATIO: f32 = 0.8;

/// Hits of one operation, by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HitStats {
    /// All hits.
    pub total: u64,
    /// Allowed.
    pub within: u64,
    /// Allowed, beyond the near threshold.
    pub near: u64,
    /// Not allowed.
    pub over: u64,
    /// Not allowed, and let through because the limit is a shadow.
    pub shadow: u64,
    /// Given back.
    pub refunded: u64,
}

impl HitStats {
    /// Classifies an operation on a limit of `number` hits per window.
    pub fn from_outcome(
        outcome: &Outcome,
        charge: Charge,
        number: u64,
        is_shadow: bool,
        ratio: f32,
    ) -> Self {
        let hits = match charge {
            Charge::Hits(hits) => hits,
            Charge::Refund(refunded) => return Self { refunded, ..Self::default() },
        };

        let before = outcome.before;
        // As the reference computes it: in single precision, rounded down.
        let threshold = ((number as f32 * ratio).floor() as u64).min(number);
        let mut stats = Self { total: hits, ..Self::default() };
        if outcome.over {
            // Where refused hits are not counted, all of them were refused.
            let uncounted = outcome.after == before;
            if before >= number || uncounted {
                stats.over = hits;
            } else {
                stats.over = before.saturating_add(hits).saturating_sub(number);
                stats.near = number - threshold.max(before);
            }
            stats.shadow = if is_shadow { stats.over } else { 0 };
            return stats;
        }
        stats.within = hits;
        if outcome.after > threshold {
            stats.near = if before >= threshold { hits } else { outcome.after - threshold };
        }
        stats
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn stats(number: u64, before: u64, hits: u64, shadow: bool) -> HitStats {
        let after = before + hits;
        let over = after > number;
        let outcome = Outcome {
            over,
            before,
            after,
            remaining: 0,
            reset_after: Duration::ZERO,
            retry_after: None,
        };
        HitStats::from_outcome(&outcome, Charge::Hits(hits), number, shadow, NEAR_LIMIT_RATIO)
    }

    fn sum(number: u64, charges: &[u64]) -> (u64, u64, u64, u64) {
        let (mut before, mut sum) = (0, (0, 0, 0, 0));
        for hits in charges {
            let one = stats(number, before, *hits, false);
            before += hits;
            sum = (sum.0 + one.total, sum.1 + one.within, sum.2 + one.near, sum.3 + one.over);
        }
        sum
    }

    #[test]
    fn the_reference_vectors_hold() {
        // total, within, near, over
        assert_eq!(sum(2, &[1, 1, 1]), (3, 2, 1, 1));
        assert_eq!(sum(10, &[15]), (15, 0, 2, 5));
        assert_eq!(sum(10, &[8]), (8, 8, 0, 0));
        assert_eq!(sum(10, &[9]), (9, 9, 1, 0));
        assert_eq!(sum(10, &[8, 1, 1]), (10, 10, 2, 0));
        assert_eq!(sum(10, &[10, 5]), (15, 10, 2, 5));
    }

    #[test]
    fn uncounted_refusals_only_count_as_over() {
        let outcome = Outcome {
            over: true,
            before: 3,
            after: 3,
            remaining: 0,
            reset_after: Duration::ZERO,
            retry_after: None,
        };
        let one = HitStats::from_outcome(&outcome, Charge::Hits(12), 10, false, NEAR_LIMIT_RATIO);
        assert_eq!((one.total, one.over, one.near, one.within), (12, 12, 0, 0));
    }

    #[test]
    fn near_threshold_is_capped_at_limit() {
        let number = 16_777_219;
        let outcome = Outcome {
            over: true,
            before: number - 1,
            after: number + 1,
            remaining: 0,
            reset_after: Duration::ZERO,
            retry_after: None,
        };
        let one = HitStats::from_outcome(&outcome, Charge::Hits(2), number, false, 1.0);
        assert_eq!((one.over, one.near), (1, 0));
    }

    #[test]
    fn shadow_hits_also_count_as_over() {
        let first = stats(1, 0, 1, true);
        assert_eq!((first.within, first.shadow), (1, 0));
        let second = stats(1, 1, 1, true);
        assert_eq!((second.over, second.shadow, second.within), (1, 1, 0));
    }
}
