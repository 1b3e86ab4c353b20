//! The cache of verified tokens.
//!
//! Verifying a signature costs a hundred times as much as a lookup. The cache holds the signature
//! result and the claims; current validity is rechecked on each use. Bad signatures go to a small
//! negative cache, so a flood costs the sender more than the node and evicts no valid token.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::VerifiedToken;
use super::token::Digest;
use crate::jwks::KeySet;

/// How long a token is cached at most.
const TTL_MAX: Duration = Duration::from_secs(60);

/// How long a wrong signature is cached at most.
const INVALID_TTL_MAX: Duration = Duration::from_secs(10);

/// Capacity of the negative cache; about 100 bytes an entry.
const INVALID_MAX: usize = 4_096;

/// Per-entry overhead: key, slot and spare table capacity.
const ENTRY_BYTES: u64 = 256;

/// Estimated size of a token, for the initial capacity.
const TOKEN_BYTES: u64 = 4 * 1024;

/// The most tokens that one sweep frees, because a request waits for it.
const SWEPT_MAX: usize = 256;

/// Caches the tokens of all providers.
pub struct TokenCache {
    valid: Cache<CacheKey, Entry<Arc<VerifiedToken>>, Weight>,
    /// Records the key set used, since other keys may verify the token.
    invalid: Cache<CacheKey, Entry<Weak<KeySet>>>,
    providers: AtomicU64,
    /// The time of the last sweep, in whole seconds.
    swept_at: AtomicU64,
}

/// Identifies a provider in one configuration; a reload assigns a new id, invalidating its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ProviderId(u64);

/// A token at one provider; providers do not share results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct CacheKey {
    pub(super) provider: ProviderId,
    pub(super) digest: Digest,
}

/// A value that is fresh within an interval. Setting the clock back also expires it.
#[derive(Clone, Debug)]
struct Entry<T> {
    from: Wall,
    until: Wall,
    value: T,
}

impl TokenCache {
    /// The default memory budget.
    pub const DEFAULT_BYTES: u64 = 16 * 1024 * 1024;

    /// Takes `bytes` at most, about; with zero, every token is verified each time.
    pub fn new(bytes: u64) -> Self {
        let tokens = usize::try_from(bytes / TOKEN_BYTES).unwrap_or(usize::MAX);
        let invalid = if bytes == 0 { 0 } else { INVALID_MAX };
        Self {
            valid: Cache::with_weighter(tokens, bytes, Weight),
            invalid: Cache::new(invalid),
            providers: AtomicU64::new(0),
            swept_at: AtomicU64::new(0),
        }
    }

    /// Allocates an unused provider id.
    pub(super) fn next_provider_id(&self) -> ProviderId {
        ProviderId(self.providers.fetch_add(1, Ordering::Relaxed))
    }

    /// A recently verified token, which may no longer be valid.
    pub(super) fn get(&self, key: &CacheKey, now: Wall) -> Option<Arc<VerifiedToken>> {
        let entry = self.valid.get(key)?;
        entry.is_fresh(now).then_some(entry.value)
    }

    /// Caches a token, at most until it expires.
    pub(super) fn insert(
        &self,
        key: CacheKey,
        token: Arc<VerifiedToken>,
        now: Wall,
        expiry: Option<Wall>,
    ) {
        let until = now.plus(TTL_MAX);
        let until = expiry.map_or(until, |expiry| expiry.min(until));
        self.valid.insert(key, Entry { from: now, until, value: token });
        self.sweep(now);
    }

    /// Frees expired tokens, once a second. Otherwise even a trickle of new ones fills the cache.
    fn sweep(&self, now: Wall) {
        let second = now.as_nanos() / NANOS_PER_SECOND;
        if self.swept_at.swap(second, Ordering::Relaxed) == second {
            return;
        }
        let swept = Cell::new(0);
        self.valid.retain(|_, entry| {
            let is_kept = now < entry.until || swept.get() == SWEPT_MAX;
            swept.set(swept.get() + usize::from(!is_kept));
            is_kept
        });
    }

    pub(super) fn remove(&self, key: &CacheKey) {
        self.valid.remove(key);
    }

    /// Whether this token recently failed verification against `keys`.
    pub(super) fn is_invalid(&self, key: &CacheKey, now: Wall, keys: &Arc<KeySet>) -> bool {
        // The weak reference keeps the address from being reused.
        let is_same = |cached: &Weak<KeySet>| std::ptr::eq(cached.as_ptr(), Arc::as_ptr(keys));
        self.invalid.get(key).is_some_and(|entry| entry.is_fresh(now) && is_same(&entry.value))
    }

    pub(super) fn insert_invalid(&self, key: CacheKey, now: Wall, keys: &Arc<KeySet>) {
        let until = now.plus(INVALID_TTL_MAX);
        self.invalid.insert(key, Entry { from: now, until, value: Arc::downgrade(keys) });
    }
}

impl Default for TokenCache {
    fn default() -> Self {
        Self::new(Self::DEFAULT_BYTES)
    }
}

impl<T> Entry<T> {
    fn is_fresh(&self, now: Wall) -> bool {
        self.from <= now && now < self.until
    }
}

#[derive(Clone)]
struct Weight;

impl Weighter<CacheKey, Entry<Arc<VerifiedToken>>> for Weight {
    fn weight(&self, _: &CacheKey, entry: &Entry<Arc<VerifiedToken>>) -> u64 {
        ENTRY_BYTES + entry.value.bytes() as u64
    }
}
