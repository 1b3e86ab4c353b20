//! The spans of a request at the edge, by the semantic conventions for HTTP: a server span, and a
//! client span for each attempt.

use std::net::IpAddr;
use std::sync::Arc;

use http::Version;
use http::uri::Authority;
use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use tollgate_core::time::Monotonic;
use tollgate_core::trace::TraceContext;
use tollgate_edge::{AccessRecord, AttemptSpan, CollectedSpans, Protocol, RequestTrace};

use super::{OpenSpan, Span, grpc, url};

/// Clients choose methods, so all others share a name.
const KNOWN_METHODS: [&str; 10] =
    ["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH", "QUERY"];

/// Bytes of an unknown method in a span.
const METHOD_BYTES_MAX: usize = 32;

/// A request whose response has ended.
struct FinishedRequest<'a> {
    record: &'a AccessRecord,
    trace: &'a RequestTrace,
    collected: CollectedSpans,
    known_methods: Option<&'a [String]>,
}

/// The spans of a finished request.
pub(super) fn spans(
    record: &AccessRecord,
    trace: &RequestTrace,
    known_methods: Option<&[String]>,
) -> Vec<Span> {
    let request = FinishedRequest { record, trace, collected: trace.take(), known_methods };
    let attempts = request.collected.attempts.iter().map(|attempt| request.client_span(attempt));
    attempts.chain([request.server_span()]).collect()
}

impl FinishedRequest<'_> {
    fn server_span(&self) -> Span {
        let Self { record, trace, collected, .. } = self;
        let method =
            record.refused_head.as_ref().map_or(record.method.as_str(), |head| &head.method);
        let target = collected.route_pattern.as_deref().or(record.route.as_deref());
        let (name, mut attributes) = self.name_and_method(method, target);
        self.add_request(&mut attributes);
        self.add_decision(&mut attributes);
        // The status of a cancelled request is only for the access log: none was sent.
        if record.reason != "cancelled" {
            let status = i64::from(record.status.as_u16());
            attributes.push(KeyValue::new("http.response.status_code", status));
        }
        if let Some(code) = record.grpc_status {
            attributes.push(KeyValue::new("rpc.status_code", grpc::status_name(code)));
        }
        let error = record.status.is_server_error().then(|| record.status.as_str());
        let error = error.or_else(|| record.grpc_status.and_then(grpc::server_error));
        let error = error.or(record.is_truncated.then_some("response_truncated"));
        attributes.extend(error.map(|error| KeyValue::new("error.type", error.to_owned())));
        let (context, parent_id) = (trace.context, trace.parent_id);
        Span {
            ids: OpenSpan { context, parent_id, state: trace.state.clone() },
            name: name.into(),
            kind: SpanKind::Server,
            start: record.received_at,
            end: record.received_at.plus(record.duration),
            is_error: error.is_some(),
            attributes,
        }
    }

    fn add_request(&self, attributes: &mut Vec<KeyValue>) {
        let Self { record, collected, .. } = self;
        let path = record.refused_head.as_ref().map_or(record.uri.path(), |head| &head.path);
        let version = match record.version {
            Version::HTTP_2 => "2",
            Version::HTTP_10 => "1.0",
            _ => "1.1",
        };
        attributes.extend([
            KeyValue::new("network.protocol.version", version),
            KeyValue::new("url.scheme", scheme(collected.is_https)),
            KeyValue::new("url.path", url::path(path, &[])),
        ]);
        let query = record.uri.query().map(url::query);
        attributes.extend(query.map(|query| KeyValue::new("url.query", query)));
        let route = collected.route_pattern.clone();
        attributes.extend(route.map(|route| KeyValue::new("http.route", route)));
        let authority = record.uri.authority().map(Authority::as_str);
        if let Some(authority) = authority.or_else(|| record.host.as_ref()?.to_str().ok()) {
            let (host, port) = url::host_and_port(authority);
            let port = port.unwrap_or(if collected.is_https { 443 } else { 80 });
            attributes.push(KeyValue::new("server.address", host));
            attributes.push(KeyValue::new("server.port", i64::from(port)));
        }
    }

    fn add_decision(&self, attributes: &mut Vec<KeyValue>) {
        let Self { record, collected, .. } = self;
        let verdict =
            collected.is_allowed.map(|is_allowed| if is_allowed { "allow" } else { "deny" });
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
    }

    fn client_span(&self, attempt: &AttemptSpan) -> Span {
        let Self { record, trace, .. } = self;
        let (name, mut attributes) =
            self.name_and_method(attempt.method.as_str(), Some(&attempt.service));
        self.add_endpoint(attempt, &mut attributes);
        if attempt.resend_count > 0 {
            let count = i64::from(attempt.resend_count);
            attributes.push(KeyValue::new("http.request.resend_count", count));
        }
        let error = match attempt.ended {
            Some((_, Ok(status))) => {
                let code = i64::from(status.as_u16());
                attributes.push(KeyValue::new("http.response.status_code", code));
                (code >= 400).then(|| code.to_string())
            }
            Some((_, Err(error))) => Some(error.to_owned()),
            // An attempt that the edge gave up on purpose is no error.
            None => {
                attributes.push(KeyValue::new("tollgate.reason", "cancelled"));
                None
            }
        };
        let is_error = error.is_some();
        attributes.extend(error.map(|error| KeyValue::new("error.type", error)));
        let wall = |at: Monotonic| record.received_at.plus(at.since(record.started));
        let ended = attempt.ended.map_or(record.started.plus(record.duration), |(at, _)| at);
        let context = TraceContext { span_id: attempt.span_id, ..trace.context };
        let parent_id = Some(trace.context.span_id);
        Span {
            ids: OpenSpan { context, parent_id, state: trace.state.clone() },
            name: name.into(),
            kind: SpanKind::Client,
            start: wall(attempt.started),
            end: wall(ended),
            is_error,
            attributes,
        }
    }

    fn add_endpoint(&self, attempt: &AttemptSpan, attributes: &mut Vec<KeyValue>) {
        let AttemptSpan { endpoint, target, .. } = attempt;
        let path = url::path(target.path(), &self.collected.identities);
        let query = target.query().map(|query| format!("?{}", url::query(query)));
        let (scheme, query) = (scheme(attempt.is_https), query.unwrap_or_default());
        let version = if attempt.protocol == Protocol::Http2 { "2" } else { "1.1" };
        let (host, port) = url::host_and_port(endpoint);
        let port = i64::from(port.unwrap_or_default());
        attributes.extend([
            KeyValue::new("url.full", format!("{scheme}://{endpoint}{path}{query}")),
            KeyValue::new("server.address", host.clone()),
            KeyValue::new("server.port", port),
            KeyValue::new("network.protocol.version", version),
            KeyValue::new("tollgate.service", Arc::clone(&attempt.service)),
        ]);
        if host.parse::<IpAddr>().is_ok() {
            attributes.push(KeyValue::new("network.peer.address", host));
            attributes.push(KeyValue::new("network.peer.port", port));
        }
    }

    /// A span's name, and the attributes of its method.
    fn name_and_method(&self, method: &str, target: Option<&str>) -> (String, Vec<KeyValue>) {
        let is_known = match self.known_methods {
            Some(known) => known.iter().any(|known| known == method),
            None => KNOWN_METHODS.contains(&method),
        };
        let (prefix, value) = if is_known { (method, method) } else { ("HTTP", "_OTHER") };
        let mut attributes = vec![KeyValue::new("http.request.method", value.to_owned())];
        if method != value && !method.is_empty() {
            let original = method[..method.floor_char_boundary(METHOD_BYTES_MAX)].to_owned();
            attributes.push(KeyValue::new("http.request.method_original", original));
        }
        let name = target.map_or_else(|| prefix.to_owned(), |target| format!("{prefix} {target}"));
        (name, attributes)
    }
}

const fn scheme(is_https: bool) -> &'static str {
    if is_https { "https" } else { "http" }
}
