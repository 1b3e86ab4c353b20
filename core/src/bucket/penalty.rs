//! Penalties: exponential back-off for clients that retry too early, and bans.
//!
//! A refusal carries a retry-after time. An earlier hit is refused without charging the algorithm,
//! and the wait doubles, up to the limit's cap. Each idle window undoes one doubling. A client that
//! respects retry-after is never penalised: the algorithm alone decides its hits and its wait.
//! Raising the limit ends the wait.
//!
//! A ban starts with the first refusal, and lasts for its minimum or the algorithm's wait, whichever
//! is longer. A larger limit does not end it, because quotas of several tiers share a bucket.

use std::time::Duration;

use super::{InvalidBucketError, Outcome, PenaltySnapshot, PlainBucket};
use crate::descriptor::Charge;
use crate::limit::{Ban, Penalty, Quota, SMALL_MAX, Window};
use crate::time::{LogTime, Now, saturating_nanos};

/// Maximum doublings; by then every wait has long reached its cap.
const STEPS_MAX: u32 = 32;

/// A bucket that penalises early retries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PenaltyBucket {
    /// Decides hits that are not early.
    pub inner: PlainBucket,
    /// The algorithm's wait at the latest refusal, or the ban's length, in nanoseconds.
    base: u64,
    /// How often that was doubled.
    steps: u32,
    /// The limit of the latest request if tracked, else `u64::MAX`, so that no limit counts as
    /// raised.
    last_limit: u64,
    not_before: LogTime,
    last_hit: LogTime,
    window: Window,
}

/// The size that replicas of all versions account for.
pub(super) const ACCOUNTED_BYTES: usize = 72;

const _: () = assert!(size_of::<PenaltyBucket>() <= ACCOUNTED_BYTES);

impl PenaltyBucket {
    /// Wraps `inner` with no penalty yet.
    pub fn new(inner: PlainBucket, quota: &Quota, now: Now) -> Self {
        Self {
            inner,
            base: 0,
            steps: 0,
            last_limit: u64::MAX,
            not_before: now.log,
            last_hit: now.log,
            window: quota.window,
        }
    }

    /// Applies `charge`; no wait grows beyond the penalty's maximum, unless the algorithm itself
    /// requires more.
    pub fn charge(&mut self, quota: &Quota, penalty: Penalty, charge: Charge, now: Now) -> Outcome {
        match penalty {
            Penalty::BackOff { max_nanos } => {
                self.back_off(quota, Duration::from_nanos(max_nanos), charge, now)
            }
            Penalty::Ban(ban) if self.is_early(now) => self.charge_banned(quota, ban, charge, now),
            Penalty::Ban(ban) => self.charge_or_ban(quota, ban, charge, now),
        }
    }

    fn charge_or_ban(&mut self, quota: &Quota, ban: Ban, charge: Charge, now: Now) -> Outcome {
        let outcome = self.inner.charge(quota, charge, now);
        // A quota of zero closes the limit to a tier. Its clients have exceeded nothing.
        if !outcome.over || !matches!(charge, Charge::Hits(1..)) || quota.limit == 0 {
            return outcome;
        }
        self.extend_ban(ban.min().max(outcome.retry_after.unwrap_or_default()), now);
        Outcome { remaining: 0, retry_after: Some(self.wait_left(now)), ..outcome }
    }

    fn charge_banned(&mut self, quota: &Quota, ban: Ban, charge: Charge, now: Now) -> Outcome {
        let due = match charge {
            // With nothing remaining, eviction still spares the bucket.
            Charge::Refund(_) => {
                return Outcome { remaining: 0, ..self.inner.charge(quota, charge, now) };
            }
            Charge::Hits(0) => None,
            Charge::Hits(_) => {
                if let Some(max) = ban.max() {
                    self.extend_ban(
                        Duration::from_nanos(self.base).saturating_mul(2).min(max),
                        now,
                    );
                }
                self.inner.clone().charge(quota, charge, now).retry_after
            }
        };
        self.refuse(quota, now, self.wait_left(now).max(due.unwrap_or_default()))
    }

    /// Bans the bucket for `length` from now, unless it is banned for longer.
    fn extend_ban(&mut self, length: Duration, now: Now) {
        self.base = saturating_nanos(length);
        self.not_before = self.not_before.max(now.log.plus(length));
    }

    fn back_off(&mut self, quota: &Quota, wait_max: Duration, charge: Charge, now: Now) -> Outcome {
        if quota.limit > self.last_limit {
            self.not_before = self.not_before.min(now.log);
        }
        let early = self.is_early(now);
        match charge {
            Charge::Hits(0) if early => self.refuse(quota, now, self.wait_left(now)),
            Charge::Hits(0) | Charge::Refund(_) => self.inner.charge(quota, charge, now),
            Charge::Hits(_) if early => {
                self.decay(now);
                self.steps = (self.steps + 1).min(STEPS_MAX);
                let due = self.inner.clone().charge(quota, charge, now).retry_after;
                let wait = self.start_wait(wait_max, due.unwrap_or_default(), now);
                self.refuse(quota, now, wait)
            }
            Charge::Hits(_) => {
                self.decay(now);
                let outcome = self.inner.charge(quota, charge, now);
                let Some(base) = outcome.retry_after else { return outcome };
                self.base = saturating_nanos(base);
                let retry_after = Some(self.start_wait(wait_max, base, now));
                // During the wait, even the remaining hits would be refused.
                let remaining = if self.is_early(now) { 0 } else { outcome.remaining };
                Outcome { remaining, retry_after, ..outcome }
            }
        }
    }

    /// Whether the state is equivalent to a new bucket.
    pub fn is_expired(&self, now: Now) -> bool {
        let forgiven = u64::from(self.steps).saturating_mul(self.window.nanos());
        now.log >= self.not_before
            && now.log >= self.last_hit.plus(Duration::from_nanos(forgiven))
            && self.inner.is_expired(now)
    }

    /// See [`Bucket::record_request`](super::Bucket::record_request).
    pub(super) fn record_request(&mut self, quota: &Quota) {
        if quota.penalty.is_some() {
            // Earlier versions read the largest small limit as not tracked.
            self.last_limit = if quota.limit == SMALL_MAX { u64::MAX } else { quota.limit };
        }
    }

    /// Whether a hit now would precede the retry-after time.
    pub(super) fn is_early(&self, now: Now) -> bool {
        now.log < self.not_before
    }

    /// The time until hits are no longer early.
    pub(super) fn wait_left(&self, now: Now) -> Duration {
        self.not_before.since(now.log)
    }

    pub(super) fn snapshot(&self) -> PenaltySnapshot {
        let Self { base, steps, not_before, last_hit, window, last_limit, .. } = *self;
        let last_limit = Some(last_limit).filter(|number| *number < u64::MAX);
        let base = Duration::from_nanos(base);
        PenaltySnapshot { base, steps, not_before, last_hit, window, last_limit }
    }

    pub(super) fn from_snapshot(
        inner: PlainBucket,
        snapshot: PenaltySnapshot,
    ) -> Result<Self, InvalidBucketError> {
        let PenaltySnapshot { base, steps, not_before, last_hit, window, last_limit } = snapshot;
        if steps > STEPS_MAX {
            return Err(InvalidBucketError::Steps(steps));
        }
        let (base, last_limit) = (saturating_nanos(base), last_limit.unwrap_or(u64::MAX));
        Ok(Self { inner, base, steps, last_limit, not_before, last_hit, window })
    }

    /// Undoes one doubling per idle window and records this hit.
    fn decay(&mut self, now: Now) {
        let quiet = saturating_nanos(now.log.since(self.last_hit)) / self.window.nanos();
        self.steps = self.steps.saturating_sub(u32::try_from(quiet).unwrap_or(u32::MAX));
        self.last_hit = now.log.max(self.last_hit);
    }

    /// Starts and returns the next wait, which is at least `due`, the algorithm's own current wait.
    fn start_wait(&mut self, wait_max: Duration, due: Duration, now: Now) -> Duration {
        let doubled = Duration::from_nanos(self.base)
            .saturating_mul(1_u32.checked_shl(self.steps).unwrap_or(u32::MAX));
        let wait = doubled.min(wait_max).max(due);
        self.not_before = now.log.plus(wait);
        wait
    }

    /// The outcome of an early hit: over, with nothing spent.
    fn refuse(&mut self, quota: &Quota, now: Now, wait: Duration) -> Outcome {
        let peek = self.inner.clone().charge(quota, Charge::Hits(0), now);
        Outcome { over: true, remaining: 0, retry_after: Some(wait), ..peek }
    }
}

#[cfg(test)]
#[path = "penalty_tests.rs"]
mod tests;
