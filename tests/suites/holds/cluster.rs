//! Three nodes and two standalone edges: slots and budgets stay exact through faults.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tollgate_core::reservation::HOLD_TERM;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::process::Signal;
use tollgate_tests::wait::{self, Probe};

use super::model::{Model, TOKENS};
use super::{TIMEOUT, open, remaining, send, status, wait_remaining};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

struct Fleet {
    model: Model,
    cluster: Cluster,
    edges: Vec<(StandaloneEdge, TempDir)>,
}

impl Fleet {
    async fn start() -> anyhow::Result<Self> {
        Self::start_with("").await
    }

    async fn start_with(keys: &str) -> anyhow::Result<Self> {
        let model = Model::start().await?;
        let sections = format!(
            "limits:
  calls: {{limit: 100000000, window: 365d}}
  slots: {{concurrent: 8}}
  tokens: {{limit: 500, window: 365d}}
route_defaults: {{auth: none, limits: [calls, slots]}}
routes:
  - {{id: work, match: {{path: /work}}, upstream: {{service: model, timeout: 200ms}}}}
  - {{id: chat, match: {{path: /chat}}, upstream: model, limits: [{{name: tokens, usage: openai_chat, reserve: 100}}]}}
upstreams:
  model: {{endpoints: ['{}', '{}'], circuit_breaker: {{consecutive_failures: 10000, error_percent: 0}}}}
",
            model.address, model.other_address
        );
        let options = ClusterOptions { limits: LIMITS, sections: &sections, ..Default::default() };
        let cluster = Cluster::start_with_options(ClusterOptions { keys, ..options }).await?;
        wait_level(&cluster, NEW).await?;
        let nodes = Vec::from_iter(cluster.nodes().iter().map(|node| node.addresses().decide));
        let all = Vec::from_iter(nodes.iter().map(ToString::to_string)).join("\", \"");
        let mut edges = Vec::new();
        for _ in 0..2 {
            let dir = config_dir_with(nodes[0], &sections)?;
            edit(&dir, &nodes[0].to_string(), &all)?;
            edges.push((StandaloneEdge::start(&dir, &[]).await?, dir));
        }
        Ok(Self { model, cluster, edges })
    }

    fn node(&self) -> SocketAddr {
        self.cluster.nodes()[0].addresses().http
    }

    fn edge(&self, number: usize) -> SocketAddr {
        self.edges[number % 2].0.address
    }

    async fn wait_progress(&self) -> anyhow::Result<()> {
        let before = self.model.seen.lock().requests;
        wait::until("further requests", 3 * TIMEOUT, async || {
            match self.model.seen.lock().requests - before {
                30.. => Probe::Ready(()),
                count => Probe::NotYet(count.to_string()),
            }
        })
        .await
    }
}

fn edit(dir: &TempDir, from: &str, to: &str) -> anyhow::Result<()> {
    let file = dir.path().join("edge.yaml");
    Ok(fs::write(&file, fs::read_to_string(&file)?.replace(from, to))?)
}

/// Sends requests that end in every way, one a second.
async fn call_forever(edge: SocketAddr, number: usize) -> anyhow::Result<()> {
    let mut pace = tokio::time::interval(Duration::from_millis(800 + 2 * number as u64));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The milliseconds after which the client leaves.
    let ends = [
        ("stream", 5_000),
        ("wait", 300),
        ("hang", 5_000),
        ("reset", 5_000),
        ("cut", 5_000),
        ("503", 5_000),
        ("wait", 2),
    ];
    pace.reset();
    for (action, patience) in ends.into_iter().cycle().skip(number) {
        pace.tick().await;
        let mut stream = send(edge, "/work", action).await?;
        drop(timeout(Duration::from_millis(patience), stream.read_to_end(&mut Vec::new())).await);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upstream_never_has_a_ninth_request() -> anyhow::Result<()> {
    let (mut fleet, mut callers) = (Fleet::start().await?, JoinSet::new());
    for number in 0..200 {
        callers.spawn(call_forever(fleet.edge(number), number));
    }
    fleet.wait_progress().await?;
    for (name, (_, dir)) in ["a", "b", "c"].into_iter().zip(fleet.edges.iter().cycle()) {
        fleet.cluster.edit_config(name, "200ms", "250ms")?;
        edit(dir, "200ms", "250ms")?;
        fleet.wait_progress().await?;
    }
    // Each node is killed once, and so is the leader of every group.
    for (name, is_killed) in
        [true, false].into_iter().flat_map(|it| ["a", "b", "c"].map(|name| (name, it)))
    {
        match is_killed {
            true => fleet.cluster.kill(name)?,
            false => fleet.cluster.stop(name).await?,
        }
        fleet.wait_progress().await?;
        fleet.cluster.start_again(name).await?;
        fleet.cluster.wait_healthy().await?;
    }
    ensure!(callers.try_join_next().is_none(), "a caller has failed");
    callers.shutdown().await;
    wait_remaining(fleet.node(), "slots", 8, TIMEOUT).await?;
    let seen = fleet.model.seen.lock();
    ensure!((2..=8).contains(&seen.peak), "{} requests were open at once", seen.peak);
    ensure!((1..seen.requests).contains(&seen.request_ids.len()), "no request was retried");
    Ok(())
}

#[tokio::test]
async fn five_of_fifty_streams_run() -> anyhow::Result<()> {
    let fleet = Fleet::start().await?;
    let (mut streams, mut running) = (Vec::new(), 0);
    for number in 0..50 {
        streams.push(send(fleet.edge(number), "/chat", "wait").await?);
    }
    for stream in &mut streams {
        running += u64::from(status(stream).await? == 200);
    }
    ensure!(running == 5, "{running} streams run");
    fleet.model.finish();
    wait_remaining(fleet.node(), "tokens", 500 - 5 * TOKENS, TIMEOUT).await?;
    ensure!(remaining(fleet.node(), "calls").await? == 100_000_000 - 5);
    wait_remaining(fleet.node(), "slots", 8, TIMEOUT).await
}

#[tokio::test]
async fn only_a_dead_edge_loses_holds() -> anyhow::Result<()> {
    let mut fleet = Fleet::start().await?;
    let (lasting, doomed) =
        (open(fleet.edge(0), "/chat").await?, open(fleet.edge(1), "/chat").await?);
    ensure!([lasting.0, doomed.0] == [200; 2]);
    // This request's end follows the first renewal of the earlier one.
    send(fleet.edge(1), "/chat", "400").await?.read_to_end(&mut Vec::new()).await?;
    wait_remaining(fleet.node(), "tokens", 300, TIMEOUT).await?;
    wait_remaining(fleet.node(), "slots", 6, TIMEOUT).await?;
    fleet.edges[1].0.process.kill()?;
    wait_remaining(fleet.node(), "slots", 7, HOLD_TERM + TIMEOUT).await?;
    fleet.model.finish();
    wait_remaining(fleet.node(), "tokens", 400 - TOKENS, TIMEOUT).await
}

#[tokio::test]
async fn cost_outlasts_an_outage_and_its_edge() -> anyhow::Result<()> {
    let mut fleet = Fleet::start_with("  durability: os\n  data_dir: data\n").await?;
    let (status, mut stream) = open(fleet.edge(0), "/chat").await?;
    ensure!(status == 200);
    ["a", "b", "c"].into_iter().try_for_each(|name| fleet.cluster.kill(name))?;
    fleet.model.finish();
    stream.read_to_end(&mut Vec::new()).await?;
    let (mut edge, dir) = fleet.edges.remove(0);
    edge.process.signal(Signal::Terminate)?;
    edge.process.wait_exit(TIMEOUT).await?;
    fleet.cluster.start_all_again(&["a", "b", "c"]).await?;
    wait_remaining(fleet.node(), "slots", 8, HOLD_TERM + TIMEOUT).await?;
    let _edge = StandaloneEdge::start(&dir, &[]).await?;
    wait_remaining(fleet.node(), "tokens", 500 - TOKENS, TIMEOUT).await
}
