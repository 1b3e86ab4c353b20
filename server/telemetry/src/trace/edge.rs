//! The spans of a request at the edge, by the semantic conventions for HTTP: a server span, and a
//! client span for each attempt.

use std::sync::Arc;

use http::{Method, Version};
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use tollgate_core::time::Monotonic;
use tollgate_core::trace::TraceContext;
use tollgate_edge::{AccessRecord, AttemptSpan, CollectedSpans, RequestTrace};

use super::{OpenSpan, Span};

/// Bytes of a path in a span.
const PATH_BYTES_MAX: usize = 256;

/// The spans of a finished request.
pub fn edge_spans(record: &AccessRecord, trace: &RequestTrace) -> Vec<Span> {
    let collected = trace.take();
    let attempts = collected.attempts.iter().map(|attempt| client_span(record, trace, attempt));
    attempts.chain([server_span(record, trace, &collected)]).collect()
}

fn server_span(record: &AccessRecord, trace: &RequestTrace, collected: &CollectedSpans) -> Span {
    let method = method_name(&record.method);
    // What follows a semicolon may be a session id.
    let path = record.uri.path().split(';').next().unwrap_or_default();
    let version = match record.version {
        Version::HTTP_2 => "2",
        Version::HTTP_10 => "1.0",
        _ => "1.1",
    };
    let mut attributes = vec![
        KeyValue::new("http.request.method", method),
        KeyValue::new("http.response.status_code", i64::from(record.status.as_u16())),
        KeyValue::new("network.protocol.version", version),
        KeyValue::new("url.path", path[..path.floor_char_boundary(PATH_BYTES_MAX)].to_owned()),
    ];
    let verdict = collected.is_allowed.map(|is_allowed| if is_allowed { "allow" } else { "deny" });
    let optional = [
        ("tollgate.request_id", record.id.to_str().ok()),
        ("tollgate.route", record.route.as_deref()),
        ("tollgate.verdict", verdict),
        ("tollgate.limit", collected.limit.as_deref()),
        ("tollgate.reason", Some(record.reason).filter(|reason| !reason.is_empty())),
    ];
    for (key, value) in optional {
        attributes.extend(value.map(|value| KeyValue::new(key, value.to_owned())));
    }
    if let Some((rollout, is_canary)) = record.rollout() {
        let variant = if is_canary { "canary" } else { "stable" };
        attributes.push(KeyValue::new("feature_flag.key", Arc::clone(rollout)));
        attributes.push(KeyValue::new("feature_flag.result.variant", variant));
    }
    let is_error = record.status.is_server_error();
    if is_error {
        attributes.push(KeyValue::new("error.type", record.status.as_str().to_owned()));
    }
    let name = record.route.as_ref().map(|route| format!("{method} {route}"));
    Span {
        ids: OpenSpan { context: trace.context, parent_id: trace.parent_id },
        name: name.map_or(method.into(), Into::into),
        kind: SpanKind::Server,
        start: record.received_at,
        end: record.received_at.plus(record.duration),
        is_error,
        attributes,
    }
}

fn client_span(record: &AccessRecord, trace: &RequestTrace, attempt: &AttemptSpan) -> Span {
    let wall = |at: Monotonic| record.received_at.plus(at.since(record.started));
    let cancelled = (record.started.plus(record.duration), Err("cancelled"));
    let (ended, result) = attempt.ended.unwrap_or(cancelled);
    let method = method_name(&attempt.method);
    let (host, port) = attempt.endpoint.rsplit_once(':').unwrap_or((&attempt.endpoint, ""));
    let mut attributes = vec![
        KeyValue::new("http.request.method", method),
        KeyValue::new("server.address", host.trim_matches(['[', ']']).to_owned()),
        KeyValue::new("tollgate.service", Arc::clone(&attempt.service)),
    ];
    attributes.extend(port.parse::<i64>().ok().map(|port| KeyValue::new("server.port", port)));
    if attempt.resend_count > 0 {
        let count = i64::from(attempt.resend_count);
        attributes.push(KeyValue::new("http.request.resend_count", count));
    }
    let error = match result {
        Ok(status) => {
            attributes.push(KeyValue::new("http.response.status_code", i64::from(status.as_u16())));
            (status.as_u16() >= 400).then(|| status.as_str().to_owned())
        }
        Err(error) => Some(error.to_owned()),
    };
    let is_error = error.is_some();
    attributes.extend(error.map(|error| KeyValue::new("error.type", error)));
    let context = TraceContext { span_id: attempt.span_id, ..trace.context };
    Span {
        ids: OpenSpan { context, parent_id: Some(trace.context.span_id) },
        name: format!("{method} {}", attempt.service).into(),
        kind: SpanKind::Client,
        start: wall(attempt.started),
        end: wall(ended),
        is_error,
        attributes,
    }
}

/// Clients choose methods, so unknown ones share a name.
fn method_name(method: &Method) -> &'static str {
    const KNOWN: [&str; 9] =
        ["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];
    KNOWN.into_iter().find(|known| *known == method.as_str()).unwrap_or("_OTHER")
}
