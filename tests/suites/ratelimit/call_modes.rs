//! The `quota_mode` of a call: CHECK before the work and CONSUME after it, in every deployment.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use prost::Message as _;
use serde_json::json;
use tollgate_proto::message;
use tollgate_proto::rls::rate_limit_response::Code;
use tollgate_proto::rls::{QuotaMode, RateLimitRequest, RateLimitResponse};
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::http;
use tollgate_tests::raw_grpc::{RawGrpc, RawResponse, framed};
use tollgate_tests::rls::{self, SHOULD_RATE_LIMIT};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use crate::customers::used;

/// None of these limits has `overdraft`.
const SECTIONS: &str = "limits:
  tokens: {by: [client], limit: 10, window: year, metered: true}
  bucket: {by: [client], limit: 10, window: 365d, algorithm: token_bucket}
  leased: {by: [client], limit: 10, window: 365d, algorithm: fixed_window, mode: leased}
";

const RULES: &str = "
domain: llm
descriptors: [{key: client, rate_limit: {unit: year, requests_per_unit: 10}}]
";

fn request(limit: &str, client: &str, mode: QuotaMode, hits_addend: u32) -> RateLimitRequest {
    let (domain, descriptor) = match limit {
        "rule" => ("llm", rls::descriptor(&[("client", client)])),
        _ => ("tollgate", rls::descriptor(&[("limit", limit), ("client", client)])),
    };
    message!(RateLimitRequest {
        domain: domain.to_owned(),
        descriptors: vec![descriptor],
        hits_addend,
        quota_mode: mode.into(),
    })
}

fn decode(response: &RawResponse) -> anyhow::Result<RateLimitResponse> {
    ensure!(response.code == tonic::Code::Ok, "{response:?}");
    Ok(RateLimitResponse::decode(&response.body[5..])?)
}

/// Spends 12 hits of each limit.
async fn expect_two_steps(address: SocketAddr, client: &str) -> anyhow::Result<()> {
    let mut grpc = RawGrpc::connect(address).await?;
    for limit in ["rule", "tokens", "bucket", "leased"] {
        for (mode, hits, code, remaining) in [
            (QuotaMode::Check, 10, Code::Ok, 10),
            (QuotaMode::Check, 11, Code::OverLimit, 10),
            (QuotaMode::Consume, 6, Code::Ok, 4),
            (QuotaMode::Check, 1, Code::Ok, 4),
            (QuotaMode::Consume, 6, Code::OverLimit, 0),
            (QuotaMode::Check, 1, Code::OverLimit, 0),
        ] {
            let message = request(limit, client, mode, hits).encode_to_vec();
            let response = decode(&grpc.call(SHOULD_RATE_LIMIT, &message).await?)?;
            let found = (response.quota_mode(), response.overall_code());
            ensure!(found == (mode, code), "{limit}, {mode:?} of {hits}: {response:?}");
            ensure!(response.statuses[0].limit_remaining == remaining, "{limit}: {response:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn node_and_agent_bill_only_what_is_consumed() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let mut node = node.sections(SECTIONS).limits("llm.yaml", RULES).start().await?;
    expect_two_steps(node.decide_addr(), "a").await?;
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", SECTIONS).await?;
    expect_two_steps(agent.address("decide")?, "b").await?;
    let billed = |node: &Tollgate| used(&node.run_json(&["usage", "--period", "all"])?);
    ensure!(billed(&node)? == 24);

    // The agent keeps a consumed cost for a bill while its node is away, but not a check.
    node.kill()?;
    let mut grpc = RawGrpc::connect(agent.address("decide")?).await?;
    for (mode, hits) in [(QuotaMode::Check, 100), (QuotaMode::Consume, 1)] {
        grpc.call(SHOULD_RATE_LIMIT, &request("tokens", "b", mode, hits).encode_to_vec()).await?;
    }
    node.start_again().await?;
    wait::until("the kept cost", Duration::from_secs(30), async || match billed(&node) {
        Ok(25) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_checks_and_consumes() -> anyhow::Result<()> {
    let cluster =
        Cluster::start_with("  durability: os\n  data_dir: data\n", RULES, SECTIONS).await?;
    for (node, client) in cluster.nodes().iter().zip(["a", "b", "c"]) {
        expect_two_steps(node.addresses().decide, client).await?;
    }
    Ok(())
}

/// Envoy takes a response without the call's mode for an error, and by default forwards the request.
#[tokio::test]
async fn denials_of_spoiled_calls_repeat_the_mode() -> anyhow::Result<()> {
    let node = Tollgate::builder().limits("llm.yaml", RULES).start().await?;
    let mut grpc = RawGrpc::connect(node.decide_addr()).await?;
    let plain = request("rule", "a", QuotaMode::Check, 1);
    let repeated = |count, client: &str| {
        let descriptors = vec![rls::descriptor(&[("client", client)]); count];
        message!(RateLimitRequest { descriptors, ..plain.clone() })
    };
    let long_state = "x".repeat(20_000);
    for (message, state) in [
        (repeated(101, "a"), "a=b"),
        (repeated(6, &"x".repeat(50_000)), "a=b"),
        (plain.clone(), long_state.as_str()),
    ] {
        let mut call = grpc.open_with(SHOULD_RATE_LIMIT, &[("tracestate", state)])?;
        call.send(framed(&message.encode_to_vec())).await?;
        let response = decode(&call.finish().await?)?;
        ensure!(response.statuses.is_empty() && response.overall_code() == Code::OverLimit);
        ensure!(response.quota_mode() == QuotaMode::Check, "{response:?}");
    }
    let descriptors = vec![json!({"entries": [{"key": "client"}]}); 101];
    let body = json!({"domain": "llm", "descriptors": descriptors, "quotaMode": "CHECK"});
    let response = http::post(node.http_addr(), "/json", &[], body.to_string()).await?;
    ensure!(response.text() == r#"{"overallCode":"OVER_LIMIT","quotaMode":"CHECK"}"#);
    Ok(())
}
