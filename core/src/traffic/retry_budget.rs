//! Retry budgets: retries are limited to a share of the requests, so that they cannot multiply an
//! overload.
//!
//! This is the arithmetic only. The caller stores the balance, typically in an atomic.

/// The cost of one retry: balances are in thousandths of a retry.
const RETRY_COST: u64 = 1_000;

/// How a balance of retries is earned and spent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryBudget {
    per_request: u64,
    per_millisecond: u64,
    capacity: u64,
}

impl RetryBudget {
    /// Allows retries for `percent` of the requests, of which at most `retries_max` accumulate.
    pub const fn new(percent: u32, retries_max: u32) -> Self {
        Self {
            per_request: percent as u64 * RETRY_COST / 100,
            per_millisecond: 0,
            capacity: retries_max as u64 * RETRY_COST,
        }
    }

    /// Also allows `retries` per second regardless of traffic; see [`Self::refill`].
    #[must_use]
    pub const fn with_retries_per_second(self, retries: u32) -> Self {
        Self { per_millisecond: retries as u64 * RETRY_COST / 1_000, ..self }
    }

    /// The balance of a full budget.
    #[inline]
    pub const fn capacity(&self) -> u64 {
        self.capacity
    }

    /// The amount that one request earns.
    #[inline]
    pub const fn per_request(&self) -> u64 {
        self.per_request
    }

    /// The balance after one more request.
    #[inline]
    pub fn deposit(&self, balance: u64) -> u64 {
        (balance + self.per_request).min(self.capacity)
    }

    /// The balance after time has passed, capped at the capacity.
    #[inline]
    pub fn refill(&self, balance: u64, elapsed_millis: u64) -> u64 {
        balance
            .saturating_add(elapsed_millis.saturating_mul(self.per_millisecond))
            .min(self.capacity)
    }

    /// The whole retries that a balance covers.
    #[inline]
    pub const fn retries(balance: u64) -> usize {
        (balance / RETRY_COST) as usize
    }

    /// The balance after one retry, or `None` if it does not cover one.
    #[inline]
    pub const fn withdraw(balance: u64) -> Option<u64> {
        balance.checked_sub(RETRY_COST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: RetryBudget = RetryBudget::new(20, 3).with_retries_per_second(10);

    #[test]
    fn requests_and_time_earn_retries() {
        let after_four = (0..4).fold(0, |balance, _| BUDGET.deposit(balance));
        assert_eq!(RetryBudget::withdraw(after_four), None);
        assert_eq!(RetryBudget::withdraw(BUDGET.deposit(after_four)), Some(0));
        assert_eq!(RetryBudget::withdraw(BUDGET.refill(0, 99)), None);
        assert_eq!(RetryBudget::withdraw(BUDGET.refill(0, 100)), Some(0));
    }

    #[test]
    fn balance_is_capped_at_capacity() {
        let full = BUDGET.capacity();
        assert_eq!(BUDGET.deposit(full), full);
        assert_eq!(BUDGET.refill(1, u64::MAX), full);
        assert_eq!(BUDGET.refill(full + 1, 0), full);
    }
}
