//! Exponential backoff, and jitter that spreads out tasks that fail or start together.
//!
//! [`Backoff`] is deterministic, so the cluster simulation may use it. Jitter has no seed.

use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::time::Duration;

/// A delay that doubles with each retry.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The delay before the first retry.
    pub first: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// The delay after this many earlier retries.
    pub fn delay(self, retries: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retries)).min(self.max)
    }
}

/// Multiplies `delay` by a random one of `factors`.
pub fn jitter(delay: Duration, factors: Range<f64>) -> Duration {
    delay.mul_f64(factors.start + (factors.end - factors.start) * random_fraction())
}

/// Adds ±10% jitter.
pub fn around(interval: Duration) -> Duration {
    jitter(interval, 0.9..1.1)
}

/// A random number from 0 to 1. Not for secrets.
pub fn random_fraction() -> f64 {
    // Each `RandomState` has other keys, and each thread's first keys are random.
    RandomState::new().hash_one(()) as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn delay_doubles_up_to_maximum() {
        let backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(5) };
        let delays = [0, 1, 2, 3, 32, u32::MAX].map(|retries| backoff.delay(retries).as_secs());
        assert_eq!(delays, [1, 2, 4, 5, 5, 5]);
    }

    #[test]
    fn intervals_vary_by_a_tenth() {
        let millis = (0..10_000).map(|_| around(Duration::from_secs(1)).as_millis());
        assert_eq!(millis.collect::<HashSet<_>>(), (900..1_100).collect());
    }
}
