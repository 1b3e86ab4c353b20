//! An endpoint's recent results, for comparing it with the others of its service.
//!
//! Every request that did not succeed counts here, whoever is to blame. The endpoints get the same
//! mix of requests, so a broken path or an impatient client shows at all of them alike.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::Witnesses;

/// An error rate of 1, in fixed point.
const ONE: u32 = 1 << 16;

/// Each result moves the error rate by this fraction of the way.
const STEP: u32 = 8;

/// A streak stands out if the other endpoints' error rate explains it less often than this.
const CHANCE_MAX: f64 = 1e-9;

/// The least error rate assumed for the other endpoints, since few results cannot show a lower one.
const ERROR_RATE_MIN: f64 = 0.01;

/// A busy endpoint fails many requests during a pause that is over at once.
const STREAK_TIME_MIN: Duration = Duration::from_secs(1);

/// An endpoint's recent results. A success after successes takes no lock.
#[derive(Debug, Default)]
pub(super) struct TrackRecord {
    /// A moving average of the share of bad results, out of [`ONE`].
    error_rate: AtomicU32,
    /// When the newest successful request was sent.
    succeeded_at: AtomicU64,
    /// Bad results of requests sent after that one.
    streak_length: AtomicU32,
    streak: Mutex<Streak>,
}

#[derive(Debug, Default)]
struct Streak {
    /// When its first request was sent.
    since: Monotonic,
    /// The balancing keys of its requests. Hashing gives an endpoint all requests of one key, which
    /// are not the mix that the others get.
    keys: Witnesses,
}

impl TrackRecord {
    /// The recent share of bad results, from 0 to 1.
    pub(super) fn error_rate(&self) -> f64 {
        f64::from(self.error_rate.load(Relaxed)) / f64::from(ONE)
    }

    /// The number of bad results in a row.
    pub(super) fn streak_length(&self) -> u32 {
        self.streak_length.load(Relaxed)
    }

    /// Whether a request that was sent after this time has succeeded.
    pub(super) fn has_succeeded_since(&self, sent: Monotonic) -> bool {
        self.succeeded_at.load(Relaxed) > sent.as_nanos()
    }

    /// Records the success of a request that was sent at this time.
    pub(super) fn succeed(&self, sent: Monotonic) {
        if !self.has_succeeded_since(sent) {
            self.succeeded_at.store(sent.as_nanos(), Relaxed);
        }
        let rate = self.error_rate.load(Relaxed);
        if rate != 0 {
            self.error_rate.store(rate - rate.div_ceil(STEP), Relaxed);
            self.streak_length.store(0, Relaxed);
        }
    }

    /// Records a refusal such as 429. It raises the error rate, but shows that the endpoint works.
    pub(super) fn refuse(&self, sent: Monotonic) {
        self.succeeded_at.fetch_max(sent.as_nanos(), Relaxed);
        self.streak_length.store(0, Relaxed);
        self.raise_error_rate();
    }

    fn raise_error_rate(&self) {
        let rate = self.error_rate.load(Relaxed);
        self.error_rate.store(rate + (ONE - rate) / STEP, Relaxed);
    }

    /// Records a bad result of a request with this balancing key.
    pub(super) fn fail(&self, sent: Monotonic, key: u64) {
        let mut streak = self.streak.lock();
        self.raise_error_rate();
        if self.has_succeeded_since(sent) {
            return;
        }
        if self.streak_length.fetch_add(1, Relaxed) == 0 {
            *streak = Streak { since: sent, keys: Witnesses::default() };
        }
        streak.keys.add(key);
    }

    /// Whether the streak is too long to be chance, given how the other endpoints did meanwhile.
    pub(super) fn stands_out<'a>(
        &self,
        others: impl Iterator<Item = &'a Self>,
        now: Monotonic,
    ) -> bool {
        let streak = self.streak.lock();
        if !streak.keys.are_many() || now.since(streak.since) < STREAK_TIME_MIN {
            return false;
        }
        let working = others.filter(|other| other.has_succeeded_since(streak.since));
        let (count, sum) =
            working.fold((0_u32, 0.0), |(count, sum), other| (count + 1, sum + other.error_rate()));
        let rate = (sum / f64::from(count.max(1))).max(ERROR_RATE_MIN);
        count > 0 && rate.powf(f64::from(self.streak_length())) < CHANCE_MAX
    }

    /// Forgets the bad results.
    pub(super) fn reset(&self) {
        self.error_rate.store(0, Relaxed);
        self.streak_length.store(0, Relaxed);
    }
}
