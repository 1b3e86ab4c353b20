//! An agent's cache of the records that its callers use: API keys, clients and revocations.
//!
//! Lookups cannot wait, so one that misses is noted for its task, whose result is then void: the
//! task fetches what it missed and starts again. A background task keeps the entries current.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quick_cache::sync::Cache;
use tollgate_auth::ApiKeyStore as _;
use tollgate_proto::agent::{self, KnownRecord, ReadRecordsRequest, ReadRecordsResponse};
use tollgate_raft::meta::Record;

use super::Registry;
use crate::tables::{CLIENTS, IMPORTED_KEYS, Kind, REVOCATIONS, Readers, SHA256_KEYS};

/// Cached records, absent ones included: about 5 MiB.
const RECORDS_MAX: usize = 16_384;

tokio::task_local! {
    static MISSES: RefCell<Vec<Bytes>>;
}

/// Records by key.
pub struct RecordCache {
    entries: Cache<Bytes, Entry>,
    /// These are true until a node has answered, so that no lookup is skipped.
    has_imported_keys: AtomicBool,
    has_sha256_keys: AtomicBool,
    has_revocations: AtomicBool,
    pub(super) has_scoped_revocations: AtomicBool,
    has_clients: AtomicBool,
    /// Takes the place of the configured staleness bound.
    pub(super) staleness_max: Option<Duration>,
    /// The same for requests without an API key.
    pub(super) outage_max: Option<Duration>,
}

#[derive(Clone)]
struct Entry {
    /// `None` if the node has no such record.
    record: Option<Record>,
    /// The revision of all records when the node last confirmed it.
    confirmed: u64,
}

impl RecordCache {
    /// An empty cache. Without a node, its API keys count for `staleness_max`, and its other records
    /// for `outage_max`.
    pub fn new(staleness_max: Option<Duration>, outage_max: Option<Duration>) -> Self {
        Self {
            entries: Cache::new(RECORDS_MAX),
            has_imported_keys: AtomicBool::new(true),
            has_sha256_keys: AtomicBool::new(true),
            has_revocations: AtomicBool::new(true),
            has_scoped_revocations: AtomicBool::new(true),
            has_clients: AtomicBool::new(true),
            staleness_max,
            outage_max,
        }
    }

    /// Runs `lookups`. Its result counts only if the returned request is empty.
    pub async fn track_misses<T>(lookups: impl Future<Output = T>) -> (T, ReadRecordsRequest) {
        let tracked = async { (lookups.await, MISSES.with(RefCell::take)) };
        let (result, keys) = MISSES.scope(RefCell::default(), tracked).await;
        let unknown = |key: Bytes| KnownRecord { key: key.into(), revision: 0 };
        (result, ReadRecordsRequest::new(keys.into_iter().map(unknown).collect()))
    }

    /// Whether a lookup within [`Self::track_misses`] has missed so far.
    pub(crate) fn has_missed() -> bool {
        MISSES.try_with(|misses| !misses.borrow().is_empty()).unwrap_or(false)
    }

    /// The entries that were not confirmed at this revision.
    pub fn unconfirmed(&self, revision: u64) -> Vec<KnownRecord> {
        let unconfirmed = self.entries.iter().filter(|(_, entry)| entry.confirmed != revision);
        let known = |(key, entry): (Bytes, Entry)| KnownRecord {
            key: key.into(),
            revision: entry.record.as_ref().map_or(0, Record::revision),
        };
        unconfirmed.map(known).collect()
    }

    /// Stores a node's response to `request`.
    pub fn store(&self, request: &ReadRecordsRequest, response: &ReadRecordsResponse) {
        self.has_imported_keys.store(response.has_imported_keys, Ordering::Relaxed);
        self.has_sha256_keys.store(response.has_sha256_keys, Ordering::Relaxed);
        self.has_revocations.store(response.has_revocations, Ordering::Relaxed);
        self.has_scoped_revocations.store(response.has_scoped_revocations(), Ordering::Relaxed);
        self.has_clients.store(response.has_clients, Ordering::Relaxed);
        for (known, found) in request.records.iter().zip(&response.records) {
            let record = match found.revision {
                0 => None,
                revision if revision == known.revision => {
                    let cached = self.entries.peek(&*known.key).and_then(|entry| entry.record);
                    // It was evicted or replaced meanwhile.
                    let Some(same) = cached.filter(|it| it.revision() == revision) else {
                        continue;
                    };
                    Some(same)
                }
                revision => Some(Record::new(&known.key, &found.value, revision)),
            };
            self.entries
                .insert(known.key.clone().into(), Entry { record, confirmed: response.revision });
        }
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<Record> {
        let entry = self.entries.get(key);
        if entry.is_none() {
            // Outside a tracked task, as for `explain`, a miss reads as absent.
            let _ = MISSES.try_with(|misses| misses.borrow_mut().push(Bytes::copy_from_slice(key)));
        }
        entry?.record
    }

    pub(super) fn may_have(&self, prefix: u8) -> bool {
        match prefix {
            _ if prefix == IMPORTED_KEYS.prefix => self.has_imported_keys.load(Ordering::Relaxed),
            _ if prefix == SHA256_KEYS.prefix => self.has_sha256_keys.load(Ordering::Relaxed),
            _ if prefix == REVOCATIONS.prefix => self.has_revocations.load(Ordering::Relaxed),
            _ if prefix == CLIENTS.prefix => self.has_clients.load(Ordering::Relaxed),
            _ => true,
        }
    }
}

impl Registry {
    /// A node's response to an agent; `None` while this node may lack records. Records that are
    /// only for nodes read as absent.
    pub fn read_records(&self, request: &ReadRecordsRequest) -> Option<ReadRecordsResponse> {
        // The age first, so that the records are at least that new. A node that is configured by
        // the environment has no store, and never any records.
        let age = match self.has_store() {
            true => self.age(self.now()).filter(|_| !self.is_removed())?,
            false => Duration::ZERO,
        };
        let records = self.records();
        let read = |known: &KnownRecord| {
            let is_shared = Kind::of(&known.key).is_some_and(|it| it.readers == Readers::Agents);
            let Some(record) = records.get(&known.key).filter(|_| is_shared) else {
                return agent::Record::default();
            };
            let value = if record.revision() == known.revision { &[] } else { record.value() };
            agent::Record { revision: record.revision(), value: value.to_vec() }
        };
        let has = |prefix| records.with_prefix(&[prefix]).next().is_some();
        Some(ReadRecordsResponse {
            records: request.records.iter().map(read).collect(),
            revision: self.index.revision_of(&records),
            age: tollgate_core::time::saturating_nanos(age),
            has_imported_keys: has(IMPORTED_KEYS.prefix),
            has_sha256_keys: has(SHA256_KEYS.prefix),
            has_revocations: has(REVOCATIONS.prefix),
            has_scoped_revocations: Some(self.has_scoped_revocations()),
            has_clients: has(CLIENTS.prefix),
            blocks_digest: self.blocks().digest(),
            ..ReadRecordsResponse::default()
        })
    }
}
