//! `authorize` against scripted nodes: outcomes, attempts, and the calls that follow.

use std::time::Duration;

use http::StatusCode;
use tollgate_client::auth::{Permit, Request, Usage, Verdict};
use tollgate_client::{Authorize as _, Builder, Check, Client, Decide as _};
use tollgate_proto::v1::{self, AuthorizeVerdict, RequestEnd};
use tonic::Code;

use crate::fake_nodes::{Action, Node, TIMEOUT, dead_address};

fn verdict(verdict: AuthorizeVerdict, status: u32) -> v1::AuthorizeResponse {
    v1::AuthorizeResponse {
        verdict: verdict.into(),
        identity: Some(v1::Identity { client: "acme".into(), ..Default::default() }),
        response: Some(v1::HttpResponse { status, ..Default::default() }),
        ..Default::default()
    }
}

fn allowed() -> v1::AuthorizeResponse {
    verdict(AuthorizeVerdict::Allowed, 200)
}

pub(crate) fn held() -> v1::AuthorizeResponse {
    let reads = vec!["header:x-cost".into(), "trailer:x-total".into()];
    let hold = v1::RequestHold { id: "secret-id".into(), ticket: "secret-ticket".into(), reads };
    v1::AuthorizeResponse { hold: Some(hold), ..allowed() }
}

/// A node that follows the script, and then responds with empty messages.
pub(crate) async fn node<const N: usize>(script: [Action; N]) -> Node {
    let script = std::sync::Mutex::new(script.into_iter());
    Node::start(move |_| script.lock().unwrap().next().unwrap_or(Action::message(&()))).await
}

pub(crate) fn builder(node: &Node) -> Builder {
    Client::builder().endpoint(&node.address).timeout(TIMEOUT).on_error(|_| {})
}

pub(crate) fn sent<M: prost::Message + Default>(node: &Node, method: &str) -> Vec<M> {
    node.calls().iter().filter(|call| call.path.ends_with(method)).map(|it| it.message()).collect()
}

fn attempts(node: &Node) -> Vec<v1::Attempt> {
    let requests: Vec<v1::AuthorizeRequest> = sent(node, "/Authorize");
    requests.into_iter().filter_map(|request| request.attempt).collect()
}

fn request() -> Request {
    Request::route("api").header("x-api-key", "secret-key")
}

async fn permit(client: &Client) -> Permit {
    match client.authorize(request()).await {
        Ok(Verdict::Allowed(permit)) => permit,
        other => unreachable!("{other:?}"),
    }
}

#[tokio::test]
async fn plain_verdicts_cost_one_call() {
    let denied = verdict(AuthorizeVerdict::Denied, 401);
    let node = node([Action::message(&allowed()), Action::message(&denied)]).await;
    let client = builder(&node).build().unwrap();
    permit(&client).await.complete(StatusCode::OK).await;
    let Ok(Verdict::Denied(denial)) = client.authorize(request()).await else { panic!() };
    assert_eq!(denial.response.status(), 401);
    client.shutdown().await;
    let numbers: Vec<_> = attempts(&node).iter().map(|it| (it.sequence, it.oldest)).collect();
    assert_eq!((numbers, node.calls().len()), (vec![(1, 1), (2, 2)], 2));
}

#[tokio::test]
async fn doubtful_responses_are_unavailable_and_abandoned() {
    for response in [
        v1::AuthorizeResponse::default(),
        v1::AuthorizeResponse { verdict: 77, ..allowed() },
        v1::AuthorizeResponse { identity: None, ..allowed() },
        verdict(AuthorizeVerdict::Denied, 0),
        v1::AuthorizeResponse { in_doubt: true, ..verdict(AuthorizeVerdict::Unavailable, 503) },
    ] {
        let node = node([Action::message(&response)]).await;
        let fail_open = builder(&node).on_unavailable(tollgate_client::OnUnavailable::Allow);
        let client = fail_open.attempts_max(1).build().unwrap();
        let Ok(Verdict::Unavailable(outage)) = client.authorize(request()).await else { panic!() };
        assert_eq!(outage.response.status(), 503);
        client.shutdown().await;
        assert_eq!(sent::<v1::AbandonRequest>(&node, "/Abandon")[0].sequences, [1]);
    }
}

#[tokio::test]
async fn doubtful_check_is_abandoned_unless_allowed() {
    use tollgate_client::OnUnavailable::{Allow, Deny, Error};

    for (policy, abandons) in [(Error, 1), (Deny, 1), (Allow, 0)] {
        let node = node([Action::fail(Code::Unavailable, "TIMED_OUT", None)]).await;
        let client = builder(&node).hedging(true).on_unavailable(policy).attempts_max(1);
        let client = client.build().unwrap();
        drop(client.check(&Check::limit("plan")).await);
        client.shutdown().await;
        assert_eq!(sent::<v1::AbandonRequest>(&node, "/Abandon").len(), abandons);
    }
}

#[tokio::test]
async fn bad_token_is_a_final_error() {
    let node = node([Action::fail(Code::Unauthenticated, "UNAUTHENTICATED", Some("no"))]).await;
    let client = builder(&node).build().unwrap();
    assert_eq!(client.authorize(request()).await.unwrap_err().word(), "unauthenticated");
    client.shutdown().await;
    assert_eq!(node.calls().len(), 1);
}

#[tokio::test]
async fn allowed_retry_keeps_its_charge() {
    let unavailable = verdict(AuthorizeVerdict::Unavailable, 503);
    let busy = v1::AuthorizeResponse { retryable: true, in_doubt: true, ..unavailable };
    let node = node([Action::message(&busy), Action::message(&allowed())]).await;
    let client = builder(&node).endpoint(dead_address().await).build().unwrap();
    drop(permit(&client).await);
    client.shutdown().await;
    let [first, second] = attempts(&node).try_into().unwrap();
    assert!(!first.is_retry);
    assert_eq!((second, node.calls().len()), (v1::Attempt { is_retry: true, ..first }, 2));
}

#[tokio::test]
async fn default_timeout_survives_a_frozen_node() {
    let frozen = Node::start(|_| Action::Hang).await;
    let healthy = node([Action::message(&allowed())]).await;
    let builder = Client::builder().endpoint(&frozen.address).endpoint(&healthy.address);
    drop(permit(&builder.build().unwrap()).await);
    assert!(attempts(&healthy)[0].is_retry);
}

#[tokio::test]
async fn hedged_checks_have_fresh_keys() {
    let frozen = Node::start(|_| Action::Hang).await;
    let healthy = Node::start(|_| Action::allow()).await;
    let builder = Client::builder().endpoint(&frozen.address).endpoint(&healthy.address);
    let client = builder.hedging(true).build().unwrap();
    for _ in 0..2 {
        assert!(client.check(&Check::limit("plan")).await.unwrap().allowed());
    }
    frozen.wait_for_calls(1).await;
    let key = |node, at: usize| sent::<v1::CheckRequest>(node, "/Check").remove(at).idempotency_key;
    assert_eq!(key(&frozen, 0), key(&healthy, 0));
    assert_ne!(key(&healthy, 0), key(&healthy, 1));
}

#[tokio::test]
async fn dropped_call_stays_oldest_until_abandoned() {
    let node = Node::start(|_| Action::Hang).await;
    let client = builder(&node).build().unwrap();
    let arrived = async |method: &str, count| {
        while sent::<()>(&node, method).len() < count {
            node.wait_for_calls(node.calls().len() + 1).await;
        }
    };
    for count in [1, 2] {
        tokio::select! {
            verdict = client.authorize(request()) => panic!("{verdict:?}"),
            () = arrived("/Authorize", count) => arrived("/Abandon", 1).await,
        }
    }
    let second = attempts(&node).remove(1);
    assert_eq!((second.sequence, second.oldest), (2, 1));
    assert_eq!(sent::<v1::AbandonRequest>(&node, "/Abandon")[0].session, second.session);
}

#[tokio::test]
async fn permit_settles_outside_its_runtime() {
    let node =
        node([Action::message(&held()), Action::message(&()), Action::message(&held())]).await;
    let client = builder(&node).build().unwrap();
    for panics in [false, true] {
        // The script's order also requires that this call waits for the previous settlement.
        let permit = permit(&client).await;
        let thread = std::thread::spawn(move || {
            let _permit = permit;
            assert!(!panics);
        });
        assert_eq!(thread.join().is_err(), panics);
    }
    client.shutdown().await;
    let ends: Vec<_> = sent(&node, "/Settle").iter().map(v1::SettleRequest::end).collect();
    assert_eq!(ends, [RequestEnd::Cancelled, RequestEnd::Failed]);
}

#[tokio::test]
async fn queued_request_is_renewed_until_dropped() {
    let delay = Some(v1::to_duration(Duration::from_secs(3600)));
    let node = node([Action::message(&v1::AuthorizeResponse { delay, ..held() })]).await;
    let client = builder(&node).build().unwrap();
    tokio::select! {
        verdict = client.authorize(request()) => panic!("{verdict:?}"),
        () = node.wait_for_calls(2) => {}
    }
    client.shutdown().await;
    assert_eq!(sent::<v1::RenewHoldsRequest>(&node, "/Renew")[0].holds, ["secret-id"]);
    assert_eq!(sent::<v1::SettleRequest>(&node, "/Settle")[0].end(), RequestEnd::NotStarted);
}

#[tokio::test]
async fn settlement_survives_faults_and_invalid_usage() {
    let fault = Action::fail(Code::Internal, "INTERNAL", None);
    let invalid = Action::fail(Code::InvalidArgument, "BAD_REQUEST", Some("no"));
    let node = node([Action::message(&held()), fault, invalid]).await;
    let client = builder(&node).attempts_max(1).build().unwrap();
    let permit = permit(&client).await;
    permit.report_usage(Usage::new(u64::MAX, 0));
    permit.complete(StatusCode::OK).await;
    node.wait_for_calls(4).await;
    let settlements: Vec<v1::SettleRequest> = sent(&node, "/Settle");
    let has_usage: Vec<_> = settlements.iter().map(|it| it.usage.is_some()).collect();
    assert_eq!(has_usage, [true, true, false]);
}

#[tokio::test]
async fn debug_output_has_no_secrets() {
    let node = node([Action::message(&held())]).await;
    let builder = builder(&node).token("secret-token");
    let client = builder.clone().build().unwrap();
    let (parts, ()) = http::Request::get("/a?key=secret").body(()).unwrap().into_parts();
    let text = format!("{:?}", (permit(&client).await, request().http(&parts), builder, client));
    assert!(!text.contains("secret") && !text.contains(&attempts(&node)[0].session), "{text}");
}
