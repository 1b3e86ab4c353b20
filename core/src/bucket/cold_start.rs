//! Buckets for keys unknown to the ledger, and manual resets.
//!
//! Hits from before the ledger started are lost. With [`ColdStartMode::Spent`], an unknown key is
//! treated as if its whole limit had been spent at the start. That charge expires and refills like
//! any other, after which unknown keys are fresh.

use std::time::Duration;

use super::{Bucket, Compact, Kind, PackedDuration, PlainBucket};
use crate::descriptor::Charge;
use crate::limit::{Algorithm, ColdStartMode, Quota};
use crate::time::{LogTime, Now};

impl Bucket {
    /// Creates the bucket for an unknown key, given the ledger's start time. If it starts partly
    /// spent, also returns when that wears off.
    pub fn for_unknown_key(quota: &Quota, started_at: Now, now: Now) -> (Self, Option<LogTime>) {
        match PlainBucket::spent(quota, started_at, now) {
            Some((plain, until)) => (Self::wrap(plain, quota, now), Some(until)),
            None => (Self::new(quota, now), None),
        }
    }

    /// Clears spent hits and penalties, leaving the equivalent of a new bucket.
    pub(crate) fn reset(&mut self, now: Now) {
        let plain = match self {
            Self::Plain(plain) => plain,
            Self::Penalised(penalised) => &penalised.inner,
            Self::Account(account) => return account.reset(now),
        };
        *self = Self::Plain(match plain {
            PlainBucket::SlidingWindow(window) => {
                PlainBucket::SlidingWindow(Box::new(window.to_empty()))
            }
            PlainBucket::Compact(compact) => PlainBucket::Compact(match compact.kind {
                Kind::FixedWindow => Compact::fixed_window(compact.at, 0),
                Kind::TokenBucket | Kind::LargeTokenBucket => Compact::token_bucket(
                    now.log.as_nanos(),
                    compact.number(),
                    PackedDuration::default(),
                ),
            }),
        });
    }
}

impl PlainBucket {
    /// The state at `now` of a limit fully spent at the ledger's start, and its expiry. `None` once
    /// expired.
    fn spent(quota: &Quota, started_at: Now, now: Now) -> Option<(Self, LogTime)> {
        if quota.cold_start == ColdStartMode::Fresh {
            return None;
        }
        // Avoid a needless allocation per new key; only sliding windows allocate.
        let window = Duration::from_nanos(quota.window.nanos());
        if quota.algorithm == Algorithm::SlidingWindow && now.log >= started_at.log.plus(window) {
            return None;
        }
        let mut plain = Self::new(quota, started_at);
        let outcome = plain.charge(quota, Charge::Hits(quota.burst()), started_at);
        let until = started_at.log.plus(outcome.reset_after);
        (!plain.is_expired(now)).then_some((plain, until))
    }
}
