//! Token buckets, as GCRA: one number, the theoretical arrival time of the next conforming hit.
//!
//! A bucket holds `burst` hits and refills at `limit` hits a window. Hits are admitted whole or not
//! at all, and refused hits spend nothing. Times are log times, so nothing refills faster than real
//! time passes. (ATM Forum, Traffic Management 4.0: Generic Cell Rate Algorithm.)
//!
//! One hit's share of the window is rounded up to a whole nanosecond, which admits less than the
//! rate by at most one nanosecond a hit: one part in a million at a thousand hits a second, a
//! thousandth at a million.
//!
//! What a changed rule does to a live bucket: the hits that are missing from it stay missing and are
//! refilled at the new rate, a lower one from the first hit on that it admits. A higher one counts since
//! the bucket was asked last, where that is noted, else from now on. In between nobody was told anything,
//! and no rate that counts is higher than the highest that somebody asked with. So clients that ask with
//! several numbers in turn get back nothing that they spent, and whoever is only refused slows nobody
//! down. A new burst acts with the next hit; a new window is another bucket.

use std::time::Duration;

use super::Outcome;
use super::compact::{Ago, Compact, Kind};
use crate::descriptor::Charge;
use crate::limit::Quota;
use crate::time::{LogTime, Now, saturating_nanos};

/// A token bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenBucket {
    /// When the bucket is full again, at the rate of `limit`.
    full_at: LogTime,
    limit: u32,
    /// Time from the last request until `full_at`, where that is noted.
    full_after: Ago,
}

impl TokenBucket {
    /// A full bucket.
    pub fn fresh(quota: &Quota, now: Now) -> Self {
        Self::full_in(0, quota, now.log)
    }

    fn full_in(nanos: u64, quota: &Quota, now: LogTime) -> Self {
        let full_at = now.plus(Duration::from_nanos(nanos));
        Self { full_at, limit: quota.limit, full_after: Ago::default() }
    }

    /// Applies `charge` for a bucket that holds `burst` hits.
    pub fn charge(&mut self, quota: &Quota, burst: u32, charge: Charge, now: Now) -> Outcome {
        let share = share_nanos(quota, quota.limit);
        let size = share.saturating_mul(u64::from(burst));
        let is_raised = quota.limit > self.limit;
        let since = if is_raised { self.last_request(now) } else { now.log };
        let mut missing = self.missing(quota, share, since);
        if is_raised {
            *self = Self::full_in(missing, quota, since);
            missing = missing.saturating_sub(saturating_nanos(now.log.since(since)));
        }
        let before = missing.div_ceil(share);
        let (kept, over) = match charge {
            // A peek asks whether a hit would pass.
            Charge::Hits(0) => (None, missing.saturating_add(share) > size),
            Charge::Hits(hits) => {
                let spent = share.checked_mul(hits).and_then(|nanos| missing.checked_add(nanos));
                let wanted = spent.filter(|wanted| *wanted <= size && quota.limit > 0);
                (wanted, wanted.is_none())
            }
            Charge::Refund(hits) => {
                (Some(missing.saturating_sub(share.saturating_mul(hits))), false)
            }
        };
        let retry_after = over.then(|| self.retry_after(quota, charge, share, size, now));
        if let Some(kept) = kept {
            *self = Self::full_in(kept, quota, now.log);
        }
        let kept = kept.unwrap_or(missing);
        let left = size.saturating_sub(kept) / share;
        Outcome {
            over,
            before,
            after: kept.div_ceil(share),
            remaining: u32::try_from(left).unwrap_or(u32::MAX),
            reset_after: self.full_at.since(now.log),
            retry_after,
        }
    }

    /// Takes back hits that were admitted at `charged_at`, without what may have refilled since.
    ///
    /// Beside the bucket think of one that the hits were never charged to. More is missing here: at
    /// first by the hits' share of the window, and that difference shrinks no faster than time
    /// passes, because what is missing does not. So the share without the time since is never more
    /// than the difference. Several charges that are taken back add up alike.
    pub fn withdraw(&mut self, quota: &Quota, hits: u64, charged_at: Now, now: Now) {
        let Some(spent) = share_nanos(quota, quota.limit).checked_mul(hits) else { return };
        let missing = saturating_nanos(self.full_at.since(now.log));
        let owed = spent.saturating_sub(saturating_nanos(now.log.since(charged_at.log)));
        // A number that changed, or a time that stopped, hides what the difference is.
        let is_known = self.limit == quota.limit && self.full_at.as_nanos() < u64::MAX;
        if is_known && missing > 0 {
            *self = Self::full_in(missing.saturating_sub(owed), quota, now.log);
        }
    }

    /// When the last request came, or a little later; now, where that is not noted.
    fn last_request(&self, now: Now) -> LogTime {
        let full_at = self.full_at.max(now.log).as_nanos();
        LogTime::from_nanos(full_at.saturating_sub(self.full_after.as_nanos())).min(now.log)
    }

    /// What the hits that are missing at `at` are worth at the rate of `quota`, in nanoseconds.
    fn missing(&self, quota: &Quota, share: u64, at: LogTime) -> u64 {
        let missing = saturating_nanos(self.full_at.since(at));
        // Rounded up: a hit that is half missing is missing.
        self.scaled(missing, quota, |missing, own| (missing * u128::from(share)).div_ceil(own))
    }

    /// Nanoseconds at another rate than the bucket's own.
    fn scaled(&self, nanos: u64, quota: &Quota, scale: impl Fn(u128, u128) -> u128) -> u64 {
        if self.limit == quota.limit {
            return nanos;
        }
        let own = share_nanos(quota, self.limit);
        u64::try_from(scale(nanos.into(), own.into())).unwrap_or(u64::MAX)
    }

    /// When the same charge would pass, if it is left alone; a charge larger than the burst never
    /// would, and is told when the bucket is full.
    fn retry_after(
        &self,
        quota: &Quota,
        charge: Charge,
        share: u64,
        size: u64,
        now: Now,
    ) -> Duration {
        let hits = match charge {
            Charge::Hits(hits) => hits.max(1),
            Charge::Refund(_) => 0,
        };
        let room = size.saturating_sub(share.saturating_mul(hits));
        // Until then it is refilled at its own rate.
        let room = self.scaled(room, quota, |room, own| room * own / u128::from(share));
        self.full_at.since(now.log).saturating_sub(Duration::from_nanos(room))
    }

    /// Whether the bucket is full.
    pub fn is_full(&self, now: Now) -> bool {
        now.log >= self.full_at
    }
}

impl From<TokenBucket> for Compact {
    fn from(bucket: TokenBucket) -> Self {
        let TokenBucket { full_at, limit, full_after } = bucket;
        Self { at: full_at.as_nanos(), number: limit, full_after, kind: Kind::TokenBucket }
    }
}

impl From<Compact> for TokenBucket {
    fn from(compact: Compact) -> Self {
        let Compact { at, number: limit, full_after, .. } = compact;
        Self { full_at: LogTime::from_nanos(at), limit, full_after }
    }
}

/// One hit's share of the window at `limit` hits a window; never zero.
fn share_nanos(quota: &Quota, limit: u32) -> u64 {
    quota.window.nanos().div_ceil(u64::from(limit.max(1))).max(1)
}

#[cfg(test)]
#[path = "token_bucket_tests.rs"]
mod tests;
