//! Scans the part of a shard that one page of a list needs.
//!
//! Slots have no order, but comparing a key costs far less than reading its slot and label.

use super::shard::{Shard, Slot};
use crate::key::Key;

/// A range of keys. The default has all.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyRange {
    /// The key before the range.
    pub after: Option<Key>,
    /// The last key of the range.
    pub last: Option<Key>,
}

impl KeyRange {
    /// The range that has one key.
    pub fn only(key: Key) -> Self {
        let before = (u128::from(key.high()) << 64 | u128::from(key.low())).checked_sub(1);
        let after = before.map(|it| Key::from_halves((it >> 64) as u64, it as u64));
        Self { after, last: Some(key) }
    }

    /// Whether `key` is in the range.
    pub fn contains(&self, key: Key) -> bool {
        self.after.is_none_or(|after| key > after) && self.last.is_none_or(|last| key <= last)
    }
}

impl Shard {
    /// Visits those of [`Self::slots`] whose keys are in `range`.
    pub fn visit_range(&self, range: KeyRange, visit: &mut dyn FnMut(&Slot<'_>)) {
        for at in 0..self.cell_count() {
            if self.slots.at(at).is_some_and(|slot| range.contains(slot.key))
                && let Some(slot) = self.view(at)
            {
                visit(&slot);
            }
        }
        let durable = self.accounts.iter_after(range.after);
        for (key, counter) in durable.take_while(|(key, _)| range.contains(*key)) {
            visit(&counter.to_slot(key));
        }
    }
}
