//! Circuit breakers shared by all cores.
//!
//! A closed breaker without failures costs two atomic loads; the lock is taken only for changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use tollgate_core::time::{Monotonic, saturating_nanos};
use tollgate_core::traffic::{
    Breaker, BreakerConfig, Cause, OpenError, Outcome, Permit, State, StatusSet,
};

use super::classify::{is_grpc_server_error, listed_outcome, outcome};
use super::maglev;
use super::pool::SharedClock;
use crate::grpc::grpc_status;

/// The value of [`CircuitBreaker::open_until`] while closed.
const CLOSED: u64 = 0;

/// Each response shortens [`CircuitBreaker::slowest`] by this fraction.
const SLOWEST_DECAY: u64 = 16;

/// A thread-safe circuit breaker.
#[derive(Debug)]
pub(crate) struct CircuitBreaker {
    breaker: Mutex<Breaker>,
    /// Nanoseconds of the monotonic clock; or [`CLOSED`].
    open_until: AtomicU64,
    epoch: AtomicU64,
    /// Whether a success would change nothing.
    is_clean: AtomicBool,
    /// The slowest recent response, in nanoseconds.
    slowest: AtomicU64,
    /// The rules' list of failures, to be read without the lock.
    statuses: ArcSwapOption<StatusSet>,
}

/// A state transition to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transition {
    Opened {
        /// How long the breaker stays open.
        length: Duration,
        /// Why.
        cause: Cause,
    },
    Closed,
}

impl CircuitBreaker {
    pub(super) fn new(rules: BreakerConfig) -> Self {
        let statuses = ArcSwapOption::from_pointee(rules.statuses);
        let breaker = Breaker::new(rules);
        let is_clean = AtomicBool::new(breaker.is_pristine());
        let (open_until, epoch) = (AtomicU64::new(CLOSED), AtomicU64::new(breaker.epoch()));
        Self {
            breaker: Mutex::new(breaker),
            open_until,
            epoch,
            is_clean,
            slowest: AtomicU64::default(),
            statuses,
        }
    }

    /// Replaces the rules.
    pub(super) fn set_rules(&self, rules: &BreakerConfig) {
        self.update(|breaker| breaker.set_config(rules.clone()));
        self.statuses.store(rules.statuses.map(Arc::new));
    }

    /// Classifies a response head by this breaker's rules.
    #[inline]
    pub(crate) fn classify(&self, status: StatusCode, headers: &HeaderMap) -> Outcome {
        if status.as_u16() < 400 && grpc_status(headers).is_none_or(|code| code == 0) {
            return Outcome::Success;
        }
        match &*self.statuses.load() {
            Some(list) => listed_outcome(list, status, headers),
            None => outcome(status, headers),
        }
    }

    /// Classifies the gRPC code in a response's trailers.
    pub(super) fn classify_trailer(&self, code: u16) -> Outcome {
        match &*self.statuses.load() {
            Some(list) if list.has_grpc_code(code) => Outcome::Failure { retry_after: None },
            None if is_grpc_server_error(code) => Outcome::Error,
            _ => Outcome::Success,
        }
    }

    fn update<T>(&self, act: impl FnOnce(&mut Breaker) -> T) -> (T, Option<Transition>) {
        let mut breaker = self.breaker.lock();
        let (openings, was_open) = (breaker.openings(), breaker.open_until().is_some());
        let result = act(&mut breaker);
        let open_until = breaker.open_until().map_or(CLOSED, |until| until.as_nanos().max(1));
        self.epoch.store(breaker.epoch(), Relaxed);
        self.open_until.store(open_until, Relaxed);
        self.is_clean.store(breaker.is_pristine(), Relaxed);
        let transition = match breaker.cause() {
            Some(cause) if breaker.openings() != openings => {
                Some(Transition::Opened { length: breaker.last_open(), cause })
            }
            None if was_open => Some(Transition::Closed),
            _ => None,
        };
        (result, transition)
    }

    /// Whether no request gets through now.
    pub(super) fn is_open(&self, now: Monotonic) -> bool {
        self.open_until.load(Relaxed) > now.as_nanos()
    }

    /// Whether the breaker is neither open nor half open.
    pub(super) fn is_closed(&self) -> bool {
        self.open_until.load(Relaxed) == CLOSED
    }

    /// Whether the next request is a probe.
    pub(super) fn awaits_probe(&self, now: Monotonic) -> bool {
        let until = self.open_until.load(Relaxed);
        until != CLOSED && until <= now.as_nanos()
    }

    /// How long until a request may get through.
    pub(super) fn retry_after(&self, now: Monotonic) -> Duration {
        self.breaker.lock().retry_after(now)
    }

    pub(super) fn state(&self, now: Monotonic) -> State {
        self.breaker.lock().state(now)
    }

    pub(super) fn openings(&self) -> u64 {
        self.breaker.lock().openings()
    }

    /// Admits a request, or returns when to retry.
    pub(super) fn admit(&self, now: Monotonic) -> (Result<Permit, OpenError>, Option<Transition>) {
        let epoch = self.epoch.load(Relaxed);
        if self.is_closed() {
            return (Ok(Permit::for_epoch(epoch)), None);
        }
        self.update(|breaker| breaker.admit(now, jitter(now)))
    }

    /// The pass of a request that is sent whatever the state is.
    pub(super) fn force(&self) -> Permit {
        Permit::for_epoch(self.epoch.load(Relaxed))
    }

    /// Records a request's outcome.
    pub(super) fn report(
        &self,
        pass: Permit,
        outcome: Outcome,
        now: Monotonic,
    ) -> Option<Transition> {
        let is_success = matches!(outcome, Outcome::Success | Outcome::Started);
        if is_success && !pass.is_probe && self.is_clean.load(Relaxed) {
            return None;
        }
        self.update(|breaker| breaker.record(pass, outcome, now, jitter(now))).1
    }

    /// Records how long a response took to begin.
    pub(super) fn record_response_time(&self, elapsed: Duration) {
        let before = self.slowest.load(Relaxed);
        self.slowest.store(saturating_nanos(elapsed).max(before - before / SLOWEST_DECAY), Relaxed);
    }

    /// The time of the slowest recent response. A client that waits less is merely impatient.
    pub(super) fn slowest(&self) -> Duration {
        Duration::from_nanos(self.slowest.load(Relaxed))
    }

    /// Lets another request probe, because this one is still uploading.
    pub(super) fn release_probe(&self, pass: Permit, now: Monotonic) {
        self.update(|breaker| breaker.yield_probe(pass, now));
    }

    /// Records that a response body completed.
    pub(super) fn complete(&self, pass: Permit, clock: &SharedClock) {
        if !self.is_clean.load(Relaxed) {
            self.update(|breaker| breaker.record_complete(pass, clock.now()));
        }
    }

    /// Records that a response body was aborted or ended in an error.
    pub(super) fn fail_body(
        &self,
        pass: Permit,
        outcome: Outcome,
        now: Monotonic,
    ) -> Option<Transition> {
        self.update(|breaker| breaker.record_late_failure(pass, outcome, now, jitter(now))).1
    }

    /// Records that a health check passed again.
    pub(super) fn wake(&self, now: Monotonic) {
        self.update(|breaker| breaker.allow_probe(now));
    }

    /// Opens the breaker because its endpoint is an outlier.
    pub(super) fn eject(&self, now: Monotonic) -> Option<Transition> {
        self.update(|breaker| breaker.eject(now, jitter(now))).1
    }
}

/// A number from 0 to 1, another one at each moment.
fn jitter(now: Monotonic) -> f64 {
    maglev::hash(&now.as_nanos().to_ne_bytes()) as f64 / u64::MAX as f64
}
