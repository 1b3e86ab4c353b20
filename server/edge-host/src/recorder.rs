//! Records metrics, spans and an access log entry for each finished request.

use std::cell::RefCell;
use std::sync::Arc;

use ::metrics::Counter;
use foldhash::HashMap;
use http::{HeaderMap, HeaderValue, Version};
use serde::Serialize;
use tollgate_core::traffic::State;
use tollgate_edge::{AccessRecord, MirrorResult, RequestObserver, RequestTrace};
use tollgate_service::decide::Decider;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::LatencyRecorder;
use tollgate_telemetry::time_format::rfc3339;
use tollgate_telemetry::trace::{ContextSource, Tracer};

use super::access_log::CoreBuffer;
use super::leg_metrics::{self, LegLogEntry, LegMetrics};

/// Maximum logged characters of a client-controlled string.
const CHARS_MAX: usize = 1_024;

/// Observes the requests of one core.
pub(super) struct RequestRecorder {
    times: LatencyRecorder,
    /// Counters by route and status: looked up once.
    requests: RefCell<HashMap<(Arc<str>, u16), Counter>>,
    legs: LegMetrics,
    tracer: Arc<Tracer>,
    log: Option<CoreBuffer>,
}

/// One access log line. Absent values are omitted.
#[derive(Serialize)]
struct LogEntry<'a> {
    time: String,
    request_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    client: Option<std::net::IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<std::net::IpAddr>,
    method: &'a str,
    host: &'a str,
    /// Without its query, which may have credentials.
    path: &'a str,
    protocol: &'static str,
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    grpc_status: Option<u16>,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    route: Option<&'a str>,
    /// Each limit's values, condition and cost, unless all count one hit by the caller or route.
    #[serde(skip_serializing_if = "Option::is_none")]
    limits: Option<&'a str>,
    /// The costs that were settled when the request ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    settled: Option<&'a str>,
    /// The delay that a limit imposed.
    #[serde(skip_serializing_if = "Option::is_none")]
    queued_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<&'a str>,
    tries: u32,
    /// The request's rollout; `version` names the version that served it.
    #[serde(skip_serializing_if = "Option::is_none")]
    rollout: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'static str>,
    /// `open` if a circuit breaker rejected the request, `half_open` if it was the probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    upstream_error: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    legs: Vec<LegLogEntry<'a>>,
    bytes_in: u64,
    bytes_out: u64,
    /// Time until the response started.
    answered_ms: f64,
    /// Time until the response finished.
    total_ms: f64,
    /// Whether the client received the whole response.
    complete: bool,
    user_agent: &'a str,
}

impl RequestRecorder {
    pub(super) fn new(decider: &Decider, log: Option<CoreBuffer>) -> Self {
        let (statistics, tracer) = (decider.statistics(), Arc::clone(decider.tracer()));
        let (times, legs) = (statistics.edge.recorder(), LegMetrics::new(Arc::clone(statistics)));
        Self { times, requests: RefCell::default(), legs, tracer, log }
    }
}

impl RequestObserver for RequestRecorder {
    fn start_trace(
        &self,
        headers: &mut HeaderMap,
        is_trusted_proxy: bool,
    ) -> Option<Arc<RequestTrace>> {
        let source = if is_trusted_proxy { ContextSource::Proxy } else { ContextSource::Client };
        self.tracer.start_request(headers, source)
    }

    fn on_mirror(&self, route: &str, result: MirrorResult) {
        let result = match &result {
            MirrorResult::Status(status) => status.as_str(),
            MirrorResult::Failed => "failed",
            MirrorResult::Overflow => "dropped_overflow",
            MirrorResult::Unhealthy => "dropped_unhealthy",
            MirrorResult::Body => "dropped_body",
        };
        metrics::count_mirrored(route, result);
    }

    fn on_complete(&self, record: &AccessRecord) {
        self.times.record(record.time_to_headers);
        let route = record.route.clone().unwrap_or_default();
        let mut requests = self.requests.borrow_mut();
        let status = record.status.as_u16();
        let counter = requests
            .entry((route, status))
            .or_insert_with_key(|(route, status)| metrics::edge_requests(route, *status));
        counter.increment(1);
        if let Some((rollout, is_canary)) = record.rollout() {
            let status = record.version_status().as_u16();
            metrics::rollout_requests(rollout, is_canary, status).increment(1);
        }
        if record.attempts > 1 {
            metrics::count_retries(record.service.as_deref().unwrap_or(""), record.attempts - 1);
        }
        if record.queued.is_some() {
            metrics::count_queued(record.route.as_deref().unwrap_or(""));
        }
        self.legs.count(record);
        if let Some(trace) = &record.trace {
            self.tracer.finish_request(record, trace);
        }
        if let Some(log) = &self.log {
            log.add(&log_entry(record));
        }
    }
}

fn log_entry(record: &AccessRecord) -> LogEntry<'_> {
    let authority = record.uri.authority().map(|authority| truncate(authority.as_str()));
    let refused = record.refused_head.as_deref();
    let millis = |time: std::time::Duration| time.as_micros() as f64 / 1_000.0;
    LogEntry {
        time: rfc3339(record.received_at),
        request_id: record.id.to_str().unwrap_or(""),
        client: record.client,
        peer: record.peer.filter(|peer| Some(*peer) != record.client),
        method: refused.map_or_else(|| truncate(record.method.as_str()), |head| &*head.method),
        host: authority.unwrap_or_else(|| text(&record.host)),
        path: refused.map_or_else(|| truncate(record.uri.path()), |head| &*head.path),
        protocol: match record.version {
            Version::HTTP_2 => "HTTP/2",
            Version::HTTP_10 => "HTTP/1.0",
            _ => "HTTP/1.1",
        },
        status: record.status.as_u16(),
        grpc_status: record.grpc_status,
        reason: record.reason,
        user: record.subject.as_deref().map(truncate),
        route: record.route.as_deref(),
        limits: record.limits.as_deref(),
        settled: record.settled.as_deref(),
        queued_ms: record.queued.map(millis),
        service: record.service.as_deref(),
        endpoint: record.endpoint.as_deref(),
        tries: record.attempts,
        rollout: record.rollout().map(|(rollout, _)| &**rollout),
        version: record.rollout().map(|(_, is_canary)| leg_metrics::version_name(is_canary)),
        breaker: record.breaker.map(State::name),
        upstream_error: record.cause.as_deref(),
        legs: record.legs.iter().map(leg_metrics::log_entry).collect(),
        bytes_in: record.received,
        bytes_out: record.sent,
        answered_ms: millis(record.time_to_headers),
        total_ms: millis(record.duration),
        complete: record.is_complete,
        user_agent: text(&record.user_agent),
    }
}

fn text(value: &Option<HeaderValue>) -> &str {
    let value = value.as_ref().map(HeaderValue::as_bytes).unwrap_or_default();
    truncate(str::from_utf8(value).unwrap_or("?"))
}

fn truncate(text: &str) -> &str {
    if text.len() <= CHARS_MAX {
        return text;
    }
    text.char_indices().nth(CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}
