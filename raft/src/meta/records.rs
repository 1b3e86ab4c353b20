//! Group 0's ordered key-value store.
//!
//! Records are stored in a copy-on-write list of chunks. While a view exists, a write copies only
//! the list and the changed chunk. Chunk boundaries depend on write history, so they are never
//! exposed.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use tollgate_proto::peer as message;

use super::write::{RecordWrite, WriteRejection};

/// Maximum number of records; every node holds all in memory.
#[cfg(not(test))]
pub const RECORDS_MAX: usize = 2_000_000;
/// Small, so that a test reaches the bound.
#[cfg(test)]
pub const RECORDS_MAX: usize = 3_000;

/// Bytes of all keys and values together, at most.
pub const RECORDS_BYTES_MAX: usize = 512 << 20;

/// Records beyond [`RECORDS_MAX`], from feature level 4
/// on: writers leave them to what must be written even then, such as a revocation.
pub const RECORDS_SPARE: usize = RECORDS_MAX / 10;

/// Bytes beyond [`RECORDS_BYTES_MAX`], likewise.
const BYTES_SPARE: usize = RECORDS_BYTES_MAX / 10;

/// Records of a chunk, at most: about as many as there are chunks when there are a million.
#[cfg(not(test))]
const CHUNK_MAX: usize = 1_024;
/// Small, so that a test has many chunks.
#[cfg(test)]
const CHUNK_MAX: usize = 8;

/// Chunk size when loading, with headroom before a split.
const CHUNK_LOAD: usize = CHUNK_MAX / 4 * 3;

/// A value and its key.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    /// The key, and the value behind it: one allocation, because there may be millions.
    bytes: Arc<[u8]>,
    key_len: u16,
    revision: u64,
}

impl Record {
    /// A record outside any store, such as a copy. The key is at most 65,535 bytes long.
    pub fn new(key: &[u8], value: &[u8], revision: u64) -> Self {
        // A key is far shorter than 64 KiB: see `RecordWrite::are_valid`.
        Self { bytes: [key, value].concat().into(), key_len: key.len() as u16, revision }
    }

    /// The record's key.
    pub fn key(&self) -> &[u8] {
        &self.bytes[..usize::from(self.key_len)]
    }

    /// The record's value.
    pub fn value(&self) -> &[u8] {
        &self.bytes[usize::from(self.key_len)..]
    }

    /// The revision of its last write.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether both are the same allocation, not merely equal.
    pub fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.bytes, &other.bytes)
    }

    /// Bytes of key and value.
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn to_message(&self) -> message::Record {
        let copied = |bytes: &[u8]| bytes.to_vec().into();
        let (key, value) = (copied(self.key()), copied(self.value()));
        message::Record { key, value, revision: self.revision }
    }
}

/// Shows no value: some are secrets.
impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of revision {}", self.bytes.len(), self.revision)
    }
}

/// A non-empty run of consecutive records.
#[derive(Clone)]
struct Chunk {
    /// Separates this chunk's keys from earlier ones. The chunk search reads only this, because
    /// records are scattered in memory.
    lower_bound: Arc<[u8]>,
    records: Arc<Vec<Record>>,
}

impl Chunk {
    fn new(records: Vec<Record>) -> Self {
        let lower_bound = records.first().map(Record::key).unwrap_or_default().into();
        Self { lower_bound, records: Arc::new(records) }
    }
}

/// Records by key. A clone costs one reference count and is unaffected by later writes.
#[derive(Clone, Default)]
pub struct Records {
    /// Sorted by key; no chunk is empty.
    chunks: Arc<Vec<Chunk>>,
    count: usize,
    bytes: usize,
    revision: u64,
}

impl Records {
    /// The record of this key.
    pub fn get(&self, key: &[u8]) -> Option<&Record> {
        let records = &self.chunks.get(self.chunk_index(key))?.records;
        let at = records.binary_search_by(|record| record.key().cmp(key)).ok()?;
        records.get(at)
    }

    /// All records, in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = &Record> {
        self.chunks.iter().flat_map(|chunk| chunk.records.iter())
    }

    /// The records from the key `first` on, in key order.
    pub fn starting_at(&self, first: &[u8]) -> impl Iterator<Item = &Record> + use<'_> {
        let position = self.chunk_index(first);
        let before = self.chunks.get(position);
        let is_before = |record: &Record| record.key() < first;
        let before = before.map_or(0, |chunk| chunk.records.partition_point(is_before));
        self.chunks.iter().skip(position).flat_map(|chunk| chunk.records.iter()).skip(before)
    }

    /// The records whose keys start with `prefix`, in key order.
    pub fn with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a Record> {
        self.starting_at(prefix).take_while(move |record| record.key().starts_with(prefix))
    }

    /// The number of records: at most [`RECORDS_MAX`] plus [`RECORDS_SPARE`].
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Bytes of all keys and values: at most [`RECORDS_BYTES_MAX`], and a tenth more.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The revision of the last writes; zero if there were none.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether this many more records would need the spare capacity. Writers check this; the group
    /// refuses only beyond the spare.
    pub fn is_full_with(&self, more: usize) -> bool {
        self.count + more > RECORDS_MAX || self.bytes >= RECORDS_BYTES_MAX
    }

    /// Applies writes with distinct keys atomically and returns their revision.
    pub(super) fn write(
        &mut self,
        writes: &[RecordWrite],
        has_spare: bool,
    ) -> Result<u64, WriteRejection> {
        let (mut count, mut bytes) = (self.count, self.bytes);
        for (which, write) in writes.iter().enumerate() {
            let existing = self.get(&write.key);
            let revision = existing.map_or(0, Record::revision);
            if !write.precondition.matches(revision) {
                return Err(WriteRejection::Conflict { which, revision });
            }
            count = count + usize::from(write.value.is_some()) - usize::from(existing.is_some());
            bytes = bytes + write.stored_bytes() - existing.map_or(0, Record::len);
        }
        let (records_spare, bytes_spare) =
            if has_spare { (RECORDS_SPARE, BYTES_SPARE) } else { (0, 0) };
        if count > RECORDS_MAX + records_spare || bytes > RECORDS_BYTES_MAX + bytes_spare {
            return Err(WriteRejection::Full);
        }
        if !writes.is_empty() {
            self.revision += 1;
        }
        for RecordWrite { key, value, .. } in writes {
            match value {
                Some(value) => self.put(Record::new(key, value, self.revision)),
                None => self.remove(key),
            }
        }
        (self.count, self.bytes) = (count, bytes);
        Ok(self.revision)
    }

    /// The chunk that has this key, if any has.
    fn chunk_index(&self, key: &[u8]) -> usize {
        self.chunks.partition_point(|chunk| *chunk.lower_bound <= *key).saturating_sub(1)
    }

    fn put(&mut self, record: Record) {
        let position = self.chunk_index(record.key());
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some(chunk) = chunks.get_mut(position) else {
            return chunks.push(Chunk::new(vec![record]));
        };
        if record.key() < &*chunk.lower_bound {
            chunk.lower_bound = record.key().into();
        }
        let records = Arc::make_mut(&mut chunk.records);
        match records.binary_search_by(|stored| stored.key().cmp(record.key())) {
            Ok(at) => records[at] = record,
            Err(at) => records.insert(at, record),
        }
        if records.len() > CHUNK_MAX {
            let rest = records.split_off(records.len() / 2);
            chunks.insert(position + 1, Chunk::new(rest));
        }
    }

    fn remove(&mut self, key: &[u8]) {
        if self.get(key).is_none() {
            return;
        }
        let position = self.chunk_index(key);
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some(chunk) = chunks.get_mut(position) else { return };
        let records = Arc::make_mut(&mut chunk.records);
        records.retain(|record| record.key() != key);
        if records.is_empty() {
            chunks.remove(position);
        }
        // Otherwise mass deletion could leave many tiny chunks.
        merge_small(chunks, position);
        merge_small(chunks, position.saturating_sub(1));
    }

    /// Appends a record while loading. False if it is out of order or bounds.
    pub(super) fn push(&mut self, record: &message::Record) -> bool {
        let message::Record { key, value, revision } = record;
        let last = self.chunks.last().and_then(|chunk| chunk.records.last());
        let is_valid = RecordWrite::fits(key, value)
            && (1..=self.revision).contains(revision)
            && last.is_none_or(|last| last.key() < &key[..])
            && self.count < RECORDS_MAX + RECORDS_SPARE
            && self.bytes + key.len() + value.len() <= RECORDS_BYTES_MAX + BYTES_SPARE;
        if !is_valid {
            return false;
        }
        let record = Record::new(key, value, *revision);
        self.count += 1;
        self.bytes += record.len();
        let chunks = Arc::make_mut(&mut self.chunks);
        match chunks.last_mut().filter(|chunk| chunk.records.len() < CHUNK_LOAD) {
            Some(chunk) => Arc::make_mut(&mut chunk.records).push(record),
            None => chunks.push(Chunk::new(vec![record])),
        }
        true
    }

    /// An empty store at this revision.
    pub(super) fn at_revision(revision: u64) -> Self {
        Self { revision, ..Self::default() }
    }
}

/// Joins a chunk with the next one, if both are small.
fn merge_small(chunks: &mut Vec<Chunk>, position: usize) {
    let (Some(one), Some(next)) = (chunks.get(position), chunks.get(position + 1)) else { return };
    if one.records.len() + next.records.len() <= CHUNK_MAX / 2 {
        let next = chunks.remove(position + 1);
        Arc::make_mut(&mut chunks[position].records).extend(next.records.iter().cloned());
    }
}

impl PartialEq for Records {
    fn eq(&self, other: &Self) -> bool {
        self.revision == other.revision && self.count == other.count && self.iter().eq(other.iter())
    }
}

impl Eq for Records {}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, bytes, revision, .. } = self;
        write!(f, "{count} records of {bytes} bytes, revision {revision}")
    }
}

/// Whether all keys are distinct.
pub(super) fn are_unique(writes: &[RecordWrite]) -> bool {
    let mut seen = BTreeSet::new();
    writes.iter().all(|write| seen.insert(&write.key))
}

#[cfg(test)]
#[path = "records_tests.rs"]
mod tests;
