//! Tests of sampling and of the queue's bound.

use super::*;

fn tracer(is_parent_based: bool, ratio: f64) -> Tracer {
    let tracer = Tracer::default();
    let sampler = TraceSampler { is_parent_based, ratio };
    tracer.enable(TraceOptions { sampler, queue_max: 4, batch_max: 3, ..Default::default() });
    tracer
}

/// The headers of a request in the trace `trace_id`.
fn request(trace_id: u128, flags: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    set(&mut headers, TRACEPARENT, format!("00-{trace_id:032x}-{:016x}-{flags}", 7));
    set(&mut headers, TRACESTATE, "a=1".to_owned());
    headers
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
        let headers = request(u128::MAX, if is_sampled { "01" } else { "00" });
        let tracer = tracer(is_parent_based, ratio);
        let started = tracer.start(tracer.parent(&headers, ContextSource::Caller).as_ref());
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
fn clients_cannot_steer_the_sampler() {
    use ContextSource::{Client, Proxy};
    for (is_parent_based, source) in [(true, Client), (false, Client), (false, Proxy)] {
        for (trace_id, flags) in [(1, "01"), (1, "03"), (u128::MAX, "00")] {
            let tracer = tracer(is_parent_based, 0.25);
            let start =
                |_: &i32| tracer.start_request(&mut request(trace_id, flags), source).is_some();
            let sampled = (0..2_000).filter(start).count();
            // Ten standard deviations.
            assert!((300..700).contains(&sampled), "{sampled} {source:?} {trace_id} {flags}");
        }
    }
}

#[test]
fn trusted_senders_keep_their_decision() {
    for (flags, is_sampled) in [("01", true), ("00", false)] {
        let started = tracer(true, 0.5).start_request(&mut request(1, flags), ContextSource::Proxy);
        assert_eq!(started.is_some(), is_sampled);
    }
    let (tracer, sampler) =
        (Tracer::default(), TraceSampler { is_parent_based: false, ratio: 0.001 });
    tracer.enable(TraceOptions { sampler, trusts_clients: true, ..Default::default() });
    for (trace_id, is_sampled) in [(1, true), (u128::MAX, false)] {
        let mut headers = request(trace_id, "01");
        assert_eq!(tracer.start_request(&mut headers, ContextSource::Client).is_some(), is_sampled);
        assert_eq!(headers, request(trace_id, "01"));
    }
}

#[test]
fn overruled_flag_is_cleared() {
    let (tracer, mut headers) = (tracer(true, 0.0), request(1, "03"));
    assert!(tracer.start_request(&mut headers, ContextSource::Client).is_none());
    let sent = context(fields(&headers, TRACEPARENT)).unwrap();
    assert!((sent.trace_id, sent.flags()) == (1, 2) && sent.span_id != 7, "{sent:?}");
    assert_eq!(headers[TRACESTATE], "a=1");
    assert_eq!(tracer.call_metadata(&headers)[TRACEPARENT], headers[TRACEPARENT]);
    assert!(Tracer::default().call_metadata(&headers).is_empty());
}

#[test]
fn long_state_is_truncated_in_spans() {
    let (tracer, mut headers) = (tracer(true, 1.0), request(1, "01"));
    set(&mut headers, TRACESTATE, format!("{0}={0},b=2", "a".repeat(256)));
    let parent = tracer.parent(&headers, ContextSource::Caller);
    tracer.finish(span(tracer.start(parent.as_ref()).unwrap()));
    assert_eq!(tracer.take_batch()[0].ids.state.as_deref(), Some("b=2"));
    assert_eq!(tracer.call_metadata(&headers)[TRACESTATE], "b=2");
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
    let header = request(1, "01")[TRACEPARENT].clone();
    let (tracer, mut headers) = (tracer(true, 1.0), HeaderMap::new());
    for is_valid in [true, false] {
        headers.append(TRACEPARENT, header.clone());
        assert_eq!(tracer.parent(&headers, ContextSource::Caller).is_some(), is_valid);
    }
}
