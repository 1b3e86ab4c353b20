//! A cache of decoded API keys: most requests present a key that was just used.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quick_cache::sync::Cache;
use tollgate_auth::CachedKey;
use tollgate_raft::meta::Record;

use super::codec;

/// Keys that are remembered, of less than a kilobyte each but for those with many roles.
const KEYS_MAX: usize = 8_192;

/// One in this many reads is cached: frequent keys soon get in, and rare ones cost almost nothing.
const SAMPLE_RATE: u32 = 8;

/// Decoded keys, valid while their record is unchanged.
pub(super) struct KeyCache {
    keys: Cache<Box<str>, (Record, Arc<CachedKey>)>,
    reads: AtomicU32,
}

impl Default for KeyCache {
    fn default() -> Self {
        Self { keys: Cache::new(KEYS_MAX), reads: AtomicU32::new(0) }
    }
}

impl KeyCache {
    /// The key of this ID, whose record this is; nothing, if that cannot be read.
    pub(super) fn read(&self, id: &str, record: &Record) -> Option<Arc<CachedKey>> {
        if let Some((read, key)) = self.keys.get(id)
            && read.ptr_eq(record)
        {
            return Some(key);
        }
        codec::decode_key(id, record.value()).map(CachedKey::new).map(Arc::new)
    }

    /// Caches a key, by sampling, after its owner presented it. Nobody else can get a key cached.
    pub(super) fn remember(&self, id: &str, record: impl FnOnce() -> Option<Record>) {
        if self.reads.fetch_add(1, Ordering::Relaxed).is_multiple_of(SAMPLE_RATE)
            && let Some(record) = record()
            && let Some(key) = codec::decode_key(id, record.value())
        {
            self.keys.insert(id.into(), (record, Arc::new(CachedKey::new(key))));
        }
    }
}
