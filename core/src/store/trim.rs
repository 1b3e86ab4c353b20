//! Shrinks a shard whose capacity has gone to another group.
//!
//! Victims follow the rules of `eviction.rs`, but are chosen in one pass, because there are many.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hashbrown::HashTable;

use super::cold_start::SlotOrigin;
use super::provisional::Rank;
use super::shard::{Shard, ShardBounds};
use super::shares::{Resource, ShareId, Usage};
use super::slots::{CHUNK, FULL};
use super::weights::Weights;
use crate::time::Now;

impl Shard {
    /// Changes the capacity, but not to less than the shard holds: a new key would have to evict
    /// the whole excess, and would be refused.
    #[inline]
    pub(crate) fn approach_bounds(&mut self, bounds: ShardBounds) {
        if self.bounds != bounds {
            self.set_bounds(ShardBounds {
                keys_max: bounds.keys_max.max(self.keys().min(self.bounds.keys_max)),
                bytes_max: bounds.bytes_max.max(self.bytes.min(self.bounds.bytes_max)),
            });
        }
    }

    /// Sets the weights by which eviction compares limits.
    #[inline]
    pub(crate) fn set_weights(&mut self, weights: &Weights) {
        self.domains.weights.follow(weights);
    }

    /// The usage of each limit that has keys here.
    pub(crate) fn usage_by_limit(&self) -> impl Iterator<Item = &Usage> {
        self.domains.iter()
    }

    /// Evicts the latest buckets of the largest limits until the shard fits `bounds`.
    pub(crate) fn trim(&mut self, bounds: ShardBounds, evicts_exhausted: bool, now: Now) {
        if self.exceeded(bounds).is_none() {
            return;
        }
        self.trim_provisional(bounds, now);
        if self.exceeded(bounds).is_none() {
            return;
        }
        let mut by_limit = BTreeMap::<ShareId, Vec<(Rank, Reverse<u8>, u16)>>::new();
        for at in 0..self.cell_count() {
            let Some(slot) = self.slots.at(at) else { continue };
            let fill = if slot.origin == SlotOrigin::AssumedSpent { 0 } else { slot.fill };
            let victims = by_limit.entry(slot.domain).or_default();
            if !self.provisional.contains(at) && (fill < FULL || evicts_exhausted) {
                victims.push((self.provisional.rank(at), Reverse(fill), at));
            }
        }
        by_limit.values_mut().for_each(|victims| victims.sort_unstable());
        while let Some(scarce) = self.exceeded(bounds) {
            let largest =
                by_limit.iter_mut().max_by_key(|(id, _)| self.domains.weighted(**id, scarce));
            let Some((_, _, at)) = largest.and_then(|(_, victims)| victims.pop()) else { return };
            self.evict(at, now);
        }
    }

    /// Evicts what a flood can spare, which absorbs the excess of a store that has filled quickly.
    fn trim_provisional(&mut self, bounds: ShardBounds, now: Now) {
        let Some(flooding) = self.most_provisional() else { return };
        let mut victims = Vec::new();
        for at in 0..self.cell_count() {
            if let Some(slot) = self.slots.at(at)
                && slot.domain == flooding
                && self.provisional.contains(at)
            {
                victims.push((slot.fill, at));
            }
        }
        victims.sort_unstable();
        for (_, at) in victims {
            if self.exceeded(bounds).is_none() || !self.can_spare_provisional(flooding) {
                return;
            }
            self.evict(at, now);
        }
    }

    /// Whether enough cells are free for [`Self::compact`] to be worth its copy.
    pub(crate) fn is_sparse(&self) -> bool {
        usize::from(self.cell_count()) > self.keys() + self.keys() / 4 + CHUNK
    }

    /// Frees the unused memory of a sparse shard. Otherwise every group would keep the memory of
    /// the most keys that it ever had.
    pub(crate) fn compact(&mut self) {
        if !self.is_sparse() {
            return;
        }
        let mut old = std::mem::take(&mut self.slots);
        (self.index, self.hand) = (HashTable::with_capacity(old.occupied()), 0);
        let quotas = std::mem::take(&mut self.quotas);
        let provisional = std::mem::take(&mut self.provisional);
        for at in 0..old.cell_count() {
            if let Some(slot) = old.remove(at) {
                let share = slot.domain;
                let bytes = self.cost(&slot);
                let moved_to = self.place(slot, quotas.at(at));
                self.provisional.insert(moved_to, provisional.rank(at), share, bytes);
            }
        }
        self.compact_texts();
    }

    fn exceeded(&self, bounds: ShardBounds) -> Option<Resource> {
        let keys = (self.keys() > bounds.keys_max).then_some(Resource::Keys);
        keys.or((self.bytes > bounds.bytes_max).then_some(Resource::Bytes))
    }
}
