//! Keeps the first entries of a scan, in bounded memory.

use std::collections::BTreeMap;

/// The entries with the least ranks. Entries of equal rank count once.
pub(crate) struct TopK<R, T> {
    count: usize,
    /// Up to one more than `count`, which shows that the result is truncated.
    entries: BTreeMap<R, T>,
}

impl<R: Ord + Copy, T> TopK<R, T> {
    pub(crate) const fn new(count: usize) -> Self {
        Self { count, entries: BTreeMap::new() }
    }

    /// Calls `entry` only if the rank is low enough, because filtering and copying cost more.
    pub(crate) fn offer(&mut self, rank: R, entry: impl FnOnce() -> Option<T>) {
        let bound = self.bound();
        if bound.is_some_and(|bound| rank >= bound) {
            return;
        }
        let Some(entry) = entry() else { return };
        if self.entries.insert(rank, entry).is_none() && bound.is_some() {
            self.entries.pop_last();
        }
    }

    /// The rank from which no entry is kept any more.
    pub(crate) fn bound(&self) -> Option<R> {
        if self.entries.len() <= self.count {
            return None;
        }
        self.entries.last_key_value().map(|(last, _)| *last)
    }

    /// The entries by rank, and whether there were more.
    pub(crate) fn finish(self) -> (Vec<T>, bool) {
        let has_more = self.entries.len() > self.count;
        (self.entries.into_values().take(self.count).collect(), has_more)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn equals_sorting_and_truncating(
            mut ranks in prop::collection::vec(0..20_u8, 0..30),
            count in 0..10_usize,
        ) {
            let mut top = TopK::new(count);
            for &rank in &ranks {
                top.offer(rank, || (rank != 3).then_some(rank));
            }
            ranks.retain(|rank| *rank != 3);
            ranks.sort_unstable();
            ranks.dedup();
            let has_more = ranks.len() > count;
            ranks.truncate(count);
            prop_assert_eq!(top.finish(), (ranks, has_more));
        }
    }
}
