//! Fills and frees a shard's cells, together with all that it keeps beside them.

use super::provisional::Rank;
use super::shard::{OVERHEAD_BYTES, Shard};
use super::slots::Slot;
use super::text_arena::{self, TextArena};
use crate::limit::AppliedQuota;

impl Shard {
    /// Stores the slot of a new key in the next free cell or a new one, and returns that cell.
    pub(super) fn put(&mut self, slot: Slot, quota: AppliedQuota, rank: Rank) -> u16 {
        let share = slot.domain;
        let bytes = self.cost(&slot);
        let at = self.place(slot, quota);
        self.resize(at, share, 0, bytes);
        self.provisional.insert(at, rank, share, bytes);
        at
    }

    /// Stores and indexes a slot whose bytes are accounted for.
    #[inline]
    pub(super) fn place(&mut self, slot: Slot, quota: AppliedQuota) -> u16 {
        let key = slot.key;
        let at = self.slots.insert(slot);
        self.quotas.set(at, quota);
        let slots = &self.slots;
        let rehash = |at: &u16| slots.at(*at).map_or(0, |slot| slot.key.low());
        self.index.insert_unique(key.low(), at, rehash);
        at
    }

    /// Frees the cell at `at`.
    pub(super) fn remove(&mut self, at: u16) {
        let Some(slot) = self.slots.remove(at) else { return };
        if let Ok(entry) = self.index.find_entry(slot.key.low(), |&other| other == at) {
            entry.remove();
        }
        if let Some(lasting) = &mut self.lasting {
            lasting.remove(at, slot.key, slot.bucket.is_expired(self.latest));
        }
        let bytes = self.cost(&slot);
        self.provisional.remove(at, slot.domain, bytes);
        self.resize(at, slot.domain, bytes, 0);
        self.domains.remove(slot.domain);
        self.texts.remove(slot.text);
        if self.texts.needs_compaction() {
            self.compact_texts();
        }
    }

    /// Compacts the labels. The full copy is amortized over as many freed bytes.
    pub(super) fn compact_texts(&mut self) {
        let mut moved = TextArena::default();
        for slot in self.slots.iter_mut() {
            // What fitted with holes fits without them.
            if let Some(at) = moved.insert(self.texts.at(slot.text)) {
                slot.text = at;
            }
        }
        self.texts = moved;
    }

    /// The bytes that a slot accounts for.
    pub(super) fn cost(&self, slot: &Slot) -> usize {
        let text = self.texts.cost(slot.text) - text_arena::PREFIX;
        OVERHEAD_BYTES + text + slot.bucket.heap_bytes()
    }
}
