//! Slots and responses through restarts of Envoy and of the nodes.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use tokio::io::AsyncReadExt as _;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tollgate_core::reservation::HOLD_TERM;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::process::Signal;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::super::model::{DONE, Model, TOKENS};
use super::super::{TIMEOUT, open, read_until, remaining, send, status, wait_remaining};
use super::{DUPLEX, Recipe, lacks_envoy};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "limits:
  slots: {concurrent: 8}
  tokens: {limit: 100000000, window: year}
route_defaults: {auth: none}
routes:
  - {id: work, match: {path: /work}, limits: [slots]}
  - {id: chat, match: {path: /chat}, limits: [slots, {name: tokens, usage: openai_chat, reserve: 100}]}
";

/// Sends requests that end in every way, about one a second, to whichever Envoy runs.
async fn call_forever(proxy: watch::Receiver<SocketAddr>, number: usize) {
    let mut pace = tokio::time::interval(Duration::from_millis(800 + 2 * number as u64));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The milliseconds after which the client leaves.
    let ends =
        [("stream", 900), ("wait", 300), ("hang", 200), ("reset", 900), ("cut", 900), ("wait", 2)];
    pace.reset();
    for (action, patience) in ends.into_iter().cycle().skip(number) {
        pace.tick().await;
        let address = *proxy.borrow();
        let Ok(mut stream) = send(address, ["/work", "/chat"][number / 6 % 2], action).await else {
            continue;
        };
        drop(timeout(Duration::from_millis(patience), stream.read_to_end(&mut Vec::new())).await);
    }
}

async fn wait_progress(model: &Model) -> anyhow::Result<()> {
    let before = model.seen.lock().requests;
    wait_requests(model, before + 20).await
}

pub(super) async fn wait_requests(model: &Model, total: usize) -> anyhow::Result<()> {
    wait::until("further requests", 3 * TIMEOUT, async || match model.seen.lock().requests {
        count if count >= total => Probe::Ready(()),
        count => Probe::NotYet(count.to_string()),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upstream_never_has_a_ninth_request() -> anyhow::Result<()> {
    if lacks_envoy("faults::upstream_never_has_a_ninth_request")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let keys = "  data_dir: data\n  durability: os\n";
    let options = ClusterOptions { limits: LIMITS, sections: SECTIONS, ..Default::default() };
    let options = ClusterOptions { keys, ..options };
    let mut cluster = Cluster::start_with_options(options).await?;
    wait_level(&cluster, NEW).await?;
    let nodes = Vec::from_iter(cluster.nodes().iter().map(|node| node.addresses().decide));
    let recipe = Recipe::new(&nodes, model.address)?;
    let mut envoy = recipe.start().await?;
    let (proxy, mut callers) = (watch::Sender::new(envoy.address()), JoinSet::new());
    for number in 0..200 {
        callers.spawn(call_forever(proxy.subscribe(), number));
    }
    // Each node is killed once, and so is the leader of every group.
    for name in NAMES {
        wait_progress(&model).await?;
        envoy = recipe.start().await?;
        proxy.send_replace(envoy.address());
        wait_progress(&model).await?;
        cluster.kill(name)?;
        wait_progress(&model).await?;
        cluster.start_again(name).await?;
        cluster.wait_healthy().await?;
    }
    callers.shutdown().await;
    // The slots of a killed node's requests expire.
    wait_remaining(cluster.nodes()[0].addresses().http, "slots", 8, HOLD_TERM + TIMEOUT).await?;
    let peak = model.seen.lock().peak;
    ensure!((2..=8).contains(&peak), "{peak} requests were open at once");
    Ok(())
}

/// Stops a node under an open stream, which the model finishes or not. Returns the response, and
/// the tokens that it was charged.
async fn restart_under_stream(mode: &str, finishes: bool) -> anyhow::Result<(String, u64)> {
    let model = Model::start().await?;
    let settings = format!("data_dir: data, drain_timeout: {}", if finishes { "1m" } else { "1s" });
    let mut node = Tollgate::builder().node(&settings).sections(SECTIONS).start().await?;
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    if mode == DUPLEX {
        recipe = recipe.with_modes(DUPLEX, DUPLEX);
    }
    // An error alone would not end this Envoy's request.
    recipe.filter()["failure_mode_allow"] = true.into();
    let envoy = recipe.start().await?;
    let before = remaining(node.http_addr(), "tokens").await?;
    let (status, mut stream) = open(envoy.address(), "/chat").await?;
    ensure!(status == 200);
    read_until(&mut stream, Some("delta")).await?;
    node.process().signal(Signal::Terminate)?;
    node.wait_events("closing", 1).await?;
    if finishes {
        model.finish();
    }
    let mut response = String::new();
    drop(timeout(TIMEOUT, stream.read_to_string(&mut response)).await?);
    node.wait_clean_exit().await?;
    ensure!(node.log().iter().all(|line| line["event"] != "drain_cut_off"));
    node.start_again().await?;
    ensure!(remaining(node.http_addr(), "slots").await? == 8);
    Ok((response, before - remaining(node.http_addr(), "tokens").await?))
}

#[tokio::test]
async fn request_that_is_cut_before_its_response_is_free() -> anyhow::Result<()> {
    if lacks_envoy("faults::request_that_is_cut_before_its_response_is_free")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let sections = SECTIONS.replace("usage: openai_chat", "cost: 'response.status < 400 ? 9 : 0'");
    let node = Tollgate::builder().node("data_dir: data, drain_timeout: 0s").sections(&sections);
    let mut node = node.start().await?;
    let envoy = Recipe::new(&[node.decide_addr()], model.address)?.start().await?;
    let before = remaining(node.http_addr(), "tokens").await?;
    let mut stream = send(envoy.address(), "/chat", "hang").await?;
    wait_requests(&model, 1).await?;
    node.process().signal(Signal::Terminate)?;
    ensure!(status(&mut stream).await? == 503);
    node.wait_clean_exit().await?;
    node.start_again().await?;
    ensure!(remaining(node.http_addr(), "tokens").await? == before);
    Ok(())
}

#[tokio::test]
async fn killed_node_bills_only_forwarded_calls() -> anyhow::Result<()> {
    if lacks_envoy("faults::killed_node_bills_only_forwarded_calls")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let sections = "limits:
  pace: {rate: 1/min, burst: 1, algorithm: token_bucket, wait: 1m}
  calls: {limit: 100, window: year, metered: true}
  tokens: {limit: 1000, window: year, metered: true}
routes: [{id: chat, auth: none, limits: [pace, calls, {name: tokens, usage: openai_chat, reserve: 100}]}]";
    let mut node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    let envoy = Recipe::new(&[node.decide_addr()], model.address)?.start().await?;
    let mut sent = send(envoy.address(), "/", "hang").await?;
    wait_requests(&model, 1).await?;
    let mut queued = send(envoy.address(), "/", "json").await?;
    wait_remaining(node.http_addr(), "calls", 98, TIMEOUT).await?;
    node.kill()?;
    ensure!(status(&mut sent).await? == 503 && status(&mut queued).await? == 503);
    node.start_again().await?;
    wait_remaining(node.http_addr(), "calls", 99, TIMEOUT).await?;
    wait_remaining(node.http_addr(), "tokens", 1000, TIMEOUT).await
}

#[tokio::test]
async fn restart_cuts_only_longer_streams() -> anyhow::Result<()> {
    if lacks_envoy("faults::restart_cuts_only_longer_streams")? {
        return Ok(());
    }
    for mode in ["STREAMED", DUPLEX] {
        let (response, charged) = restart_under_stream(mode, true).await?;
        ensure!(response.contains(DONE) && response.ends_with("0\r\n\r\n"), "{mode}: {response}");
        ensure!(charged == TOKENS, "{mode}: {charged}");
        let (response, charged) = restart_under_stream(mode, false).await?;
        ensure!(!response.ends_with("0\r\n\r\n") && charged == 1, "{mode}: {charged} {response}");
    }
    Ok(())
}
