//! Metrics and access log fields for the legs of composed routes.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use ::metrics::Counter;
use http::StatusCode;
use serde::Serialize;
use tollgate_core::traffic::State;
use tollgate_edge::{AccessRecord, LegRecord};
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::{LatencyRecorder, LegName, Statistics};

/// One core's leg metrics; each is looked up once.
pub(super) struct LegMetrics {
    statistics: Arc<Statistics>,
    times: RefCell<HashMap<LegName, LatencyRecorder>>,
    requests: RefCell<HashMap<(LegName, u16), Counter>>,
}

/// A leg's fields in the access log.
#[derive(Serialize)]
pub(super) struct LegLogEntry<'a> {
    leg: &'a str,
    service: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<&'a str>,
    tries: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    rollout: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    upstream_error: Option<&'a str>,
    total_ms: f64,
}

impl LegMetrics {
    pub(super) fn new(statistics: Arc<Statistics>) -> Self {
        Self { statistics, times: RefCell::default(), requests: RefCell::default() }
    }

    pub(super) fn count(&self, record: &AccessRecord) {
        // Skipped or cancelled legs say nothing about a service.
        let was_attempted = |leg: &&LegRecord| {
            leg.reason != "cancelled" && (leg.attempts > 0 || leg.breaker.is_some())
        };
        for leg in record.legs.iter().filter(was_attempted) {
            let route = record.route.clone().unwrap_or_default();
            let name = (route, Arc::clone(&leg.leg));
            // 0, where no server has answered.
            let status = leg.status.map_or(0, |status| status.as_u16());
            let mut requests = self.requests.borrow_mut();
            let counter = requests.entry((name.clone(), status));
            let counter = counter.or_insert_with_key(|((route, leg), status)| {
                metrics::edge_leg_requests(route, leg, *status)
            });
            counter.increment(1);
            if let Some((rollout, is_canary)) = &leg.rollout {
                metrics::rollout_requests(rollout, *is_canary, status).increment(1);
            }
            if leg.attempts > 1 {
                metrics::count_retries(&leg.service, leg.attempts - 1);
            }
            let mut times = self.times.borrow_mut();
            let timed =
                times.entry(name).or_insert_with_key(|name| self.statistics.legs.recorder(name));
            timed.record(leg.duration);
        }
    }
}

/// The label of a rollout's version.
pub(super) const fn version_name(is_canary: bool) -> &'static str {
    if is_canary { "canary" } else { "stable" }
}

pub(super) fn log_entry(leg: &LegRecord) -> LegLogEntry<'_> {
    LegLogEntry {
        leg: &leg.leg,
        service: &leg.service,
        endpoint: leg.endpoint.as_deref(),
        tries: leg.attempts,
        status: leg.status.as_ref().map(StatusCode::as_u16),
        reason: leg.reason,
        rollout: leg.rollout.as_ref().map(|(name, _)| &**name),
        version: leg.rollout.as_ref().map(|(_, is_canary)| version_name(*is_canary)),
        breaker: leg.breaker.map(State::name),
        upstream_error: leg.cause.as_deref(),
        total_ms: leg.duration.as_micros() as f64 / 1_000.0,
    }
}
