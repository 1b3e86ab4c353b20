//! Rate-limit calls that a client's value, a mistake or an expiry spoils. Envoy would forward the
//! request of each one that failed.

use anyhow::ensure;
use prost::Message as _;
use serde_json::json;
use tollgate_tests::agent::Agent;
use tollgate_tests::envoy_route::{Route, request_header};
use tollgate_tests::raw_grpc::RawGrpc;
use tollgate_tests::rls::{self, RateLimitResponse, SHOULD_RATE_LIMIT};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{envoy, http};

use crate::listeners::closed::create_token;
use crate::ratelimit::envoy_fixture::EnvoyFixture;

const RULES: &str = "
domain: edge
descriptors:
  - {key: user, value: '*-bot-*', rate_limit: {unit: year, requests_per_unit: 0}}
  - {key: user, value: 'guest*', rate_limit: {unit: year, requests_per_unit: 2}}
  - {key: user, rate_limit: {unit: year, requests_per_unit: 1}}
";

const NAMED: &str = "limits:
  login: {by: [ip, account], limit: 2, window: 365d}
  trial: {by: [ip], limit: 0, window: 365d, shadow: true}
";

/// Stands for a byte that is not UTF-8.
const INVALID: u8 = b'~';

/// Whether a call with these entries is admitted.
async fn call(grpc: &mut RawGrpc, domain: &str, entries: &[(&str, &str)]) -> anyhow::Result<bool> {
    let mut message = rls::request(domain, entries).encode_to_vec();
    if let Some(last) = message.last_mut().filter(|byte| **byte == INVALID) {
        *last = 0xff;
    }
    let response = grpc.call(SHOULD_RATE_LIMIT, &message).await?;
    ensure!(response.code == tonic::Code::Ok, "{entries:?}: {response:?}");
    rls::admitted(&RateLimitResponse::decode(&response.body[5..])?)
}

/// `ip` keeps the counters of each caller apart.
async fn expect_counted_or_denied(grpc: &mut RawGrpc, ip: &str) -> anyhow::Result<()> {
    let padding = "x".repeat(9_000);
    let long = |number| format!("{padding}{ip}-{number}{padding}");
    for user in [long(1), long(2), format!("{ip}~")] {
        for expected in [true, false] {
            assert_eq!(call(grpc, "edge", &[("user", &user)]).await?, expected);
        }
    }
    for expected in [true, true, false] {
        let entries = [("account", "ann"), ("limit", "login"), ("ip", ip)];
        assert_eq!(call(grpc, "tollgate", &entries).await?, expected);
    }
    for denied in [
        &[("limit", "login"), ("ip", ip), ("account", "ann")][..],
        &[("limit", "logins"), ("ip", ip), ("account", "bob")],
        &[("limit", "login"), ("ip", ip)],
        &[("ip", ip)],
        &[("a", "b"); 33],
    ] {
        ensure!(!call(grpc, "tollgate", denied).await?, "{denied:?}");
    }
    ensure!(call(grpc, "tollgate", &[("limit", "trial")]).await?);
    ensure!(call(grpc, "edge", &[("unknown", "a")]).await?);
    Ok(())
}

#[tokio::test]
async fn nodes_and_agents_count_or_deny() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(NAMED).limits("edge.yaml", RULES).start().await?;
    let mut grpc = RawGrpc::connect(node.decide_addr()).await?;
    expect_counted_or_denied(&mut grpc, "a").await?;
    // Shortening would hide the part that the first rule looks for.
    let padding = "x".repeat(9_000);
    ensure!(!call(&mut grpc, "edge", &[("user", &format!("{padding}-bot-{padding}"))]).await?);
    let lines = node.wait_events("call_denied", 3).await?;
    ensure!(lines.iter().any(|line| line["reason"] == "unknown_limit"), "{lines:?}");
    for status in [200, 429] {
        let entries = json!([{"key": "user", "value": padding}]);
        let body = json!({"domain": "edge", "descriptors": [{"entries": entries}]});
        let response = http::post(node.http_addr(), "/json", &[], body.to_string()).await?;
        ensure!(response.status == status && response.header("cache-control") == Some("no-store"));
    }

    let token = create_token(&node, "caller --permission agent")?;
    std::fs::write(node.dir().join("token"), &token.text)?;
    let keys = ", token: '${file:token}'";
    let agent = Agent::start(node.dir(), "agent", &[node.decide_addr()], keys, "").await?;
    let mut grpc = RawGrpc::connect(agent.address("decide")?).await?;
    expect_counted_or_denied(&mut grpc, "b").await?;
    token.revoke(&node)?;
    let message = rls::request("edge", &[("unknown", "a")]).encode_to_vec();
    wait::until("a denial", std::time::Duration::from_secs(10), async || {
        match grpc.call(SHOULD_RATE_LIMIT, &message).await {
            Ok(response) if response.is_undecided_denial() => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    let tokens = node.run_json(&["admin", "token", "create", "--name", "a", "--role", "caller"])?;
    ensure!(tokens["expires_at"].is_null(), "{tokens}");
    Ok(())
}

#[tokio::test]
async fn envoy_forwards_no_spoiled_request() -> anyhow::Result<()> {
    let name = "ratelimit::spoiled_calls::envoy_forwards_no_spoiled_request";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let user = [request_header("x-user", "user")];
    let oversized = (0..6).fold(Route::new("/six"), |route, _| route.descriptor(&user));
    let fixture = EnvoyFixture::start(&binary, RULES, |bootstrap| {
        bootstrap.route(oversized).route(Route::new("/").descriptor(&user))
    })
    .await?;
    let guest = format!("guest{}", "x".repeat(50_000));
    for status in [200, 200, 429] {
        fixture.expect("/", &[("x-user", &guest)], status).await?;
    }
    fixture.expect("/six", &[("x-user", &"y".repeat(50_000))], 429).await?;
    fixture.expect_received(2)
}
