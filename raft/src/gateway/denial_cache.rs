//! A node's denial cache, which keeps a flood of denied requests away from the groups.
//!
//! A denial says when the same charge would pass on an untouched bucket. Until then the cache
//! refuses that charge and, for a fixed window (which reopens all at once), any larger one.
//! Refusing too long would be wrong, so the wait counts from before the call was sent, less the
//! maximum clock drift; expiring early only costs one more call.
//!
//! A refund or reset invalidates a denial. **The race**: the denial of entry 5 may reach the cache
//! after the refund of entry 7. So invalidation first raises the group's watermark and then removes
//! the key, and a denial is inserted, under its shard's lock, only if its entry is above the
//! watermark. In either order, nothing older than a refund remains.
//!
//! The number of keys is bounded: a full cache skips new denials.

use std::hash::{BuildHasherDefault, Hasher};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::ChargeOp;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::{Excess, Overflow, Quota};
use tollgate_core::time::{LogTime, Monotonic, Now, Wall};

use super::traits::GroupId;
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};

/// Default capacity: about 15 MiB when full.
pub const DENIALS_MAX: usize = 65_536;

/// A wait is shortened by this part of it: epoch time may be 500 ppm faster than the clock of the
/// node that leads, and that clock another 500 ppm faster than ours.
const DRIFT_DIVISOR: u32 = 1_000;

/// How often a hit on a penalised bucket bypasses the cache. Each counts as one early hit and
/// fetches the longer wait.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Lifetime of a denial that reports remaining hits, which may change, of one that depends on another
/// counter, and of one from a group whose refunds this node does not see.
const REMAINING_TTL: Duration = Duration::from_millis(100);

/// Denials, by their bucket.
#[derive(Debug)]
pub struct DenialCache {
    by_key: DashMap<Key, Denial, BuildHasherDefault<KeyHasher>>,
    /// Per group, starting at 1: entries up to this index may predate an invalidation.
    watermarks: Box<[AtomicU64]>,
    /// Tracked separately, because the map's own length visits every shard.
    count: AtomicUsize,
    capacity: usize,
}

/// A cached denial and its expiry.
#[derive(Clone, Copy, Debug)]
struct Denial {
    quota: Quota,
    hits: u64,
    /// The denial answers requests for more hits, too.
    covers_more: bool,
    outcome: Outcome,
    /// The ledger's time at the denial.
    at: Now,
    received: Monotonic,
    expires_at: Monotonic,
    /// Until then, hits are refused from the cache even if the bucket counts early hits.
    recheck_at: Monotonic,
}

/// Where and when a denial was produced.
#[derive(Clone, Copy, Debug)]
pub(super) struct DenialOrigin {
    pub(super) group: GroupId,
    /// The log index of the original execution, never of a duplicate.
    pub(super) index: u64,
    pub(super) at: Now,
    /// Before the call was sent for the first time.
    pub(super) sent: Monotonic,
    /// When the answer came.
    pub(super) received: Monotonic,
    /// Whether this node applies the group's entries, and so learns of refunds.
    pub(super) is_local: bool,
}

/// The result of caching a denial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InsertResult {
    /// Cached.
    Inserted,
    /// Not cacheable, or superseded.
    Skipped,
    /// The cache is full.
    Full,
}

impl DenialCache {
    /// An empty cache of at most `capacity` keys of the groups 1 to `groups`.
    pub fn new(groups: usize, capacity: usize) -> Self {
        let watermarks = (0..groups).map(|_| AtomicU64::new(0)).collect();
        Self { by_key: DashMap::default(), watermarks, count: AtomicUsize::new(0), capacity }
    }

    /// Invalidates keys that the group's entry at `index` refunded or reset.
    pub fn invalidate(&self, group: GroupId, index: u64, keys: &[Key]) {
        if keys.is_empty() {
            return;
        }
        #[cfg(test)]
        if bugs::is_active(InjectedBug::StaleDenials) {
            return;
        }
        self.raise_watermark(group, index);
        for key in keys {
            self.remove(*key);
        }
    }

    /// Clears the cache after a group installed a snapshot at `index`.
    pub fn on_snapshot_installed(&self, group: GroupId, index: u64) {
        self.raise_watermark(group, index);
        self.clear();
    }

    /// Forgets everything: limits were replaced.
    pub fn clear(&self) {
        self.retain(|_| false);
    }

    /// Removes expired denials. Called periodically.
    pub fn sweep(&self, now: Monotonic) {
        self.retain(|denial| denial.expires_at > now);
    }

    /// The number of cached denials, including expired ones.
    pub fn len(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The cached outcome for `charging` and the ledger's time; `None` on a miss.
    pub(super) fn lookup(&self, charging: &ChargeOp, now: Monotonic) -> Option<(Outcome, Now)> {
        let Charge::Hits(hits @ 1..) = charging.charge else { return None };
        if self.is_empty() {
            return None;
        }
        let denial = *self.by_key.get(&charging.key)?;
        if denial.expires_at <= now {
            let is_expired = |_: &Key, denial: &Denial| denial.expires_at <= now;
            self.note_removed(self.by_key.remove_if(&charging.key, is_expired).is_some());
            return None;
        }
        if !denial.quota.is_equivalent(&charging.quota) {
            return None;
        }
        if !denial.covers(hits) {
            // It may take what is left.
            if denial.outcome.remaining > 0 {
                self.remove(charging.key);
            }
            return None;
        }
        let counts_early_hits = denial.quota.penalty.is_some_and(|it| it.max().is_some());
        if counts_early_hits && self.claim_recheck(charging.key, now) {
            return None;
        }
        Some(denial.outcome_at(hits, now))
    }

    /// Caches the outcome of `charging` if it is a denial with a wait.
    pub(super) fn insert(
        &self,
        charging: &ChargeOp,
        outcome: &Outcome,
        origin: &DenialOrigin,
    ) -> InsertResult {
        let Charge::Hits(hits @ 1..) = charging.charge else { return InsertResult::Skipped };
        let is_denied = outcome.over && charging.quota.excess != Excess::Record;
        // The rest of one limit may suffice in another pair.
        let is_denied =
            is_denied && !(charging.quota.overflow.is_paired() && outcome.remaining > 0);
        let Some(wait) = outcome.retry_after.filter(|_| is_denied) else {
            return InsertResult::Skipped;
        };
        // No time returns credits, and a top-up invalidates the denial.
        let is_lasting =
            charging.quota.window.is_endless() || charging.quota.is_indirect() && wait.is_zero();
        let wait = if is_lasting { REMAINING_TTL } else { wait };
        let mut expires_at = origin.sent.plus(wait - wait / DRIFT_DIVISOR);
        let is_indirect = charging.quota.is_indirect();
        let is_simple = !is_indirect && charging.quota.rollover.is_none();
        let covers_more = opens_at_once(&charging.quota, outcome) && is_simple;
        if outcome.remaining > 0 || hits > 1 && !covers_more || !origin.is_local || is_indirect {
            expires_at = expires_at.min(origin.received.plus(REMAINING_TTL));
        }
        if expires_at <= origin.received {
            return InsertResult::Skipped;
        }
        let denial = Denial {
            quota: charging.quota,
            hits,
            covers_more,
            outcome: *outcome,
            at: origin.at,
            received: origin.received,
            expires_at,
            recheck_at: origin.received.plus(RECHECK_INTERVAL),
        };
        // The key's shard is locked from here on.
        let entry = self.by_key.entry(charging.key);
        if self.is_stale(origin) {
            return InsertResult::Skipped;
        }
        match entry {
            Entry::Occupied(mut cached) => {
                let cached = cached.get_mut();
                let is_better = !cached.quota.is_equivalent(&denial.quota)
                    || denial.hits == cached.hits
                    || !cached.covers(denial.hits)
                    || cached.expires_at <= origin.received;
                if !is_better {
                    return InsertResult::Skipped;
                }
                *cached = denial;
            }
            Entry::Vacant(vacant) => {
                if self.count.fetch_add(1, Ordering::Relaxed) >= self.capacity {
                    self.count.fetch_sub(1, Ordering::Relaxed);
                    return InsertResult::Full;
                }
                vacant.insert(denial);
            }
        }
        InsertResult::Inserted
    }

    fn is_stale(&self, origin: &DenialOrigin) -> bool {
        let watermark =
            self.watermark(origin.group).map(|watermark| watermark.load(Ordering::Acquire));
        watermark.is_none_or(|watermark| origin.index <= watermark)
    }

    /// Whether this hit is the periodic one that bypasses the cache.
    fn claim_recheck(&self, key: Key, now: Monotonic) -> bool {
        self.by_key.get_mut(&key).is_some_and(|mut denial| {
            let is_due = denial.recheck_at <= now;
            if is_due {
                denial.recheck_at = now.plus(RECHECK_INTERVAL);
            }
            is_due
        })
    }

    fn raise_watermark(&self, group: GroupId, index: u64) {
        if let Some(watermark) = self.watermark(group) {
            watermark.fetch_max(index, Ordering::AcqRel);
        }
    }

    fn watermark(&self, group: GroupId) -> Option<&AtomicU64> {
        self.watermarks.get(usize::try_from(group).ok()?.checked_sub(1)?)
    }

    fn remove(&self, key: Key) {
        self.note_removed(self.by_key.remove(&key).is_some());
    }

    fn note_removed(&self, was_there: bool) {
        if was_there {
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn retain(&self, mut keep: impl FnMut(&Denial) -> bool) {
        if self.is_empty() {
            return;
        }
        self.by_key.retain(|_, denial| {
            let keep = keep(denial);
            self.note_removed(!keep);
            keep
        });
    }
}

impl Denial {
    /// Whether it is the answer to so many hits, too.
    fn covers(&self, hits: u64) -> bool {
        hits == self.hits || hits > self.hits && self.covers_more
    }

    /// The outcome of a later charge. Waits count down from the response's arrival, so no caller
    /// retries earlier than the original one.
    fn outcome_at(&self, hits: u64, now: Monotonic) -> (Outcome, Now) {
        let elapsed = now.since(self.received);
        let Outcome { after, reset_after, retry_after, .. } = self.outcome;
        let counted = if self.outcome.after > self.outcome.before { hits } else { 0 };
        let outcome = Outcome {
            over: true,
            before: after,
            after: after.saturating_add(counted),
            remaining: self.outcome.remaining,
            reset_after: reset_after.saturating_sub(elapsed),
            retry_after: retry_after.map(|wait| match self.quota.overflow {
                // The wait of a pair also says why it denies.
                Overflow::First => wait,
                Overflow::None | Overflow::Second => wait.saturating_sub(elapsed),
            }),
        };
        (outcome, later(self.at, elapsed))
    }
}

/// Whether any number of hits passes after this denial's wait: a fixed window restarts, or a longer
/// penalty ends. With holds, a few hits may pass earlier.
fn opens_at_once(quota: &Quota, outcome: &Outcome) -> bool {
    let window_end = Some(outcome.reset_after);
    let is_penalty = quota.penalty.is_some() && outcome.retry_after > window_end;
    quota.algorithm.resets_at_once() && (outcome.retry_after == window_end || is_penalty)
}

/// The ledger's time after so long.
fn later(at: Now, elapsed: Duration) -> Now {
    let (log, epoch): (LogTime, Wall) = (at.log.plus(elapsed), at.epoch.plus(elapsed));
    Now { log, epoch }
}

/// A key is a keyed hash already: what is left to do is to fold it.
#[derive(Debug, Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, half: u64) {
        self.0 = self.0.rotate_left(32) ^ half;
    }
}

#[cfg(test)]
#[path = "denial_cache_tests.rs"]
mod tests;
