//! The span of a decision. Rate limiting has no semantic convention, so its attributes are
//! `tollgate.*`.

use std::sync::Arc;

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use tollgate_core::time::Wall;

use super::{OpenSpan, Span, grpc};
use crate::activity::{Api, DecisionDetails, DecisionSample, SampleVerdict, Subject};

const RLS: &str = "envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";
const EXT_AUTHZ: &str = "envoy.service.auth.v3.Authorization/Check";

/// The span of `decision`, which began at `start`. It leaves out all that a client chose.
/// `grpc_code` is the status of a call from Envoy.
pub fn decision_span(
    ids: OpenSpan,
    start: Wall,
    grpc_code: u16,
    decision: &DecisionSample,
) -> Span {
    let DecisionDetails { reason, limit, limit_name, subject } = &decision.details;
    let (name, kind) = match decision.api {
        Api::Rls => (RLS, SpanKind::Server),
        Api::ExtAuthz => (EXT_AUTHZ, SpanKind::Server),
        Api::Json | Api::Decision => ("tollgate.check", SpanKind::Server),
        Api::ForwardAuth | Api::Authorize | Api::ExtProc => {
            ("tollgate.authorize", SpanKind::Server)
        }
        Api::Edge => ("tollgate.authorize", SpanKind::Internal),
    };
    let mut attributes = vec![
        KeyValue::new("tollgate.api", decision.api.name()),
        KeyValue::new("tollgate.verdict", decision.verdict.name()),
    ];
    let mut error = (decision.verdict == SampleVerdict::Error).then_some(*reason);
    if matches!(decision.api, Api::Rls | Api::ExtAuthz) {
        attributes.push(KeyValue::new("rpc.system.name", "grpc"));
        attributes.push(KeyValue::new("rpc.method", name));
        attributes.push(KeyValue::new("rpc.status_code", grpc::status_name(grpc_code)));
        // A failed authorization has the status OK, and is still an error.
        if grpc_code != 0 {
            error = grpc::server_error(grpc_code);
        }
    }
    let (key, scope) = match subject {
        Subject::Descriptor { domain, .. } => ("tollgate.domain", domain),
        Subject::Request { route, .. } => ("tollgate.route", route),
    };
    for (key, name) in [(key, scope), ("tollgate.limit", limit_name)] {
        attributes.extend(name.as_ref().map(|name| KeyValue::new(key, Arc::clone(name))));
    }
    if let Some(limit) = limit {
        attributes.push(KeyValue::new("tollgate.remaining", limit.remaining.cast_signed()));
        let wait = limit.retry_after.map(|wait| wait.as_secs_f64());
        attributes.extend(wait.map(|wait| KeyValue::new("tollgate.retry_after", wait)));
    }
    if !reason.is_empty() {
        attributes.push(KeyValue::new("tollgate.reason", *reason));
    }
    attributes.extend(error.map(|error| KeyValue::new("error.type", error)));
    let is_error = error.is_some();
    Span { ids, name: name.into(), kind, start, end: decision.at.max(start), is_error, attributes }
}
