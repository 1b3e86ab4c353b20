//! Infers the quota of a bucket's last charge from the slot's fill; the quota is not stored.

use super::shard::Slot;
use super::slots::fill;
use crate::descriptor::Charge;
use crate::limit::Quota;
use crate::time::Now;

impl Slot<'_> {
    /// Whether the last charge may have used `quota`, which must have this bucket's shape: whether
    /// it yields the recorded fill.
    pub fn matches_last_charge(&self, quota: &Quota) -> bool {
        if let Some(account) = self.bucket.account() {
            return account.limit == (!quota.is_unlimited()).then_some(quota.limit);
        }
        if quota.algorithm.refills_steadily() {
            return !self.bucket.changes_rate(quota);
        }
        // Peek at time zero, when no hit has expired yet.
        let no_penalty = Quota { penalty_max: None, ..*quota };
        let left = self.bucket.clone().charge(&no_penalty, Charge::Hits(0), Now::default());
        fill(&left, quota.burst()) == self.fill
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{ALL, LENGTH, TestStore, at, key, quota};

    #[test]
    fn fill_identifies_the_last_quota() {
        for algorithm in ALL {
            let limit = |number| ("a", quota(number, algorithm));
            let mut fixture = TestStore::new();
            fixture.hit(limit(20), 9, at(LENGTH));
            fixture.hit(limit(20), 3, at(LENGTH + 1));
            let slot = fixture.shard.slot(key(limit(20))).unwrap();
            let fits = |number: &u64| slot.matches_last_charge(&limit(*number).1);
            let found: Vec<_> = [10, 12, 19, 20, 21, 1_000].into_iter().filter(fits).collect();
            assert_eq!(found, [20], "{algorithm:?}");
        }
    }
}
