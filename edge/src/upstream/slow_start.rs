//! Slow start: a new or recovered endpoint gets a share of its requests that grows with time.
//!
//! A cold endpoint is left out of most picks, so that slow start works with every balancing policy.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tollgate_core::time::Monotonic;

/// The share at the start, as in Envoy. An endpoint without requests would never warm up.
const SHARE_MIN: f64 = 0.1;

const WARM: u64 = 0;

/// The endpoint will warm up from the first pick that finds it healthy.
const COLD: u64 = u64::MAX;

/// When an endpoint began to warm up: nanoseconds of the monotonic clock, [`WARM`] or [`COLD`].
#[derive(Debug, Default)]
pub(super) struct Warmup(AtomicU64);

impl Warmup {
    /// Records that the endpoint is new, or out of service.
    pub(super) fn restart(&self) {
        self.0.store(COLD, Relaxed);
    }

    /// Ends the warm-up.
    pub(super) fn skip(&self) {
        self.0.store(WARM, Relaxed);
    }

    /// The part of its normal share that a healthy endpoint gets now.
    pub(super) fn share(&self, length: Duration, now: Monotonic) -> f64 {
        let since = match self.0.load(Relaxed) {
            WARM => return 1.0,
            COLD => {
                let _ = self.0.compare_exchange(COLD, now.as_nanos().max(1), Relaxed, Relaxed);
                now
            }
            since => Monotonic::from_nanos(since),
        };
        now.since(since).div_duration_f64(length).clamp(SHARE_MIN, 1.0)
    }
}
