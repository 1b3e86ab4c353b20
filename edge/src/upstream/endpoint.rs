//! An endpoint with its load and health, shared by all cores.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{BreakerConfig, Sample, VersionStats};

use super::breaker_permit::HasBreaker;
use super::circuit_breaker::{CircuitBreaker, Transition};
use super::latency::Latency;
use super::request_kind::ServedKinds;
use super::slow_start::Warmup;
use super::track_record::TrackRecord;
use crate::events::{self, log};
use crate::sticky_cookie::StickyCookie;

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
    pub(super) in_flight: AtomicU32,
    /// The value of an affinity cookie that names it.
    pub(super) token: u64,
    pub(super) warmup: Warmup,
    pub(super) latency: Latency,
    pub(super) track_record: TrackRecord,
    pub(super) served: ServedKinds,
    /// When a lasting request last broke off and counted.
    broke_at: AtomicU64,
    pub(super) breaker: CircuitBreaker,
    /// Whether health checks mark it down.
    pub(super) is_down: AtomicBool,
    /// Whether its name should be looked up before the next regular time.
    pub(super) wants_lookup: AtomicBool,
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

impl Endpoint {
    pub(super) fn new(service: &Arc<str>, addr: EndpointAddr, rules: &BreakerConfig) -> Self {
        Self {
            service: Arc::clone(service),
            token: StickyCookie::token(addr.address.as_bytes()),
            addr,
            warmup: Warmup::default(),
            in_flight: AtomicU32::default(),
            latency: Latency::default(),
            track_record: TrackRecord::default(),
            served: ServedKinds::default(),
            broke_at: AtomicU64::default(),
            breaker: CircuitBreaker::new(rules.clone()),
            is_down: AtomicBool::default(),
            wants_lookup: AtomicBool::default(),
            failure_log: FailureLog::default(),
            detects_outliers: AtomicBool::default(),
            stats: Mutex::default(),
        }
    }

    /// Whether the endpoint is neither down nor ejected.
    pub(super) fn is_healthy(&self, now: Monotonic) -> bool {
        !self.is_down.load(Relaxed) && !self.breaker.is_open(now)
    }

    pub(super) fn in_flight(&self) -> u32 {
        self.in_flight.load(Relaxed)
    }

    /// Whether a request that broke off was already in flight at the last break. A restart ends all
    /// streams at once, which is one failure and not many.
    pub(super) fn repeats_break(&self, started: Monotonic, now: Monotonic) -> bool {
        let advance = |broke_at| (broke_at <= started.as_nanos()).then_some(now.as_nanos());
        self.broke_at.try_update(Relaxed, Relaxed, advance).is_err()
    }

    /// Adds a request to the stats of outlier detection.
    pub(super) fn sample_result(&self, is_error: bool, elapsed: Option<Duration>) {
        if self.detects_outliers.load(Relaxed) {
            let mut stats = self.stats.lock();
            stats.requests += 1;
            stats.errors += u64::from(is_error);
            elapsed.into_iter().for_each(|elapsed| stats.latency.record(elapsed));
        }
    }

    /// Turns a sampled success into an error.
    pub(super) fn sample_late_error(&self) {
        if self.detects_outliers.load(Relaxed) {
            self.stats.lock().errors += 1;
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
                self.warmup.restart();
                let (seconds, cause) =
                    ((length.as_secs_f64() * 100.0).round() / 100.0, cause.description());
                log!(
                    events::UPSTREAM_OUT,
                    service,
                    endpoint,
                    seconds,
                    cause,
                    "endpoint ejected: its circuit breaker opened"
                );
            }
            Transition::Closed => {
                // Drop the failure penalty, or others would be preferred for long.
                self.latency.reset();
                self.warmup.restart();
                self.track_record.reset();
                log!(
                    events::UPSTREAM_BACK,
                    service,
                    endpoint,
                    "endpoint restored: its circuit breaker closed"
                );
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

#[cfg(test)]
#[path = "endpoint_tests.rs"]
mod tests;
