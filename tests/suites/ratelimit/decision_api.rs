//! The decision API: each verb over gRPC and JSON, exactness across transports, idempotent retries,
//! and the end of streams.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{
    CancelRequest, CheckRequest, CheckStreamRequest, CommitRequest, NamedLimit, PeekRequest,
    RefundRequest, ReserveRequest, ResetRequest, Subject, Verdict,
};
use tollgate_tests::http;
use tollgate_tests::process::Signal;
use tollgate_tests::raw_grpc::RawGrpc;
use tollgate_tests::rls::{SHOULD_RATE_LIMIT, admitted, request};
use tollgate_tests::tollgate::Tollgate;
use tonic::Code;
use tonic::transport::Channel;

const LIMITS: &str = "limits:\n  hundred: { by: [user], limit: 100, window: 365d }";
const ALL: &str = "permissions: [refund, reset, inline_limits]";
const CHECK: &str = "/tollgate.v1.Decisions/Check";

/// The timeout for one answer of a stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

type Client = DecisionsClient<Channel>;

async fn start() -> anyhow::Result<(Tollgate, Client)> {
    let tollgate = Tollgate::builder().sections(LIMITS).decide(ALL).http(ALL).start().await?;
    let client = DecisionsClient::new(tollgate.channel().await?);
    Ok((tollgate, client))
}

fn subject(user: &str) -> Option<Subject> {
    let values = [("user".to_owned(), user.to_owned())].into();
    Some(Subject {
        kind: Some(Kind::Limit(NamedLimit { name: "hundred".into(), values, tier: String::new() })),
    })
}

fn check(user: &str, hits: u64) -> CheckRequest {
    CheckRequest { subject: subject(user), hits: Some(hits), ..Default::default() }
}

fn named(user: &str) -> Value {
    json!({ "limit": { "name": "hundred", "values": { "user": user } } })
}

async fn post(tollgate: &Tollgate, path: &str, body: &Value) -> anyhow::Result<(u16, Value)> {
    let response = http::post(tollgate.http_addr(), path, &[], body.to_string()).await?;
    let body =
        serde_json::from_slice(&response.body).with_context(|| response.text().to_string())?;
    Ok((response.status.as_u16(), body))
}

async fn remaining(client: &mut Client, user: &str) -> anyhow::Result<u32> {
    let peek = PeekRequest { subject: subject(user), hits: Some(0) };
    Ok(client.peek(peek).await?.into_inner().statuses[0].remaining)
}

#[tokio::test]
async fn every_verb_over_grpc() -> anyhow::Result<()> {
    let (_tollgate, mut client) = start().await?;
    let allowed = client.check(check("u", 20)).await?.into_inner();
    ensure!(allowed.verdict() == Verdict::Allowed, "{allowed:?}");
    let reserve = ReserveRequest { subject: subject("u"), hits: Some(80), ..Default::default() };
    let reserved = client.reserve(reserve.clone()).await?.into_inner();
    ensure!(remaining(&mut client, "u").await? == 0);
    let reservation = reserved.reservation;
    let commit = CommitRequest { reservation: reservation.clone(), hits: 37, ..Default::default() };
    let committed = client.commit(commit).await?.into_inner();
    ensure!(committed.charged == 37 && remaining(&mut client, "u").await? == 43);
    let gone = CancelRequest { reservation, ..Default::default() };
    ensure!(client.cancel(gone).await.unwrap_err().code() == Code::NotFound);
    let small = ReserveRequest { hits: Some(3), ..reserve };
    let reservation = client.reserve(small).await?.into_inner().reservation;
    client.cancel(CancelRequest { reservation, ..Default::default() }).await?;
    let refund = RefundRequest { subject: subject("u"), hits: Some(7), ..Default::default() };
    ensure!(client.refund(refund).await?.into_inner().statuses[0].remaining == 50);
    ensure!(client.reset(ResetRequest { subject: subject("u") }).await?.into_inner().counters == 1);
    ensure!(remaining(&mut client, "u").await? == 100);
    Ok(())
}

#[tokio::test]
async fn denial_reports_whether_retry_helps() -> anyhow::Result<()> {
    let (tollgate, mut client) = start().await?;
    client.check(check("u", 60)).await?;
    for (hits, exceeds_limit) in [(41, false), (101, true)] {
        let denied = client.check(check("u", hits)).await?.into_inner();
        ensure!(denied.statuses[0].remaining == 40, "{denied:?}");
        ensure!(denied.exceeds_limit == exceeds_limit, "{denied:?}");
        ensure!(denied.retry_after.is_none() == exceeds_limit, "{denied:?}");
        let body = json!({ "subject": named("u"), "hits": hits }).to_string();
        let denied = http::post(tollgate.http_addr(), "/v1/check", &[], body).await?;
        ensure!(denied.status.as_u16() == 429, "{denied:?}");
        ensure!(denied.header("retry-after").is_none() == exceeds_limit, "{denied:?}");
        let left = denied.header("ratelimit").unwrap_or_default();
        ensure!(left.starts_with("\"hundred\";r=40;t="), "{denied:?}");
        let response: Value = serde_json::from_slice(&denied.body)?;
        ensure!(response["exceeds_limit"] == exceeds_limit, "{response}");
    }
    Ok(())
}

#[tokio::test]
async fn every_verb_over_json() -> anyhow::Result<()> {
    let (tollgate, _) = start().await?;
    let body = json!({ "subject": named("u"), "hits": 20 });
    let (status, response) = post(&tollgate, "/v1/check", &body).await?;
    ensure!(status == 200 && response["verdict"] == "allowed", "{response}");
    ensure!(response["statuses"][0]["limit"]["name"] == "hundred", "{response}");
    let body = json!({ "subject": named("u"), "hits": 80, "hold_for_seconds": 30.5 });
    let (status, response) = post(&tollgate, "/v1/reserve", &body).await?;
    ensure!(status == 200 && response["ends_after_seconds"] == 30.5, "{response}");
    let id = response["reservation"].clone();
    let denied = json!({ "subject": named("u") }).to_string();
    let denied = http::post(tollgate.http_addr(), "/v1/check", &[], denied).await?;
    ensure!(denied.status.as_u16() == 429, "{denied:?}");
    ensure!(denied.header("retry-after").is_some(), "{denied:?}");
    let left = denied.header("ratelimit").unwrap_or_default();
    ensure!(left.starts_with("\"hundred\";r=0;t="), "{denied:?}");
    let body = json!({ "reservation": id, "hits": 37 });
    let (_, response) = post(&tollgate, "/v1/commit", &body).await?;
    ensure!(response["charged"] == 37, "{response}");
    let (status, response) = post(&tollgate, "/v1/cancel", &json!({ "reservation": id })).await?;
    ensure!(status == 404 && response["error"] == "unknown_reservation", "{response}");
    let (_, response) =
        post(&tollgate, "/v1/refund", &json!({ "subject": named("u"), "hits": 7 })).await?;
    ensure!(response["statuses"][0]["remaining"] == 50, "{response}");
    let batch = json!({ "checks": [{ "subject": named("u") }, { "subject": {} }] });
    let (status, response) = post(&tollgate, "/v1/check/batch", &batch).await?;
    ensure!(status == 400 && response["field"] == "checks[1].subject", "{response}");
    let missing = json!({ "limit": { "name": "nobody" } });
    let batch = json!({ "checks": [{ "subject": named("u") }, { "subject": missing }] });
    let (status, response) = post(&tollgate, "/v1/check/batch", &batch).await?;
    ensure!(status == 200, "{response}");
    ensure!(response["results"][0]["response"]["verdict"] == "allowed", "{response}");
    ensure!(response["results"][1]["error"]["error"] == "unknown_limit", "{response}");
    let (_, response) = post(&tollgate, "/v1/reset", &json!({ "subject": named("u") })).await?;
    ensure!(response["counters"] == 1, "{response}");
    let (_, response) = post(&tollgate, "/v1/peek", &json!({ "subject": named("u") })).await?;
    ensure!(response["verdict"] == "allowed", "{response}");
    Ok(())
}

#[tokio::test]
async fn errors_name_the_invalid_field() -> anyhow::Result<()> {
    let (tollgate, mut client) = start().await?;
    let key = "k".repeat(129);
    for (body, field) in [
        (json!({ "subject": named("u"), "idempotency_key": key }), "idempotency_key"),
        (json!({ "subject": named("u"), "hits": (1_u64 << 53) + 1 }), "hits"),
        (json!({ "subject": named("u"), "timeout_seconds": -1 }), "timeout_seconds"),
        (json!({ "subject": named("u"), "nobody": 1 }), "nobody"),
        (json!({ "subject": { "limit": { "name": "hundred" } } }), "subject.limit.values"),
        (json!({}), "subject"),
    ] {
        let (status, response) = post(&tollgate, "/v1/check", &body).await?;
        ensure!(status == 400 && response["field"] == field, "{body}: {response}");
        ensure!(response["error"] == "bad_request", "{response}");
    }
    for text in ["[]", "{\"subject\":{},\"subject\":{}}", &"[".repeat(10_000), "", "{\"hits\":NaN}"]
    {
        let response = http::post(tollgate.http_addr(), "/v1/check", &[], text.to_owned()).await?;
        ensure!(response.status.as_u16() == 400, "{text:.40}: {response:?}");
    }
    let wrong = client.check(CheckRequest::default()).await.unwrap_err();
    ensure!(wrong.code() == Code::InvalidArgument && !wrong.details().is_empty(), "{wrong:?}");
    Ok(())
}

#[tokio::test]
async fn all_transports_share_one_limit() -> anyhow::Result<()> {
    let (tollgate, client) = start().await?;
    let tollgate = Arc::new(tollgate);
    let channel = tollgate.rls().await?;
    let mut callers = JoinSet::new();
    for number in 0..64 {
        let (mut client, mut rls) = (client.clone(), channel.clone());
        let tollgate = Arc::clone(&tollgate);
        callers.spawn(async move {
            let mut passed = 0;
            for _ in 0..4 {
                passed += u32::from(match number % 3 {
                    0 => {
                        client.check(check("u", 1)).await?.into_inner().verdict()
                            == Verdict::Allowed
                    }
                    1 => {
                        let message = request("tollgate", &[("limit", "hundred"), ("user", "u")]);
                        admitted(&rls.should_rate_limit(message).await?.into_inner())?
                    }
                    _ => {
                        let body = json!({ "subject": named("u") });
                        post(&tollgate, "/v1/check", &body).await?.0 == 200
                    }
                });
            }
            anyhow::Ok(passed)
        });
    }
    let mut passed = 0;
    while let Some(one) = callers.join_next().await {
        passed += one??;
    }
    ensure!(passed == 100, "{passed} passed");
    Ok(())
}

#[tokio::test]
async fn idempotent_retry_counts_once() -> anyhow::Result<()> {
    let (tollgate, mut client) = start().await?;
    let keyed = CheckRequest { idempotency_key: "once".into(), ..check("u", 10) };
    let mut raw = RawGrpc::connect(tollgate.decide_addr()).await?;
    let first = raw.call(CHECK, &keyed.encode_to_vec()).await?;
    ensure!(first.code == Code::Ok, "{first:?}");
    let mut concurrent = JoinSet::new();
    for _ in 0..8 {
        let (mut client, keyed) = (client.clone(), keyed.clone());
        concurrent.spawn(async move { client.check(keyed).await });
    }
    while let Some(again) = concurrent.join_next().await {
        let again = again??.into_inner().encode_to_vec();
        ensure!(again == first.body[5..], "{again:?}");
    }
    let body = json!({ "subject": named("u"), "hits": 10, "idempotency_key": "json" });
    let (one, two) =
        tokio::join!(post(&tollgate, "/v1/check", &body), post(&tollgate, "/v1/check", &body));
    ensure!(one? == two?);
    ensure!(remaining(&mut client, "u").await? == 80);
    let other = CheckRequest { hits: Some(1), ..keyed };
    ensure!(client.check(other).await.unwrap_err().code() == Code::AlreadyExists);
    Ok(())
}

#[tokio::test]
async fn expired_deadline_changes_nothing() -> anyhow::Result<()> {
    let (tollgate, mut client) = start().await?;
    let mut raw = RawGrpc::connect(tollgate.decide_addr()).await?;
    let mut late = raw.open_with(CHECK, &[("grpc-timeout", "1n")])?;
    late.send(tollgate_tests::raw_grpc::framed(&check("u", 10).encode_to_vec())).await?;
    let late = late.finish().await?;
    ensure!(late.code == Code::DeadlineExceeded, "{late:?}");
    ensure!(remaining(&mut client, "u").await? == 100);
    let metrics = tollgate.admin_get("/metrics").await?;
    let line = "tollgate_late_answers_total{api=\"native\"} 1";
    ensure!(metrics.text().contains(line), "{}", metrics.text());
    Ok(())
}

#[tokio::test]
async fn stream_responds_in_order_until_drain() -> anyhow::Result<()> {
    let (mut tollgate, mut client) = start().await?;
    let (sender, mut checks) = mpsc::channel(8);
    let checks = poll_stream(move |cx| checks.poll_recv(cx));
    for id in [3_u64, 1, 2] {
        sender.send(CheckStreamRequest { id, check: Some(check("u", 40)) }).await?;
    }
    let mut responses = client.check_stream(checks).await?.into_inner();
    let mut ids = Vec::new();
    for _ in 0..3 {
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, responses.message()).await??;
        ids.push(response.context("an answer")?.id);
    }
    ensure!(ids == [3, 1, 2], "{ids:?}");
    tollgate.process().signal(Signal::Terminate)?;
    let end = tokio::time::timeout(RESPONSE_TIMEOUT, responses.message()).await?;
    ensure!(end.as_ref().is_err_and(|end| end.code() == Code::Unavailable), "{end:?}");
    drop((sender, responses, client));
    tollgate.wait_clean_exit().await
}

#[tokio::test]
async fn abandoned_reservation_eventually_expires() -> anyhow::Result<()> {
    let (tollgate, mut client) = start().await?;
    let second = Some(prost_types::Duration { seconds: 1, nanos: 0 });
    let reserve = ReserveRequest {
        subject: subject("u"),
        hits: Some(100),
        hold_for: second,
        ..Default::default()
    };
    let mut other = DecisionsClient::new(tollgate.channel().await?);
    ensure!(!other.reserve(reserve).await?.into_inner().reservation.is_empty());
    drop(other);
    tollgate_tests::wait::until("the held hits to come back", RESPONSE_TIMEOUT, async || {
        match remaining(&mut client, "u").await {
            Ok(100) => tollgate_tests::wait::Probe::Ready(()),
            other => tollgate_tests::wait::Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test]
async fn rls_and_native_share_connection() -> anyhow::Result<()> {
    let (tollgate, _) = start().await?;
    let mut raw = RawGrpc::connect(tollgate.decide_addr()).await?;
    let message = request("tollgate", &[("limit", "hundred"), ("user", "u")]).encode_to_vec();
    ensure!(raw.call(SHOULD_RATE_LIMIT, &message).await?.code == Code::Ok);
    ensure!(raw.call(CHECK, &check("u", 1).encode_to_vec()).await?.code == Code::Ok);
    let unknown = raw.call("/tollgate.v1.Decisions/Nothing", b"").await?;
    ensure!(unknown.code == Code::Unimplemented, "{unknown:?}");
    Ok(())
}

/// A stream of what `poll` gives.
fn poll_stream<T: Send + 'static>(
    poll: impl FnMut(&mut std::task::Context<'_>) -> std::task::Poll<Option<T>> + Send + Unpin + 'static,
) -> impl tonic::codegen::tokio_stream::Stream<Item = T> + Send + 'static {
    struct PollStream<F>(F);
    impl<T, F> tonic::codegen::tokio_stream::Stream for PollStream<F>
    where
        F: FnMut(&mut std::task::Context<'_>) -> std::task::Poll<Option<T>> + Unpin,
    {
        type Item = T;

        fn poll_next(
            mut self: std::pin::Pin<&mut Self>,
            cx: &mut std::task::Context<'_>,
        ) -> std::task::Poll<Option<T>> {
            (self.0)(cx)
        }
    }
    PollStream(poll)
}

#[tokio::test]
async fn privileged_verbs_require_credentials() -> anyhow::Result<()> {
    let tollgate = Tollgate::builder().sections(LIMITS).start().await?;
    let created =
        tollgate.run_json(&["admin", "token", "create", "--name", "t", "--role", "viewer"])?;
    let viewer = format!("Bearer {}", created["token"].as_str().context("no token")?);
    let inline = json!({ "inline": { "name": "i", "limit": 1, "window_seconds": 60 } });
    for (path, subject) in
        [("/v1/refund", named("u")), ("/v1/reset", named("u")), ("/v1/check", inline)]
    {
        let body = json!({ "subject": subject }).to_string();
        let address = tollgate.http_addr();
        let response = http::post(address, path, &[], body.clone()).await?;
        ensure!(response.status.as_u16() == 401, "{path}: {response:?}");
        ensure!(response.header("www-authenticate") == Some("Bearer"), "{path}: {response:?}");
        let authenticated = [("authorization", &*viewer)];
        let response = http::post(address, path, &authenticated, body).await?;
        ensure!(response.status.as_u16() == 403, "{path}: {response:?}");
        ensure!(response.header("www-authenticate").is_none(), "{path}: {response:?}");
    }
    let mut client = DecisionsClient::new(tollgate.channel().await?);
    let reset = ResetRequest { subject: subject("u") };
    let anonymous = client.reset(reset.clone()).await.unwrap_err();
    ensure!(anonymous.code() == Code::Unauthenticated, "{anonymous:?}");
    ensure!(
        anonymous.metadata().get("www-authenticate").is_some_and(|challenge| challenge == "Bearer")
    );
    let mut authenticated = tonic::Request::new(reset);
    authenticated.metadata_mut().insert("authorization", viewer.parse()?);
    let authenticated = client.reset(authenticated).await.unwrap_err();
    ensure!(authenticated.code() == Code::PermissionDenied, "{authenticated:?}");
    Ok(())
}
