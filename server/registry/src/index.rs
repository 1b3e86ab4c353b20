//! The records of group 0 by their keys, for whoever must find one in every request.
//!
//! Told of each entry as it is applied, before its author hears of it: whoever was told that a key is taken
//! back finds it so on this node. Records are shared with the group's state, not copied.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use dashmap::{DashMap, Entry};
use tollgate_core::key::Key;
use tollgate_raft::machine::Watcher;
use tollgate_raft::meta::{Record, Records, Write};

use super::place::Kind;

/// Enough shards that a writer, or a shard that grows, blocks few readers.
const SHARDS: usize = 64;

/// Records by their keys. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Index(Arc<ArcSwap<Table>>);

/// What there is, and how many of each kind. Replaced as a whole where a leader's state takes the place of
/// this node's.
struct Table {
    records: DashMap<ByKey, ()>,
    counts: [AtomicUsize; Kind::ALL.len()],
}

/// A record that hashes and compares as its key, so the map holds no second copy of the key.
struct ByKey(Record);

impl Borrow<[u8]> for ByKey {
    fn borrow(&self) -> &[u8] {
        self.0.key()
    }
}

impl Hash for ByKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.key().hash(state);
    }
}

impl PartialEq for ByKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for ByKey {}

impl Index {
    /// The record of this key.
    pub(super) fn find(&self, key: &[u8]) -> Option<Record> {
        self.0.load().find(key)
    }

    /// How many records there are of a kind.
    pub(super) fn count(&self, kind: Kind) -> usize {
        self.0.load().counts[kind as usize].load(Ordering::Relaxed)
    }

    /// Forgets everything: another group begins.
    pub(super) fn clear(&self) {
        self.0.store(Arc::default());
    }
}

impl Default for Table {
    fn default() -> Self {
        Self::for_some(0)
    }
}

impl Table {
    /// An empty one with room for so many records: to grow would be to read all of them again.
    fn for_some(records: usize) -> Self {
        // Shards fill unevenly.
        let records =
            DashMap::with_capacity_and_shard_amount(records.saturating_mul(21) / 20, SHARDS);
        Self { records, counts: Default::default() }
    }

    fn find(&self, key: &[u8]) -> Option<Record> {
        self.records.get(key).map(|entry| entry.key().0.clone())
    }

    /// Nobody ever finds nothing in the place of a record that is replaced.
    fn put(&self, record: Record) {
        let kind = Kind::of(record.key());
        match self.records.entry(ByKey(record)) {
            // Replaces the stored key, which is the record, under the shard's lock.
            Entry::Occupied(entry) => drop(entry.replace_entry(())),
            Entry::Vacant(entry) => {
                entry.insert(());
                kind.into_iter().for_each(|kind| {
                    self.counts[kind as usize].fetch_add(1, Ordering::Relaxed);
                });
            }
        }
    }

    fn remove(&self, key: &[u8]) {
        if self.records.remove(key).is_some() {
            Kind::of(key).into_iter().for_each(|kind| {
                self.counts[kind as usize].fetch_sub(1, Ordering::Relaxed);
            });
        }
    }
}

impl Watcher for Index {
    fn forgot(&self, _index: u64, _keys: &[Key]) {}

    fn installed(&self, _index: u64) {}

    fn wrote(&self, _index: u64, records: &Records, writes: &[Write]) {
        let table = self.0.load();
        for Write { key, .. } in writes {
            match records.get(key) {
                Some(record) => table.put(record.clone()),
                None => table.remove(key),
            }
        }
    }

    fn restored(&self, records: &Records) {
        let table = Table::for_some(records.len());
        records.iter().for_each(|record| table.put(record.clone()));
        self.0.store(Arc::new(table));
    }
}
