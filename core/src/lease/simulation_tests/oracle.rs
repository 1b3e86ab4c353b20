//! A naive limiter over the true times of admission. It shares no code with the buckets.

use std::collections::{BTreeMap, VecDeque};

use crate::limit::{Algorithm, Quota};

pub(super) struct Oracle {
    quota: Quota,
    /// Hits of each fixed window.
    windows: BTreeMap<u64, u64>,
    /// Times and hits of a sliding window, and their sum.
    recent: (VecDeque<(u64, u64)>, u64),
    /// A token bucket's tokens, and when it had them.
    tokens: (f64, u64),
}

impl Oracle {
    pub(super) fn new(quota: Quota) -> Self {
        let tokens = (quota.burst() as f64, 0);
        Self { quota, windows: BTreeMap::new(), recent: Default::default(), tokens }
    }

    /// Admits hits at the true time `now` if they fit, and returns what is left then. Fixed windows
    /// follow the ledger's `epoch`.
    pub(super) fn admit(&mut self, hits: u64, now: u64, epoch: u64) -> Option<u64> {
        let (limit, length) = (self.quota.limit, self.quota.window.nanos());
        match self.quota.algorithm {
            Algorithm::Concurrent => unreachable!("slots are never spent"),
            Algorithm::FixedWindow => {
                let used = self.windows.entry(epoch / length).or_default();
                let left = limit.checked_sub(*used + hits)?;
                *used += hits;
                Some(left)
            }
            Algorithm::SlidingWindow => {
                let (recent, used) = &mut self.recent;
                while let Some((_, old)) = recent.pop_front_if(|(at, _)| *at + length <= now) {
                    *used -= old;
                }
                let left = limit.checked_sub(*used + hits)?;
                recent.push_back((now, hits));
                *used += hits;
                Some(left)
            }
            Algorithm::TokenBucket { burst } => {
                let refill = (now - self.tokens.1) as f64 * limit as f64 / length as f64;
                self.tokens = ((self.tokens.0 + refill).min(burst as f64), now);
                // The tolerance is for the rounding of floats.
                let left = ((self.tokens.0 + 1e-6) as u64).checked_sub(hits)?;
                self.tokens.0 -= hits as f64;
                Some(left)
            }
        }
    }
}
