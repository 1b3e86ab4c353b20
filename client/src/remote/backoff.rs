//! Exponential backoff with jitter, so that clients that failed together do not retry together.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// Doublings after which a wait no longer grows by itself.
const DOUBLINGS_MAX: u32 = 16;

/// The delay after `failures` failures: between half and all of the doubled `first`, capped at
/// `max`.
pub(super) fn delay(first: Duration, max: Duration, failures: u32) -> Duration {
    let doublings = failures.saturating_sub(1).min(DOUBLINGS_MAX);
    let whole = first.saturating_mul(1 << doublings).min(max);
    // Each hasher is freshly keyed, which is random enough here.
    let jitter = RandomState::new().hash_one(failures) % 1024;
    whole / 2 + whole.mul_f64(jitter as f64 / 2048.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_is_capped_and_jittered() {
        let (first, max) = (Duration::from_millis(100), Duration::from_secs(1));
        let all: Vec<_> = (0..100).map(|_| delay(first, max, 1)).collect();
        assert!(all.iter().all(|delay| (first / 2..=first).contains(delay)));
        assert!(all.iter().any(|delay| delay != &all[0]));
        assert!((first..=first * 2).contains(&delay(first, max, 2)));
        assert!((max / 2..=max).contains(&delay(first, max, u32::MAX)));
    }
}
