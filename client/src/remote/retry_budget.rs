//! The retry budget: retries are a fraction of calls, so that they cannot multiply the load on
//! failing nodes.

use std::sync::atomic::{AtomicU64, Ordering};

use tollgate_core::traffic::RetryBudget;

/// Retries that can be saved up, and that a new client has: the reserve of one that rarely calls.
const SAVED_RETRIES_MAX: u32 = 10;

/// Each call deposits a percentage of a retry; each retry withdraws one.
#[derive(Debug)]
pub(super) struct SharedRetryBudget {
    policy: RetryBudget,
    balance: AtomicU64,
}

impl SharedRetryBudget {
    pub(super) fn new(percent: u32) -> Self {
        let policy = RetryBudget::new(percent, SAVED_RETRIES_MAX);
        let balance = if percent == 0 { 0 } else { policy.capacity() };
        Self { policy, balance: AtomicU64::new(balance) }
    }

    /// For a call that is sent the first time.
    pub(super) fn deposit(&self) {
        let paid = |balance: u64| Some(self.policy.deposit(balance));
        let _always_some = self.balance.try_update(Ordering::Relaxed, Ordering::Relaxed, paid);
    }

    /// Withdraws one retry, if available.
    pub(super) fn withdraw(&self) -> bool {
        self.balance.try_update(Ordering::Relaxed, Ordering::Relaxed, RetryBudget::withdraw).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_percentage_plus_reserve() {
        let budget = SharedRetryBudget::new(10);
        let mut retries = 0;
        for _ in 0..1000 {
            budget.deposit();
            retries += u32::from(budget.withdraw()) + u32::from(budget.withdraw());
        }
        // The first call finds the reserve full and pays in nothing.
        assert_eq!(retries, (10 * 100 + 999 * 10) / 100);
    }

    #[test]
    fn zero_budget_allows_no_retries() {
        let budget = SharedRetryBudget::new(0);
        budget.deposit();
        assert!(!budget.withdraw());
    }

    #[test]
    fn budget_balance_is_capped() {
        let budget = SharedRetryBudget::new(100);
        (0..1000).for_each(|_| budget.deposit());
        assert_eq!((0..1000).filter(|_| budget.withdraw()).count(), 10);
    }
}
