//! Combines the descriptors whose limits are in quota mode.
//!
//! Such descriptors are alternatives, so they deny a request only together. But the descriptors of
//! one model form a group, which is exhausted as soon as one of them is over. This is the rule of
//! envoyproxy/ratelimit, by which a gateway fails over from one model to another.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Code, Modes, Status};
use crate::entry::Entry;
use crate::plan::{Item, Plan};

/// The key of the entry that names a descriptor's backend.
pub const BACKEND_KEY: &str = "backend_name";

/// The key of the entry that names a descriptor's model.
pub const MODEL_KEY: &str = "model_name_override";

/// What the descriptors of one group have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaGroup<'a> {
    /// A model at a backend. One of the two may be empty.
    Model {
        /// The value of [`BACKEND_KEY`].
        backend: &'a str,
        /// The value of [`MODEL_KEY`].
        model: &'a str,
    },
    /// All entries, because they name neither.
    Entries(&'a [Entry<'a>]),
}

impl<'a> QuotaGroup<'a> {
    /// The group of the descriptor with these entries.
    pub fn of(entries: &'a [Entry<'a>]) -> Self {
        let value = |key| entries.iter().rfind(|it| it.key == key).map_or("", |it| it.value);
        let backend = value(BACKEND_KEY);
        let model = value(MODEL_KEY);
        if backend.is_empty() && model.is_empty() {
            return Self::Entries(entries);
        }
        Self::Model { backend, model }
    }
}

impl Plan<'_> {
    /// For each descriptor, the index of the first one in its group. Empty if no limit is in quota
    /// mode.
    #[inline]
    pub(crate) fn quota_groups(&self, modes: Modes) -> Vec<usize> {
        if modes.quota || self.operations.iter().any(|it| it.quota_mode) {
            return self.number_groups();
        }
        Vec::new()
    }

    #[cold]
    fn number_groups(&self) -> Vec<usize> {
        let mut firsts = BTreeMap::new();
        let mut numbers = Vec::with_capacity(self.items.len());
        for (index, item) in self.items.iter().enumerate() {
            let mut number = index;
            if let Item::Counted(range) = item
                && let Some([first, ..]) = self.operations.get(range.clone())
            {
                number = *firsts.entry(QuotaGroup::of(first.label.entries)).or_insert(index);
            }
            numbers.push(number);
        }
        numbers
    }
}

/// Over if a normal descriptor is over, or if there are quota groups and all of them are exhausted.
///
/// Without `groups`, each quota descriptor is a group, even one without a limit. Older log entries
/// rely on that, and so do the parts of a request that spans Raft groups.
pub(crate) fn is_over<'a>(
    statuses: impl IntoIterator<Item = Status<'a>>,
    groups: &[usize],
) -> bool {
    let mut exhausted = BTreeMap::new();
    for (index, status) in statuses.into_iter().enumerate() {
        let over = status.code == Code::OverLimit;
        if !status.quota_mode && over {
            return true;
        }
        if status.is_in_quota_group() || status.quota_mode && groups.is_empty() {
            let group = groups.get(index).copied().unwrap_or(index);
            *exhausted.entry(group).or_insert(false) |= over;
        }
    }
    !exhausted.is_empty() && exhausted.values().all(|over| *over)
}

/// The time until the first group has recovered. `None` if one is not exhausted, or none recovers.
#[cold]
pub(super) fn wait_for_any(statuses: &[Status<'_>], groups: &[usize]) -> Option<Duration> {
    const NEVER: Option<Duration> = Some(Duration::MAX);
    let mut waits = BTreeMap::new();
    for (status, group) in statuses.iter().zip(groups) {
        if !status.is_in_quota_group() {
            continue;
        }
        let wait = waits.entry(group).or_insert(None);
        if status.current.is_some_and(|it| it.quota.limit == 0) {
            *wait = NEVER;
        } else if status.code == Code::OverLimit {
            *wait = Some(status.wait()).max(*wait);
        }
    }
    waits.into_values().filter(|wait| *wait != NEVER).min().flatten()
}
