//! A request that was charged, but whose proxy got no decision, is taken off the bill.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::descriptor::{Descriptor, Entry};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_proto::agent::DecideRequest;
use tollgate_proto::agent::agents_client::AgentsClient;
use tollgate_proto::edge::RedeemRequest;
use tollgate_proto::edge::holds_client::HoldsClient;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::http;
use tollgate_tests::slow_link::SlowLink;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::proxies::recipe;
use super::{TIMEOUT, remaining, send, status, wait_remaining};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

/// `seen` keeps its hits, and so shows that a request was charged.
const SECTIONS: &str = "limits:
  bill: {limit: 100, window: never}
  seen: {limit: 100, window: 1d, algorithm: sliding_window}
routes:
  - {id: b, match: {path: /b}, auth: none, limits: [bill], direct_response: {body: ok}}
  - {id: a, auth: none, limits: [seen, bill], direct_response: {body: ok}}
  - {id: proxied, match: {path: /proxied}, auth: none, limits: [seen, bill]}
upstreams:
  unused: {endpoints: ['127.0.0.1:1']}
";

/// Serves one request, and loses the decision of the next, whose client waits or leaves.
async fn expect_void(
    link: &SlowLink,
    proxy: SocketAddr,
    path: &str,
    node: SocketAddr,
    waits: bool,
) -> anyhow::Result<()> {
    let before = remaining(node, "bill").await?;
    ensure!(http::get(proxy, path, &[]).await?.status == 200);
    let seen = remaining(node, "seen").await?;
    link.hold_responses(true);
    let mut client = send(proxy, path, "").await?;
    wait_remaining(node, "seen", seen - 1, TIMEOUT).await?;
    ensure!(!waits || status(&mut client).await? != 200);
    drop(client);
    link.hold_responses(!waits);
    wait_remaining(node, "bill", before - 1, TIMEOUT).await?;
    link.hold_responses(false);
    Ok(())
}

async fn expect_voids(decider: SocketAddr, node: SocketAddr) -> anyhow::Result<()> {
    let link = SlowLink::start(decider, Duration::ZERO).await?;
    let dir = config_dir_with(link.address, SECTIONS)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    expect_void(&link, edge.address, "/", node, true).await?;

    let agent = Agent::start(dir.path(), "x", &[link.address], "", SECTIONS).await?;
    let dir = config_dir_with(agent.address("decide")?, SECTIONS)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    expect_void(&link, edge.address, "/", node, true).await?;

    let Some(binary) = envoy::binary_or_skip("holds::voids")? else { return Ok(()) };
    let upstream = Upstream::start().await?;
    let text =
        recipe(link.address, upstream.address()).replace("key: authorization", "key: unused");
    let envoy =
        Envoy::start_text(&binary, &text.replace("timeout: 20s", "timeout: 3s"), &[]).await?;
    expect_void(&link, envoy.address(), "/proxied", node, true).await?;
    expect_void(&link, envoy.address(), "/proxied", node, false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_refunds_a_lost_decision() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let node = node.sections(SECTIONS).start().await?;
    expect_voids(node.decide_addr(), node.http_addr()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_refunds_a_lost_decision() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_options(ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: LIMITS,
        sections: SECTIONS,
        listeners: "  edge: {address: '127.0.0.1:0'}\n",
        decide_keys: ", permissions: [agent]",
        ..ClusterOptions::default()
    })
    .await?;
    wait_level(&cluster, NEW).await?;
    let member = cluster.node("a")?;
    let (edge, node) = (member.edge_addr()?, member.addresses().http);
    expect_voids(member.addresses().decide, node).await?;

    let before = remaining(node, "bill").await?;
    ["b", "c"].iter().try_for_each(|name| cluster.node(name)?.pause())?;
    ensure!(http::get(edge, "/b", &[]).await?.status == 503);
    ["b", "c"].iter().try_for_each(|name| cluster.node(name)?.resume())?;
    wait_remaining(node, "bill", before, TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envoy_repeats_a_void_until_the_ledger_has_it() -> anyhow::Result<()> {
    let Some(binary) = envoy::binary_or_skip("holds::voids")? else { return Ok(()) };
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let node = node.sections(SECTIONS).start().await?;
    let (dir, upstream) = (tempfile::tempdir()?, Upstream::start().await?);
    let link = SlowLink::start(node.decide_addr(), Duration::ZERO).await?;
    let agent = Agent::start(dir.path(), "x", &[link.address], "", SECTIONS).await?;
    let text = recipe(agent.address("decide")?, upstream.address());
    let envoy =
        Envoy::start_text(&binary, &text.replace("key: authorization", "key: unused"), &[]).await?;
    ensure!(envoy.get("/proxied", &[]).await?.status == 200);
    link.hold_responses(true);
    ensure!(envoy.get("/proxied", &[]).await?.status == 503);
    wait::until("a retry", TIMEOUT, async || {
        match envoy.counter("cluster.tollgate-voids.upstream_rq_retry").await {
            Ok(1..) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    link.hold_responses(false);
    wait_remaining(node.http_addr(), "bill", 99, TIMEOUT).await
}

#[tokio::test]
async fn restored_node_refunds_once() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let mut node = node.sections(SECTIONS).start().await?;
    let entries = &[Entry { key: NAMED_KEY, value: "bill" }];
    let id = |sequence| BillId { sender: 1, sequence };
    let charge = |hits: u32| DecideRequest {
        domain: NAMED_DOMAIN.into(),
        descriptors: vec![(&Descriptor { entries, limit_override: None, charge: None }).into()],
        hits_addend: hits,
        wants_receipt: true,
        bill: Some(BillTag::new(BillKind::Numbered, id(hits.into())).into()),
        ..DecideRequest::default()
    };
    let mut agent = AgentsClient::new(node.channel().await?);
    agent.decide(charge(20)).await?;
    agent.decide(charge(5)).await?;
    let receipt = agent.decide(charge(1)).await?.into_inner().receipt.unwrap_or_default();
    let redeem = RedeemRequest { receipt, ..RedeemRequest::default() };
    let void = RedeemRequest { bills: vec![id(5).into()], ..RedeemRequest::default() };
    HoldsClient::new(node.channel().await?).redeem(redeem.clone()).await?;
    let both = RedeemRequest { bills: void.bills.clone(), ..redeem.clone() };
    ensure!(HoldsClient::new(node.channel().await?).redeem(both).await.is_err());
    let [file, moved] = ["backup", "moved"].map(|name| node.dir().join(name));
    node.run_json(&["backup", &file.display().to_string()])?;
    node.kill()?;
    std::fs::rename(node.dir().join("data"), &moved)?;
    for source in [file, moved] {
        node.start_recovered(&[source]).await?;
        ensure!(remaining(node.http_addr(), "bill").await? == 75);
        for request in [&redeem, &void] {
            HoldsClient::new(node.channel().await?).redeem(request.clone()).await?;
        }
        ensure!(remaining(node.http_addr(), "bill").await? == 80);
        node.kill()?;
    }
    Ok(())
}

const CREDITS: &str = "limits: {credits: {by: [client], limit: 100, window: never}}";

/// Spends acme's credits, and returns the request that refunds them.
async fn spend_credits(node: &Tollgate, hits: u32) -> anyhow::Result<RedeemRequest> {
    let entries =
        &[Entry { key: NAMED_KEY, value: "credits" }, Entry { key: "client", value: "acme" }];
    let charge = DecideRequest {
        domain: NAMED_DOMAIN.into(),
        descriptors: vec![(&Descriptor { entries, limit_override: None, charge: None }).into()],
        hits_addend: hits,
        wants_receipt: true,
        ..DecideRequest::default()
    };
    let decided = AgentsClient::new(node.channel().await?).decide(charge).await?.into_inner();
    Ok(RedeemRequest { receipt: decided.receipt.unwrap_or_default(), ..RedeemRequest::default() })
}

fn run_line(node: &Tollgate, line: &str) -> anyhow::Result<serde_json::Value> {
    node.run_json(&Vec::from_iter(line.split(' ')))
}

#[tokio::test]
async fn refund_returns_top_ups_after_a_reset() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let mut node = node.sections(CREDITS).start().await?;
    run_line(&node, "credits add credits 500 --client acme --id payment")?;
    let redeem = spend_credits(&node, 130).await?;
    run_line(&node, "counters reset credits client=acme --yes")?;
    node.kill()?;
    node.start_again().await?;
    ensure!(run_line(&node, "usage --balances")?["balances"][0]["balance"] == 570);
    HoldsClient::new(node.channel().await?).redeem(redeem).await?;
    let export = run_line(&node, "usage --balances")?;
    let credits = &export["balances"][0];
    ensure!(credits["balance"] == 600 && credits["bought"] == 500, "{export}");
    Ok(())
}

#[tokio::test]
async fn refund_leaves_the_hits_after_a_reset() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let mut node = node.sections(CREDITS).start().await?;
    let redeem = spend_credits(&node, 5).await?;
    run_line(&node, "counters reset credits client=acme --yes")?;
    node.kill()?;
    node.start_again().await?;
    spend_credits(&node, 4).await?;
    HoldsClient::new(node.channel().await?).redeem(redeem).await?;
    let export = run_line(&node, "usage --balances")?;
    ensure!(export["balances"][0]["balance"] == 96, "{export}");
    Ok(())
}
