//! A cache of decoded API keys or clients: most requests name one that was just used.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quick_cache::sync::Cache;
use tollgate_raft::meta::Record;

/// Values that are remembered, of less than a kilobyte each but for those with many roles or labels.
const VALUES_MAX: usize = 8_192;

/// One in this many reads is cached: frequent names soon get in, and rare ones cost almost nothing.
const SAMPLE_RATE: u32 = 8;

/// Decoded values by name, valid while their record is unchanged.
pub(super) struct DecodedCache<T> {
    values: Cache<Box<str>, (Record, Arc<T>)>,
    reads: AtomicU32,
    decode: fn(&str, &[u8]) -> Option<T>,
}

impl<T> DecodedCache<T> {
    pub(super) fn new(decode: fn(&str, &[u8]) -> Option<T>) -> Self {
        Self { values: Cache::new(VALUES_MAX), reads: AtomicU32::new(0), decode }
    }

    /// The value of this name, whose record this is; nothing, if that cannot be read.
    pub(super) fn read(&self, name: &str, record: &Record) -> Option<Arc<T>> {
        self.cached(name, record).or_else(|| (self.decode)(name, record.value()).map(Arc::new))
    }

    /// The value if it is cached and current.
    pub(super) fn cached(&self, name: &str, record: &Record) -> Option<Arc<T>> {
        self.values.get(name).filter(|(read, _)| read.ptr_eq(record)).map(|(_, value)| value)
    }

    /// Caches a value, by sampling.
    pub(super) fn remember(&self, name: &str, record: impl FnOnce() -> Option<Record>) {
        if self.reads.fetch_add(1, Ordering::Relaxed).is_multiple_of(SAMPLE_RATE)
            && let Some(record) = record()
            && let Some(value) = (self.decode)(name, record.value())
        {
            self.values.insert(name.into(), (record, Arc::new(value)));
        }
    }
}
