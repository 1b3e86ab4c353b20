//! A hash index of group 0's records, for lookups on every request.
//!
//! It is updated as each entry is applied, before the writer gets its reply, so an acknowledged
//! revocation is visible on this node. Records are shared with the group's state, not copied.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use dashmap::{DashMap, Entry};
use tollgate_core::key::Key;
use tollgate_raft::machine::ApplyWatcher;
use tollgate_raft::meta::{Record, RecordWrite, Records};

use crate::blocks::{Block, BlockId, BlockTable};
use crate::revocations::is_scoped;
use crate::tables::{BLOCKS, CLIENTS, is_of_key_uses};

/// Enough shards that a writer, or a shard that grows, blocks few readers.
const SHARDS: usize = 64;

/// Records by key. Clones share the tables.
#[derive(Clone, Default)]
pub(super) struct Index {
    table: Arc<ArcSwap<Table>>,
    /// Blocks are found by address and name instead.
    pub(super) blocks: Arc<BlockTable>,
    /// Every decision asks, and this is cheaper to read than the table.
    pub(super) has_clients: Arc<AtomicBool>,
    /// Stays set after their deletion, which only costs lookups.
    pub(super) has_scoped_revocations: Arc<AtomicBool>,
    /// A revision since which only the uses of API keys have changed. Those are not indexed.
    revision: Arc<AtomicU64>,
}

/// The records and their count by prefix. Replaced whole when a leader's snapshot is installed.
struct Table {
    records: DashMap<ByKey, ()>,
    counts: [AtomicUsize; 256],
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
        self.table.load().find(key)
    }

    /// How many records have this prefix.
    pub(super) fn count(&self, prefix: u8) -> usize {
        self.table.load().counts[usize::from(prefix)].load(Ordering::Relaxed)
    }

    /// The earliest known revision at which `records` differed only in the uses of API keys.
    pub(super) fn revision_of(&self, records: &Records) -> u64 {
        self.revision.load(Ordering::Acquire).min(records.revision())
    }

    /// Forgets everything: another group begins.
    pub(super) fn clear(&self) {
        self.table.store(Arc::default());
        self.revision.store(0, Ordering::Relaxed);
        self.blocks.replace(std::iter::empty());
        self.note_clients();
    }

    fn put(&self, table: &Table, record: &Record) {
        if is_scoped(record) {
            self.has_scoped_revocations.store(true, Ordering::Relaxed);
        }
        table.put(record.clone());
    }

    fn note_clients(&self) {
        self.has_clients.store(self.count(CLIENTS.prefix) > 0, Ordering::Relaxed);
    }
}

impl Default for Table {
    fn default() -> Self {
        Self::with_capacity(0)
    }
}

impl Table {
    /// An empty, preallocated table: growing would rehash every record.
    fn with_capacity(records: usize) -> Self {
        // Shards fill unevenly.
        let records =
            DashMap::with_capacity_and_shard_amount(records.saturating_mul(21) / 20, SHARDS);
        Self { records, counts: [const { AtomicUsize::new(0) }; _] }
    }

    fn find(&self, key: &[u8]) -> Option<Record> {
        self.records.get(key).map(|entry| entry.key().0.clone())
    }

    fn count_of(&self, key: &[u8]) -> &AtomicUsize {
        &self.counts[usize::from(key.first().copied().unwrap_or_default())]
    }

    /// Replaces in place, so readers never find the record missing.
    fn put(&self, record: Record) {
        let count = self.count_of(record.key());
        match self.records.entry(ByKey(record)) {
            // Replaces the stored key, which is the record, under the shard's lock.
            Entry::Occupied(entry) => drop(entry.replace_entry(())),
            Entry::Vacant(entry) => {
                entry.insert(());
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    fn remove(&self, key: &[u8]) {
        if self.records.remove(key).is_some() {
            self.count_of(key).fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl ApplyWatcher for Index {
    fn on_invalidated(&self, _index: u64, _keys: &[Key]) {}

    fn on_snapshot_installed(&self, _index: u64) {}

    fn on_records_written(&self, _index: u64, records: &Records, writes: &[RecordWrite]) {
        let table = self.table.load();
        for RecordWrite { key, .. } in writes.iter().filter(|write| !is_of_key_uses(&write.key)) {
            match records.get(key) {
                record if let Some(id) = block_id(key) => self.blocks.update(|blocks| match record
                    .and_then(|record| Block::decode(record.value()))
                {
                    Some(block) => blocks.insert(block),
                    None => blocks.remove(id),
                }),
                Some(record) => self.put(&table, record),
                None => table.remove(key),
            }
        }
        // Last, because an agent keeps what the index has told it until the revision changes.
        if !writes.iter().all(|write| is_of_key_uses(&write.key)) {
            self.revision.store(records.revision(), Ordering::Release);
        }
        self.note_clients();
    }

    fn on_records_restored(&self, records: &Records) {
        let table = Table::with_capacity(records.len());
        let is_indexed = |key: &[u8]| block_id(key).is_none() && !is_of_key_uses(key);
        for record in records.iter().filter(|record| is_indexed(record.key())) {
            self.put(&table, record);
        }
        self.table.store(Arc::new(table));
        self.revision.store(records.revision(), Ordering::Release);
        self.note_clients();
        self.blocks.replace(BLOCKS.rows(records, None).map(|row| row.value));
    }
}

/// The ID in a block's record key.
fn block_id(key: &[u8]) -> Option<BlockId> {
    key.strip_prefix(&[BLOCKS.prefix])?.try_into().ok().map(BlockId)
}
