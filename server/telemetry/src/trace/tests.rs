//! Tests of sampling and of the queue's bound.

use super::*;

fn tracer(is_parent_based: bool, ratio: f64) -> Tracer {
    let tracer = Tracer::default();
    let sampler = TraceSampler { is_parent_based, ratio };
    tracer.enable(TraceOptions { sampler, queue_max: 4, batch_max: 3 });
    tracer
}

fn span(ids: OpenSpan) -> Span {
    let (start, kind, attributes) = (Wall::default(), SpanKind::Server, Vec::new());
    Span { ids, name: "test".into(), kind, start, end: start, is_error: false, attributes }
}

#[test]
fn parent_decides_only_if_configured() {
    for (is_parent_based, ratio, is_sampled, expected) in [
        (true, 0.0, true, true),
        (true, 1.0, false, false),
        (false, 0.0, true, false),
        (false, 1.0, false, true),
    ] {
        let parent = TraceContext { trace_id: u128::MAX, span_id: 7, is_sampled };
        let started = tracer(is_parent_based, ratio).start(Some(parent));
        let ids = started.map(|span| (span.context.trace_id, span.parent_id));
        assert_eq!(ids, expected.then_some((u128::MAX, Some(7))), "{is_parent_based} {ratio}");
    }
    assert_eq!(Tracer::default().start(None), None);
}

#[test]
fn roots_are_sampled_by_ratio() {
    let tracer = tracer(true, 0.25);
    let sampled = (0..10_000).filter(|_| tracer.start(None).is_some()).count();
    // Eleven standard deviations.
    assert!((2_000..3_000).contains(&sampled), "{sampled}");
}

#[test]
fn full_queue_stops_sampling_and_counts() {
    let tracer = tracer(true, 1.0);
    (0..10).filter_map(|_| tracer.start(None)).for_each(|ids| tracer.finish(span(ids)));
    assert_eq!(tracer.dropped(), 6);
    assert_eq!([(); 3].map(|()| tracer.take_batch().len()), [3, 1, 0]);
    assert!(tracer.start(None).is_some());
}

#[test]
fn two_traceparent_headers_are_ignored() {
    let header = TraceContext { trace_id: 1, span_id: 2, is_sampled: true }.to_header();
    let (tracer, mut headers) = (tracer(true, 1.0), HeaderMap::new());
    for is_valid in [true, false] {
        headers.append(TRACEPARENT, header.parse().unwrap());
        assert_eq!(tracer.parent(&headers).is_some(), is_valid);
    }
}
