//! Shard snapshots: plain values to restore on another node or after a restart.
//!
//! A snapshot has exactly what later outcomes depend on, so a restored shard behaves like the
//! original, evictions included. Derived data, such as bytes per domain, is omitted so that it
//! cannot be inconsistent.

use super::accounts::DurableCounter;
use super::cold_start::{ColdStart, SlotOrigin};
use super::holds::Holds;
use super::leases::Leases;
use super::provisional::Rank;
use super::rollback::Clearings;
use super::shard::{Shard, ShardBounds};
use super::shares::Shares;
use super::slots::{SLOTS_MAX, Slot};
use super::stats::Stats;
use super::text_arena::TEXT_MAX;
use crate::bucket::{Bucket, BucketSnapshot, InvalidBucketError};
use crate::key::{DomainTag, Key, ReservationId};
use crate::limit::AppliedQuota;
use crate::time::{LogTime, Now};

/// A shard's complete state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSnapshot {
    /// The shard's capacity.
    pub bounds: ShardBounds,
    /// The latest time that the shard has seen.
    pub latest: Now,
    /// See [`Shard::roll_back`].
    pub last_refund: Option<LogTime>,
    /// See [`Shard::undo`].
    pub clearings: Clearings,
    /// When the ledger started.
    pub cold_start: ColdStart,
    /// Expiry, eviction and refusal counts.
    pub stats: Stats,
    /// The next cell to scan for expiry and eviction.
    pub hand: u16,
    /// Domains by their numbers; one that holds no key keeps its number until another takes it.
    pub domains: Vec<DomainTag>,
    /// All cells, by index.
    pub cells: Vec<Option<SlotSnapshot>>,
    /// The free list, with the next cell to use last.
    pub free: Vec<u16>,
    /// Sorted by key and expiry.
    pub holds: Vec<HoldSnapshot>,
    /// The shard's leases.
    pub leases: Leases,
    /// The durable counters, sorted by key.
    pub accounts: Vec<(Key, DurableCounter)>,
}

/// A slot's complete state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotSnapshot {
    /// The bucket's identity.
    pub key: Key,
    /// The bucket's state.
    pub bucket: BucketSnapshot,
    /// The key's label.
    pub text: Box<str>,
    /// The number of its domain.
    pub domain: u16,
    /// See [`Slot::fill`](super::Slot::fill).
    pub fill: u8,
    /// How the bucket differs from an unknown key.
    pub origin: SlotOrigin,
    /// The quota of the latest hit.
    pub quota: AppliedQuota,
    /// The counter's place in the order of eviction.
    pub rank: Rank,
}

/// A reservation's hold on one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldSnapshot {
    /// The bucket's key.
    pub key: Key,
    /// When the hold expires.
    pub expiry: LogTime,
    /// The reservation's ID.
    pub id: ReservationId,
    /// Hits.
    pub hits: u64,
}

/// A shard snapshot is inconsistent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidShardError {
    /// Too many cells.
    #[error("the shard snapshot has too many slots ({0})")]
    Cells(usize),
    /// Too many domains.
    #[error("the shard snapshot has too many domains ({0})")]
    Domains(usize),
    /// An unknown domain id.
    #[error("the shard snapshot refers to domain index {0}, but its domain count is {1}")]
    Domain(u16, usize),
    /// The hand is past the last cell.
    #[error("the shard snapshot's scan position is {0}, but its slot count is {1}")]
    Hand(u16, usize),
    /// The free list has occupied, duplicate or missing cells.
    #[error("the shard snapshot's free list does not match its empty slots")]
    Free,
    /// A duplicate key.
    #[error("the shard snapshot has a duplicate counter")]
    Duplicate,
    /// A label is too long.
    #[error("the shard snapshot has a counter label that is too long ({0} bytes)")]
    Text(usize),
    /// Holds out of order, or one of no hits.
    #[error("the shard snapshot has empty or unordered reservation entries")]
    Holds,
    /// An invalid bucket.
    #[error(transparent)]
    Bucket(#[from] InvalidBucketError),
}

impl Shard {
    /// Captures the complete state.
    pub fn snapshot(&self) -> ShardSnapshot {
        let accounts = self.accounts.iter_after(None).map(|(key, it)| (key, it.clone())).collect();
        ShardSnapshot { accounts, ..self.snapshot_without_accounts() }
    }

    /// Captures all but the durable counters.
    pub fn snapshot_without_accounts(&self) -> ShardSnapshot {
        let hold = |(key, expiry, id, hits)| HoldSnapshot { key, expiry, id, hits };
        ShardSnapshot {
            bounds: self.bounds,
            latest: self.latest(),
            last_refund: self.last_refund,
            clearings: self.clearings.clone(),
            cold_start: self.cold_start,
            stats: self.stats,
            hand: self.hand,
            domains: self.domains.tags().collect(),
            cells: (0..self.slots.cell_count()).map(|at| self.slot_snapshot(at)).collect(),
            free: self.slots.free(),
            holds: self.holds.iter().map(hold).collect(),
            leases: self.leases.clone(),
            accounts: Vec::new(),
        }
    }

    pub(super) fn slot_snapshot(&self, at: u16) -> Option<SlotSnapshot> {
        let slot = self.slots.at(at)?;
        Some(SlotSnapshot {
            key: slot.key,
            bucket: slot.bucket.snapshot(),
            text: self.texts.at(slot.text).into(),
            domain: slot.domain.number(),
            fill: slot.fill,
            origin: slot.origin,
            quota: self.quotas.at(at),
            rank: self.provisional.rank(at),
        })
    }

    /// Restores a shard from a snapshot.
    ///
    /// # Errors
    /// [`InvalidShardError`] if it is inconsistent.
    pub fn from_snapshot(snapshot: ShardSnapshot) -> Result<Self, InvalidShardError> {
        let cells = snapshot.cells.len();
        if cells > SLOTS_MAX {
            return Err(InvalidShardError::Cells(cells));
        }
        if usize::from(snapshot.hand) >= cells.max(1) {
            return Err(InvalidShardError::Hand(snapshot.hand, cells));
        }
        let count = snapshot.domains.len();
        let domains =
            Shares::from_tags(snapshot.domains).ok_or(InvalidShardError::Domains(count))?;
        let mut shard = Self::new(snapshot.bounds);
        shard.domains = domains;
        for cell in snapshot.cells {
            match cell {
                Some(slot) => shard.restore_slot(slot)?,
                None => shard.slots.push_free(),
            }
        }
        if !shard.slots.link_free(&snapshot.free) {
            return Err(InvalidShardError::Free);
        }
        let holds = snapshot.holds.iter().map(|hold| (hold.key, hold.expiry, hold.id, hold.hits));
        shard.holds = Holds::from_sorted(holds).ok_or(InvalidShardError::Holds)?;
        for (key, counter) in snapshot.accounts {
            if shard.slot(key).is_some() {
                return Err(InvalidShardError::Duplicate);
            }
            shard.accounts.set(key, Some(counter));
        }
        shard.leases = snapshot.leases;
        shard.hand = snapshot.hand;
        shard.stats = snapshot.stats;
        shard.last_refund = snapshot.last_refund;
        shard.clearings = snapshot.clearings;
        shard.cold_start = snapshot.cold_start;
        shard.advance_clock(snapshot.latest);
        Ok(shard)
    }

    /// A copy with the counters that `keep` accepts by key and label, and their holds and leases.
    pub(crate) fn filtered(&self, keep: impl Fn(Key, &str) -> bool) -> Self {
        let mut snapshot = self.snapshot();
        snapshot.cells.retain(|cell| cell.as_ref().is_some_and(|it| keep(it.key, &it.text)));
        snapshot.accounts.retain(|(key, counter)| keep(*key, &counter.text));
        snapshot.leases.by_key.retain(|key, leased| keep(*key, &leased.text));
        snapshot.holds.retain(|hold| keep(hold.key, self.slot(hold.key).map_or("", |it| it.text)));
        (snapshot.hand, snapshot.free) = (0, Vec::new());
        // A part of a consistent shard is consistent.
        Self::from_snapshot(snapshot).unwrap_or_else(|_| self.clone())
    }

    /// A copy that has only the holds.
    pub(crate) fn without_counters(&self) -> Self {
        let mut shard = self.with_accounts(std::iter::empty());
        shard.holds = self.holds.clone();
        shard
    }

    /// A shard of the same time that has only these durable counters.
    pub(crate) fn with_accounts<'a>(
        &self,
        accounts: impl Iterator<Item = (Key, &'a DurableCounter)>,
    ) -> Self {
        let mut shard = Self::new(self.bounds);
        shard.advance_clock(self.latest());
        accounts.for_each(|(key, counter)| shard.accounts.set(key, Some(counter.clone())));
        shard
    }

    /// Appends a slot.
    fn restore_slot(&mut self, slot: SlotSnapshot) -> Result<(), InvalidShardError> {
        let SlotSnapshot { key, bucket, text, domain, fill, origin, quota, rank } = slot;
        if text.len() > TEXT_MAX {
            return Err(InvalidShardError::Text(text.len()));
        }
        if self.find(key).is_some() {
            return Err(InvalidShardError::Duplicate);
        }
        let domains = self.domains.len();
        let domain =
            self.domains.add_to(domain).ok_or(InvalidShardError::Domain(domain, domains))?;
        let bucket = Bucket::from_snapshot(bucket)?;
        // No more than `SLOTS_MAX` texts of `TEXT_MAX` bytes: there is room.
        let text = self.texts.insert(&text).ok_or(InvalidShardError::Text(text.len()))?;
        self.put(Slot { key, bucket, text, domain, fill, origin }, quota, rank);
        Ok(())
    }
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
