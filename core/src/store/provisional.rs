//! Provisional counters, which take the last eighth of a shard and are evicted first.
//!
//! A flood's counters look like anybody's, except that they come last. So the counters that were there
//! while the shard had room are *established*, and later ones displace only each other. A flood then
//! refills no quota that was spent before it, and newcomers always find a counter to replace.
//!
//! - A limit evicts from the limit that has the most provisional counters, which is mostly its own.
//! - A limit with many of them *floods* the shard. If it is also the largest, it gives up
//!   established counters to smaller limits, so that it cannot keep those from their share.

use super::eviction::{Demand, VictimPool};
use super::shard::Shard;
use super::shares::{Resource, ShareId};

/// Provisional counters have this part of a shard's bounds.
const PROVISIONAL_DIVISOR: usize = 8;

/// With less than this part of the keys, a newcomer would be evicted before its next request.
const FEW_DIVISOR: usize = 64;

/// Which of a shard's counters are provisional.
#[derive(Clone, Debug, Default)]
pub(super) struct Provisional {
    /// Whether each cell is provisional; empty in a shard that always had room.
    cells: Vec<bool>,
    /// The number of provisional counters of each limit, by [`ShareId`].
    by_share: Vec<usize>,
    keys: usize,
    bytes: usize,
}

impl Provisional {
    #[inline]
    pub(super) fn contains(&self, cell: u16) -> bool {
        self.cells.get(usize::from(cell)) == Some(&true)
    }

    pub(super) fn insert(&mut self, cell: u16, share: ShareId, bytes: usize) {
        *entry(&mut self.cells, cell) = true;
        *entry(&mut self.by_share, share.number()) += 1;
        self.keys += 1;
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, cell: u16, share: ShareId, bytes: usize) {
        if self.contains(cell) {
            *entry(&mut self.cells, cell) = false;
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

    /// Whether a new counter of this many bytes finds no room among the established ones.
    pub(super) fn is_crowded(&self, bytes: usize) -> bool {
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
    fn most_provisional(&self) -> Option<ShareId> {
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
