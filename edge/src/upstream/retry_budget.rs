//! The retry budget: retries are a fraction of requests, so a failing service does not get triple
//! the load.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::RetryBudget;

/// A fifth of the requests, plus ten retries per second so that a service with little traffic can
/// retry too.
const POLICY: RetryBudget = RetryBudget::new(20, 100).with_retries_per_second(10);

#[derive(Debug)]
pub(super) struct SharedRetryBudget {
    balance: AtomicU64,
    /// In milliseconds.
    filled: AtomicU64,
}

impl Default for SharedRetryBudget {
    fn default() -> Self {
        Self { balance: AtomicU64::new(POLICY.capacity()), filled: AtomicU64::default() }
    }
}

impl SharedRetryBudget {
    /// Credits one request.
    pub(super) fn deposit(&self) {
        if self.balance.load(Relaxed) < POLICY.capacity() {
            self.balance.fetch_add(POLICY.per_request(), Relaxed);
        }
    }

    /// Takes one retry, if available.
    pub(super) fn withdraw(&self, now: Monotonic) -> bool {
        let now = now.as_nanos() / 1_000_000;
        let since = now.saturating_sub(self.filled.swap(now, Relaxed));
        let filled = |balance: u64| POLICY.refill(balance, since);
        let spent = |balance: u64| {
            let balance = filled(balance);
            Some(RetryBudget::withdraw(balance).unwrap_or(balance))
        };
        let before = self.balance.try_update(Relaxed, Relaxed, spent).unwrap_or_default();
        RetryBudget::withdraw(filled(before)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every request fails, and is tried again as often as that may be.
    #[test]
    fn retries_add_at_most_quarter() {
        let budget = SharedRetryBudget::default();
        let (mut retries, mut requests) = (0_u32, 0_u32);
        for second in 1..=60_u64 {
            for millisecond in 0..1_000 {
                let now = Monotonic::from_nanos((second * 1_000 + millisecond) * 1_000_000);
                budget.deposit();
                requests += 1;
                retries += (0..2).map(|_| u32::from(budget.withdraw(now))).sum::<u32>();
            }
        }
        assert!(retries * 4 <= requests, "{retries} of {requests}");
        assert!(retries * 6 >= requests, "{retries} of {requests}");
    }
}
