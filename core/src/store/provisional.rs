//! Provisional counters, which take the last eighth of a shard and are evicted first.
//!
//! A flood's counters look like anybody's, except that they come last. So the counters that were there
//! while the shard had room are *established*, and later ones displace only each other. A flood then
//! refills no quota that was spent before it, and newcomers always find a counter to replace.
//!
//! - A limit evicts from the limit that has the most provisional counters, which is mostly its own.
//! - A limit with many of them *floods* the shard. If it is also the largest, it gives up
//!   established counters to smaller limits, so that it cannot keep those from their share. Those of
//!   the highest [`Rank`] go first, which are the flood's own.

use std::cmp::Reverse;

use super::eviction::{Demand, SCAN_MAX, VictimPool};
use super::shard::Shard;
use super::shares::{Resource, ShareId};
use crate::time::Now;

/// Provisional counters have this part of a shard's bounds.
const PROVISIONAL_DIVISOR: usize = 8;

/// With less than this part of the keys, a newcomer would be evicted before its next request.
const FEW_DIVISOR: usize = 64;

/// How late a counter came, which never changes. Eviction begins with the highest rank.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank(pub u8);

impl Rank {
    /// The rank of a counter that found no room among the established ones.
    pub const PROVISIONAL: Self = Self(u8::MAX);
}

/// The ranks of a shard's counters, and the sums of the provisional ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Provisional {
    /// The rank of each cell.
    cells: Vec<Rank>,
    /// The number of provisional counters of each limit, by [`ShareId`].
    by_share: Vec<usize>,
    keys: usize,
    bytes: usize,
}

impl Provisional {
    #[inline]
    pub(super) fn rank(&self, cell: u16) -> Rank {
        self.cells.get(usize::from(cell)).copied().unwrap_or_default()
    }

    #[inline]
    pub(super) fn contains(&self, cell: u16) -> bool {
        self.rank(cell) == Rank::PROVISIONAL
    }

    pub(super) fn insert(&mut self, cell: u16, rank: Rank, share: ShareId, bytes: usize) {
        *entry(&mut self.cells, cell) = rank;
        if rank == Rank::PROVISIONAL {
            *entry(&mut self.by_share, share.number()) += 1;
            self.keys += 1;
            self.bytes += bytes;
        }
    }

    pub(super) fn remove(&mut self, cell: u16, share: ShareId, bytes: usize) {
        if self.contains(cell) {
            *entry(&mut self.cells, cell) = Rank::default();
            *entry(&mut self.by_share, share.number()) -= 1;
            self.keys -= 1;
            self.bytes -= bytes;
        }
    }

    pub(super) fn resize(&mut self, cell: u16, before: usize, after: usize) {
        if self.contains(cell) {
            self.bytes = self.bytes - before + after;
        }
    }

    fn count(&self, share: ShareId) -> usize {
        self.by_share.get(usize::from(share.number())).copied().unwrap_or(0)
    }
}

fn entry<T: Clone + Default>(list: &mut Vec<T>, at: u16) -> &mut T {
    let at = usize::from(at);
    if at >= list.len() {
        list.resize(at + 1, T::default());
    }
    &mut list[at]
}

/// Rounded, so that the shards of the smallest store have a provisional counter too.
const fn provisional_part(bound: usize) -> usize {
    bound.saturating_add(3) / PROVISIONAL_DIVISOR
}

impl Shard {
    /// Whether the shard holds enough counters to set one aside for newcomers.
    pub(super) fn has_provisional_room(&self) -> bool {
        provisional_part(self.keys()) > 0
    }

    pub(super) fn largest_share(&self, resource: Resource) -> Option<ShareId> {
        self.domains.ids().max_by_key(|id| self.domains.weighted(*id, resource))
    }

    /// The rank of a new counter of this many bytes, which `share` already counts. It grows with the
    /// counters that its limit has, and the root makes those fit a byte.
    pub(super) fn next_rank(&self, share: ShareId, bytes: usize) -> Rank {
        if self.is_crowded(bytes) {
            return Rank::PROVISIONAL;
        }
        let root = self.domains.used(share, Resource::Keys).isqrt();
        Rank(root.min(usize::from(Rank::PROVISIONAL.0) - 1) as u8)
    }

    /// The established counter of a limit that came last, among samples from the whole shard. Those of
    /// neighbouring cells would have come at the same time.
    pub(super) fn latest_established(
        &mut self,
        share: ShareId,
        demand: &Demand<'_>,
        now: Now,
    ) -> Option<u16> {
        let cells = self.cell_count();
        let stride = cells.div_ceil(SCAN_MAX).max(1);
        let first = self.advance_hand() % stride;
        let mut best = None;
        for at in (first..cells).step_by(stride.into()) {
            let Some(slot) = self.slots.at(at) else { continue };
            if demand.pinned.contains(&slot.key) {
                continue;
            }
            if self.is_worthless(slot, now) {
                return Some(at);
            }
            if slot.domain == share && !self.provisional.contains(at) {
                best = best.max(Some((self.provisional.rank(at), Reverse(slot.fill), at)));
            }
        }
        best.map(|(_, _, at)| at)
    }

    /// Whether a new counter of this many bytes finds no room among the established ones.
    fn is_crowded(&self, bytes: usize) -> bool {
        let room = |bound: usize| bound - provisional_part(bound);
        let established_keys = self.keys() - self.provisional.keys;
        let established_bytes = self.bytes - self.provisional.bytes;
        established_keys >= room(self.bounds.keys_max)
            || established_bytes.saturating_add(bytes) > room(self.bounds.bytes_max)
    }

    /// The counters that give way to a demand; `None` if there are too few provisional ones.
    pub(super) fn pool_when_crowded(
        &self,
        demand: &Demand<'_>,
        scarce: Resource,
    ) -> Option<VictimPool> {
        let most = self.most_provisional()?;
        if self.provisional.count(most) < self.keys().div_ceil(FEW_DIVISOR) {
            return None;
        }
        let largest = self.largest_share(scarce)?;
        if !self.floods(largest) {
            return Some(VictimPool::Provisional(most));
        }
        let is_smaller = self.used_with(demand, scarce) < self.domains.weighted(largest, scarce);
        if is_smaller && !self.can_spare_provisional(largest) {
            return Some(VictimPool::Established(largest));
        }
        match self.domains.number(demand.domain) {
            Some(own) if !is_smaller && self.floods(own) => Some(VictimPool::Provisional(own)),
            _ => Some(VictimPool::Provisional(largest)),
        }
    }

    /// The limit that has the most provisional counters, if there are any.
    pub(super) fn most_provisional(&self) -> Option<ShareId> {
        if self.provisional.keys == 0 {
            return None;
        }
        self.domains.ids().max_by_key(|id| self.provisional.count(*id))
    }

    /// Whether over a twelfth of a limit's counters are provisional. One that has filled the shard
    /// alone has an eighth.
    fn floods(&self, share: ShareId) -> bool {
        let keys = self.domains.used(share, Resource::Keys);
        self.provisional.count(share) * PROVISIONAL_DIVISOR * 3 > keys * 2
    }

    /// Whether a limit still [floods](Self::floods), by a margin, after it has lost one of them.
    pub(super) fn can_spare_provisional(&self, share: ShareId) -> bool {
        let left = self.provisional.count(share).saturating_sub(1);
        left * PROVISIONAL_DIVISOR * 4 > self.domains.used(share, Resource::Keys) * 3
    }
}
