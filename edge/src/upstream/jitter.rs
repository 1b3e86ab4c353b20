//! Random delays, so that requests that fail together, and edges that start together, spread out.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// Maximum backoff before the first retry; doubles after that.
const BACKOFF: Duration = Duration::from_millis(25);

/// The delay after this many attempts: exponential, with full jitter.
pub(super) fn backoff(attempts: u32) -> Duration {
    (BACKOFF.saturating_mul(1 << attempts.min(4)) / 2).mul_f64(fraction())
}

/// The interval, give or take a tenth.
pub(super) fn around(interval: Duration) -> Duration {
    interval.mul_f64(0.9 + fraction() / 5.0)
}

/// From 0 to 1. Each `RandomState` has other keys, and each thread's first ones are random.
fn fraction() -> f64 {
    RandomState::new().hash_one(()) as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn millis(delay: impl Fn() -> Duration) -> HashSet<u128> {
        (0..10_000).map(|_| delay().as_millis()).collect()
    }

    #[test]
    fn simultaneous_backoffs_fill_their_range() {
        for (attempts, max) in [(1, 25), (2, 50), (4, 200), (10, 200)] {
            assert_eq!(millis(|| backoff(attempts)), (0..max).collect(), "{attempts} attempts");
        }
    }

    #[test]
    fn intervals_vary_by_a_tenth() {
        assert_eq!(millis(|| around(Duration::from_secs(1))), (900..1_100).collect());
    }
}
