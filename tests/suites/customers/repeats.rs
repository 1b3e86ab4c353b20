//! A late cost or a retry is billed once, whatever happens between its attempts.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::http::post;
use tollgate_tests::rls::{self, RateLimitServiceClient};
use tollgate_tests::slow_link::SlowLink;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tonic::transport::Endpoint;

use super::{TIMEOUT, check, used, words};
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "limits:
  tokens: {by: [client], limit: 1000, window: year, metered: true, overdraft: true}
";

/// Sends a cost as Envoy does, and returns whether it got a verdict.
async fn report(address: SocketAddr, hits: u32) -> anyhow::Result<bool> {
    let channel = Endpoint::try_from(format!("http://{address}"))?.connect().await?;
    let mut message = rls::request("tollgate", &[("limit", "tokens"), ("client", "acme")]);
    message.hits_addend = hits;
    let mut request = tonic::Request::new(message);
    request.set_timeout(Duration::from_millis(500));
    Ok(RateLimitServiceClient::new(channel).should_rate_limit(request).await.is_ok())
}

async fn wait_used(
    export: impl Fn(&[&str]) -> anyhow::Result<Value>,
    expected: u64,
) -> anyhow::Result<()> {
    wait::until("the whole bill", TIMEOUT, async || {
        match export(&words("usage --period all")).and_then(|it| used(&it)) {
            Ok(found) if found == expected => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_keeps_late_costs_while_its_node_is_away() -> anyhow::Result<()> {
    // An agent need not have the limits in its own file.
    for sections in [SECTIONS, ""] {
        let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
        let mut node = node.sections(SECTIONS).start().await?;
        let link = SlowLink::start(node.decide_addr(), Duration::ZERO).await?;
        let agent = Agent::start(node.dir(), "x", &[link.address], "", sections).await?;
        let address = agent.address("decide")?;
        report(address, 600).await?;
        wait_used(|line| node.run_json(line), 600).await?;

        // The node records this debt, but the agent never hears of that.
        link.hold_responses(true);
        ensure!(!report(address, 700).await?);
        wait_used(|line| node.run_json(line), 1_300).await?;
        node.kill()?;
        link.hold_responses(false);
        ensure!(!report(address, 5).await?);

        // The costs are repeated together, so the last one shows that all have arrived.
        node.start_again().await?;
        wait_used(|line| node.run_json(line), 1_305).await?;
    }
    Ok(())
}

/// Waits until a backlog in `dir` has a page.
async fn wait_saved(dir: &Path) -> anyhow::Result<()> {
    wait::until("a saved backlog", TIMEOUT, async || {
        let mut entries = dir.read_dir().into_iter().flatten().flatten();
        if entries.any(|it| it.path().join("0").is_file()) {
            return Probe::Ready(());
        }
        Probe::NotYet(format!("none in {}", dir.display()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_agent_loses_no_late_cost() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let mut node = node.sections(SECTIONS).start().await?;
    let mut agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", SECTIONS).await?;
    node.kill()?;
    ensure!(!report(agent.address("decide")?, 600).await?);
    wait_saved(&node.dir().join("x.state")).await?;
    agent.process.kill()?;
    node.start_again().await?;
    agent.restart().await?;
    wait_used(|line| node.run_json(line), 600).await?;
    let metrics = String::from_utf8(node.admin_get("/metrics").await?.body.to_vec())?;
    ensure!(metrics.lines().any(|it| it.contains("tokens") && it.ends_with(" 600")), "{metrics}");
    Ok(())
}

#[tokio::test]
async fn late_cost_waits_for_room_in_the_store() -> anyhow::Result<()> {
    let sections = |max| format!("{SECTIONS}counter_store: {{max_durable_counters: {max}}}");
    let node = Tollgate::builder().node("data_dir: data");
    let mut node = node.sections(&sections(2)).start().await?;
    for client in ["a", "b"] {
        ensure!(check(node.http_addr(), ["tokens", client], 1).await? == 200);
    }
    node.wait_events("durable_counters_full", 1).await?;
    report(node.decide_addr(), 600).await?;
    wait_saved(&node.dir().join("data")).await?;
    node.kill()?;
    node.set_sections(&sections(3));
    node.start_again().await?;
    wait_used(|line| node.run_json(line), 602).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_keeps_late_costs_without_a_quorum() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with("  data_dir: data\n", "domain: none", SECTIONS).await?;
    wait_level(&cluster, NEW).await?;
    let address = cluster.node("a")?.addresses().decide;
    for name in ["b", "c"] {
        cluster.kill(name)?;
    }
    for hits in [600, 700, 5] {
        ensure!(!report(address, hits).await?);
    }
    cluster.start_all_again(&["b", "c"]).await?;
    wait_used(|line| cluster.run_json("a", line), 1_305).await
}

/// The verdict on an attempt whose request has this ID in a header.
async fn authorize(
    http: SocketAddr,
    sequence: u64,
    id: &str,
    is_retry: bool,
) -> anyhow::Result<Value> {
    let attempt = json!({"session": "0123456789abcdef", "sequence": sequence, "oldest": 1, "is_retry": is_retry});
    let headers = json!({"x-request-id": id});
    let call = json!({"route": "api", "ip": "192.0.2.1", "headers": headers, "attempt": attempt});
    let response = post(http, "/v1/authorize", &[], call.to_string()).await?;
    let mut body: Value = serde_json::from_slice(&response.body)?;
    Ok(body["verdict"].take())
}

#[tokio::test]
async fn retry_that_differs_or_follows_a_restart_is_billed_once() -> anyhow::Result<()> {
    let sections = "limits: {calls: {by: [], limit: 2, window: year, metered: true}}
routes: [{id: api, auth: none, limits: [calls]}]";
    let node = Tollgate::builder().node("data_dir: data").http("permissions: [authorize]");
    let mut node = node.sections(sections).start().await?;
    let http = node.http_addr();
    ensure!(authorize(http, 1, "first", false).await? == "allowed");
    ensure!(authorize(http, 1, "second", true).await? == "allowed");
    ensure!(authorize(http, 1, "overtaken", false).await? == "unavailable");
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 1);

    // This call takes the last hit, so only its own bill makes room for its retries.
    ensure!(authorize(http, 2, "first", false).await? == "allowed");
    node.restart().await?;
    ensure!(authorize(http, 2, "first", true).await? == "allowed");
    node.kill()?;
    node.start_again().await?;
    ensure!(authorize(http, 2, "first", false).await? == "allowed");
    ensure!(authorize(http, 3, "never arrived before", true).await? == "denied");
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 2);
    Ok(())
}
