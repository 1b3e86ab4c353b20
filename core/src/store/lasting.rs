//! Tracks the evictable counters that [outlast a crash](Quota::outlasts_a_crash) of a single node.
//!
//! A charge only marks its cell. The node collects the marked cells every second, so a counter is
//! written once however many hits it has had.

use super::packed::unpack;
use super::shard::{Shard, ShardBounds};
use super::shares::Shares;
use super::snapshot::{ShardSnapshot, SlotSnapshot};
use crate::key::Key;
use crate::limit::{ColdStartMode, Quota};
use crate::time::Now;

/// The changes of one shard's lasting counters that the node has not saved yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Lasting {
    /// By cell; empty in a shard that has only short windows.
    cells: Vec<Mark>,
    /// Each cell that is [`Mark::Changed`], and perhaps some that have been freed since.
    changed: Vec<u16>,
    removed: Vec<Key>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mark {
    /// The cell is free, or its counter is not saved.
    #[default]
    None,
    Saved,
    Changed,
}

/// Counters to append to the file. The removals come first.
#[derive(Default)]
pub struct LastingBatch {
    /// The counters that no longer exist.
    pub removed: Vec<Key>,
    /// The simple counters, which [`Self::from_packed`] reads.
    pub packed: Vec<u8>,
    /// The other counters.
    slots: Vec<Option<SlotSnapshot>>,
    domains: Shares,
    /// The counters of both kinds.
    count: usize,
}

impl Lasting {
    #[inline]
    fn mark(&self, cell: u16) -> Mark {
        self.cells.get(usize::from(cell)).copied().unwrap_or_default()
    }

    fn set(&mut self, cell: u16, mark: Mark) {
        let at = usize::from(cell);
        if at >= self.cells.len() {
            self.cells.resize(at + 1, Mark::None);
        }
        self.cells[at] = mark;
    }

    #[inline]
    fn change(&mut self, cell: u16) {
        if self.mark(cell) != Mark::Changed {
            self.set(cell, Mark::Changed);
            self.changed.push(cell);
        }
    }

    /// Stops saving a counter. If its saved state has expired, that needs no removal.
    #[inline]
    pub(super) fn remove(&mut self, cell: u16, key: Key, is_expired: bool) {
        let mark = self.mark(cell);
        if mark == Mark::None {
            return;
        }
        if mark == Mark::Changed || !is_expired {
            self.removed.push(key);
        }
        self.set(cell, Mark::None);
    }
}

impl Shard {
    /// Begins to track changes. The counters that it has count as lasting until their next charge,
    /// because only a charge knows their windows.
    pub fn track_lasting(&mut self) {
        let mut lasting = Lasting::default();
        for at in 0..self.cell_count() {
            if self.slots.at(at).is_some() {
                lasting.set(at, Mark::Saved);
            }
        }
        self.lasting = Some(Box::new(lasting));
    }

    /// Notes a charge of the counter at `at`.
    #[inline]
    pub(super) fn note_change(&mut self, at: u16, quota: &Quota) {
        let Some(lasting) = &mut self.lasting else { return };
        if quota.outlasts_a_crash() {
            lasting.change(at);
        } else if lasting.mark(at) != Mark::None {
            self.note_short_charge(at, quota);
        }
    }

    /// A counter keeps its ban under a charge without a penalty, such as an override's.
    #[cold]
    fn note_short_charge(&mut self, at: u16, quota: &Quota) {
        let (Some(lasting), Some(slot)) = (&mut self.lasting, self.slots.at(at)) else { return };
        if slot.bucket.is_early(self.latest) && quota.cold_start == ColdStartMode::Fresh {
            lasting.change(at);
        } else {
            lasting.remove(at, slot.key, false);
        }
    }

    /// Notes a change that leaves the counter at `at` as lasting as it was.
    pub(super) fn note_other_change(&mut self, at: u16) {
        if let Some(lasting) = &mut self.lasting
            && lasting.mark(at) != Mark::None
        {
            lasting.change(at);
        }
    }

    /// Moves changes into `batch` until that is full, and returns whether the shard has no more.
    pub fn take_lasting_changes(&mut self, batch: &mut LastingBatch) -> bool {
        let has_changes = |it: &mut Box<Lasting>| !it.removed.is_empty() || !it.changed.is_empty();
        let Some(mut lasting) = self.lasting.take_if(has_changes) else { return true };
        while !batch.is_full() {
            if let Some(key) = lasting.removed.pop() {
                batch.removed.push(key);
                continue;
            }
            let Some(at) = lasting.changed.pop() else { break };
            if lasting.mark(at) == Mark::Changed {
                lasting.set(at, Mark::Saved);
                batch.push(self, at);
            }
        }
        let is_done = lasting.removed.is_empty() && lasting.changed.is_empty();
        self.lasting = Some(lasting);
        is_done
    }

    /// Copies the lasting counters from the cell `from` on into `batch` until that is full, and
    /// returns the cell at which to go on.
    pub fn copy_lasting(&self, from: u16, batch: &mut LastingBatch) -> Option<u16> {
        let lasting = self.lasting.as_ref()?;
        for at in from..lasting.cells.len() as u16 {
            if batch.is_full() {
                return Some(at);
            }
            if lasting.mark(at) != Mark::None {
                batch.push(self, at);
            }
        }
        None
    }
}

impl LastingBatch {
    /// A shard stays locked while this many are copied, which takes some tens of microseconds.
    const LEN_MAX: usize = 512;

    /// The packed size of a counter with a label of usual length.
    const TYPICAL_BYTES: usize = 96;

    /// Whether it has neither counters nor removals.
    pub fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.count == 0
    }

    fn is_full(&self) -> bool {
        self.removed.len() + self.count >= Self::LEN_MAX
    }

    /// The batch of the counters in another one's [`Self::packed`]; `None` if they are damaged.
    pub fn from_packed(mut packed: &[u8]) -> Option<Self> {
        let mut batch = Self::default();
        while !packed.is_empty() && !batch.is_full() {
            batch.slots.push(Some(unpack(&mut packed, &mut batch.domains)?));
            batch.count += 1;
        }
        packed.is_empty().then_some(batch)
    }

    #[inline]
    fn push(&mut self, shard: &Shard, at: u16) {
        if self.count == 0 {
            self.packed.reserve(Self::LEN_MAX * Self::TYPICAL_BYTES);
        }
        self.count += 1;
        if !shard.pack(at, &mut self.packed) {
            self.push_snapshot(shard, at);
        }
    }

    #[inline(never)]
    fn push_snapshot(&mut self, shard: &Shard, at: u16) {
        let (Some(slot), Some(copy)) = (shard.slots.at(at), shard.slot_snapshot(at)) else {
            return;
        };
        let domain = self.domains.add(shard.domains.tag(slot.domain)).number();
        self.slots.push(Some(SlotSnapshot { domain, ..copy }));
    }

    /// The counters that are not packed, as those of a shard at `now`.
    pub fn into_snapshot(self, now: Now) -> ShardSnapshot {
        let empty = Shard::new(ShardBounds::default()).snapshot();
        let domains = self.domains.tags().collect();
        ShardSnapshot { latest: now, domains, cells: self.slots, ..empty }
    }
}

#[cfg(test)]
#[path = "lasting_tests.rs"]
mod tests;
