//! Encodes a batch of spans.

use opentelemetry::trace::SpanKind;
use opentelemetry::{KeyValue, Value};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{self as wire, ResourceSpans, ScopeSpans, SpanFlags};
use opentelemetry_proto::transform::common::tonic::Attributes;
use prost::Message as _;
use tollgate_telemetry::trace::{OpenSpan, Span};

use crate::resource;

/// The configured limits on a span's attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AttributeLimits {
    pub(crate) count_max: usize,
    pub(crate) value_chars_max: usize,
}

/// The message that exports `spans`.
pub(crate) fn encode(spans: Vec<Span>, limits: AttributeLimits, resource: &Resource) -> Vec<u8> {
    let spans = spans.into_iter().map(|span| convert(span, limits)).collect();
    let scope = Some(resource::scope());
    let scope_spans = vec![ScopeSpans { scope, spans, ..ScopeSpans::default() }];
    let (resource, schema_url) = (Some(resource.clone()), String::new());
    let resource_spans = vec![ResourceSpans { resource, scope_spans, schema_url }];
    ExportTraceServiceRequest { resource_spans }.encode_to_vec()
}

fn convert(span: Span, limits: AttributeLimits) -> wire::Span {
    let OpenSpan { context, parent_id, state } = span.ids;
    let mut flags = u32::from(context.flags()) | SpanFlags::ContextHasIsRemoteMask as u32;
    if parent_id.is_some() && span.kind == SpanKind::Server {
        flags |= SpanFlags::ContextIsRemoteMask as u32;
    }
    let dropped = span.attributes.len().saturating_sub(limits.count_max);
    let attributes = span.attributes.into_iter().take(limits.count_max);
    let attributes = attributes.map(|attribute| truncate(attribute, limits.value_chars_max));
    let code = if span.is_error { StatusCode::Error } else { StatusCode::Unset };
    wire::Span {
        trace_id: context.trace_id.to_be_bytes().into(),
        span_id: context.span_id.to_be_bytes().into(),
        trace_state: state.as_deref().unwrap_or_default().to_owned(),
        parent_span_id: parent_id.map(|id| id.to_be_bytes().into()).unwrap_or_default(),
        flags,
        name: span.name.into_owned(),
        kind: wire::span::SpanKind::from(span.kind).into(),
        start_time_unix_nano: span.start.as_nanos(),
        end_time_unix_nano: span.end.as_nanos(),
        attributes: Attributes::from(attributes).0,
        dropped_attributes_count: u32::try_from(dropped).unwrap_or(u32::MAX),
        status: Some(wire::Status { code: code.into(), message: String::new() }),
        ..wire::Span::default()
    }
}

fn truncate(mut attribute: KeyValue, chars_max: usize) -> KeyValue {
    if let Value::String(text) = &attribute.value
        && text.as_str().len() > chars_max
    {
        attribute.value = text.as_str().chars().take(chars_max).collect::<String>().into();
    }
    attribute
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::Wall;
    use tollgate_core::trace::TraceContext;

    use super::*;

    #[test]
    fn attributes_stay_within_limits() {
        let context = TraceContext { trace_id: 1, span_id: 2, is_sampled: true, is_random: false };
        let text = |text| KeyValue::new("a", text);
        let span = Span {
            ids: OpenSpan { context, parent_id: None, state: None },
            name: "test".into(),
            kind: SpanKind::Server,
            start: Wall::default(),
            end: Wall::default(),
            is_error: false,
            attributes: vec![text("\u{e9}\u{e9}c"), KeyValue::new("b", 1_000), text("dropped")],
        };
        let converted = convert(span, AttributeLimits { count_max: 2, value_chars_max: 2 });
        let expected = Attributes::from([text("\u{e9}\u{e9}"), KeyValue::new("b", 1_000)]);
        assert_eq!((converted.attributes, converted.dropped_attributes_count), (expected.0, 1));
    }
}
