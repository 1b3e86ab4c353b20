//! Counts of the keys that a shard has dropped and refused.

use std::ops::AddAssign;

/// Lifetime counts of expiries, evictions and refusals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Freed after expiry.
    pub expired: u64,
    /// Evicted while still live.
    pub evicted_live: u64,
    /// Evicted although spent, to make room for a smaller limit.
    pub evicted_over_limit: u64,
    /// Operations refused because nothing was evictable.
    pub refused: u64,
}

/// Sums over shards.
impl AddAssign for Stats {
    fn add_assign(&mut self, more: Self) {
        self.expired += more.expired;
        self.evicted_live += more.evicted_live;
        self.evicted_over_limit += more.evicted_over_limit;
        self.refused += more.refused;
    }
}
