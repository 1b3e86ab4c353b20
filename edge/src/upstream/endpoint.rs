//! An endpoint with its peak-EWMA latency and health, shared by all cores.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{BreakerConfig, Outcome, Permit, Sample, VersionStats};

use super::breaker_permit::{BreakerPermit, HasBreaker};
use super::circuit_breaker::{CircuitBreaker, Transition};
use super::concurrency_limit::ConcurrencySlot;
use super::pool::SharedClock;

/// The latency decay time in nanoseconds: after it, a third of a sample remains.
const DECAY_NANOS: f64 = 10e9;

/// The latency charged for a failure, so that failing fast does not look fast.
const FAILURE_PENALTY: Duration = Duration::from_secs(5);

/// After a logged failure, further ones of that endpoint are only counted for this long.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// An endpoint's address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EndpointAddr {
    /// `HOST:PORT`: an IP address, once one is known.
    pub(super) address: Arc<str>,
    /// The configured name, by which the server identifies itself.
    pub(super) name: Arc<str>,
}

/// One endpoint of a service.
#[derive(Debug)]
pub(super) struct Endpoint {
    /// The name of its service, for people.
    service: Arc<str>,
    pub(super) addr: EndpointAddr,
    /// Requests in flight.
    in_flight: AtomicU32,
    /// Peak EWMA of latency in nanoseconds, as `f64` bits.
    cost: AtomicU64,
    /// When the cost was last updated.
    updated_at: AtomicU64,
    /// Its circuit breaker.
    pub(super) breaker: CircuitBreaker,
    /// Whether health checks mark it down.
    pub(super) is_down: AtomicBool,
    pub(super) failure_log: FailureLog,
    /// Whether outlier detection is on.
    pub(super) detects_outliers: AtomicBool,
    /// Stats since the last outlier detection round.
    stats: Mutex<VersionStats>,
}

/// Throttles an endpoint's failure logs, since clients can cause any number.
#[derive(Debug, Default)]
pub(super) struct FailureLog {
    /// Nothing is logged before this time.
    quiet_until: AtomicU64,
    /// Failures not logged.
    suppressed: AtomicU32,
}

impl EndpointAddr {
    /// A configured address before DNS resolution.
    pub(super) fn unresolved(configured: &Arc<str>) -> Self {
        Self { address: Arc::clone(configured), name: Arc::clone(configured) }
    }

    /// The host that was written, without its port.
    pub(super) fn host(&self) -> &str {
        let host = self.name.rsplit_once(':').map_or(&*self.name, |(host, _)| host);
        host.trim_matches(['[', ']'])
    }
}

/// Tracks a request in flight at an endpoint.
#[derive(Debug)]
pub(super) struct InFlightGuard {
    pub(super) permit: BreakerPermit<Endpoint>,
    /// Whether the request was fully sent; only then do body failures count against the endpoint.
    pub(super) is_sent: bool,
    slot: Option<ConcurrencySlot>,
}

impl Endpoint {
    pub(super) fn new(service: &Arc<str>, addr: EndpointAddr, rules: &BreakerConfig) -> Self {
        Self {
            service: Arc::clone(service),
            addr,
            in_flight: AtomicU32::default(),
            cost: AtomicU64::default(),
            updated_at: AtomicU64::default(),
            breaker: CircuitBreaker::new(rules.clone()),
            is_down: AtomicBool::default(),
            failure_log: FailureLog::default(),
            detects_outliers: AtomicBool::default(),
            stats: Mutex::default(),
        }
    }

    /// Whether it is neither down nor ejected.
    pub(super) fn is_healthy(&self, now: Monotonic) -> bool {
        !self.is_down.load(Relaxed) && !self.breaker.is_open(now)
    }

    pub(super) fn in_flight(&self) -> u32 {
        self.in_flight.load(Relaxed)
    }

    /// The expected wait for a new request; an unmeasured endpoint gets one request.
    pub(super) fn load(&self, now: Monotonic) -> f64 {
        let cost = f64::from_bits(self.cost.load(Relaxed)) * self.decay(now);
        let in_flight = f64::from(self.in_flight());
        if cost == 0.0 && in_flight > 0.0 { f64::MAX } else { cost * (in_flight + 1.0) }
    }

    /// The remaining weight of the last update, from 0 to 1.
    fn decay(&self, now: Monotonic) -> f64 {
        let since = now.as_nanos().saturating_sub(self.updated_at.load(Relaxed));
        (-(since as f64) / DECAY_NANOS).exp()
    }

    fn observe(&self, elapsed: Duration, now: Monotonic) {
        let (elapsed, before) =
            (elapsed.as_nanos() as f64, f64::from_bits(self.cost.load(Relaxed)));
        let decay = self.decay(now);
        let cost =
            if elapsed > before { elapsed } else { before * decay + elapsed * (1.0 - decay) };
        self.cost.store(cost.to_bits(), Relaxed);
        self.updated_at.store(now.as_nanos(), Relaxed);
    }

    /// Resets the latency estimate.
    fn reset_cost(&self) {
        self.cost.store(0, Relaxed);
    }

    /// Records a request's outcome, with its latency unless the client was still uploading.
    fn record(&self, outcome: Outcome, elapsed: Option<Duration>, now: Monotonic) {
        match outcome {
            Outcome::Failure { .. } => self.observe(FAILURE_PENALTY, now),
            Outcome::Success | Outcome::Started | Outcome::Error => {
                elapsed.into_iter().for_each(|elapsed| self.observe(elapsed, now));
            }
            Outcome::Unknown => {}
        }
        if self.detects_outliers.load(Relaxed) && outcome != Outcome::Unknown {
            let mut stats = self.stats.lock();
            stats.requests += 1;
            stats.errors += u64::from(outcome != Outcome::Success);
            elapsed.into_iter().for_each(|elapsed| stats.latency.record(elapsed));
        }
    }

    /// Takes the stats since the last call.
    pub(super) fn sample(&self, now: Monotonic) -> Sample {
        let stats = std::mem::take(&mut *self.stats.lock());
        let (requests, errors) = (stats.requests, stats.errors);
        let median = stats.latency.quantile(0.5);
        Sample { requests, errors, median, is_ejected: !self.is_healthy(now) }
    }

    /// Ejects it as an outlier.
    pub(super) fn eject(&self, now: Monotonic) {
        self.breaker.eject(now).into_iter().for_each(|change| self.on_transition(change));
    }
}

impl HasBreaker for Endpoint {
    fn breaker(&self) -> &CircuitBreaker {
        &self.breaker
    }

    fn on_transition(&self, change: Transition) {
        let (service, endpoint) = (&*self.service, &*self.addr.address);
        match change {
            Transition::Opened { length, cause } => {
                let (seconds, cause) = (length.as_secs_f64(), cause.description());
                // Event: An endpoint's circuit breaker opened for `seconds`.
                // Action: Check the endpoint; `upstream_failed` has the errors. The upstream's
                // `breaker` sets the thresholds.
                tracing::warn!(event = "upstream_out", service, endpoint, seconds, cause);
            }
            Transition::Closed => {
                // Drop the failure penalty, or others would be preferred for long.
                self.reset_cost();
                // Event: An endpoint's circuit breaker closed.
                tracing::info!(event = "upstream_back", service, endpoint);
            }
        }
    }
}

impl FailureLog {
    /// Counts a failure; if it should be logged, returns how many were suppressed.
    pub(super) fn record(&self, now: Monotonic) -> Option<u32> {
        let quiet_until = self.quiet_until.load(Relaxed);
        let next = now.plus(LOG_INTERVAL).as_nanos();
        let is_logged = quiet_until <= now.as_nanos()
            && self.quiet_until.compare_exchange(quiet_until, next, Relaxed, Relaxed).is_ok();
        if is_logged {
            return Some(self.suppressed.swap(0, Relaxed));
        }
        self.suppressed.fetch_add(1, Relaxed);
        None
    }
}

impl InFlightGuard {
    pub(super) fn new(
        endpoint: &Arc<Endpoint>,
        pass: Permit,
        slot: Option<ConcurrencySlot>,
        clock: SharedClock,
    ) -> Self {
        endpoint.in_flight.fetch_add(1, Relaxed);
        Self { permit: BreakerPermit::new(endpoint, pass, clock), is_sent: false, slot }
    }

    /// Reports the response head or its absence; `has_more` means that a body follows.
    pub(super) fn report(
        &mut self,
        outcome: Outcome,
        elapsed: Option<Duration>,
        has_more: bool,
        now: Monotonic,
    ) {
        self.is_sent = elapsed.is_some();
        self.permit.report(outcome, has_more, now);
        self.permit.target.record(outcome, elapsed, now);
    }

    /// Reports that the response body failed or ended in an error.
    pub(super) fn fail_body(&mut self, outcome: Outcome) {
        let endpoint = &self.permit.target;
        if self.permit.is_streaming() && endpoint.detects_outliers.load(Relaxed) {
            endpoint.stats.lock().errors += 1;
        }
        self.permit.fail_body(outcome);
    }

    /// Takes the concurrency slot for the next attempt.
    pub(super) fn take_slot(&mut self) -> Option<ConcurrencySlot> {
        self.slot.take()
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.permit.target.in_flight.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
#[path = "endpoint_tests.rs"]
mod tests;
