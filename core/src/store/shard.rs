//! One shard of the store: an index of slots, with expiry and eviction.
//!
//! **Expiry** takes constant time: each insertion scans [`SWEEP_STEPS`] cells under a clock hand
//! and frees buckets equivalent to new ones. There is no full scan.
//!
//! **Eviction** happens only when the shard is full: see `eviction.rs`. A bucket that exists and
//! need not grow is always charged.

use std::hint::black_box;

use hashbrown::HashTable;

use super::accounts::Accounts;
use super::applied_quotas::{self, AppliedQuotas};
use super::charge_request::{ChargeRequest, apply};
use super::cold_start::{ColdStart, SlotOrigin};
use super::eviction::Demand;
use super::holds::{HeldHits, Holds};
use super::lasting::Lasting;
use super::leases::Leases;
use super::provisional::{Provisional, Rank};
use super::rollback::{Clearings, frees_capacity};
use super::savepoint::State;
use super::shares::{ShareId, Shares};
use super::slots::{self, SLOTS_MAX, Slots, fill};
use super::stats::Stats;
use super::text_arena::{self, TextArena};
use crate::bucket::{Bucket, Outcome};
use crate::descriptor::Charge;
use crate::key::{DomainTag, Key};
use crate::limit::AppliedQuota;
use crate::time::{LogTime, Now};

/// Cells scanned per insertion: two, so that the hand completes a round before the shard grows by
/// half its live size.
const SWEEP_STEPS: u16 = 2;

/// A key's bytes beside its text and its heap: the slot, three bytes of index at a load between
/// 7/16 and 7/8, and two bytes before the text.
pub(super) const OVERHEAD_BYTES: usize = size_of::<slots::Slot>() + 5 + text_arena::PREFIX;

/// The most that one charge can add to a bucket's heap: a sliding window's runs, doubled from 128.
const GROWTH_MAX: usize = 4_096;

/// How much a shard may hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardBounds {
    /// Keys.
    pub keys_max: usize,
    /// Bytes: slots, index and texts.
    pub bytes_max: usize,
}

/// The shard is full and the scan found nothing to evict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the counter store is full and found no counter to evict")]
pub struct StoreFullError;

/// A read-only view of a stored bucket.
#[derive(Clone, Copy, Debug)]
pub struct Slot<'a> {
    /// The bucket's identity.
    pub key: Key,
    /// The live state.
    pub bucket: &'a Bucket,
    /// The key's label.
    pub text: &'a str,
    /// The share of the store that the bucket counts against.
    pub domain: DomainTag,
    /// The spent part of the limit, in 254ths; [`FULL`](super::FULL) once nothing is left.
    pub fill: u8,
    /// The quota of the latest hit.
    pub quota: AppliedQuota,
}

/// One part of the store.
#[derive(Clone, Debug)]
pub struct Shard {
    pub(super) index: HashTable<u16>,
    pub(super) slots: Slots,
    pub(super) quotas: AppliedQuotas,
    pub(super) provisional: Provisional,
    /// Present in a single node's ledger that has files.
    pub(super) lasting: Option<Box<Lasting>>,
    pub(super) accounts: Accounts,
    pub(super) holds: Holds,
    pub(super) leases: Leases,
    pub(super) bytes: usize,
    pub(super) hand: u16,
    pub(super) texts: TextArena,
    pub(super) domains: Shares,
    pub(super) bounds: ShardBounds,
    pub(super) stats: Stats,
    /// The latest time of any charge or sweep; earlier times are clamped to it. Threads read the
    /// clock before locking the shard, so charges arrive slightly out of order. A later response
    /// cannot predate an earlier one, and buckets expired by this time may be gone.
    pub(super) latest: Now,
    /// When spent hits were last freed other than by time passing: see [`Self::roll_back`].
    pub(super) last_refund: Option<LogTime>,
    pub(super) clearings: Clearings,
    pub(super) cold_start: ColdStart,
}

impl Shard {
    /// The most keys of one shard; a ledger of more keys has more shards.
    pub const KEYS_MAX: usize = SLOTS_MAX;

    /// An empty shard. It holds no more than [`Shard::KEYS_MAX`] keys, whatever the bounds say.
    pub fn new(bounds: ShardBounds) -> Self {
        let bounds = ShardBounds { keys_max: bounds.keys_max.min(Self::KEYS_MAX), ..bounds };
        Self {
            index: HashTable::new(),
            slots: Slots::default(),
            quotas: AppliedQuotas::default(),
            provisional: Provisional::default(),
            lasting: None,
            accounts: Accounts::default(),
            holds: Holds::default(),
            leases: Leases::default(),
            bytes: 0,
            hand: 0,
            texts: TextArena::default(),
            domains: Shares::default(),
            bounds,
            stats: Stats::default(),
            latest: Now::default(),
            last_refund: None,
            clearings: Clearings::default(),
            cold_start: ColdStart::default(),
        }
    }

    /// Changes the capacity. Any excess is evicted when later charges need room.
    pub fn set_bounds(&mut self, bounds: ShardBounds) {
        self.bounds = ShardBounds { keys_max: bounds.keys_max.min(Self::KEYS_MAX), ..bounds };
    }

    /// Charges the bucket, creating it if there are hits to store. Never evicts `pinned`, the keys
    /// of the whole request.
    ///
    /// # Errors
    /// [`StoreFullError`] if there is no capacity for a new or growing bucket; nothing is charged
    /// then.
    pub fn charge<'a>(
        &mut self,
        request: impl Into<ChargeRequest<'a>>,
        pinned: &[Key],
        now: Now,
    ) -> Result<Outcome, StoreFullError> {
        let request = &request.into();
        let now = self.advance_clock(now);
        // Most shards have neither holds nor leases, and pay only this branch.
        let is_plain = self.holds.is_empty() && self.leases.by_key.is_empty();
        let held = (!is_plain).then(|| self.current_holds(request.key, now));
        self.charge_with(request, pinned, held.as_ref(), now)
    }

    /// Charges the bucket as if exactly `held` was held of it.
    #[inline]
    pub(super) fn charge_with(
        &mut self,
        request: &ChargeRequest<'_>,
        pinned: &[Key],
        held: Option<&HeldHits>,
        now: Now,
    ) -> Result<Outcome, StoreFullError> {
        match self.find(request.key) {
            _ if request.quota.is_durable() => self.charge_account(request, held, now),
            Some(at) => self.charge_existing(at, request, pinned, held, now),
            None if self.accounts.get(request.key).is_some() => {
                self.charge_account(request, held, now)
            }
            None => self.charge_new(request, pinned, held, now),
        }
    }

    fn charge_existing(
        &mut self,
        at: u16,
        request: &ChargeRequest<'_>,
        pinned: &[Key],
        held: Option<&HeldHits>,
        now: Now,
    ) -> Result<Outcome, StoreFullError> {
        let (quota, reopens) = (request.quota, self.reopens(request, now));
        let is_tight = self.bytes.saturating_add(GROWTH_MAX) > self.bounds.bytes_max;
        let Some(slot) = self.slots.at_mut(at) else { return Err(StoreFullError) };
        let before = slot.bucket.heap_bytes();
        // Only heap-backed buckets can grow; the copy is for the rare refusal.
        let undo = (is_tight && before > 0).then(|| State::from(&*slot));
        let frees_capacity = frees_capacity(request, &slot.bucket);
        let outcome = apply(request, held, &mut slot.bucket, now);
        slot.fill = fill(&outcome, quota.burst());
        let origin = slot.origin.after(request, &outcome);
        slot.origin = if reopens { SlotOrigin::Reopened } else { origin };
        let (after, domain) = (slot.bucket.heap_bytes(), slot.domain);
        if frees_capacity {
            self.note_freed(at, request.charge, &outcome);
        }
        if let Charge::Hits(1..) = request.charge {
            self.quotas.update(at, quota);
        }
        self.note_change(at, quota);
        self.resize(at, domain, before, after);
        if after <= before || self.bytes <= self.bounds.bytes_max {
            return Ok(outcome);
        }
        let demand = Demand::new(request, 0, 0, pinned);
        if let (Err(refused), Some(state)) = (self.make_room(&demand, now), undo) {
            self.restore_state(at, state);
            return Err(refused);
        }
        Ok(outcome)
    }

    fn charge_new(
        &mut self,
        request: &ChargeRequest<'_>,
        pinned: &[Key],
        held: Option<&HeldHits>,
        now: Now,
    ) -> Result<Outcome, StoreFullError> {
        let quota = request.quota;
        if quota.is_concurrent() {
            return Ok(held.unwrap_or(&HeldHits::NOTHING).take_slots(quota, request.charge));
        }
        let (mut bucket, spent_until) = Bucket::for_unknown_key(quota, self.cold_start.at, now);
        let outcome = apply(request, held, &mut bucket, now);
        if let Some(origin) = SlotOrigin::for_new_key(request, spent_until.is_some(), &outcome) {
            self.extend_cold_start(spent_until);
            self.sweep_unpinned(pinned, SWEEP_STEPS, now);
            let text = request.text.to_text();
            let bytes = OVERHEAD_BYTES + text.len() + bucket.heap_bytes();
            let mut demand = Demand::new(request, 1, bytes, pinned);
            demand.may_be_provisional = !quota.legacy.precedes_level_24;
            self.make_room(&demand, now)?;
            let fill = fill(&outcome, quota.burst());
            let text = self.texts.insert(&text).ok_or(StoreFullError)?;
            let domain = self.domains.add(request.domain);
            let rank = if demand.may_be_provisional {
                self.next_rank(domain, bytes)
            } else {
                Rank::default()
            };
            let slot = slots::Slot { key: request.key, bucket, text, domain, fill, origin };
            let at = self.put(slot, applied_quotas::stored(quota), rank);
            self.note_change(at, quota);
        }
        Ok(outcome)
    }

    /// Accounts for a change in the size of the bucket at `at`.
    #[inline]
    pub(super) fn resize(&mut self, at: u16, domain: ShareId, before: usize, after: usize) {
        if before != after {
            self.bytes = self.bytes - before + after;
            self.domains.resize(domain, before, after);
            self.provisional.resize(at, before, after);
        }
    }

    /// The slot of `key`.
    pub fn slot(&self, key: Key) -> Option<Slot<'_>> {
        let Some(at) = self.find(key) else { return Some(self.accounts.get(key)?.to_slot(key)) };
        self.view(at)
    }

    /// Scans the next `steps` cells and frees expired buckets.
    pub fn sweep(&mut self, steps: u16, now: Now) {
        self.sweep_unpinned(&[], steps, now);
    }

    /// Spares the keys of a request, which may have emptied a bucket that it has to fill again.
    fn sweep_unpinned(&mut self, pinned: &[Key], steps: u16, now: Now) {
        let now = self.advance_clock(now);
        for _ in 0..steps.min(self.slots.cell_count()) {
            let at = self.advance_hand();
            let is_expired = |slot: &slots::Slot| {
                slot.is_expired(&self.cold_start, now) && !pinned.contains(&slot.key)
            };
            if self.slots.at(at).is_some_and(is_expired) {
                self.remove(at);
                self.stats.expired += 1;
            }
        }
    }

    /// The number of evictable keys.
    pub fn keys(&self) -> usize {
        self.slots.occupied()
    }

    /// Number of cells that a full sweep scans.
    pub fn cell_count(&self) -> u16 {
        self.slots.cell_count()
    }

    /// The bytes that its keys account for.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Expiry, eviction and refusal counts.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// The shard's buckets, durable ones included, in a fixed order.
    pub fn slots(&self) -> impl Iterator<Item = Slot<'_>> {
        let durable = self.accounts.iter_after(None).map(|(key, counter)| counter.to_slot(key));
        (0..self.cell_count()).filter_map(|at| self.view(at)).chain(durable)
    }

    pub(super) fn view(&self, at: u16) -> Option<Slot<'_>> {
        let slot = self.slots.at(at)?;
        Some(Slot {
            key: slot.key,
            bucket: &slot.bucket,
            text: self.texts.at(slot.text),
            domain: self.domains.tag(slot.domain),
            fill: slot.fill,
            quota: self.quotas.at(at),
        })
    }

    /// Reads the index entry of `key`, so that it is in the processor's cache.
    pub(crate) fn prefetch_index(&self, key: Key) {
        black_box((self.index.iter_hash(key.low()).next().copied(), self.cell_count()));
    }

    pub(crate) fn find(&self, key: Key) -> Option<u16> {
        let same = |at: &u16| self.slots.at(*at).is_some_and(|slot| slot.key == key);
        self.index.find(key.low(), same).copied()
    }

    /// Returns the cell under the expiry and eviction hand, and advances it.
    pub(super) fn advance_hand(&mut self) -> u16 {
        let at = self.hand;
        self.hand = if at + 1 < self.slots.cell_count() { at + 1 } else { 0 };
        at
    }
}

#[cfg(test)]
#[path = "shard_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "order_tests.rs"]
mod order_tests;

#[cfg(test)]
#[path = "eviction_tests.rs"]
mod eviction_tests;
