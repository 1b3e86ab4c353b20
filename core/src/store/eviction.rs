//! Eviction from a full shard.
//!
//! One limit may use the whole shard until it is full. `provisional.rs` then chooses the counters
//! that give way. The victim is the first expired bucket scanned, else the least used of those
//! counters; a nearly unused one shortens the scan. The current request's buckets are pinned.
//!
//! A shard has too few provisional counters if it is tiny, if its bounds have fallen, or below feature
//! level 24. Then the largest limit, counting the new key, is evicted from. In a cluster, `weights.rs`
//! scales the limits' sizes. A limit evicts its own spent bucket only for a provisional one, which later
//! newcomers can replace. Without a candidate the new key is refused.

use super::charge_request::ChargeRequest;
use super::cold_start::SlotOrigin;
use super::shard::{Shard, StoreFullError};
use super::shares::{Resource, ShareId};
use super::slots::{FULL, Slot};
use crate::key::{DomainTag, Key};
use crate::time::Now;

/// Slots scanned for the best victim. Bounds the cost of inserting into a full shard, unless the
/// limit to evict from has no bucket among them.
pub(super) const SCAN_MAX: u16 = 256;

/// Spent buckets of its own limit to see before a new key is refused; so many in a row are unlikely
/// by chance.
const SPENT_MAX: usize = 64;

/// Victims that one charge may claim. A sliding window is the largest newcomer; the longest text
/// and the most that a window grows by at once are each less than this many of the smallest slots.
const VICTIMS_MAX: usize = 32;

/// Victims that are nearly empty are taken without looking much further: an eighth of their limit.
pub(super) const NEARLY_EMPTY: u8 = 32;

/// Slots scanned for an expired bucket before evicting a nearly empty one. If a fifth are expired,
/// one is almost always found.
const EXPIRED_SCAN_MAX: u16 = 16;

/// Provisional buckets to compare at least, before one that is in use is evicted.
const COMPARED_MIN: usize = 16;

/// The capacity that a charge needs.
pub(super) struct Demand<'a> {
    /// Additional keys.
    keys: usize,
    /// Additional bytes.
    bytes: usize,
    /// The share that needs room.
    pub(super) domain: DomainTag,
    /// See [`LegacyRules::shares_by_domain`](crate::limit::LegacyRules::shares_by_domain).
    shares_by_domain: bool,
    /// Whether the room is for a new counter that may be provisional.
    pub(super) may_be_provisional: bool,
    /// Keys of the same request, which stay.
    pub(super) pinned: &'a [Key],
}

impl<'a> Demand<'a> {
    /// The additional keys and bytes that `request` needs.
    pub(super) fn new(
        request: &ChargeRequest<'_>,
        keys: usize,
        bytes: usize,
        pinned: &'a [Key],
    ) -> Self {
        let shares_by_domain = request.quota.legacy.shares_by_domain;
        Self {
            keys,
            bytes,
            domain: request.domain,
            shares_by_domain,
            may_be_provisional: false,
            pinned,
        }
    }
}

/// Which buckets may be evicted.
pub(super) enum VictimPool {
    /// The provisional buckets of one limit.
    Provisional(ShareId),
    /// The other buckets of one limit.
    Established(ShareId),
    /// Unspent buckets of the new key's own limit, which is the largest.
    Own(ShareId),
    /// Buckets of the largest limits.
    Largest {
        resource: Resource,
        /// The weighted usage of each.
        used: u64,
        /// Whether spent ones stay: the newcomer, the first of its limit, needs as much as any
        /// limit holds.
        spares_spent: bool,
    },
}

impl Shard {
    /// Evicts buckets until the demand fits.
    pub(super) fn make_room(
        &mut self,
        demand: &Demand<'_>,
        now: Now,
    ) -> Result<(), StoreFullError> {
        for _ in 0..VICTIMS_MAX {
            let lacks_keys = self.keys().saturating_add(demand.keys) > self.bounds.keys_max;
            let lacks_bytes = self.bytes.saturating_add(demand.bytes) > self.bounds.bytes_max;
            let scarce = match (lacks_keys, lacks_bytes) {
                (true, _) => Resource::Keys,
                (false, true) => Resource::Bytes,
                (false, false) => return Ok(()),
            };
            let victim = if demand.shares_by_domain {
                self.victim_by_domain(demand, now)
            } else {
                self.victim(demand, scarce, now)
            };
            let Some(victim) = victim else { break };
            self.evict(victim, now);
        }
        self.stats.refused += 1;
        Err(StoreFullError)
    }

    /// Picks the slot to evict for the scarce resource.
    fn victim(&mut self, demand: &Demand<'_>, scarce: Resource, now: Now) -> Option<u16> {
        if let Some(pool) = self.pool_when_crowded(demand, scarce)
            && let Some(victim) = self.victim_in(&pool, demand, now)
        {
            return Some(victim);
        }
        if let Some(victim) = self.victim_in(&self.largest_pool(demand, scarce), demand, now) {
            return Some(victim);
        }
        if !demand.may_be_provisional || !self.has_provisional_room() {
            return None;
        }
        let pool = VictimPool::Established(self.largest_share(scarce)?);
        self.victim_in(&pool, demand, now)
    }

    fn victim_in(&mut self, pool: &VictimPool, demand: &Demand<'_>, now: Now) -> Option<u16> {
        if let VictimPool::Established(share) = pool {
            return self.latest_established(*share, demand, now);
        }
        let is_provisional = matches!(pool, VictimPool::Provisional(_));
        let compared_min = if is_provisional { COMPARED_MIN } else { 1 };
        let mut best: Option<(u8, u16)> = None;
        let mut compared = 0;
        let mut spent = 0;
        let mut scan_end = SCAN_MAX;
        for step in 0..self.slots.cell_count() {
            let is_good = best.is_some_and(|(fill, _)| fill <= NEARLY_EMPTY);
            if step >= EXPIRED_SCAN_MAX && is_good
                || step >= scan_end && (compared >= compared_min || spent >= SPENT_MAX)
            {
                break;
            }
            let at = self.advance_hand();
            let Some(slot) = self.slots.at(at).filter(|slot| !demand.pinned.contains(&slot.key))
            else {
                continue;
            };
            if self.is_worthless(slot, now) {
                return Some(at);
            }
            if !self.is_candidate(at, slot, pool) {
                continue;
            }
            if slot.fill == FULL && pool.spares_spent() {
                spent += 1;
                continue;
            }
            // Provisional buckets lie close together, so their scan begins at the first.
            if is_provisional && compared == 0 {
                scan_end = step.saturating_add(SCAN_MAX);
            }
            compared += 1;
            if best.is_none_or(|(fill, _)| slot.fill < fill) {
                best = Some((slot.fill, at));
            }
        }
        best.map(|(_, at)| at)
    }

    /// Whether evicting the slot loses nothing.
    pub(super) fn is_worthless(&self, slot: &Slot, now: Now) -> bool {
        slot.origin == SlotOrigin::AssumedSpent || slot.is_expired(&self.cold_start, now)
    }

    /// The weighted usage of the demand's limit, once the demand is met.
    pub(super) fn used_with(&self, demand: &Demand<'_>, resource: Resource) -> u64 {
        let required = match resource {
            Resource::Keys => demand.keys,
            Resource::Bytes => demand.bytes,
        };
        let own = self.domains.number(demand.domain);
        let used = own.map_or(0, |own| self.domains.used(own, resource));
        self.domains.weigh(demand.domain, used.saturating_add(required))
    }

    fn largest_pool(&self, demand: &Demand<'_>, resource: Resource) -> VictimPool {
        let own = self.domains.number(demand.domain);
        let own_used = self.used_with(demand, resource);
        let used = self.domains.largest(resource);
        match own {
            Some(own) if used <= own_used => VictimPool::Own(own),
            _ => VictimPool::Largest { resource, used, spares_spent: used <= own_used },
        }
    }

    fn is_candidate(&self, at: u16, slot: &Slot, pool: &VictimPool) -> bool {
        match pool {
            VictimPool::Provisional(id) => slot.domain == *id && self.provisional.contains(at),
            VictimPool::Established(id) => slot.domain == *id && !self.provisional.contains(at),
            VictimPool::Own(own) => slot.domain == *own,
            VictimPool::Largest { resource, used, .. } => {
                self.domains.weighted(slot.domain, *resource) == *used
            }
        }
    }

    pub(super) fn evict(&mut self, at: u16, now: Now) {
        let Some(slot) = self.slots.at(at) else {
            return;
        };
        if slot.is_expired(&self.cold_start, now) {
            self.stats.expired += 1;
        } else if slot.fill == FULL && slot.origin != SlotOrigin::AssumedSpent {
            self.stats.evicted_over_limit += 1;
            self.note_cleared(at);
        } else {
            self.stats.evicted_live += 1;
            self.note_cleared(at);
        }
        self.remove(at);
    }
}

impl VictimPool {
    const fn spares_spent(&self) -> bool {
        match self {
            Self::Provisional(_) | Self::Established(_) => false,
            Self::Own(_) => true,
            Self::Largest { spares_spent, .. } => *spares_spent,
        }
    }
}
