//! Idempotency cache: an operation that is sent twice counts once.
//!
//! A caller unsure whether its operation ran resends it with the same key. Within [`RETENTION`] it
//! gets the first response, and nothing is executed. The cache is bounded in keys and bytes. When
//! it is full, keyed operations are refused before execution, because early eviction would count
//! them twice. Failures change nothing and are not cached.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::key::Fingerprint;
use crate::time::LogTime;

/// How long a response is cached after execution.
pub const RETENTION: Duration = Duration::from_secs(10);

/// The longest key, in bytes.
pub const KEY_BYTES_MAX: usize = 128;

/// Cost of a cached response beyond its key text and heap data: both index entries, plus tree and
/// allocator overhead.
const OVERHEAD_BYTES: usize = 160;

/// Expired responses purged per operation: more than the one it may add, so they do not accumulate,
/// but few enough to keep it fast.
const PURGE_PER_CALL: usize = 4;

/// A caller-chosen string that identifies a repeated operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotencyKey<'a>(&'a str);

/// The text is not a valid idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid idempotency key: expected 1 to 128 printable ASCII characters")]
pub struct InvalidKeyError;

impl<'a> IdempotencyKey<'a> {
    /// A key of 1 to [`KEY_BYTES_MAX`] printable ASCII characters (space to tilde).
    ///
    /// # Errors
    /// [`InvalidKeyError`] for any other text.
    pub fn parse(text: &'a str) -> Result<Self, InvalidKeyError> {
        let is_printable = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        let fits = (1..=KEY_BYTES_MAX).contains(&text.len());
        if fits && is_printable { Ok(Self(text)) } else { Err(InvalidKeyError) }
    }

    /// The text.
    pub fn as_str(self) -> &'a str {
        self.0
    }
}

/// Capacity of the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdempotencyBounds {
    /// Number of responses.
    pub keys_max: usize,
    /// Bytes of keys and responses.
    pub bytes_max: usize,
    /// Maximum heap bytes of one response. This much must be free before an operation is executed.
    pub response_bytes_max: usize,
}

/// Why a keyed operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdempotencyError<E> {
    /// The key was used for another request within [`RETENTION`]. Nothing was executed.
    #[error("the idempotency key was used for a different request in the last 10 seconds")]
    Conflict,
    /// The cache is full. Nothing was executed.
    #[error("the idempotency key cache is full")]
    Full,
    /// The operation itself failed.
    #[error(transparent)]
    Failed(E),
}

/// The responses of the last [`RETENTION`].
#[derive(Clone, Debug)]
pub struct ResponseCache<A> {
    by_key: BTreeMap<Arc<str>, CachedResponse<A>>,
    /// Ordered by expiry.
    by_expiry: VecDeque<(LogTime, Arc<str>)>,
    bytes: usize,
    bounds: IdempotencyBounds,
    weigh: fn(&A) -> usize,
    /// The latest time seen. Threads read the clock before they take the lock, so earlier times are
    /// clamped to keep expiries ordered.
    latest: LogTime,
}

#[derive(Clone, Debug)]
struct CachedResponse<A> {
    fingerprint: Fingerprint,
    expiry: LogTime,
    response: A,
}

/// One use of a key, exported for a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry<A> {
    /// The key.
    pub key: Arc<str>,
    /// When the response expires.
    pub expiry: LogTime,
    /// The request and its response; `None` if a later entry reuses the key. Such an entry still
    /// counts toward each operation's purge budget, so it must be preserved.
    pub response: Option<(Fingerprint, A)>,
}

impl<A: Clone> ResponseCache<A> {
    /// Creates an empty cache. `weigh` returns a response's heap bytes.
    pub fn new(bounds: IdempotencyBounds, weigh: fn(&A) -> usize) -> Self {
        let (by_key, by_expiry) = (BTreeMap::new(), VecDeque::new());
        Self { by_key, by_expiry, bytes: 0, bounds, weigh, latest: LogTime::default() }
    }

    /// Returns the cached response, or runs `execute` and caches its result.
    ///
    /// # Errors
    /// [`IdempotencyError`]; nothing is cached then.
    pub fn get_or_execute<E>(
        &mut self,
        key: IdempotencyKey<'_>,
        fingerprint: Fingerprint,
        now: LogTime,
        execute: impl FnOnce() -> Result<A, E>,
    ) -> Result<A, IdempotencyError<E>> {
        self.latest = self.latest.max(now);
        self.purge_expired(PURGE_PER_CALL);
        if let Some(cached) = self.by_key.get(key.0)
            && cached.expiry > self.latest
        {
            let is_same = cached.fingerprint == fingerprint;
            return if is_same {
                Ok(cached.response.clone())
            } else {
                Err(IdempotencyError::Conflict)
            };
        }
        if !self.has_capacity(key) {
            self.purge_expired(usize::MAX);
        }
        if !self.has_capacity(key) {
            return Err(IdempotencyError::Full);
        }
        let response = execute().map_err(IdempotencyError::Failed)?;
        self.insert(key, fingerprint, response.clone());
        Ok(response)
    }

    /// Drops all expired responses.
    pub fn sweep(&mut self, now: LogTime) {
        self.latest = self.latest.max(now);
        self.purge_expired(usize::MAX);
    }

    /// Number of cached responses, including expired ones not yet purged.
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Accounted size in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The earliest expiry.
    pub fn next_expiry(&self) -> Option<LogTime> {
        self.by_expiry.front().map(|(expiry, _)| *expiry)
    }

    /// The latest time seen.
    pub fn latest(&self) -> LogTime {
        self.latest
    }

    /// All entries, ordered by expiry.
    pub fn entries(&self) -> impl Iterator<Item = Entry<A>> {
        self.by_expiry.iter().map(|(expiry, key)| {
            let cached = self.by_key.get(key).filter(|cached| cached.expiry == *expiry);
            let response = cached.map(|cached| (cached.fingerprint, cached.response.clone()));
            Entry { key: Arc::clone(key), expiry: *expiry, response }
        })
    }

    /// Rebuilds a cache. Returns `None` if the entries are out of order, or a key is invalid or has
    /// two responses.
    pub fn from_entries(
        bounds: IdempotencyBounds,
        weigh: fn(&A) -> usize,
        latest: LogTime,
        entries: impl IntoIterator<Item = Entry<A>>,
    ) -> Option<Self> {
        let mut cache = Self { latest, ..Self::new(bounds, weigh) };
        for Entry { key, expiry, response } in entries {
            IdempotencyKey::parse(&key).ok()?;
            if cache.by_expiry.back().is_some_and(|(last, _)| *last > expiry) {
                return None;
            }
            cache.by_expiry.push_back((expiry, Arc::clone(&key)));
            if let Some((fingerprint, response)) = response {
                cache.bytes += cache.cost(&key, &response);
                let cached = CachedResponse { fingerprint, expiry, response };
                if cache.by_key.insert(key, cached).is_some() {
                    return None;
                }
            }
        }
        Some(cache)
    }

    /// Frees a key, and returns whether the request with this fingerprint had it.
    pub fn forget(&mut self, key: &str, fingerprint: Fingerprint) -> bool {
        if self.by_key.get(key).is_none_or(|cached| cached.fingerprint != fingerprint) {
            return false;
        }
        self.remove(key);
        if let Some(at) = self.by_expiry.iter().rposition(|(_, other)| **other == *key) {
            self.by_expiry.remove(at);
        }
        true
    }

    fn has_capacity(&self, key: IdempotencyKey<'_>) -> bool {
        let required =
            OVERHEAD_BYTES + size_of::<A>() + key.0.len() + self.bounds.response_bytes_max;
        let fits = self.bytes.saturating_add(required) <= self.bounds.bytes_max;
        // An expired entry for the same key is replaced in place.
        fits && (self.by_key.len() < self.bounds.keys_max || self.by_key.contains_key(key.0))
    }

    fn insert(&mut self, key: IdempotencyKey<'_>, fingerprint: Fingerprint, response: A) {
        self.remove(key.0);
        let expiry = self.latest.plus(RETENTION);
        self.bytes += self.cost(key.0, &response);
        let text: Arc<str> = key.0.into();
        self.by_expiry.push_back((expiry, Arc::clone(&text)));
        self.by_key.insert(text, CachedResponse { fingerprint, expiry, response });
    }

    fn remove(&mut self, key: &str) {
        if let Some(CachedResponse { response, .. }) = self.by_key.remove(key) {
            self.bytes = self.bytes.saturating_sub(self.cost(key, &response));
        }
    }

    fn purge_expired(&mut self, max: usize) {
        for _ in 0..max {
            let Some((expiry, _)) = self.by_expiry.front() else { break };
            if *expiry > self.latest {
                break;
            }
            let Some((expiry, key)) = self.by_expiry.pop_front() else { break };
            // A reused key stays cached until its later expiry.
            if self.by_key.get(&key).is_some_and(|cached| cached.expiry == expiry) {
                self.remove(&key);
            }
        }
    }

    fn cost(&self, key: &str, response: &A) -> usize {
        OVERHEAD_BYTES + size_of::<A>() + key.len() + (self.weigh)(response)
    }
}

#[cfg(test)]
#[path = "idempotency_tests.rs"]
mod tests;
