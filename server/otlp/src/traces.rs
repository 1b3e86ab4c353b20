//! Encodes a batch of spans.

use std::time::{Duration, UNIX_EPOCH};

use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};
use prost::Message as _;
use tollgate_core::time::Wall;
use tollgate_telemetry::trace::{OpenSpan, Span};

use crate::resource;

/// The message that exports `spans`.
pub(crate) fn encode(spans: Vec<Span>, resource: &ResourceAttributesWithSchema) -> Vec<u8> {
    let scope = resource::scope();
    let time = |wall: Wall| UNIX_EPOCH + Duration::from_nanos(wall.as_nanos());
    let data = |span: Span| {
        let OpenSpan { context, parent_id } = span.ids;
        let (trace_id, span_id) = (context.trace_id.into(), context.span_id.into());
        let (flags, state) = (TraceFlags::SAMPLED, TraceState::NONE);
        SpanData {
            span_context: SpanContext::new(trace_id, span_id, flags, false, state),
            parent_span_id: parent_id.map_or(SpanId::INVALID, SpanId::from),
            parent_span_is_remote: parent_id.is_some() && span.kind == SpanKind::Server,
            span_kind: span.kind,
            name: span.name,
            start_time: time(span.start),
            end_time: time(span.end),
            attributes: span.attributes,
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: if span.is_error { Status::error("") } else { Status::Unset },
            instrumentation_scope: scope.clone(),
        }
    };
    let spans = spans.into_iter().map(data).collect();
    let resource_spans = group_spans_by_resource_and_scope(spans, resource);
    ExportTraceServiceRequest { resource_spans }.encode_to_vec()
}
