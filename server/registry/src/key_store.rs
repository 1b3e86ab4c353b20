//! Looks API keys up for requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tollgate_auth::{ApiKeyStore, CachedKey, Minute, PepperId, Rehash, SecretHash, SecretOrigin};
use tollgate_core::time::Monotonic;

use super::{NEVER, RecordCache, Registry};
use crate::codec::imported_id;
use crate::tables::{API_KEYS, lookups_of};

impl ApiKeyStore for Registry {
    fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    fn find(&self, id: &str) -> Option<Arc<CachedKey>> {
        self.key_cache.read(id, &API_KEYS.lookup(self, id.as_bytes())?)
    }

    fn cache(&self, id: &str) {
        self.key_cache.remember(id, || API_KEYS.lookup(self, id.as_bytes()));
    }

    fn note_use(&self, id: &str, minute: Minute) {
        self.key_uses.recent.note(id, minute);
    }

    fn note_rehash(&self, id: &str, rehash: Rehash) {
        if self.has_store() {
            self.rehashes.add(id, rehash);
        }
    }

    fn note_missing_pepper(&self, id: &str, pepper: PepperId) {
        self.rehashes.report_missing(id, pepper);
    }

    fn find_imported(&self, origin: SecretOrigin, sealed: &SecretHash) -> Option<Arc<CachedKey>> {
        let record = lookups_of(origin).lookup(self, &imported_id(sealed))?;
        self.find(std::str::from_utf8(record.value()).ok()?)
    }

    fn has_imported(&self, origin: SecretOrigin) -> bool {
        self.may_have(lookups_of(origin).prefix)
    }

    fn lacks_records(&self) -> bool {
        RecordCache::has_missed()
    }

    fn age(&self, now: Monotonic) -> Option<Duration> {
        match self.synced_at.load(Ordering::Relaxed) {
            NEVER => None,
            at => Some(now.since(Monotonic::from_nanos(at - 1))),
        }
    }

    fn is_older_than(&self, max: Option<Duration>, now: Monotonic) -> bool {
        let max = self.record_cache.as_ref().map_or(max, |cache| cache.staleness_max);
        let is_old = |max| self.age(now).is_none_or(|age| age > max);
        self.is_removed() || max.is_some_and(is_old)
    }
}
