//! A group's idempotency cache, in copy-on-write partitions.

use std::hash::Hasher as _;
use std::sync::Arc;

use siphasher::sip::SipHasher13;

use super::RestoreError;
use super::call_result::{CallResult, weight};
use crate::command::{CommandError, Idempotency};
use crate::idempotency::{self, Entry, IdempotencyError, IdempotencyKey, ResponseCache};
use crate::time::{LogTime, Now};

/// Keys per group: enough for six thousand keyed calls a second.
pub const KEYS_MAX: usize = 65_536;

/// Total bytes of replies.
const BYTES_MAX: usize = 64 * 1_024 * 1_024;

/// Maximum size of one reply. This much must be free before a call is executed.
const REPLY_BYTES_MAX: usize = 64 * 1_024;

/// Number of partitions. A write during a view copies one.
pub const PARTS: usize = 64;

/// Partitions swept per tick; few, so that an open view causes few copies. Each call also purges a
/// little of its own.
const SWEEP_PER_TICK: usize = 8;

/// The cache, bounded as a whole because callers can pick partitions by their keys.
#[derive(Clone, Debug)]
pub(super) struct IdempotencyCache {
    parts: Vec<Arc<ResponseCache<CallResult>>>,
    keys: usize,
    bytes: usize,
    /// The next part that is swept.
    hand: usize,
    /// Whether requests also claim their keys, and so need twice as many.
    pub(super) has_claims: bool,
}

impl Default for IdempotencyCache {
    fn default() -> Self {
        let empty = Arc::new(ResponseCache::new(bounds(), weight));
        Self { parts: vec![empty; PARTS], keys: 0, bytes: 0, hand: 0, has_claims: false }
    }
}

impl IdempotencyCache {
    /// Returns the cached result, or runs `execute`.
    pub(super) fn get_or_execute(
        &mut self,
        token: &Idempotency,
        now: LogTime,
        execute: impl FnOnce() -> Result<CallResult, CommandError>,
    ) -> Result<CallResult, CommandError> {
        let key = IdempotencyKey::parse(&token.key).map_err(|_| CommandError::Malformed)?;
        if self.is_full() {
            (0..self.parts.len()).for_each(|at| self.sweep_part(at, now));
        }
        let is_full = self.is_full();
        let Some(part) = self.parts.get_mut(index(&token.key)) else { return execute() };
        let part = Arc::make_mut(part);
        let before = Usage::of(part);
        let executed = || if is_full { Err(CommandError::IdempotencyFull) } else { execute() };
        let reply = part.get_or_execute(key, token.fingerprint, now, executed);
        let after = Usage::of(part);
        self.account(before, after);
        reply.map_err(|error| match error {
            IdempotencyError::Conflict => CommandError::Conflict,
            IdempotencyError::Full => CommandError::IdempotencyFull,
            IdempotencyError::Failed(error) => error,
        })
    }

    /// Frees a key, and returns whether this request had it.
    pub(super) fn forget(&mut self, token: &Idempotency) -> bool {
        let Some(part) = self.parts.get_mut(index(&token.key)) else { return false };
        let part = Arc::make_mut(part);
        let before = Usage::of(part);
        let is_freed = part.forget(&token.key, token.fingerprint);
        let after = Usage::of(part);
        self.account(before, after);
        is_freed
    }

    /// Drops expired entries from a few partitions.
    pub(super) fn sweep(&mut self, now: Now) {
        for _ in 0..SWEEP_PER_TICK {
            self.sweep_part(self.hand, now.log);
            self.hand = (self.hand + 1) % PARTS;
        }
    }

    /// Number of keys, including expired ones not yet dropped.
    pub(super) fn len(&self) -> usize {
        self.keys
    }

    /// The next part to be swept.
    pub(super) fn hand(&self) -> usize {
        self.hand
    }

    /// A partition's latest time and entries.
    pub(super) fn part(
        &self,
        at: usize,
    ) -> Option<(LogTime, impl Iterator<Item = Entry<CallResult>>)> {
        self.parts.get(at).map(|part| (part.latest(), part.entries()))
    }

    /// Restores the cache from its partitions.
    pub(super) fn from_parts(
        all: Vec<(LogTime, Vec<Entry<CallResult>>)>,
        hand: usize,
    ) -> Result<Self, RestoreError> {
        if all.len() != PARTS || hand >= PARTS {
            return Err(RestoreError::IdempotencyParts { found: all.len() });
        }
        let mut cache =
            Self { parts: Vec::with_capacity(PARTS), keys: 0, bytes: 0, hand, has_claims: false };
        for (latest, entries) in all {
            let at = cache.parts.len();
            if entries.iter().any(|entry| index(&entry.key) != at) {
                return Err(RestoreError::IdempotencyKey);
            }
            let part = ResponseCache::from_entries(bounds(), weight, latest, entries);
            let part = part.ok_or(RestoreError::IdempotencyKey)?;
            cache.account(Usage::default(), Usage::of(&part));
            cache.parts.push(Arc::new(part));
        }
        Ok(cache)
    }

    fn is_full(&self) -> bool {
        let keys_max = if self.has_claims { 2 * KEYS_MAX } else { KEYS_MAX };
        self.keys >= keys_max || self.bytes.saturating_add(REPLY_BYTES_MAX) > BYTES_MAX
    }

    fn sweep_part(&mut self, at: usize, now: LogTime) {
        let Some(part) = self.parts.get_mut(at) else { return };
        // Avoid copying a partition with nothing expired.
        if part.next_expiry().is_some_and(|end| end <= now) {
            let part = Arc::make_mut(part);
            let before = Usage::of(part);
            part.sweep(now);
            let after = Usage::of(part);
            self.account(before, after);
        }
    }

    fn account(&mut self, before: Usage, after: Usage) {
        self.keys = (self.keys + after.keys).saturating_sub(before.keys);
        self.bytes = (self.bytes + after.bytes).saturating_sub(before.bytes);
    }
}

/// The size of one part.
#[derive(Clone, Copy, Default)]
struct Usage {
    keys: usize,
    bytes: usize,
}

impl Usage {
    fn of(part: &ResponseCache<CallResult>) -> Self {
        Self { keys: part.len(), bytes: part.bytes() }
    }
}

fn bounds() -> idempotency::IdempotencyBounds {
    let response_bytes_max = REPLY_BYTES_MAX;
    idempotency::IdempotencyBounds { keys_max: KEYS_MAX, bytes_max: BYTES_MAX, response_bytes_max }
}

/// Unkeyed, because every node must agree.
fn index(key: &str) -> usize {
    let mut hasher = SipHasher13::new();
    hasher.write(key.as_bytes());
    (hasher.finish() % PARTS as u64) as usize
}
