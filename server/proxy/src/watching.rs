//! What is told of requests that are over: a figure for their route, and a line for the log.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use ::metrics::Counter;
use http::{HeaderValue, Version};
use serde::Serialize;
use tollgate_core::traffic::State;
use tollgate_edge::{Record, Watch};
use tollgate_telemetry::instant::rfc3339;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::{Statistics, Timed};

use super::access_log::OfCore;
use super::legs::{self, LegFigures, LegLine};

/// Characters of a text that a client chose.
const CHARS_MAX: usize = 1_024;

/// Hears of the requests of one core.
pub(super) struct Watching {
    times: Timed,
    /// Counters by route and status: looked up once.
    requests: RefCell<HashMap<(Arc<str>, u16), Counter>>,
    legs: LegFigures,
    log: Option<OfCore>,
}

/// One line. What was not there is left out.
#[derive(Serialize)]
struct Line<'a> {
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
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<&'a str>,
    tries: u32,
    /// The rollout that it was a part of, and which version got it.
    #[serde(skip_serializing_if = "Option::is_none")]
    rollout: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'static str>,
    /// `open` if a breaker kept it from the service, `half_open` if it was to show whether that is well again.
    #[serde(skip_serializing_if = "Option::is_none")]
    breaker: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    upstream_error: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    legs: Vec<LegLine<'a>>,
    bytes_in: u64,
    bytes_out: u64,
    /// Until the answer began.
    answered_ms: f64,
    /// Until it was over.
    total_ms: f64,
    /// Whether its client took all of it.
    complete: bool,
    user_agent: &'a str,
}

impl Watching {
    pub(super) fn new(statistics: &Arc<Statistics>, log: Option<OfCore>) -> Self {
        let (times, legs) = (statistics.edge.timed(), LegFigures::new(Arc::clone(statistics)));
        Self { times, requests: RefCell::default(), legs, log }
    }
}

impl Watch for Watching {
    fn ended(&self, record: &Record) {
        self.times.count(record.answered_after);
        let route = record.route.clone().unwrap_or_default();
        let mut requests = self.requests.borrow_mut();
        let status = record.status.as_u16();
        let counter = requests
            .entry((route, status))
            .or_insert_with_key(|(route, status)| metrics::edge_requests(route, *status));
        counter.increment(1);
        if let Some((rollout, is_canary)) = record.rollout() {
            let status = record.status_of_version().as_u16();
            metrics::rollout_requests(rollout, is_canary, status).increment(1);
        }
        if record.tries > 1 {
            metrics::count_retries(record.service.as_deref().unwrap_or(""), record.tries - 1);
        }
        self.legs.count(record);
        if let Some(log) = &self.log {
            log.add(&line(record));
        }
    }
}

fn line(record: &Record) -> Line<'_> {
    let authority = record.uri.authority().map(|authority| cut(authority.as_str()));
    let refused = record.refused_head.as_deref();
    let millis = |time: std::time::Duration| time.as_micros() as f64 / 1_000.0;
    Line {
        time: rfc3339(record.came),
        request_id: record.id.to_str().unwrap_or(""),
        client: record.client,
        peer: record.peer.filter(|peer| Some(*peer) != record.client),
        method: refused.map_or_else(|| cut(record.method.as_str()), |head| &*head.method),
        host: authority.unwrap_or_else(|| text(&record.host)),
        path: refused.map_or_else(|| cut(record.uri.path()), |head| &*head.path),
        protocol: match record.version {
            Version::HTTP_2 => "HTTP/2",
            Version::HTTP_10 => "HTTP/1.0",
            _ => "HTTP/1.1",
        },
        status: record.status.as_u16(),
        grpc_status: record.grpc_status,
        reason: record.reason,
        user: record.who.as_deref().map(cut),
        route: record.route.as_deref(),
        service: record.service.as_deref(),
        endpoint: record.endpoint.as_deref(),
        tries: record.tries,
        rollout: record.rollout().map(|(rollout, _)| &**rollout),
        version: record.rollout().map(|(_, is_canary)| legs::version(is_canary)),
        breaker: record.breaker.map(State::name),
        upstream_error: record.cause.as_deref(),
        legs: record.legs.iter().map(legs::line).collect(),
        bytes_in: record.received,
        bytes_out: record.sent,
        answered_ms: millis(record.answered_after),
        total_ms: millis(record.took),
        complete: record.is_whole,
        user_agent: text(&record.user_agent),
    }
}

fn text(value: &Option<HeaderValue>) -> &str {
    let value = value.as_ref().map(HeaderValue::as_bytes).unwrap_or_default();
    cut(str::from_utf8(value).unwrap_or("?"))
}

fn cut(text: &str) -> &str {
    text.char_indices().nth(CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}
