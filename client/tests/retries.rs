//! Retry and failover behaviour against scripted nodes.

use std::sync::Arc;
use std::time::Duration;

use h2::Reason;
use tollgate_client::{Builder, Check, Client, Decide as _, Error, Executed, OnUnavailable};
use tollgate_proto::v1;
use tonic::Code;

use crate::fake_nodes::{self, Action, Node, TIMEOUT};

fn client(endpoints: &[&str]) -> Builder {
    let builder = Client::builder().timeout(TIMEOUT);
    endpoints.iter().fold(builder, |builder, endpoint| builder.endpoint(*endpoint))
}

fn check() -> Check {
    Check::limit("login").value("client", "alice")
}

fn keyed() -> Check {
    check().idempotency_key("once")
}

/// Dies after executing the first call, answers all others.
async fn crashing_node() -> Node {
    Node::start(|number| if number == 0 { Action::Crash } else { Action::allow() }).await
}

#[tokio::test]
async fn possibly_executed_call_is_not_retried() {
    let node = crashing_node().await;
    let client = client(&[&node.address]).build().unwrap();
    let error = client.check(&check()).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error}");
    assert_eq!(error.executed(), Executed::Maybe);
    assert_eq!(node.calls().len(), 1);
}

#[tokio::test]
async fn keyed_in_doubt_call_fails_over() {
    let node = crashing_node().await;
    let other = Node::start(|_| Action::allow()).await;
    let client = client(&[&node.address, &other.address]).build().unwrap();
    assert!(client.check(&keyed()).await.unwrap().allowed());
    let (first, second) = (node.calls(), other.calls());
    assert_eq!((first.len(), second.len()), (1, 1));
    assert_eq!(first[0].body, second[0].body, "the same request, to the byte");
}

#[tokio::test]
async fn keyed_call_survives_node_death() {
    let other = Node::start(|_| Action::allow()).await;
    let client = client(&[&fake_nodes::crashes_once().await, &other.address]).build().unwrap();
    assert!(client.check(&keyed()).await.unwrap().allowed());
    assert_eq!(other.calls().len(), 1);
}

#[tokio::test]
async fn refusal_after_headers_is_in_doubt() {
    let (contradicting, _) = fake_nodes::refuses_after_headers().await;
    let other = Node::start(|_| Action::allow()).await;
    let client = client(&[&contradicting, &other.address]).build().unwrap();
    let error = client.check(&check()).await.unwrap_err();
    assert_eq!((error.executed(), other.calls().len()), (Executed::Maybe, 0), "{error}");
}

#[tokio::test]
async fn refused_connection_fails_over() {
    let node = Node::start(|_| Action::allow()).await;
    let client = client(&[&fake_nodes::dead_address().await, &node.address]).build().unwrap();
    for _ in 0..4 {
        assert!(client.check(&check()).await.unwrap().allowed());
    }
    assert_eq!(node.calls().len(), 4);
}

#[tokio::test]
async fn unreachable_endpoint_reports_not_executed() {
    let client = client(&[&fake_nodes::dead_address().await]).build().unwrap();
    let error = client.check(&check()).await.unwrap_err();
    assert!(error.is_unavailable());
    assert_eq!(error.executed(), Executed::No);
}

#[tokio::test]
async fn only_refused_stream_resets_are_retried() {
    let refuses = |reason| move |n| if n == 0 { Action::Reset(reason) } else { Action::allow() };
    let node = Node::start(refuses(Reason::REFUSED_STREAM)).await;
    assert!(client(&[&node.address]).build().unwrap().check(&check()).await.unwrap().allowed());
    assert_eq!(node.calls().len(), 2);
    for reason in [Reason::CANCEL, Reason::INTERNAL_ERROR, Reason::NO_ERROR] {
        let node = Node::start(refuses(reason)).await;
        let error = client(&[&node.address]).build().unwrap().check(&check()).await.unwrap_err();
        assert_eq!((error.executed(), node.calls().len()), (Executed::Maybe, 1), "{reason:?}");
    }
}

#[tokio::test]
async fn goaway_unprocessed_call_fails_over() {
    let (leaving, rejected) = fake_nodes::sends_goaway().await;
    let node = Node::start(|_| Action::allow()).await;
    let client = client(&[&leaving, &node.address]).build().unwrap();
    assert!(client.check(&check()).await.unwrap().allowed());
    assert_eq!(node.calls().len(), 1);
    let mut rejected = rejected;
    drop(client);
    let one = rejected.wait_for(|count| *count >= 1);
    let _ =
        tokio::time::timeout(TIMEOUT, one).await.expect("the first one was never asked").unwrap();
}

#[tokio::test]
async fn not_executed_detail_is_trusted() {
    let full = |executed| move |_| Action::fail(Code::Unavailable, "LEDGER_FULL", executed);
    let (sure, unsure) = (Node::start(full(Some("no"))).await, Node::start(full(None)).await);
    let node = Node::start(|_| Action::allow()).await;
    let both = client(&[&sure.address, &node.address]).build().unwrap();
    assert!(both.check(&check()).await.unwrap().allowed());
    assert_eq!((sure.calls().len(), node.calls().len()), (1, 1));
    let error = client(&[&unsure.address, &node.address]).build().unwrap();
    let error = error.check(&check()).await.unwrap_err();
    assert_eq!((error.word(), error.executed()), ("ledger_full", Executed::Maybe));
    assert_eq!((unsure.calls().len(), node.calls().len()), (1, 1));
}

#[tokio::test]
async fn empty_response_never_fails_open() {
    let node = Node::start(|_| Action::message(&v1::CheckResponse::default())).await;
    let client = client(&[&node.address]).on_unavailable(OnUnavailable::Allow).build().unwrap();
    let error = client.check(&check()).await.unwrap_err();
    assert!(matches!(error, Error::BadAnswer { .. }), "{error}");
    assert_eq!(client.local_answers(), 0);
}

#[tokio::test]
async fn after_the_deadline_nothing_is_sent() {
    let node = Node::start(|_| Action::Hang).await;
    let client = client(&[&node.address]).build().unwrap();
    let timeout = Duration::from_millis(50);
    let error = client.check(&keyed().timeout(timeout)).await.unwrap_err();
    assert_eq!(error, Error::DeadlineExceeded { timeout, executed: Executed::Maybe });
    node.wait_for_resets(1).await;
    let calls = node.calls();
    assert_eq!(calls.len(), 1);
    assert!(calls[0].headers.contains_key("grpc-timeout"));
}

#[tokio::test]
async fn no_retry_beyond_the_deadline() {
    let details = |_| {
        let mut details = tonic_types::ErrorDetails::with_error_info(
            "LEDGER_FULL",
            "tollgate",
            [("executed".to_owned(), "no".to_owned())],
        );
        details.set_retry_info(Some(TIMEOUT * 2));
        let status = <tonic::Status as tonic_types::StatusExt>::with_error_details(
            Code::Unavailable,
            "later",
            details,
        );
        Action::Fail(Box::new(status))
    };
    let node = Node::start(details).await;
    let client = client(&[&node.address]).build().unwrap();
    let error = client.check(&check()).await.unwrap_err();
    assert_eq!(error.retry_after(), Some(TIMEOUT * 2));
    assert_eq!(node.calls().len(), 1);
}

#[tokio::test]
async fn retry_budget_bounds_amplification() {
    let full = |_| Action::fail(Code::Unavailable, "LEDGER_FULL", Some("no"));
    let (one, two) = (Node::start(full).await, Node::start(full).await);
    let client = client(&[&one.address, &two.address]).build().unwrap();
    for _ in 0..200 {
        assert!(client.check(&check()).await.is_err());
    }
    let sent = one.calls().len() + two.calls().len();
    assert!((201..=200 + 20 + 10).contains(&sent), "{sent}");
}

#[tokio::test]
async fn in_flight_limit_sheds_and_recovers() {
    let node = Node::start(|number| if number < 2 { Action::Hang } else { Action::allow() }).await;
    let client = Arc::new(client(&[&node.address]).in_flight_max(2).build().unwrap());
    let start = || {
        let client = Arc::clone(&client);
        tokio::spawn(async move { client.check(&check()).await })
    };
    let (first, second) = (start(), start());
    node.wait_for_calls(2).await;
    let error = client.check(&check()).await.unwrap_err();
    assert_eq!(error, Error::Overloaded { in_flight_max: 2 });
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    node.wait_for_resets(1).await;
    assert_eq!(client.in_flight(), 1);
    assert!(client.check(&check()).await.unwrap().allowed());
    second.abort();
}

#[tokio::test]
async fn fallback_decisions_are_marked_and_counted() {
    let dead = fake_nodes::dead_address().await;
    for (policy, allowed) in [(OnUnavailable::Allow, true), (OnUnavailable::Deny, false)] {
        let client = client(&[&dead]).on_unavailable(policy).build().unwrap();
        let decision = client.check(&check()).await.unwrap();
        assert!(decision.is_local() && decision.unavailable().is_some());
        assert_eq!((decision.allowed(), client.local_answers()), (allowed, 1));
        let batch = client.check_batch(&[check(), check()]).await.unwrap();
        assert!(batch.iter().all(|result| result.as_ref().unwrap().is_local()));
        let reservation = client.reserve(&check()).await.unwrap();
        assert_eq!((reservation.allowed(), client.local_answers()), (allowed, 4));
        assert_eq!(reservation.commit(7).await.unwrap().uncharged, 7);
    }
    let wrong = Node::start(|_| Action::fail(Code::NotFound, "UNKNOWN_LIMIT", Some("no"))).await;
    let client = client(&[&wrong.address]).on_unavailable(OnUnavailable::Allow).build().unwrap();
    assert_eq!(client.check(&check()).await.unwrap_err().word(), "unknown_limit");
}

#[tokio::test]
async fn any_node_commits_after_a_failure() {
    let reserve = v1::ReserveResponse {
        decision: Some(v1::CheckResponse { verdict: 1, ..v1::CheckResponse::default() }),
        reservation: "0123456789abcdef".repeat(2),
        ends_after: None,
    };
    let commit = v1::CommitResponse { charged: 37, ..v1::CommitResponse::default() };
    let script = move |number| match number {
        0 => Action::message(&reserve),
        _ => Action::Crash,
    };
    let node = Node::start(script).await;
    let other = Node::start(move |_| Action::message(&commit)).await;
    let client = client(&[&node.address, &other.address]).token("secret").build().unwrap();
    let reservation = client.reserve(&check().hits(100)).await.unwrap();
    assert_eq!(reservation.commit(37).await.unwrap().charged, 37);
    let calls = [node.calls(), other.calls()].concat();
    assert_eq!((calls.len(), other.calls().len()), (3, 1));
    assert_eq!(calls[2].path, "/tollgate.v1.Decisions/Commit");
    assert_eq!(calls[1].body, calls[2].body);
    assert!(!calls[2].message::<v1::CommitRequest>().idempotency_key.is_empty());
    assert!(calls.iter().all(|call| call.headers["authorization"] == "Bearer secret"));
}

#[tokio::test]
async fn batch_returns_one_result_per_check() {
    use v1::check_result::Outcome;
    let denied = v1::CheckResponse { verdict: 2, ..v1::CheckResponse::default() };
    let error = v1::CheckError { reason: "UNKNOWN_LIMIT".into(), ..v1::CheckError::default() };
    let outcomes = [Outcome::Response(denied), Outcome::Error(error)];
    let results = outcomes.map(|outcome| v1::CheckResult { outcome: Some(outcome) }).to_vec();
    let response = v1::CheckBatchResponse { results };
    let node = Node::start(move |_| Action::message(&response)).await;
    let client = client(&[&node.address]).build().unwrap();
    let responses = client.check_batch(&[check(), check()]).await.unwrap();
    assert!(!responses[0].as_ref().unwrap().allowed());
    assert_eq!(responses[1].as_ref().unwrap_err().word(), "unknown_limit");
    let error = client.check_batch(&[check()]).await.unwrap_err();
    assert!(matches!(error, Error::BadAnswer { .. }), "{error}");
    assert!(client.check_batch(&[]).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_reservation_takes_its_own_timeout() {
    let reserve = v1::ReserveResponse {
        decision: Some(v1::CheckResponse { verdict: 1, ..v1::CheckResponse::default() }),
        reservation: "0123456789abcdef".repeat(2),
        ends_after: None,
    };
    let script = move |number| if number == 0 { Action::message(&reserve) } else { Action::Hang };
    let node = Node::start(script).await;
    let client = client(&[&node.address]).build().unwrap();
    let reservation = client.reserve(&check()).await.unwrap();
    let timeout = Duration::from_millis(50);
    let error = reservation.timeout(timeout).commit(1).await.unwrap_err();
    assert_eq!(error, Error::DeadlineExceeded { timeout, executed: Executed::Maybe });
}

#[tokio::test]
async fn batched_checks_keep_their_timeouts() {
    let node = Node::start(|_| Action::Hang).await;
    let client = client(&[&node.address]).build().unwrap();
    let timeouts = [20, 50].map(Duration::from_millis);
    let error = client.check_batch(&timeouts.map(|timeout| check().timeout(timeout))).await;
    let timeout = timeouts[1];
    assert_eq!(error, Err(Error::DeadlineExceeded { timeout, executed: Executed::Maybe }));
    let message: v1::CheckBatchRequest = node.calls()[0].message();
    let nanos = message.checks.iter().map(|check| check.timeout.as_ref().unwrap().nanos);
    assert_eq!(nanos.collect::<Vec<_>>(), [20_000_000, 50_000_000]);
}

#[tokio::test]
async fn client_overload_never_fails_open() {
    let node = Node::start(|_| Action::Hang).await;
    let client = client(&[&node.address]).in_flight_max(1).on_unavailable(OnUnavailable::Allow);
    let client = client.build().unwrap();
    let first = tokio::spawn({
        let client = client.clone();
        async move { client.check(&check()).await }
    });
    node.wait_for_calls(1).await;
    let error = client.check(&check()).await.unwrap_err();
    assert_eq!(error, Error::Overloaded { in_flight_max: 1 });
    first.abort();
}

/// Like a DNS name that now points elsewhere: only a new connection gets there.
#[tokio::test]
async fn a_node_that_moved_is_found() {
    let node = Node::start(|_| Action::allow()).await;
    let endpoint = fake_nodes::moved_to(&node).await;
    let client = client(&[&endpoint]).keep_alive(TIMEOUT * 2).build().unwrap();
    let check = check().timeout(Duration::from_millis(100));
    let found = async { while client.check(&check).await.is_err() {} };
    tokio::time::timeout(TIMEOUT, found).await.expect("calls still go where nobody answers");
}

#[test]
fn a_client_outlives_its_runtime() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (sender, address) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        runtime().block_on(async {
            let node = Node::start(|_| Action::allow()).await;
            sender.send(node.address.clone()).unwrap();
            std::future::pending::<()>().await;
        });
    });
    let client = client(&[&address.recv_timeout(TIMEOUT).unwrap()]).build().unwrap();
    for _ in 0..2 {
        assert!(runtime().block_on(client.check(&check())).unwrap().allowed());
    }
}
