//! Scales what a limit uses in one group to what it uses in the whole cluster.
//!
//! A full shard evicts from its largest limit. A limit whose keys all fall into one group would
//! look larger there than a flood that is spread over all groups, so it gets a lower weight.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::key::DomainTag;

/// The weight of each limit in a group, sorted by tag. Clones share the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Weights(Arc<[(DomainTag, u32)]>);

impl Weights {
    /// The weight of a limit that is spread evenly over the groups, and of any that is not listed.
    pub const EVEN: u32 = 1_024;

    /// The most limits that are listed: a few kilobytes of a log entry.
    pub const LIMITS_MAX: usize = 1_024;

    /// The weight of a limit.
    pub fn of(&self, tag: DomainTag) -> u32 {
        let at = self.0.binary_search_by_key(&tag, |(tag, _)| *tag);
        at.ok().and_then(|at| self.0.get(at)).map_or(Self::EVEN, |(_, weight)| *weight)
    }

    /// The listed limits and their weights.
    pub fn iter(&self) -> impl Iterator<Item = (DomainTag, u32)> {
        self.0.iter().copied()
    }

    /// Shares the list of `source`. Every charge calls this, so it avoids the reference count.
    #[inline]
    pub(super) fn follow(&mut self, source: &Self) {
        if !Arc::ptr_eq(&self.0, &source.0) {
            self.clone_from(source);
        }
    }
}

/// Keeps the first [`Weights::LIMITS_MAX`] limits.
impl FromIterator<(DomainTag, u32)> for Weights {
    fn from_iter<I: IntoIterator<Item = (DomainTag, u32)>>(weights: I) -> Self {
        let sorted: BTreeMap<_, _> = weights.into_iter().take(Self::LIMITS_MAX).collect();
        Self(sorted.into_iter().collect())
    }
}
