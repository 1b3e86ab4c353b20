//! Streams: order, their end, and that nothing is read ahead.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::stream::{self, BoxStream};
use tollgate_admin_api::role::PermissionSet;
use tollgate_proto::v1::Verdict;
use tollgate_proto::v1::check_result::Outcome;
use tollgate_runtime::drain::Drain;

use super::super::tests::{api, check};
use super::*;
use crate::decide::testing::{LedgerKind, on_both};

const SHORT: Duration = Duration::from_millis(10);

type Checks = BoxStream<'static, Result<CheckStreamRequest, Status>>;

fn responses(
    kind: LedgerKind,
    checks: Checks,
    drain: &Drain,
    idle_max: Duration,
) -> ResponseStream<Checks, CheckStreamRequest> {
    let (_, api) = api(kind, PermissionSet::NONE);
    ResponseStream::new(api, checks, None, drain.watch(), idle_max)
}

fn request(id: u64) -> Result<CheckStreamRequest, Status> {
    Ok(CheckStreamRequest { id, check: Some(check(60)) })
}

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test)
}

fn verdict(response: &CheckStreamResponse) -> Verdict {
    match response.result.as_ref().unwrap().outcome.as_ref().unwrap() {
        Outcome::Response(response) => response.verdict(),
        Outcome::Error(error) => panic!("{error:?}"),
    }
}

fn responses_follow_request_order(kind: LedgerKind) {
    let checks = stream::iter([request(7), request(3)]).boxed();
    let results: Vec<_> = run(responses(kind, checks, &Drain::new(), SHORT).collect());
    let results: Vec<_> = results.into_iter().map(Result::unwrap).collect();
    let results: Vec<_> = results.iter().map(|one| (one.id, verdict(one))).collect();
    assert_eq!(results, [(7, Verdict::Allowed), (3, Verdict::Denied)]);
}

fn missing_check_fails_only_itself(kind: LedgerKind) {
    let nothing = Ok(CheckStreamRequest { id: 1, check: None });
    let results: Vec<_> =
        run(responses(kind, stream::iter([nothing, request(2)]).boxed(), &Drain::new(), SHORT)
            .collect());
    let outcome = results[0].as_ref().unwrap().result.as_ref().unwrap().outcome.clone().unwrap();
    let Outcome::Error(error) = outcome else { panic!() };
    assert_eq!((&*error.reason, error.executed), ("BAD_REQUEST", false));
    assert_eq!(verdict(results[1].as_ref().unwrap()), Verdict::Allowed);
}

fn idle_or_drained_stream_ends_unavailable(kind: LedgerKind) {
    let idle: Vec<_> =
        run(responses(kind, stream::pending().boxed(), &Drain::new(), SHORT).collect());
    let drain = Drain::new();
    let checks = stream::iter([request(1)]).chain(stream::pending()).boxed();
    let mut open = responses(kind, checks, &drain, Duration::from_secs(3_600));
    let drained = run(async {
        let first = open.next().await.unwrap();
        assert_eq!(verdict(&first.unwrap()), Verdict::Allowed);
        drain.start();
        let last = open.next().await;
        assert!(open.next().await.is_none());
        last
    });
    for end in [idle.into_iter().next(), drained] {
        assert_eq!(end.unwrap().unwrap_err().code(), tonic::Code::Unavailable);
    }
}

#[test]
fn busy_stream_yields_and_drains() {
    let kind = LedgerKind::Local;
    let drain = Drain::new();
    let read = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&read);
    let checks =
        stream::repeat_with(move || request(counter.fetch_add(1, Ordering::Relaxed) as u64));
    let mut open = responses(kind, checks.boxed(), &drain, SHORT);
    let mut cx = Context::from_waker(std::task::Waker::noop());
    let mut turn = 0;
    while Pin::new(&mut open).poll_next(&mut cx).is_ready() {
        turn += 1;
    }
    // One check is read for each answer that is taken.
    assert_eq!((turn, read.load(Ordering::Relaxed)), (SLICE_DECISIONS, SLICE_DECISIONS));
    drain.start();
    let rest = run(open.count());
    assert_eq!(rest, DRAIN_CHECKS as usize + 1);
}

#[test]
fn pending_checks_are_bounded_and_ordered() {
    let read = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&read);
    let checks =
        stream::repeat_with(move || request(counter.fetch_add(1, Ordering::Relaxed) as u64));
    let mut open =
        responses(LedgerKind::Replicated, checks.take(2_000).boxed(), &Drain::new(), SHORT);
    let mut cx = Context::from_waker(std::task::Waker::noop());
    // Nothing is ready on the first poll, and the stream yields.
    assert!(Pin::new(&mut open).poll_next(&mut cx).is_pending());
    assert_eq!(read.load(Ordering::Relaxed), SLICE_DECISIONS);
    let mut max = 0;
    let results: Vec<_> = run(async {
        let mut results = Vec::new();
        while let Some(response) = open.next().await {
            max = max.max(open.ordered.len());
            results.push(response.unwrap().id);
        }
        results
    });
    assert_eq!(results, (0..2_000).collect::<Vec<_>>());
    assert!(
        (SLICE_DECISIONS..=CheckStreamRequest::IN_FLIGHT_MAX).contains(&max),
        "{max} in flight"
    );
    assert_eq!(open.pending_bytes, 0);
}

#[test]
fn bytes_in_flight_are_bounded() {
    let large = || {
        let mut large = check(1);
        large.idempotency_key = "k".repeat(IN_FLIGHT_BYTES_MAX / 4);
        Ok(CheckStreamRequest { id: 1, check: Some(large) })
    };
    let checks = stream::repeat_with(large).take(10).boxed();
    let mut open = responses(LedgerKind::Replicated, checks, &Drain::new(), SHORT);
    let mut cx = Context::from_waker(std::task::Waker::noop());
    // Its key is too long, so it fails immediately.
    assert!(Pin::new(&mut open).poll_next(&mut cx).is_ready());
    assert!(open.ordered.len() < 4, "{} in flight", open.ordered.len());
    assert_eq!(run(open.count()), 9);
}

#[test]
fn drain_finishes_checks_in_flight() {
    let drain = Drain::new();
    let checks = stream::iter((0..50).map(request)).chain(stream::pending()).boxed();
    let mut open = responses(LedgerKind::Replicated, checks, &drain, Duration::from_secs(3_600));
    let mut cx = Context::from_waker(std::task::Waker::noop());
    assert!(Pin::new(&mut open).poll_next(&mut cx).is_pending());
    drain.start();
    let results: Vec<_> = run(open.collect());
    let ids: Vec<_> = results[..50].iter().map(|results| results.as_ref().unwrap().id).collect();
    assert_eq!(ids, (0..50).collect::<Vec<_>>());
    let [end] = &results[50..] else { panic!("{}", results.len()) };
    assert_eq!(end.as_ref().unwrap_err().code(), tonic::Code::Unavailable);
}

on_both! {
    responses_follow_request_order,
    missing_check_fails_only_itself,
    idle_or_drained_stream_ends_unavailable,
}
