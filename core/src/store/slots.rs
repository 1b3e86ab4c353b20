//! Storage of a shard's buckets: fixed-size chunks with a free list.
//!
//! A slot is 40 bytes. Chunks are never moved or doubled, so growth neither copies nor wastes, and
//! a number stays the address of its bucket for as long as it lives.

use super::cold_start::SlotOrigin;
use super::shares::ShareId;
use super::text_arena::TextOffset;
use crate::bucket::{Bucket, Outcome};
use crate::key::Key;

/// Maximum slots: two-byte indices keep the table at three bytes per entry.
pub(super) const SLOTS_MAX: usize = u16::MAX as usize;

/// Slots in one chunk: just below 4 KiB, of which allocators waste little.
pub(super) const CHUNK: usize = 102;

/// A bucket and its store metadata.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    /// The bucket's identity.
    pub(super) key: Key,
    /// The live state.
    pub(super) bucket: Bucket,
    /// The key's label.
    pub(super) text: TextOffset,
    /// The share of the store that the bucket counts against.
    pub(super) domain: ShareId,
    /// The spent part of the limit, in 254ths; [`FULL`] once nothing is left.
    pub(super) fill: u8,
    /// How the bucket differs from an unknown key.
    pub(super) origin: SlotOrigin,
}

/// The fill of a bucket that allows nothing more.
pub const FULL: u8 = u8::MAX;

/// The part of the limit that is spent or held; [`FULL`] exactly when nothing remains or the last
/// charge was refused.
pub(super) fn fill(outcome: &Outcome, limit: u64) -> u8 {
    if outcome.over || outcome.remaining == 0 {
        return FULL;
    }
    let spent = limit - outcome.remaining.min(limit);
    u8::try_from(spent * u64::from(FULL - 1) / limit.max(1)).unwrap_or(FULL - 1)
}

#[derive(Clone, Debug)]
enum SlotCell {
    Occupied(Slot),
    Free { next: Option<u16> },
}

/// The slots of one shard.
#[derive(Debug, Default)]
pub(super) struct Slots {
    chunks: Vec<Vec<SlotCell>>,
    free: Option<u16>,
    occupied: usize,
}

/// A copy has whole chunks too, so that it grows as the original does.
impl Clone for Slots {
    fn clone(&self) -> Self {
        let whole = |chunk: &Vec<SlotCell>| {
            let mut copy = Vec::with_capacity(CHUNK);
            copy.extend_from_slice(chunk);
            copy
        };
        let chunks = self.chunks.iter().map(whole).collect();
        Self { chunks, free: self.free, occupied: self.occupied }
    }
}

impl Slots {
    /// How many slots are taken.
    pub(super) fn occupied(&self) -> usize {
        self.occupied
    }

    /// How many cells exist, taken or free.
    pub(super) fn cell_count(&self) -> u16 {
        let full = self.chunks.len().saturating_sub(1) * CHUNK;
        let cell_count = full + self.chunks.last().map_or(0, Vec::len);
        u16::try_from(cell_count).unwrap_or(u16::MAX)
    }

    /// The slot at `at`, if that cell is taken.
    pub(super) fn at(&self, at: u16) -> Option<&Slot> {
        match self.cell(at)? {
            SlotCell::Occupied(slot) => Some(slot),
            SlotCell::Free { .. } => None,
        }
    }

    /// The slot at `at`, if that cell is taken.
    pub(super) fn at_mut(&mut self, at: u16) -> Option<&mut Slot> {
        match self.cell_mut(at)? {
            SlotCell::Occupied(slot) => Some(slot),
            SlotCell::Free { .. } => None,
        }
    }

    /// Puts a slot into the cell that was freed last, or a new one. The caller keeps the number of
    /// slots below [`SLOTS_MAX`].
    pub(super) fn insert(&mut self, slot: Slot) -> u16 {
        if let Some(at) = self.free
            && let Some(cell) = self.chunks[at as usize / CHUNK].get_mut(at as usize % CHUNK)
        {
            self.occupied += 1;
            if let SlotCell::Free { next } = *cell {
                self.free = next;
            }
            *cell = SlotCell::Occupied(slot);
            return at;
        }
        self.push(slot)
    }

    /// The free list, with the next cell to use last.
    pub(super) fn free(&self) -> Vec<u16> {
        let mut free = Vec::with_capacity(usize::from(self.cell_count()) - self.occupied);
        let mut next = self.free;
        while let Some(at) = next {
            free.push(at);
            next = match self.cell(at) {
                Some(SlotCell::Free { next }) => *next,
                Some(SlotCell::Occupied(_)) | None => None,
            };
        }
        free.reverse();
        free
    }

    /// Appends a slot.
    fn push(&mut self, slot: Slot) -> u16 {
        self.occupied += 1;
        self.push_cell(SlotCell::Occupied(slot))
    }

    /// Appends a free cell, to be linked by [`Self::link_free`].
    pub(super) fn push_free(&mut self) {
        self.push_cell(SlotCell::Free { next: None });
    }

    /// Rebuilds the free list, with the next cell to use last. False unless these are exactly the
    /// free cells.
    pub(super) fn link_free(&mut self, free: &[u16]) -> bool {
        let mut seen = vec![false; usize::from(self.cell_count())];
        self.free = None;
        for &at in free {
            let first = self.free;
            match (self.cell_mut(at), seen.get_mut(usize::from(at))) {
                (Some(SlotCell::Free { next }), Some(seen)) if !*seen => {
                    (*next, *seen) = (first, true);
                }
                _ => return false,
            }
            self.free = Some(at);
        }
        free.len() + self.occupied == usize::from(self.cell_count())
    }

    fn push_cell(&mut self, cell: SlotCell) -> u16 {
        let at = self.cell_count();
        if (at as usize).is_multiple_of(CHUNK) {
            self.chunks.push(Vec::with_capacity(CHUNK));
        }
        if let Some(chunk) = self.chunks.last_mut() {
            chunk.push(cell);
        }
        at
    }

    fn cell(&self, at: u16) -> Option<&SlotCell> {
        self.chunks.get(at as usize / CHUNK)?.get(at as usize % CHUNK)
    }

    fn cell_mut(&mut self, at: u16) -> Option<&mut SlotCell> {
        self.chunks.get_mut(at as usize / CHUNK)?.get_mut(at as usize % CHUNK)
    }

    /// Frees the cell at `at`.
    pub(super) fn remove(&mut self, at: u16) -> Option<Slot> {
        let free = self.free;
        let cell = self.cell_mut(at)?;
        if matches!(cell, SlotCell::Free { .. }) {
            return None;
        }
        let occupied = std::mem::replace(cell, SlotCell::Free { next: free });
        self.free = Some(at);
        self.occupied -= 1;
        match occupied {
            SlotCell::Occupied(slot) => Some(slot),
            SlotCell::Free { .. } => None,
        }
    }

    /// All occupied slots, mutably, in index order.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.chunks.iter_mut().flatten().filter_map(|cell| match cell {
            SlotCell::Occupied(slot) => Some(slot),
            SlotCell::Free { .. } => None,
        })
    }

    /// All occupied slots, in index order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.chunks.iter().flatten().filter_map(|cell| match cell {
            SlotCell::Occupied(slot) => Some(slot),
            SlotCell::Free { .. } => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::DomainTag;
    use crate::limit::{Quota, Unit};
    use crate::store::shares::Shares;
    use crate::store::text_arena::TextArena;
    use crate::time::{LogTime, Now, Wall};

    fn slot(low: u64) -> Slot {
        let now = Now { log: LogTime::default(), epoch: Wall::default() };
        Slot {
            key: Key::from_halves(0, low),
            bucket: Bucket::new(&Quota::per_unit(1, Unit::Second), now),
            text: TextArena::default().insert("").unwrap(),
            domain: Shares::default().add(DomainTag(0)),
            fill: 0,
            origin: SlotOrigin::default(),
        }
    }

    #[test]
    fn cell_is_40_bytes() {
        assert_eq!(size_of::<SlotCell>(), 40);
    }

    #[test]
    fn freed_cells_are_reused_first() {
        let mut slots = Slots::default();
        let indices: Vec<_> = (0..200).map(|low| slots.insert(slot(low))).collect();
        assert_eq!(indices, (0..200).collect::<Vec<_>>());
        for at in [7, 130, 64] {
            assert_eq!(slots.remove(at).map(|slot| slot.key.low()), Some(u64::from(at)));
        }
        assert!(slots.remove(7).is_none());
        assert_eq!(slots.occupied(), 197);
        let again: Vec<_> = (0..4).map(|low| slots.insert(slot(low))).collect();
        assert_eq!(again, [64, 130, 7, 200]);
        assert_eq!((slots.occupied(), slots.cell_count()), (201, 201));
        assert_eq!(slots.iter().count(), 201);
    }
}
