//! The retry budget: retries are a fraction of requests, so a failing service does not get triple
//! the load. A caller whose requests all fail leaves the others their share of it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tollgate_core::share;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::RetryBudget;
use tollgate_runtime::share::{CallerId, Pool};

/// The most retries that a budget saves up.
const RETRIES_MAX: usize = 100;

/// A fifth of the requests, plus ten retries per second so that a service with little traffic can
/// retry too.
const POLICY: RetryBudget = RetryBudget::new(20, RETRIES_MAX as u32).with_retries_per_second(10);

#[derive(Debug)]
pub(super) struct SharedRetryBudget {
    balance: AtomicU64,
    /// In milliseconds.
    filled: AtomicU64,
    /// Each caller's retries since the budget was last full. Most services never need it.
    spent: OnceLock<Pool>,
}

impl Default for SharedRetryBudget {
    fn default() -> Self {
        Self {
            balance: AtomicU64::new(POLICY.capacity()),
            filled: AtomicU64::default(),
            spent: OnceLock::new(),
        }
    }
}

impl SharedRetryBudget {
    /// Credits one request.
    pub(super) fn deposit(&self) {
        if self.balance.load(Relaxed) < POLICY.capacity() {
            self.balance.fetch_add(POLICY.per_request(), Relaxed);
        }
    }

    /// Takes one retry, if it is within the caller's share.
    pub(super) fn withdraw(&self, caller: CallerId, now: Monotonic) -> bool {
        let now = now.as_nanos() / 1_000_000;
        let since = now.saturating_sub(self.filled.swap(now, Relaxed));
        let refill = |balance| POLICY.refill(balance, since);
        let spent = self.spent.get_or_init(|| Pool::new(usize::MAX));
        if refill(self.balance.update(Relaxed, Relaxed, refill)) == POLICY.capacity() {
            spent.clear();
        }
        let own = (spent.held_by(caller) + 1).min(share::largest(RETRIES_MAX));
        let withdraw = |balance| {
            let left = RetryBudget::withdraw(balance)?;
            let used = RETRIES_MAX.saturating_sub(RetryBudget::retries(left));
            share::has_room(RETRIES_MAX, used, own).then_some(left)
        };
        self.balance.try_update(Relaxed, Relaxed, withdraw).is_ok()
            && spent.spend(caller, 1).is_ok()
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
                retries += (0..2)
                    .map(|_| u32::from(budget.withdraw(CallerId::default(), now)))
                    .sum::<u32>();
            }
        }
        assert!(retries * 4 <= requests, "{retries} of {requests}");
        assert!(retries * 6 >= requests, "{retries} of {requests}");
    }

    #[test]
    fn failing_caller_leaves_retries_to_others() {
        let budget = SharedRetryBudget::default();
        let retries = |client| {
            let caller = CallerId::from_names(Some(client), None).unwrap();
            (0..1_000).filter(|_| budget.withdraw(caller, Monotonic::default())).count()
        };
        assert_eq!(retries("failing"), 88);
        assert!(retries("other") >= 3);
    }
}
