//! How often requests may be tried again: a part of what was asked, so that a service that is down does not
//! get all of it three times.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::RetryBudget;

/// A fifth of the requests, plus ten retries per second so that a service with little traffic can retry too.
const POLICY: RetryBudget = RetryBudget::new(20, 100).with_retries_per_second(10);

#[derive(Debug)]
pub(super) struct Budget {
    left: AtomicU64,
    /// In milliseconds.
    filled: AtomicU64,
}

impl Default for Budget {
    fn default() -> Self {
        Self { left: AtomicU64::new(POLICY.capacity()), filled: AtomicU64::default() }
    }
}

impl Budget {
    /// A request came.
    pub(super) fn earn(&self) {
        if self.left.load(Relaxed) < POLICY.capacity() {
            self.left.fetch_add(POLICY.per_request(), Relaxed);
        }
    }

    /// Whether one may be tried again; that is spent.
    pub(super) fn spend(&self, now: Monotonic) -> bool {
        let now = now.as_nanos() / 1_000_000;
        let since = now.saturating_sub(self.filled.swap(now, Relaxed));
        let filled = |left: u64| POLICY.refill(left, since);
        let spent = |left: u64| {
            let left = filled(left);
            Some(RetryBudget::withdraw(left).unwrap_or(left))
        };
        let before = self.left.fetch_update(Relaxed, Relaxed, spent).unwrap_or_default();
        RetryBudget::withdraw(filled(before)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every request fails, and is tried again as often as that may be.
    #[test]
    fn a_service_that_is_down_gets_a_quarter_more_at_most() {
        let budget = Budget::default();
        let (mut again, mut asked) = (0_u32, 0_u32);
        for second in 1..=60_u64 {
            for millisecond in 0..1_000 {
                let now = Monotonic::from_nanos((second * 1_000 + millisecond) * 1_000_000);
                budget.earn();
                asked += 1;
                again += (0..2).map(|_| u32::from(budget.spend(now))).sum::<u32>();
            }
        }
        assert!(again * 4 <= asked, "{again} of {asked}");
        assert!(again * 6 >= asked, "{again} of {asked}");
    }
}
