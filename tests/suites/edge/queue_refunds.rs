//! A request that leaves the queue is taken off the bill, once.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tollgate_core::command::DecisionTag;
use tollgate_core::descriptor::{Descriptor, Entry};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_proto::agent::DecideRequest;
use tollgate_proto::agent::agents_client::AgentsClient;
use tollgate_proto::edge::RedeemRequest;
use tollgate_proto::edge::holds_client::HoldsClient;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tonic::transport::Endpoint;

use super::standalone::{StandaloneEdge, config_dir_with};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

const TIMEOUT: Duration = Duration::from_secs(40);

const SECTIONS: &str = "providers: {keys: {api_key: {}}}
limits:
  bill: {by: [client], limit: 100, window: never, metered: true}
  pace: {by: [client], rate: 1/15s, burst: 1, wait: 1m}
  brief: {by: [client], rate: 1/3s, burst: 1, wait: 1m}
  slots: {by: [client], concurrent: 9}
routes:
  - {id: held, match: {path: /held}, auth: keys, limits: [slots, pace, bill], direct_response: {body: ok}}
  - {id: plain, auth: keys, limits: [pace, bill], direct_response: {body: ok}}
upstreams:
  unused: {endpoints: ['127.0.0.1:1']}
";

type Run<'a> = &'a dyn Fn(&[&str]) -> anyhow::Result<Value>;

async fn wait_billed(run: Run<'_>, client: &str, expected: u64) -> anyhow::Result<()> {
    wait::until(&format!("{expected} hits of {client}"), TIMEOUT, async || {
        match run(&["usage", "--period", "all", "--client", client]) {
            Ok(usage) if usage["totals"][0]["used"] == expected => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

async fn expect_refunds(run: Run<'_>, edge: SocketAddr, node: SocketAddr) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let agent = Agent::start(dir.path(), "x", &[node], "", SECTIONS).await?;
    let dirs =
        [config_dir_with(node, SECTIONS)?, config_dir_with(agent.address("decide")?, SECTIONS)?];
    let of_node = StandaloneEdge::start(&dirs[0], &[]).await?;
    let of_agent = StandaloneEdge::start(&dirs[1], &[]).await?;
    let mut requests = Vec::new();
    let mut totals = Vec::new();
    for edge in [edge, of_node.address, of_agent.address] {
        for (fate, path) in [("served", "/"), ("left", "/held"), ("blocked", "/")] {
            let client = format!("{fate}-{}", edge.port());
            let created = run(&["keys", "create", "--client", &client])?;
            let key = created["key"].as_str().context("no key")?;
            ensure!(http::get(edge, path, &[("x-api-key", key)]).await?.status == 200);
            let mut stream = TcpStream::connect(edge).await?;
            let request = format!("GET {path} HTTP/1.1\r\nhost: a\r\nx-api-key: {key}\r\n\r\n");
            stream.write_all(request.as_bytes()).await?;
            wait_billed(run, &client, 2).await?;
            if fate == "blocked" {
                run(&["blocks", "create", "--reason=x", "--client", &client])?;
            }
            requests.extend((fate != "left").then_some(stream));
            totals.push((client, if fate == "served" { 2 } else { 1 }));
        }
    }
    for (client, expected) in &totals {
        wait_billed(run, client, *expected).await?;
    }
    Ok(())
}

/// Redeems one receipt at all nodes, twice.
async fn expect_one_use(run: Run<'_>, nodes: &[SocketAddr]) -> anyhow::Result<()> {
    let mut channels = Vec::new();
    for node in nodes {
        channels.push(Endpoint::try_from(format!("http://{node}"))?.connect().await?);
    }
    let descriptor = |value| {
        let entries = &[Entry { key: NAMED_KEY, value }, Entry { key: "client", value: "acme" }];
        (&Descriptor { entries, limit_override: None, charge: None }).into()
    };
    let tag = |sequence| Some(DecisionTag { session: 1, sequence, ..Default::default() }.into());
    let request = DecideRequest {
        domain: NAMED_DOMAIN.into(),
        descriptors: vec![descriptor("brief"), descriptor("bill")],
        hits_addend: 1,
        timeout: 10_000_000_000,
        max_wait: u64::MAX,
        is_route: true,
        decision: tag(1),
        ..DecideRequest::default()
    };
    let mut agent = AgentsClient::new(channels[0].clone());
    ensure!(agent.decide(request.clone()).await?.get_ref().receipt.is_none());
    let request = DecideRequest { wants_receipt: true, decision: tag(2), ..request };
    let receipt = agent.decide(request).await?.into_inner().receipt.context("no receipt")?;
    let forged = format!("AAAA{}", &receipt[4..]);
    for (text, expected) in [(&receipt, true), (&forged, false), (&receipt, true)] {
        for channel in &channels {
            wait::until(&format!("refunded: {expected}"), TIMEOUT, async || {
                let request = RedeemRequest { receipt: text.clone(), ..RedeemRequest::default() };
                match HoldsClient::new(channel.clone()).redeem(request).await {
                    Ok(response) if response.get_ref().refunded == expected => Probe::Ready(()),
                    other if *text == forged => Probe::Never(format!("{other:?}")),
                    other => Probe::NotYet(format!("{other:?}")),
                }
            })
            .await?;
        }
    }
    wait_billed(run, "acme", 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_refunds_once() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let mut node = node.edge("").sections(SECTIONS).start().await?;
    let run: Run<'_> = &|command| node.run_json(command);
    expect_refunds(run, node.edge_addr()?, node.decide_addr()).await?;
    expect_one_use(run, &[node.decide_addr()]).await?;
    node.kill()?;
    node.start_again().await?;
    wait_billed(&|command| node.run_json(command), "acme", 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_refunds_once() -> anyhow::Result<()> {
    let cluster = Cluster::start_with_options(ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: LIMITS,
        sections: SECTIONS,
        listeners: "  edge: {address: '127.0.0.1:0'}\n",
        decide_keys: ", permissions: [agent]",
        ..ClusterOptions::default()
    })
    .await?;
    wait_level(&cluster, NEW).await?;
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.addresses().decide).collect();
    let run: Run<'_> = &|command| cluster.nodes()[0].run_json(command);
    expect_refunds(run, cluster.nodes()[0].edge_addr()?, nodes[0]).await?;
    expect_one_use(run, &nodes).await
}
