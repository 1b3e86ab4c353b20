//! The span of a decision. Rate limiting has no semantic convention, so its attributes are
//! `tollgate.*`.

use std::sync::Arc;

use opentelemetry::KeyValue;
use opentelemetry::trace::SpanKind;
use tollgate_core::time::Wall;

use super::{OpenSpan, Span};
use crate::activity::{Api, DecisionDetails, DecisionSample, Subject, Verdict};

const RLS: &str = "envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";
const EXT_AUTHZ: &str = "envoy.service.auth.v3.Authorization/Check";

/// The span of `decision`, which began at `start`. It leaves out all that a client chose.
pub fn decision_span(ids: OpenSpan, start: Wall, decision: &DecisionSample) -> Span {
    let DecisionDetails { reason, limit, limit_name, subject } = &decision.details;
    let (name, kind) = match decision.api {
        Api::Rls => (RLS, SpanKind::Server),
        Api::ExtAuthz => (EXT_AUTHZ, SpanKind::Server),
        Api::Json | Api::Native => ("tollgate.check", SpanKind::Server),
        Api::ForwardAuth => ("tollgate.authorize", SpanKind::Server),
        Api::Edge => ("tollgate.authorize", SpanKind::Internal),
    };
    let mut attributes = vec![
        KeyValue::new("tollgate.api", decision.api.name()),
        KeyValue::new("tollgate.verdict", decision.verdict.name()),
    ];
    if matches!(decision.api, Api::Rls | Api::ExtAuthz) {
        attributes.push(KeyValue::new("rpc.system.name", "grpc"));
        attributes.push(KeyValue::new("rpc.method", name));
    }
    let (key, scope) = match subject {
        Subject::Descriptor { domain, .. } => ("tollgate.domain", domain),
        Subject::Request { route, .. } => ("tollgate.route", route),
    };
    for (key, name) in [(key, scope), ("tollgate.limit", limit_name)] {
        attributes.extend(name.as_ref().map(|name| KeyValue::new(key, Arc::clone(name))));
    }
    if let Some(limit) = limit {
        attributes.push(KeyValue::new("tollgate.remaining", i64::from(limit.remaining)));
        let wait = limit.retry_after.map(|wait| wait.as_secs_f64());
        attributes.extend(wait.map(|wait| KeyValue::new("tollgate.retry_after", wait)));
    }
    let is_error = decision.verdict == Verdict::Error;
    if !reason.is_empty() {
        attributes
            .push(KeyValue::new(if is_error { "error.type" } else { "tollgate.reason" }, *reason));
    }
    Span { ids, name: name.into(), kind, start, end: decision.at.max(start), is_error, attributes }
}
