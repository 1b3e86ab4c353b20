//! A shard's durable counters, beside its slots, so that neither kind can displace the other.
//!
//! The table is ordered, which lets an export continue at a key. The node that plans a request
//! bounds its size: see [`Storage`](crate::limit::Storage).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::shard::Slot;
use super::slots::FULL;
use crate::bucket::{Account, Bucket};
use crate::key::{DomainTag, Key};
use crate::time::Wall;

/// Bytes of a counter in the two trees, which are about two thirds full, and before its label.
const OVERHEAD_BYTES: usize = 160;

/// Durable counters that a ledger sweeps in one tick. All windows of a limit end at once, and closing
/// this many delays calls by a few milliseconds.
pub const ACCOUNTS_PER_SWEEP: usize = 4_096;

/// A durable counter with its label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DurableCounter {
    /// Always a [`Bucket::Account`].
    pub bucket: Bucket,
    /// The key's label.
    pub text: Arc<str>,
    /// The tag of its limit.
    pub domain: DomainTag,
}

/// The durable counters of one shard.
#[derive(Clone, Debug, Default)]
pub struct Accounts {
    by_key: BTreeMap<Key, DurableCounter>,
    /// The counters by [`Account::due_at`].
    due: BTreeSet<(Wall, Key)>,
    /// The counters that have notices.
    notifying: BTreeSet<Key>,
    bytes: usize,
    /// For a journal: each counter that has changed, as it was before.
    changes: Option<Vec<(Key, Option<DurableCounter>)>>,
    export: Option<Box<Export>>,
}

/// The progress of a reader that gets the counters as they were when it began.
#[derive(Clone, Debug, Default)]
struct Export {
    /// The last key that it has read.
    after: Option<Key>,
    /// The first state of each later counter that has changed since.
    originals: BTreeMap<Key, Option<DurableCounter>>,
}

impl Accounts {
    /// The number of counters.
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Whether the table has no counters.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// The memory of the counters.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The counter of `key`.
    #[inline]
    pub fn get(&self, key: Key) -> Option<&DurableCounter> {
        self.by_key.get(&key)
    }

    /// The counters after a key, in the order of their keys.
    pub fn iter_after(&self, after: Option<Key>) -> impl Iterator<Item = (Key, &DurableCounter)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_key.range((start, Bound::Unbounded)).map(|(key, counter)| (*key, counter))
    }

    /// The counters after a key that have notices.
    pub fn notifying_after(
        &self,
        after: Option<Key>,
    ) -> impl Iterator<Item = (Key, &DurableCounter)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.notifying
            .range((start, Bound::Unbounded))
            .filter_map(|key| Some((*key, self.get(*key)?)))
    }

    /// The number of counters that have notices.
    pub fn notifying_count(&self) -> usize {
        self.notifying.len()
    }

    /// Starts to record changes for [`Self::take_changes`].
    pub fn track_changes(&mut self) {
        self.changes.get_or_insert_default();
    }

    /// Whether [`Self::take_changes`] may report anything.
    #[inline]
    pub fn has_changes(&self) -> bool {
        self.changes.as_ref().is_some_and(|changes| !changes.is_empty())
    }

    /// Gives `report` each counter that differs from the last call, before and after.
    pub fn take_changes(
        &mut self,
        mut report: impl FnMut(Key, Option<&DurableCounter>, Option<&DurableCounter>),
    ) {
        for (key, before) in self.changes.iter_mut().flat_map(|changes| changes.drain(..)) {
            let after = self.by_key.get(&key);
            if before.as_ref() != after {
                report(key, before.as_ref(), after);
            }
        }
    }

    /// Fixes the state that [`Self::next_exported`] returns. False if an export is running.
    pub fn begin_export(&mut self) -> bool {
        let is_free = self.export.is_none();
        self.export.get_or_insert_default();
        is_free
    }

    /// The next counter as it was when the export began.
    pub fn next_exported(&mut self) -> Option<(Key, DurableCounter)> {
        let export = self.export.as_mut()?;
        loop {
            let start = export.after.map_or(Bound::Unbounded, Bound::Excluded);
            let live = self.by_key.range((start, Bound::Unbounded)).next();
            let (key, counter) = match export.originals.first_entry() {
                Some(it) if live.is_none_or(|(key, _)| it.key() <= key) => it.remove_entry(),
                _ => live.map(|(key, counter)| (*key, Some(counter.clone())))?,
            };
            export.after = Some(key);
            if let Some(counter) = counter {
                return Some((key, counter));
            }
        }
    }

    /// Stops keeping the earlier states of counters.
    pub fn end_export(&mut self) {
        self.export = None;
    }

    /// Replaces or removes the counter of `key`. A blank one is not stored.
    pub fn set(&mut self, key: Key, counter: Option<DurableCounter>) {
        let counter = counter.filter(|it| it.account().is_some_and(|it| !it.is_blank()));
        let after = Footprint::of(counter.as_ref());
        let previous = match counter {
            Some(counter) => self.by_key.insert(key, counter),
            None => self.by_key.remove(&key),
        };
        let before = Footprint::of(previous.as_ref());
        if before.due_at != after.due_at {
            if let Some(at) = before.due_at {
                self.due.remove(&(at, key));
            }
            self.due.extend(after.due_at.map(|at| (at, key)));
        }
        if after.has_notices {
            self.notifying.insert(key);
        } else if before.has_notices {
            self.notifying.remove(&key);
        }
        self.bytes = self.bytes - before.bytes + after.bytes;
        if let Some(export) = self.export.as_mut().filter(|it| it.after < Some(key)) {
            export.originals.entry(key).or_insert_with(|| previous.clone());
        }
        if let Some(changes) = &mut self.changes
            && changes.iter().all(|(changed, _)| *changed != key)
        {
            changes.push((key, previous));
        }
    }

    /// Changes the counter of `key`, if there is one.
    pub(super) fn update<R>(
        &mut self,
        key: Key,
        change: impl FnOnce(&mut Bucket) -> R,
    ) -> Option<R> {
        let mut counter = self.get(key)?.clone();
        let result = change(&mut counter.bucket);
        self.set(key, Some(counter));
        Some(result)
    }

    /// Whether [`Self::sweep`] has anything to do.
    pub fn is_due(&self, now: Wall) -> bool {
        self.due.first().is_some_and(|(at, _)| *at <= now)
    }

    /// Closes windows that have ended and removes expired counters, `max` in all. Returns how many.
    pub fn sweep(&mut self, max: usize, now: Wall) -> usize {
        let due = self.due.iter().take_while(|(at, _)| *at <= now).take(max);
        let due: Vec<_> = due.map(|(_, key)| *key).collect();
        for key in &due {
            let stays = |it: &mut DurableCounter| match &mut it.bucket {
                Bucket::Account(account) => account.sweep(now),
                Bucket::Plain(_) | Bucket::Penalised(_) => false,
            };
            self.set(*key, self.get(*key).cloned().take_if(stays));
        }
        due.len()
    }
}

impl DurableCounter {
    /// The counter's state.
    pub fn account(&self) -> Option<&Account> {
        self.bucket.account()
    }

    /// The counter in the form that evictable ones have.
    pub fn to_slot(&self, key: Key) -> Slot<'_> {
        let fill = self.account().and_then(|account| {
            let (used, quota) = (u128::from(account.used()), u128::from(account.quota()?));
            Some(if used >= quota { FULL } else { (used * u128::from(FULL - 1) / quota) as u8 })
        });
        let (bucket, domain) = (&self.bucket, self.domain);
        let quota = self.account().map(Account::applied_quota).unwrap_or_default();
        Slot { key, bucket, text: &self.text, domain, fill: fill.unwrap_or(0), quota }
    }
}

/// What a counter adds to the table's indexes and size.
#[derive(Default)]
struct Footprint {
    due_at: Option<Wall>,
    has_notices: bool,
    bytes: usize,
}

impl Footprint {
    fn of(counter: Option<&DurableCounter>) -> Self {
        let Some((counter, account)) = counter.and_then(|it| Some((it, it.account()?))) else {
            return Self::default();
        };
        let bytes = OVERHEAD_BYTES + counter.text.len() + counter.bucket.heap_bytes();
        Self { due_at: account.due_at(), has_notices: account.has_events(), bytes }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn export_ignores_later_changes(
            changes in prop::collection::vec((0..12_u64, 0..3_u64, any::<bool>()), 40),
        ) {
            let mut accounts = Accounts::default();
            let (mut expected, mut exported) = (Vec::new(), Vec::new());
            for (step, (key, hits, reads)) in changes.into_iter().enumerate() {
                if step == 15 {
                    expected.extend(accounts.by_key.clone());
                    prop_assert!(accounts.begin_export() && !accounts.begin_export());
                }
                let bucket = Bucket::Account(Box::new(Account { hits, ..Account::default() }));
                let counter = DurableCounter { bucket, text: "".into(), domain: DomainTag(0) };
                accounts.set(Key::from_halves(key, 0), Some(counter));
                if reads {
                    exported.extend(accounts.next_exported());
                }
            }
            exported.extend(std::iter::from_fn(|| accounts.next_exported()));
            prop_assert_eq!(exported, expected);
        }
    }
}
