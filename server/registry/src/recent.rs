//! API keys that were read lately: most requests show one that was shown a moment ago.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quick_cache::sync::Cache;
use tollgate_auth::KnownKey;
use tollgate_raft::meta::Record;

use super::written;

/// Keys that are remembered, of less than a kilobyte each but for those with many roles.
const KEYS_MAX: usize = 8_192;

/// Of so many keys that had to be read, one is remembered: whoever comes often is soon among them, and where
/// nobody does, hardly anything is spent on it.
const ONE_OF: u32 = 8;

/// What records say, for as long as they are what they were.
pub(super) struct Recent {
    keys: Cache<Box<str>, (Record, Arc<KnownKey>)>,
    read: AtomicU32,
}

impl Default for Recent {
    fn default() -> Self {
        Self { keys: Cache::new(KEYS_MAX), read: AtomicU32::new(0) }
    }
}

impl Recent {
    /// The key of this ID, whose record this is; nothing, if that cannot be read.
    pub(super) fn read(&self, id: &str, record: &Record) -> Option<Arc<KnownKey>> {
        if let Some((read, key)) = self.keys.get(id)
            && read.is(record)
        {
            return Some(key);
        }
        written::read_key(id, record.value()).map(KnownKey::new).map(Arc::new)
    }

    /// Remembers the key of an ID, maybe, whose owner has shown it. Nobody else can have one remembered.
    pub(super) fn remember(&self, id: &str, record: impl FnOnce() -> Option<Record>) {
        if self.read.fetch_add(1, Ordering::Relaxed).is_multiple_of(ONE_OF)
            && let Some(record) = record()
            && let Some(key) = written::read_key(id, record.value())
        {
            self.keys.insert(id.into(), (record, Arc::new(KnownKey::new(key))));
        }
    }
}
