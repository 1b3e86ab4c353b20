//! The quota of each evictable counter's latest hit, as an index into a table of its shard.
//!
//! The indices lie beside the slots, which stay 40 bytes. A shard whose counters all have their
//! limits' own quotas stores none.

use crate::limit::{AppliedQuota, Quota, QuotaSource};

/// Cells by which the indices grow. Doubling would cost a counter more than two bytes.
const GROWTH: usize = 64;

/// The quotas of a shard's counters, by cell.
#[derive(Clone, Debug, Default)]
pub(super) struct AppliedQuotas {
    /// One more than a position in `table`. Zero, or no entry, means the limit's own quota.
    cells: Vec<u16>,
    /// Each quota with the number of its cells.
    table: Vec<(AppliedQuota, u16)>,
}

impl AppliedQuotas {
    #[inline]
    pub(super) fn at(&self, cell: u16) -> AppliedQuota {
        let entry = self.position(cell).and_then(|at| self.table.get(at));
        entry.map_or(AppliedQuota::LIMIT, |(applied, _)| *applied)
    }

    /// Records a hit on an existing counter. A hit without a source changes nothing.
    #[inline]
    pub(super) fn update(&mut self, cell: u16, quota: &Quota) {
        let is_default = quota.source == QuotaSource::LIMIT && self.cells.is_empty();
        if !is_default && quota.source != QuotaSource::UNKNOWN {
            self.set(cell, stored(quota));
        }
    }

    #[inline]
    pub(super) fn set(&mut self, cell: u16, applied: AppliedQuota) {
        if self.at(cell) != applied {
            self.replace(cell, applied);
        }
    }

    #[inline(never)]
    fn replace(&mut self, cell: u16, applied: AppliedQuota) {
        if let Some((_, users)) = self.position(cell).and_then(|at| self.table.get_mut(at)) {
            *users -= 1;
        }
        let cell = usize::from(cell);
        if cell >= self.cells.len() {
            let len = (cell + 1).next_multiple_of(GROWTH);
            self.cells.reserve_exact(len - self.cells.len());
            self.cells.resize(len, 0);
        }
        self.cells[cell] = if applied == AppliedQuota::LIMIT { 0 } else { self.add_user(applied) };
    }

    fn add_user(&mut self, applied: AppliedQuota) -> u16 {
        let same = self.table.iter().position(|(other, _)| *other == applied);
        let reusable = same.or_else(|| self.table.iter().position(|(_, users)| *users == 0));
        let at = reusable.unwrap_or_else(|| {
            self.table.push((applied, 0));
            self.table.len() - 1
        });
        self.table[at] = (applied, self.table[at].1 + 1);
        // The table has no more entries than a shard has cells.
        at as u16 + 1
    }

    #[inline]
    fn position(&self, cell: u16) -> Option<usize> {
        usize::from(*self.cells.get(usize::from(cell))?).checked_sub(1)
    }
}

/// What an evictable counter stores of a quota.
#[inline]
pub(super) fn stored(quota: &Quota) -> AppliedQuota {
    match quota.source {
        QuotaSource::KEY => quota.applied(),
        source => AppliedQuota { source, numbers: None },
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn applied(source: u32) -> AppliedQuota {
        AppliedQuota { source: QuotaSource(source), numbers: None }
    }

    proptest! {
        #[test]
        fn table_agrees_with_an_array(changes in prop::collection::vec((0..6_u16, 0..12_u32), 0..80)) {
            let mut quotas = AppliedQuotas::default();
            let mut model = [AppliedQuota::LIMIT; 6];
            for (cell, source) in changes {
                quotas.set(cell, applied(source));
                model[usize::from(cell)] = applied(source);
                prop_assert_eq!([0, 1, 2, 3, 4, 5].map(|cell| quotas.at(cell)), model);
                prop_assert!(quotas.table.len() <= model.len());
            }
        }
    }

    #[test]
    fn counter_takes_at_most_two_bytes() {
        for (source, bytes) in [(QuotaSource::LIMIT, 0), (QuotaSource::tier("pro", None), 2)] {
            let mut quotas = AppliedQuotas::default();
            (0..6_400).for_each(|cell| quotas.set(cell, applied(source.0)));
            assert_eq!(quotas.cells.capacity() * size_of::<u16>(), 6_400 * bytes);
        }
    }
}
