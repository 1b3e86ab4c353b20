//! `wait`: edges queue requests in one order across a cluster.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::standalone::{StandaloneEdge, config_dir_with};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

const TIMEOUT: Duration = Duration::from_secs(20);

fn sections(limit: &str, upstream: &Upstream) -> String {
    format!(
        "limits: {{partner: {limit}}}
routes: [{{id: all, auth: none, limits: [partner], upstream: there}}]
upstreams:
  there: {{endpoints: ['{}']}}
",
        upstream.address()
    )
}

/// A slow machine only delays arrivals, so the bound since the start holds on any machine.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upstream_gets_at_most_rate_and_burst() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = sections("{rate: 10/s, burst: 2, wait: 2s}", &upstream);
    let listeners = "  edge: {address: '127.0.0.1:0'}\n";
    let options = ClusterOptions { limits: LIMITS, sections: &sections, ..Default::default() };
    let cluster = Cluster::start_with_options(ClusterOptions { listeners, ..options }).await?;
    wait_level(&cluster, NEW).await?;
    let dir = config_dir_with(cluster.nodes()[0].addresses().decide, &sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let mut edges = vec![standalone.address];
    for node in cluster.nodes() {
        edges.push(node.edge_addr()?);
    }
    let (clock, mut clients) = (SystemClock::start(), JoinSet::new());
    for edge in edges.into_iter().cycle().take(60) {
        clients.spawn(http::get(edge, "/", &[]));
    }
    let mut allowed = 0;
    while let Some(response) = clients.join_next().await {
        let (response, arrived) = (response??, upstream.received());
        ensure!([200, 429].contains(&response.status.as_u16()), "{response:?}");
        allowed += u64::from(response.status == 200);
        let elapsed = Duration::from_nanos(clock.monotonic().as_nanos());
        ensure!(u128::from(arrived) <= 2 + elapsed.as_millis() / 100, "{arrived} in {elapsed:?}");
    }
    ensure!(allowed >= 22 && allowed == upstream.received(), "{allowed} were allowed");
    Ok(())
}

/// Waits until a further request would not be queued.
async fn wait_full(node: &Tollgate) -> anyhow::Result<()> {
    wait::until("a full queue", TIMEOUT, async || {
        match node.run_json(&["explain", "--url", "http://shop/"]) {
            Ok(explained) if explained["delay_seconds"].is_null() => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test]
async fn queued_bodies_arrive_whole() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let limit = "{rate: 5/s, burst: 1, wait: 5s}";
    let node = Tollgate::builder().sections(&sections(limit, &upstream)).edge("").start().await?;
    for length in [0, 10, 200_000, 1 << 20, 3 << 20] {
        let body: Vec<_> = (0..=250).cycle().take(length).collect();
        ensure!(http::post(node.edge_addr()?, "/", &[], body.clone()).await?.status == 200);
        ensure!(upstream.take_last_with_body()?.1 == body, "{length} bytes");
    }
    Ok(())
}

#[tokio::test]
async fn shutdown_responds_to_waiting_requests() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections("{rate: 1/min, wait: 1m}", &upstream));
    let mut node = node.edge("").start().await?;
    let edge = node.edge_addr()?;
    ensure!(http::get(edge, "/", &[]).await?.status == 200);
    let waiting = tokio::spawn(http::get(edge, "/", &[]));
    wait_full(&node).await?;
    node.stop().await?;
    let response = waiting.await??;
    ensure!(response.status == 503 && response.header("retry-after").is_some(), "{response:?}");
    Ok(())
}

#[tokio::test]
async fn client_that_leaves_is_dropped() -> anyhow::Result<()> {
    // More than the edge reads together with the head.
    let data = "x".repeat(100_000);
    leave_queue(&format!("content-length: 100000\r\n\r\n{data}"), 499).await?;
    leave_queue("\r\n\r\n", 499).await?;
    leave_queue("content-length: 1\r\n\r\nxGET / HTTP/1.1\r\nhost: shop\r\n\r\n", 499).await?;
    // A body that ends early is invalid.
    leave_queue(&format!("content-length: 2000000\r\n\r\n{data}"), 400).await?;
    leave_queue(&format!("transfer-encoding: chunked\r\n\r\n186a0\r\n{data}\r\n0\r\n\r\n"), 499)
        .await
}

/// Queues a request whose head ends with `rest`, and disconnects.
async fn leave_queue(rest: &str, status: u16) -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder().sections(&sections("{rate: 1/min, wait: 1m}", &upstream));
    let node = node.edge("access_log: access.log").start().await?;
    let edge = node.edge_addr()?;
    ensure!(http::get(edge, "/", &[]).await?.status == 200);
    let mut waiting = TcpStream::connect(edge).await?;
    waiting.write_all(format!("POST /waits HTTP/1.1\r\nhost: shop\r\n{rest}").as_bytes()).await?;
    wait_full(&node).await?;
    ensure!(http::get(edge, "/", &[]).await?.status == 429);
    drop(waiting);
    let line = wait::until("its line in the access log", TIMEOUT, async || {
        let log = fs::read_to_string(node.dir().join("access.log")).unwrap_or_default();
        let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let line = lines.find(|line| line["path"] == "/waits");
        line.map_or(Probe::NotYet(log), Probe::Ready)
    });
    let line = line.await?;
    ensure!(line["status"] == status && line["queued_ms"].as_f64() <= Some(60_000.0), "{line}");
    ensure!(upstream.received() == 1);
    Ok(())
}

#[tokio::test]
async fn decision_api_returns_the_delay_on_request() -> anyhow::Result<()> {
    let sections = "limits: {partner: {rate: 1/min, wait: 1m}}";
    let node = Tollgate::builder().sections(sections).start().await?;
    let check = async |max_wait: u64| {
        let body = json!({"subject": {"limit": {"name": "partner"}}, "max_wait_seconds": max_wait});
        let response = http::post(node.http_addr(), "/v1/check", &[], body.to_string()).await?;
        anyhow::Ok((response.status.as_u16(), serde_json::from_slice::<Value>(&response.body)?))
    };
    ensure!(check(0).await?.0 == 200);
    ensure!(check(0).await?.0 == 429 && check(1).await?.0 == 429);
    let (status, queued) = check(600).await?;
    let delay = queued["delay_seconds"].as_f64().with_context(|| queued.to_string())?;
    ensure!(status == 200 && delay > 0.0 && delay <= 60.0, "{queued}");
    // The limit's own `wait` is the bound.
    ensure!(check(600).await?.0 == 429);
    Ok(())
}
