//! Token buckets, as GCRA: one number, the theoretical arrival time of the next conforming hit.
//!
//! A bucket holds `burst` hits and refills at `limit` hits a window. Hits are admitted whole or not
//! at all, and refused hits spend nothing. Times are log times, so nothing refills faster than real
//! time passes. (ATM Forum, Traffic Management 4.0: Generic Cell Rate Algorithm.)
//!
//! Deficits and sizes are in the ticks of a [`Pace`], so every rate is exact.
//!
//! With [`Excess::Queue`] the deficit may exceed the bucket's size by the longest delay. That debt is
//! the queue: each admitted hit is due when the bucket would have held it, so hits leave in order.
//!
//! On a rule change, the deficit in hits is preserved and refills at the new rate. A lower rate
//! applies from the first hit it admits. A higher rate applies from the last request if that is
//! tracked, else from now. No response was given in between, and the effective rate never exceeds
//! the highest one requested. So clients that alternate between limits recover nothing they spent,
//! and refused requests slow nobody down. A new burst applies from the next hit; a new window uses
//! another bucket.

use std::time::Duration;

use super::Outcome;
use super::compact::{Compact, PackedDuration};
use crate::descriptor::Charge;
use crate::limit::{Excess, Pace, Quota};
use crate::time::{LogTime, Now, saturating_nanos};

/// A token bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenBucket {
    /// When the bucket is full again, at the rate of `limit`.
    full_at: LogTime,
    limit: u64,
    /// Time from the last request until `full_at`, if tracked.
    full_after: PackedDuration,
}

impl TokenBucket {
    /// A full bucket.
    pub fn new(quota: &Quota, now: Now) -> Self {
        Self::full_at(now.log, quota.limit)
    }

    fn full_at(full_at: LogTime, limit: u64) -> Self {
        Self { full_at, limit, full_after: PackedDuration::default() }
    }

    /// Applies `charge` for a bucket that holds `burst` hits.
    pub fn charge(&mut self, quota: &Quota, burst: u64, charge: Charge, now: Now) -> Outcome {
        let pace = quota.pace(quota.limit);
        let interval = pace.interval;
        let size = interval.saturating_mul(burst);
        let is_raised = quota.limit > self.limit;
        let since = if is_raised { self.last_request(now) } else { now.log };
        let mut deficit = self.deficit(quota, pace, since);
        if is_raised {
            *self = Self::full_at(pace.after(since, deficit), quota.limit);
            deficit = deficit.saturating_sub(pace.between(since, now.log));
        }
        let before = deficit.div_ceil(interval);
        let (updated, over) = match charge {
            Charge::Hits(hits) if quota.excess != Excess::Deny => {
                Self::exceed(quota, hits, deficit, size)
            }
            // A peek asks whether a hit would pass.
            Charge::Hits(0) => (None, deficit.saturating_add(interval) > size),
            Charge::Hits(hits) => {
                let spent = interval.checked_mul(hits).and_then(|nanos| deficit.checked_add(nanos));
                let requested = spent.filter(|requested| *requested <= size && quota.limit > 0);
                (requested, requested.is_none())
            }
            Charge::Refund(hits) => {
                (Some(deficit.saturating_sub(interval.saturating_mul(hits))), false)
            }
        };
        let retry_after = over.then(|| {
            self.retry_after(quota, charge, interval, size, now).saturating_sub(quota.excess.wait())
        });
        if let Some(updated) = updated {
            *self = Self::full_at(pace.after(now.log, updated), quota.limit);
        }
        let updated = updated.unwrap_or(deficit);
        let left = size.saturating_sub(updated) / interval;
        Outcome {
            over,
            before,
            after: updated.div_ceil(interval),
            remaining: left,
            reset_after: self.full_at.since(now.log),
            retry_after,
        }
    }

    /// The new deficit, and whether `hits` are over a quota that admits some of its excess.
    #[cold]
    fn exceed(quota: &Quota, hits: u64, deficit: u64, size: u64) -> (Option<u64>, bool) {
        let pace = quota.pace(quota.limit);
        let spent = deficit.saturating_add(pace.interval.saturating_mul(hits.max(1)));
        let updated = if quota.is_unlimited() {
            Some(spent.min(size.max(deficit)))
        } else {
            let queue = pace.ticks(saturating_nanos(quota.excess.wait()));
            let fits = spent <= size.saturating_add(queue);
            (fits && !quota.is_exceeded_by(Charge::Hits(hits))).then_some(spent)
        };
        (updated.filter(|_| hits > 0), updated.is_none())
    }

    /// Spends hits that the bucket lacks. The debt is at most one window's refill, so that one
    /// wrong cost cannot lock a client out for good.
    pub(super) fn overdrawn(self, quota: &Quota, hits: u64, now: Now) -> Self {
        let pace = quota.pace(quota.limit);
        let deficit = self.deficit(quota, pace, now.log);
        let max = pace.interval.saturating_mul(quota.burst().saturating_add(quota.limit));
        let spent = deficit.saturating_add(pace.interval.saturating_mul(hits));
        Self::full_at(pace.after(now.log, spent.min(max.max(deficit))), quota.limit)
    }

    /// Rolls back hits admitted at `charged_at`, less what may have refilled since.
    ///
    /// Compare with a bucket that never saw the hits. The deficit here starts out larger by their
    /// emission intervals, and the difference, like the deficit, shrinks no faster than time
    /// passes. So the intervals minus the elapsed time never exceed the difference. The same holds
    /// for several rollbacks. Queued hits stay spent while others may wait behind them, or the next
    /// hit would be due together with the last.
    pub fn roll_back(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) {
        let pace = quota.pace(quota.limit);
        let Some(spent) = pace.interval.checked_mul(hits) else { return };
        let deficit = pace.between(now.log, self.full_at);
        let owed = spent.saturating_sub(pace.between(charged_at.log, now.log));
        // The difference is unknown after a rate change or a saturated timestamp.
        let is_known = self.limit == quota.limit && self.full_at.as_nanos() < u64::MAX;
        let has_queue = !quota.delay(self.full_at.since(now.log)).is_zero();
        // An unlimited hit may have found the bucket empty, and spent nothing.
        if is_known && deficit > 0 && !has_queue && !quota.is_unlimited() {
            *self = Self::full_at(pace.after(now.log, deficit.saturating_sub(owed)), quota.limit);
        }
    }

    /// Like [`Self::roll_back`], at the bucket's present rate. Only a bucket that would have become
    /// full loses a refill, so the `before` hits that the charge found absorb it first. Half of them
    /// count, because other requests may be about to undo theirs.
    pub(super) fn undo(
        &mut self,
        quota: &Quota,
        hits: u64,
        before: u64,
        charged_at: Now,
        now: Now,
    ) {
        let own = Quota { limit: self.limit, ..*quota };
        let pace = quota.pace(self.limit);
        let interval = u128::from(pace.interval);
        let deficit = pace.between(now.log, self.full_at);
        // An unlimited hit spends only what the bucket has.
        let spent = if quota.is_unlimited() {
            hits.min(quota.burst().saturating_sub(before))
        } else {
            hits
        };
        let fastest = quota.pace(self.limit.max(quota.limit));
        let passed = u128::from(fastest.between(charged_at.log, now.log));
        let refill = passed * interval / u128::from(fastest.interval);
        let lost = refill.saturating_sub(u128::from(before / 2) * interval);
        let owed = (u128::from(spent) * interval).saturating_sub(lost);
        let has_queue = !own.delay(self.full_at.since(now.log)).is_zero();
        if self.full_at.as_nanos() < u64::MAX && deficit > 0 && !has_queue {
            let left = u128::from(deficit).saturating_sub(owed) as u64;
            *self = Self::full_at(pace.after(now.log, left), self.limit);
        }
    }

    /// The time of the last request, rounded up; `now` if not tracked.
    fn last_request(&self, now: Now) -> LogTime {
        let full_at = self.full_at.max(now.log).as_nanos();
        LogTime::from_nanos(full_at.saturating_sub(self.full_after.as_nanos())).min(now.log)
    }

    /// The deficit at `at`, in the ticks of `pace`, which is that of `quota`.
    #[inline]
    fn deficit(&self, quota: &Quota, pace: Pace, at: LogTime) -> u64 {
        if self.limit == quota.limit {
            return pace.between(at, self.full_at);
        }
        let own = quota.pace(self.limit);
        let scaled = u128::from(own.between(at, self.full_at)) * u128::from(pace.interval);
        // Rounded up: a hit that is half missing is missing.
        u64::try_from(scaled.div_ceil(own.interval.into())).unwrap_or(u64::MAX)
    }

    /// Time until the same charge would pass without further hits. For a charge above the burst,
    /// time until the bucket is full.
    fn retry_after(
        &self,
        quota: &Quota,
        charge: Charge,
        interval: u64,
        size: u64,
        now: Now,
    ) -> Duration {
        let hits = match charge {
            Charge::Hits(hits) => hits.max(1),
            Charge::Refund(_) => 0,
        };
        let headroom = size.saturating_sub(interval.saturating_mul(hits));
        // Until then it is refilled at its own rate.
        let own = quota.pace(self.limit);
        let scaled = u128::from(headroom) * u128::from(own.interval) / u128::from(interval);
        own.before(self.full_at, u64::try_from(scaled).unwrap_or(u64::MAX)).since(now.log)
    }

    /// Whether the bucket is full.
    pub fn is_full(&self, now: Now) -> bool {
        now.log >= self.full_at
    }
}

impl From<TokenBucket> for Compact {
    fn from(bucket: TokenBucket) -> Self {
        let TokenBucket { full_at, limit, full_after } = bucket;
        Self::token_bucket(full_at.as_nanos(), limit, full_after)
    }
}

impl From<Compact> for TokenBucket {
    fn from(compact: Compact) -> Self {
        let (limit, full_after) = (compact.number(), compact.full_after());
        Self { full_at: LogTime::from_nanos(compact.at), limit, full_after }
    }
}

#[cfg(test)]
#[path = "token_bucket_tests.rs"]
mod tests;
