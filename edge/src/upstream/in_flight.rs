//! HOT PATH: follows one attempt at an endpoint to the end of its response, and reports the result
//! to the endpoint's breaker, latency and track record.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Outcome, Permit};

use super::breaker_permit::{BreakerPermit, HasBreaker as _};
use super::endpoint::Endpoint;
use super::load_balancer::Pick;
use super::pool::SharedClock;
use super::service::Slot;
use crate::cut_off::is_cut_off;

/// The latency charged for a failure, so that the balancer prefers the other endpoints at once.
const FAILURE_PENALTY: Duration = Duration::from_secs(5);

/// A client that leaves sooner than this shows nothing about the endpoint.
const WAIT_MIN: Duration = Duration::from_millis(100);

const NEVER: Monotonic = Monotonic::from_nanos(u64::MAX);

/// Tracks a request in flight at an endpoint.
#[derive(Debug)]
pub(super) struct InFlightGuard {
    pub(super) permit: BreakerPermit<Endpoint>,
    /// The request's balancing key.
    key: u64,
    /// From this time on, the client's deadline explains an error.
    pub(super) excused_from: Monotonic,
    /// Whether the request was fully sent; only then do body failures count against the endpoint.
    pub(super) is_sent: bool,
    /// Whether the response is expected to end, unlike an event stream.
    pub(super) is_finite: bool,
    /// Whether the response is a refusal such as 404 or 429: no failure, but no work done either.
    pub(super) is_refusal: bool,
    /// Whether the client is waiting for more of the response's body.
    pub(super) is_awaited: bool,
    /// Whether other callers would wait much longer for the response.
    pub(super) has_short_timeout: bool,
    slot: Option<Slot>,
}

/// The failure of a first attempt, which the breaker learns of when the retries are over.
#[derive(Debug)]
pub(super) struct DeferredFailure {
    endpoint: Arc<Endpoint>,
    pass: Permit,
    outcome: Outcome,
    clock: SharedClock,
}

impl InFlightGuard {
    pub(super) fn new(pick: &Pick, slot: Option<Slot>, clock: SharedClock, now: Monotonic) -> Self {
        pick.endpoint.in_flight.fetch_add(1, Relaxed);
        Self {
            permit: BreakerPermit::new(&pick.endpoint, pick.pass, clock, now),
            key: pick.key,
            excused_from: NEVER,
            is_sent: false,
            is_finite: false,
            is_refusal: false,
            is_awaited: false,
            has_short_timeout: false,
            slot,
        }
    }

    /// Reports the response head or its absence. `elapsed` is unknown if the client was still
    /// uploading, and `has_more` means that a body follows.
    pub(super) fn report(
        &mut self,
        outcome: Outcome,
        elapsed: Option<Duration>,
        has_more: bool,
        now: Monotonic,
    ) {
        self.is_sent = elapsed.is_some();
        self.permit.report(outcome, has_more, now);
        let endpoint = &self.permit.target;
        if outcome != Outcome::Success {
            return self.record_bad(outcome, elapsed, now);
        }
        endpoint.sample_result(false, elapsed);
        if self.is_refusal {
            elapsed.into_iter().for_each(|elapsed| endpoint.latency.raise(elapsed, now));
            return endpoint.track_record.refuse(self.permit.started);
        }
        elapsed.into_iter().for_each(|elapsed| endpoint.latency.observe(elapsed, now));
        if !has_more {
            endpoint.track_record.succeed(self.permit.started);
        }
    }

    /// Reports a failure that a retry follows. A probe's result cannot wait.
    pub(super) fn defer(
        &mut self,
        outcome: Outcome,
        now: Monotonic,
    ) -> Option<Box<DeferredFailure>> {
        let BreakerPermit { target, pass, clock, .. } = &self.permit;
        if pass.is_probe {
            self.report(outcome, None, false, now);
            return None;
        }
        self.record_bad(outcome, None, now);
        let (endpoint, pass, clock) = (Arc::clone(target), *pass, clock.clone());
        Some(Box::new(DeferredFailure { endpoint, pass, outcome, clock }))
    }

    /// Reports a bad result that the request may have caused. The breaker ignores it.
    pub(super) fn excuse(&mut self, now: Monotonic) {
        self.permit.report(Outcome::Unknown, false, now);
        self.record_bad(Outcome::Unknown, None, now);
    }

    /// Reports that the caller stopped waiting for the head of the response to a request sent at
    /// `sent`. `witness` is the client, if it may count towards the breaker.
    pub(super) fn abandon(&mut self, sent: Monotonic, witness: Option<u64>, now: Monotonic) {
        self.permit.abandon(now.since(sent), witness, now);
        self.record_wait(now.since(sent), now);
    }

    /// Reports that the response body failed or ended in an error. Returns whether that counts.
    pub(super) fn fail_body(&mut self, outcome: Outcome, is_lasting: bool) -> bool {
        if !self.permit.is_streaming() {
            return true;
        }
        let (now, endpoint) = (self.permit.clock.now(), Arc::clone(&self.permit.target));
        let is_repeat = is_lasting && endpoint.repeats_break(self.permit.started, now);
        let counts = self.is_sent && !is_repeat && now < self.excused_from;
        if self.is_sent && !is_repeat {
            endpoint.track_record.fail(self.permit.started, self.key);
        }
        if counts {
            endpoint.sample_late_error();
        }
        self.permit.fail_body(if counts { outcome } else { Outcome::Unknown });
        counts
    }

    /// Lets the client's deadline, if it has one, explain an error from now on.
    pub(super) fn reach_deadline(&mut self) {
        if self.excused_from != NEVER {
            self.excused_from = self.permit.started;
        }
    }

    /// The time since the attempt began.
    pub(super) fn age(&self) -> Duration {
        self.permit.clock.now().since(self.permit.started)
    }

    /// Takes the concurrency slot for the next attempt.
    pub(super) fn take_slot(&mut self) -> Option<Slot> {
        self.slot.take()
    }

    fn record_bad(&self, outcome: Outcome, elapsed: Option<Duration>, now: Monotonic) {
        let BreakerPermit { target: endpoint, started, .. } = &self.permit;
        endpoint.track_record.fail(*started, self.key);
        match outcome {
            Outcome::Failure { .. } => {
                endpoint.latency.raise(FAILURE_PENALTY.max(now.since(*started)), now);
            }
            _ => elapsed.into_iter().for_each(|elapsed| endpoint.latency.raise(elapsed, now)),
        }
        endpoint.sample_result(true, elapsed);
    }

    /// Records a wait that ended without a complete response. The time counts as latency only if
    /// no later request has succeeded, since one slow path does not make an endpoint slow.
    fn record_wait(&self, waited: Duration, now: Monotonic) {
        if waited >= WAIT_MIN && !is_cut_off() {
            let BreakerPermit { target, started, .. } = &self.permit;
            let is_silent = !target.track_record.has_succeeded_since(*started);
            self.record_bad(Outcome::Unknown, is_silent.then_some(waited), now);
        }
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        let BreakerPermit { target: endpoint, started, clock, .. } = &self.permit;
        endpoint.in_flight.fetch_sub(1, Relaxed);
        if !self.permit.is_streaming() || self.is_refusal {
            return;
        }
        let is_stalled = self.is_awaited && self.is_finite && self.is_sent;
        if is_stalled && !endpoint.track_record.has_succeeded_since(*started) {
            self.record_wait(self.age(), clock.now());
        } else {
            endpoint.track_record.succeed(*started);
        }
    }
}

impl DeferredFailure {
    /// Records that the request failed at another endpoint too, which points at the request. It
    /// then counts only towards the error rate, unless the endpoint has long failed all requests.
    pub(super) fn fails_elsewhere(&mut self, failures_max: u32) {
        if self.endpoint.track_record.streak_length() <= failures_max.saturating_mul(2) {
            self.outcome = Outcome::Error;
        }
    }
}

impl Drop for DeferredFailure {
    fn drop(&mut self) {
        self.endpoint.report(self.pass, self.outcome, self.clock.now());
    }
}
