//! Hits that reservations hold out of a shard's buckets.
//!
//! A hold charges nothing: other requests are evaluated as if the held hits were spent, and the
//! holder spends its cost once known. So nothing is refunded into a past window or a refilled
//! bucket. A hold stops counting at its expiry, whether or not it has been cleared; that of
//! an admission has [no expiry](HoldKey::OPEN_END).
//!
//! Holds do not live in the slots: a slot stays 40 bytes, an evicted bucket keeps its holds, and a
//! shard without any pays one branch.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::bucket::{Bucket, Outcome};
use crate::descriptor::Charge;
use crate::key::{HoldKey, Key, ReservationId};
use crate::limit::{Excess, Quota};
use crate::time::{LogTime, Now};

/// Holds that a [`HeldHits`] tracks individually. A wait for more of them is rounded up to the last
/// expiry.
const TRACKED_MAX: usize = 8;

/// The holds of one shard.
#[derive(Clone, Debug, Default)]
pub(super) struct Holds {
    by_key: BTreeMap<Key, KeyHolds>,
}

#[derive(Clone, Debug, Default)]
struct KeyHolds {
    /// The sum of all that follow.
    total: u64,
    by_expiry: BTreeMap<HoldKey, u64>,
}

impl Holds {
    /// Whether nothing is held.
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Drops the expired holds of `key` and returns the rest.
    pub(super) fn current(&mut self, key: Key, now: LogTime) -> HeldHits {
        let Some(holds) = self.by_key.get_mut(&key) else { return HeldHits::NOTHING };
        while let Some(first) = holds.by_expiry.first_entry() {
            if first.key().end > now {
                break;
            }
            holds.total = holds.total.saturating_sub(first.remove());
        }
        if holds.by_expiry.is_empty() {
            self.by_key.remove(&key);
            return HeldHits::NOTHING;
        }
        holds.view(now)
    }

    /// The holds of `key`, without dropping expired ones.
    pub(super) fn view(&self, key: Key, now: LogTime) -> HeldHits {
        self.by_key.get(&key).map_or(HeldHits::NOTHING, |holds| holds.view(now))
    }

    /// Holds more of `key` for a reservation.
    #[inline]
    pub(super) fn add(&mut self, key: Key, hold: HoldKey, hits: u64) {
        let holds = self.by_key.entry(key).or_default();
        let held = holds.by_expiry.entry(hold).or_default();
        *held = held.saturating_add(hits);
        holds.total = holds.total.saturating_add(hits);
    }

    /// The hits of `key` that a reservation holds.
    pub(super) fn get(&self, key: Key, hold: HoldKey) -> Option<u64> {
        self.by_key.get(&key)?.by_expiry.get(&hold).copied()
    }

    /// The keys of this range that have holds.
    pub(super) fn keys_in(&self, range: RangeInclusive<Key>) -> impl Iterator<Item = Key> {
        self.by_key.range(range).map(|(key, _)| *key)
    }

    /// The holds of `key`, by expiry.
    pub(super) fn for_key(&self, key: Key) -> impl Iterator<Item = (LogTime, ReservationId, u64)> {
        let holds = self.by_key.get(&key).into_iter();
        holds.flat_map(|holds| {
            holds.by_expiry.iter().map(|(&HoldKey { end: expiry, id }, &hits)| (expiry, id, hits))
        })
    }

    /// All holds, by key and expiry.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Key, LogTime, ReservationId, u64)> {
        self.by_key.iter().flat_map(|(&key, holds)| {
            holds
                .by_expiry
                .iter()
                .map(move |(&HoldKey { end: expiry, id }, &hits)| (key, expiry, id, hits))
        })
    }

    /// Restores holds in the order of [`Self::iter`]; `None` if they are unsorted or one is empty.
    pub(super) fn from_sorted(
        all: impl Iterator<Item = (Key, LogTime, ReservationId, u64)>,
    ) -> Option<Self> {
        let (mut holds, mut last) = (Self::default(), None);
        for (key, expiry, id, hits) in all {
            let at = Some((key, expiry, id));
            if hits == 0 || last >= at {
                return None;
            }
            last = at;
            holds.add(key, HoldKey { end: expiry, id }, hits);
        }
        Some(holds)
    }

    /// Releases what a reservation holds of `key`, and returns how much that was.
    #[inline]
    pub(super) fn remove(&mut self, key: Key, hold: HoldKey) -> Option<u64> {
        let holds = self.by_key.get_mut(&key)?;
        let hits = holds.by_expiry.remove(&hold)?;
        holds.total = holds.total.saturating_sub(hits);
        if holds.by_expiry.is_empty() {
            self.by_key.remove(&key);
        }
        Some(hits)
    }
}

impl KeyHolds {
    fn view(&self, now: LogTime) -> HeldHits {
        let mut held = HeldHits { total: self.total, ..HeldHits::NOTHING };
        for (&HoldKey { end: expiry, .. }, &hits) in &self.by_expiry {
            if expiry <= now {
                held.total = held.total.saturating_sub(hits);
            } else if let Some(entry) = held.first.get_mut(held.tracked) {
                *entry = (expiry, hits);
                held.tracked += 1;
            } else {
                break;
            }
        }
        held.last =
            self.by_expiry.last_key_value().map_or(now, |(&HoldKey { end: expiry, .. }, _)| expiry);
        held
    }
}

/// The holds on one key at one moment; evaluates charges against them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldHits {
    total: u64,
    /// The part of the total that is leased.
    leased: u64,
    /// The earliest holds, by expiry.
    first: [(LogTime, u64); TRACKED_MAX],
    tracked: usize,
    /// The latest expiry.
    last: LogTime,
}

impl HeldHits {
    /// No hold.
    pub const NOTHING: Self = Self {
        total: 0,
        leased: 0,
        first: [(LogTime::from_nanos(0), 0); TRACKED_MAX],
        tracked: 0,
        last: LogTime::from_nanos(0),
    };

    /// Hits of reservations and leases.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Hits of reservations alone.
    pub fn reserved(&self) -> u64 {
        self.total.saturating_sub(self.leased)
    }

    /// Adds leased hits that count until `until`.
    pub(super) fn with_leased(self, leased: u64, until: LogTime) -> Self {
        let last = if leased > 0 { self.last.max(until) } else { self.last };
        Self { total: self.total.saturating_add(leased), leased, last, ..self }
    }

    /// Excludes a reservation's own hits.
    pub(super) fn without(self, hits: u64) -> Self {
        Self { total: self.total.saturating_sub(hits), ..self }
    }

    /// Applies `charge`, which passes if the bucket has capacity beyond the holds. While there are
    /// holds, refused hits are never counted, since they would close the window to the holders. A
    /// refusal caused only by others' holds starts no penalty.
    pub fn charge(&self, bucket: &mut Bucket, quota: &Quota, charge: Charge, now: Now) -> Outcome {
        if quota.is_concurrent() {
            return self.take_slots(quota, charge);
        }
        if let (true, Charge::Hits(hits)) = (quota.overdraws(), charge) {
            return self.overdraw(bucket, quota, hits, now);
        }
        if self.total == 0 {
            return bucket.charge(quota, charge, now);
        }
        match charge {
            Charge::Refund(_) => self.deduct_holds(quota, bucket.charge(quota, charge, now)),
            Charge::Hits(0) => self.peek(bucket, quota, now),
            Charge::Hits(hits) => {
                let peeked = bucket.charge(quota, Charge::Hits(0), now);
                if hits.saturating_add(self.total) <= peeked.remaining {
                    return self.deduct_holds(quota, bucket.charge(quota, charge, now));
                }
                // No hit is due at a known time while a holder may still spend the bucket.
                let quota = Quota { counts_refused: false, excess: Excess::Deny, ..*quota };
                let mut unheld = bucket.clone();
                let trial = unheld.charge(&quota, charge, now);
                if trial.over {
                    *bucket = unheld;
                    return self.refuse(
                        self.deduct_holds(&quota, trial),
                        bucket,
                        &quota,
                        hits,
                        now,
                    );
                }
                self.refuse(self.deduct_holds(&quota, peeked), bucket, &quota, hits, now)
            }
        }
    }

    /// The outcome of taking slots of a concurrency limit. A peek asks for one.
    #[inline]
    pub(super) fn take_slots(&self, quota: &Quota, charge: Charge) -> Outcome {
        let slots = if let Charge::Hits(slots) = charge { slots } else { 0 };
        let over = self.total.saturating_add(slots.max(1)) > quota.limit;
        let after = if over { self.total } else { self.total + slots };
        Outcome {
            over,
            before: self.total,
            after,
            remaining: quota.limit.saturating_sub(after),
            reset_after: Duration::ZERO,
            retry_after: over.then_some(Outcome::RUNNING_WAIT),
        }
    }

    /// Records `hits` whether or not they fit. A peek is over as soon as nothing remains.
    #[cold]
    fn overdraw(&self, bucket: &mut Bucket, quota: &Quota, hits: u64, now: Now) -> Outcome {
        let quota = &quota.without_overdraft();
        let tried = self.charge(bucket, quota, Charge::Hits(hits), now);
        if !tried.over && (hits > 0 || tried.remaining > 0) {
            return tried;
        }
        if hits > 0 {
            bucket.overdraw(quota, hits, now);
        }
        let left = self.charge(bucket, quota, Charge::Hits(0), now);
        self.refuse(Outcome { before: tried.before, ..left }, bucket, quota, 1, now)
    }

    fn peek(&self, bucket: &mut Bucket, quota: &Quota, now: Now) -> Outcome {
        let peeked = self.deduct_holds(quota, bucket.charge(quota, Charge::Hits(0), now));
        if peeked.remaining > 0 || !quota.algorithm.peek_needs_capacity() {
            return peeked;
        }
        self.refuse(Outcome { over: true, ..peeked }, bucket, quota, 1, now)
    }

    fn deduct_holds(&self, quota: &Quota, outcome: Outcome) -> Outcome {
        outcome.with_remaining(quota, outcome.remaining.saturating_sub(self.total))
    }

    fn refuse(
        &self,
        outcome: Outcome,
        bucket: &Bucket,
        quota: &Quota,
        hits: u64,
        now: Now,
    ) -> Outcome {
        let wait = self.wait(bucket, quota, hits, now);
        let penalty = outcome.retry_after.filter(|_| quota.penalty.is_some());
        let retry_after = Some(wait.max(penalty.unwrap_or_default()));
        Outcome { over: true, retry_after, ..outcome }
    }

    /// Time until `hits` would pass without other traffic: when the bucket has capacity beyond all
    /// holds, or enough holds have expired, whichever is first.
    fn wait(&self, bucket: &Bucket, quota: &Quota, hits: u64, now: Now) -> Duration {
        let quota = Quota { counts_refused: false, penalty: None, ..*quota };
        let simulate = |hits| bucket.clone().charge(&quota, Charge::Hits(hits), now);
        let unheld = simulate(hits);
        if quota.window.is_endless() {
            return if unheld.over {
                Duration::ZERO
            } else {
                self.time_to_drop(unheld.remaining, now)
            };
        }
        let balance = unheld.after.saturating_add(unheld.remaining);
        let burst = if quota.rollover.is_some() { balance } else { quota.burst() };
        if hits > burst || quota.limit == 0 {
            return unheld.retry_after.unwrap_or_default();
        }
        let until_expiry = match unheld.retry_after {
            Some(wait) => {
                // Unless it has reset by then, the bucket has room for these hits and no more.
                let is_reset = quota.algorithm.resets_at_once();
                let spare = if is_reset { burst.saturating_sub(hits) } else { 0 };
                wait.max(self.time_to_drop(spare, now))
            }
            None => self.time_to_drop(unheld.remaining, now),
        };
        let combined = hits.saturating_add(self.total);
        if combined > burst {
            return until_expiry;
        }
        until_expiry.min(simulate(combined).retry_after.unwrap_or_default())
    }

    /// Time until the held total may have dropped to the given amount.
    fn time_to_drop(&self, spare: u64, now: Now) -> Duration {
        match self.drops_to_at(spare) {
            HoldKey::OPEN_END => Outcome::RUNNING_WAIT,
            at => at.since(now.log),
        }
    }

    /// When the held total drops to the given amount.
    fn drops_to_at(&self, spare: u64) -> LogTime {
        let mut left = self.total;
        for (expiry, hits) in self.first.iter().take(self.tracked) {
            left = left.saturating_sub(*hits);
            if left <= spare {
                return *expiry;
            }
        }
        self.last
    }
}
