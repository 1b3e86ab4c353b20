//! HOT PATH: checks decided from leases, without a call.
//!
//! The slices are [`tollgate_core::lease`]'s. A thread of their own renews them (`renewer.rs`), so
//! that a loop that never yields cannot starve it.

mod renewer;

use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prost::Message as _;
use tokio::sync::Notify;
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::lease::{LeaseId, SLICES_MAX, SliceEntry, SliceTable, Spend};
use tollgate_core::time::Monotonic;
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{LEASED_SUBJECT_BYTES_MAX, NamedLimit, Subject};

pub(super) use self::renewer::Renewer;
use crate::clock::LeaseClock;
use crate::{Check, CountedLimit, Decision, Error, Status};

const SHARDS: usize = 16;

/// The result of [`Client::try_check`](crate::Client::try_check).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "the limit is not enforced unless you check this decision"]
pub enum TryCheck {
    /// The hits are spent from a lease.
    Allowed {
        /// Hits left in the lease. The limit has at least this many left.
        remaining: u64,
    },
    /// The limit is exhausted.
    Denied {
        /// The time until the check would be allowed.
        retry_after: Duration,
    },
    /// No lease covers the check, and nothing was spent. Call [`check`](crate::Decide::check).
    Undecided,
}

/// A client's slices.
#[derive(Debug)]
pub(super) struct Leases {
    shards: [Shard; SHARDS],
    hasher: foldhash::quality::RandomState,
    clock: LeaseClock,
    /// Wakes the renewer before its next scheduled round.
    wake: Notify,
    /// Why the latest renewal failed.
    error: Mutex<Option<Error>>,
}

/// On a cache line of its own, so that threads with different keys do not contend.
#[derive(Debug)]
#[repr(align(128))]
struct Shard(Mutex<SliceTable<LeasedSubject>>);

#[derive(Debug)]
struct LeasedSubject {
    subject: Arc<Subject>,
    /// As of the latest grant.
    limit: Option<CountedLimit>,
}

impl Leases {
    pub(super) fn new() -> Self {
        // Its keys come from the operating system.
        let random = RandomState::new();
        let shard = |at: usize| {
            let holder = random.hash_one((at, std::process::id()));
            Shard(Mutex::new(SliceTable::new(LeaseId { holder, number: 0 }, SLICES_MAX / SHARDS)))
        };
        let (shards, clock) = (std::array::from_fn(shard), LeaseClock::start());
        let hasher = foldhash::quality::RandomState::default();
        Self { shards, hasher, clock, wake: Notify::new(), error: Mutex::default() }
    }

    /// Decides a check from its slice.
    #[inline]
    pub(super) fn try_check(&self, check: &Check) -> TryCheck {
        self.spend(check, |_, result, _| result).unwrap_or(TryCheck::Undecided)
    }

    /// The same, as a whole decision.
    pub(super) fn decide(&self, check: &Check) -> Option<Decision> {
        self.spend(check, |entry, result, now| {
            let burst = entry.subject.limit.as_ref().map(|limit| limit.burst);
            let (remaining, retry_after) = match result {
                TryCheck::Allowed { remaining } => {
                    (burst.map_or(remaining, |burst| entry.slice.remaining(burst)), None)
                }
                TryCheck::Denied { retry_after } => (0, Some(retry_after)),
                TryCheck::Undecided => {
                    let hits = check.request.hits.unwrap_or(1);
                    entry.slice.record_exact(hits, burst.unwrap_or(HITS_MAX));
                    return None;
                }
            };
            let (allowed, limit) = (retry_after.is_none(), entry.subject.limit.clone());
            let reset_after = retry_after.unwrap_or_else(|| entry.slice.reset_after(now));
            let statuses =
                [Status { allowed, limit, remaining, reset_after, quota_mode: false }].into();
            let (shadowed, exceeds_limit, delay, local) = (false, false, Duration::ZERO, None);
            Some(Decision { allowed, statuses, retry_after, shadowed, exceeds_limit, delay, local })
        })?
    }

    /// Why the latest renewal failed.
    pub(super) fn error(&self) -> Option<Error> {
        lock(&self.error).clone()
    }

    /// Spends from the check's slice, and passes the result on.
    #[inline]
    fn spend<T>(
        &self,
        check: &Check,
        then: impl FnOnce(&mut SliceEntry<LeasedSubject>, TryCheck, Monotonic) -> T,
    ) -> Option<T> {
        let (subject, hits) = (check.request.subject.as_ref()?, check.request.hits.unwrap_or(1));
        // Only a node can recognize a repeated check.
        if hits == 0 || check.has_key() {
            return None;
        }
        let (hash, now) = (self.hash(subject)?, self.clock.now());
        let mut table = self.table(hash);
        let entry = match table.find(hash, |leased| is_same(&leased.subject, subject)) {
            Some(entry) => entry,
            None => self.open(&mut table, hash, subject, now)?,
        };
        let result = match entry.slice.spend(hits, now) {
            Spend::Allowed { remaining } => TryCheck::Allowed { remaining },
            Spend::Denied { retry_after } => TryCheck::Denied { retry_after },
            Spend::Miss => TryCheck::Undecided,
        };
        if entry.slice.expedite_if_low(now) {
            self.wake.notify_one();
        }
        Some(then(entry, result, now))
    }

    /// Counts a check without a slice, and opens one if its subject is hot.
    fn open<'t>(
        &self,
        table: &'t mut SliceTable<LeasedSubject>,
        hash: u64,
        subject: &Subject,
        now: Monotonic,
    ) -> Option<&'t mut SliceEntry<LeasedSubject>> {
        let is_wanted = table.is_hot(hash, now) && !table.is_full();
        if !is_wanted || subject.encoded_len() > LEASED_SUBJECT_BYTES_MAX {
            return None;
        }
        self.wake.notify_one();
        table.insert(hash, LeasedSubject { subject: Arc::new(subject.clone()), limit: None }, now)
    }

    /// `None` for a subject that no node leases.
    #[inline]
    fn hash(&self, subject: &Subject) -> Option<u64> {
        let mut hasher = self.hasher.build_hasher();
        match subject.kind.as_ref()? {
            Kind::Limit(limit) => {
                // A limit's keys follow from its name.
                limit.name.hash(&mut hasher);
                limit.values.values().for_each(|value| value.hash(&mut hasher));
            }
            Kind::Descriptors(all) => {
                let [descriptor] = &*all.descriptors else { return None };
                (&all.domain, &descriptor.entries).hash(&mut hasher);
            }
            Kind::Inline(_) | Kind::Limits(_) => return None,
        }
        Some(hasher.finish())
    }

    #[inline]
    fn table(&self, hash: u64) -> MutexGuard<'_, SliceTable<LeasedSubject>> {
        // The table uses the lowest and the highest bits.
        lock(&self.shards[(hash >> 24) as usize % SHARDS].0)
    }

    fn tables(&self) -> impl Iterator<Item = MutexGuard<'_, SliceTable<LeasedSubject>>> {
        self.shards.iter().map(|shard| lock(&shard.0))
    }
}

/// Equality that does not compare two empty tiers: glibc's `memcmp` for AVX-512 takes over 100 ns
/// for the dangling pointer of an empty string.
#[inline]
fn is_same(leased: &Subject, other: &Subject) -> bool {
    let (Some(Kind::Limit(leased)), Some(Kind::Limit(other))) = (&leased.kind, &other.kind) else {
        return leased == other;
    };
    let NamedLimit { name, values, tier } = leased;
    let has_same_tier = if tier.is_empty() { other.tier.is_empty() } else { *tier == other.tier };
    *name == other.name && *values == other.values && has_same_tier
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_differ_by_name_value_and_tier() {
        let check = |name, value, tier| Check::limit(name).value("user", value).tier(tier);
        let checks = [
            check("a", "x", ""),
            check("b", "x", ""),
            check("a", "y", ""),
            check("a", "x", "pro"),
            check("a", "x", "free"),
        ];
        let subjects = checks.map(|check| check.request.subject.unwrap());
        for one in &subjects {
            assert!(subjects.iter().all(|other| is_same(one, other) == (one == other)), "{one:?}");
        }
    }
}
