//! The records of group 0 by their keys, for whoever must find one in every request.
//!
//! Told of each entry as it is applied, before its author hears of it: whoever was told that a key is taken
//! back finds it so on this node. Records are shared with the group's state, not copied.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::RwLock;
use tollgate_core::key::Key;
use tollgate_raft::machine::Watcher;
use tollgate_raft::meta::{Record, Records, Write};

use super::place::Kind;

/// Parts with a lock of their own: readers of a few keys meet seldom, and a writer holds up few.
const PARTS: usize = 64;

/// Records by their keys. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Index(Arc<ArcSwap<Table>>);

/// What there is, and how many of each kind. Replaced as a whole where a leader's state takes the place of
/// this node's.
struct Table {
    parts: Box<[RwLock<HashTable<Record>>]>,
    hasher: RandomState,
    counts: [AtomicUsize; Kind::ALL.len()],
}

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
        // Parts are not all as full.
        let of_part = (records / PARTS).saturating_mul(21) / 20;
        let parts = (0..PARTS).map(|_| RwLock::new(HashTable::with_capacity(of_part))).collect();
        Self { parts, hasher: RandomState::new(), counts: Default::default() }
    }

    fn part(&self, key: &[u8]) -> (u64, &RwLock<HashTable<Record>>) {
        let hash = self.hasher.hash_one(key);
        // The table takes its tag from the highest bits, and its place from the lowest.
        let part = (hash >> 32) as usize % PARTS;
        (hash, &self.parts[part])
    }

    fn find(&self, key: &[u8]) -> Option<Record> {
        let (hash, part) = self.part(key);
        part.read().find(hash, |record| record.key() == key).cloned()
    }

    /// Nobody ever finds nothing in the place of a record that is replaced.
    fn put(&self, record: Record) {
        let (hash, part) = self.part(record.key());
        let kind = Kind::of(record.key());
        let hash_of = |record: &Record| self.hasher.hash_one(record.key());
        match part.write().entry(hash, |known| known.key() == record.key(), hash_of) {
            Entry::Occupied(mut known) => *known.get_mut() = record,
            Entry::Vacant(place) => {
                place.insert(record);
                kind.into_iter().for_each(|kind| {
                    self.counts[kind as usize].fetch_add(1, Ordering::Relaxed);
                });
            }
        }
    }

    fn remove(&self, key: &[u8]) {
        let (hash, part) = self.part(key);
        if let Ok(known) = part.write().find_entry(hash, |record| record.key() == key) {
            known.remove();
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
