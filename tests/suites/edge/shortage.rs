//! The edge's answer when a resource is short: 503 for the largest user, and no blame for an endpoint.

use std::net::Ipv4Addr;
use std::time::Duration;

use ::http::Method;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use tokio::task::JoinSet;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::raw_h2::{self, Kind, RawH2};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Gives the buffers 16 MiB, and the edge 512 connections.
const MEMORY_BYTES: u64 = 64 << 20;

async fn start(upstream: &Upstream, settings: &str) -> anyhow::Result<Tollgate> {
    let sections = format!(
        "upstreams: {{api: {{endpoints: ['{}'], {settings}}}}}
routes:
  - {{id: own, match: {{path: /own}}, auth: none, direct_response: {{}}}}
  - {{id: api, auth: none, upstream: api}}",
        upstream.address()
    );
    Tollgate::builder().workers(1).edge("").memory(MEMORY_BYTES).sections(&sections).start().await
}

fn is_overflow(response: &HttpResponse) -> bool {
    response.status == 503
        && response.text().contains("overflow")
        && response.header("retry-after") == Some("1")
}

#[tokio::test]
async fn one_caller_gets_seven_eighths_of_max_requests() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = start(&upstream, "max_requests: 16").await?;
    let edge = node.edge_addr()?;
    let get = |from: u8| async move {
        let stream = http::connect_from(Ipv4Addr::new(127, 0, 0, from), edge).await?;
        http::send_over(stream, edge, Method::GET, "/", &[], Bytes::new()).await
    };
    let wait_for_held = async |count| {
        wait::until("held requests", TIMEOUT, async || match upstream.in_flight() {
            held if held == count => Probe::Ready(()),
            held => Probe::NotYet(held.to_string()),
        })
        .await
    };
    upstream.hold(true);
    let mut held = JoinSet::new();
    for _ in 0..14 {
        held.spawn(get(9));
    }
    wait_for_held(14).await?;
    let refused = get(9).await?;
    ensure!(is_overflow(&refused), "{refused:?}");
    held.spawn(get(10));
    wait_for_held(15).await?;
    upstream.hold(false);
    for response in held.join_all().await {
        assert_eq!(response?.status, 200);
    }
    Ok(())
}

#[tokio::test]
async fn unfinished_heads_count_against_their_address() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = start(&upstream, "").await?;
    let mut connections = Vec::new();
    for _ in 0..100 {
        let mut connection = RawH2::connect(node.edge_addr()?, &[]).await?;
        let start = raw_h2::frame(Kind::Headers, 0, 1, &raw_h2::field(":method", "GET"));
        ensure!(connection.send(&start).await);
        connections.push(connection);
    }
    // Each counts 192 KiB, of the 14 MiB that one address gets.
    wait::until("closed connections", TIMEOUT, async || {
        match connections.iter().filter(|it| !it.is_closed()).count() {
            74 => Probe::Ready(()),
            open => Probe::NotYet(format!("{open} are open")),
        }
    })
    .await
}

#[tokio::test]
async fn long_heads_count_against_their_caller() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = start(&upstream, "").await?;
    let edge = node.edge_addr()?;
    upstream.hold(true);
    let mut requests = JoinSet::new();
    // Each counts 96 KiB, so 149 fit.
    for _ in 0..150 {
        requests.spawn(async move { http::get(edge, "/", &[("x", &"x".repeat(9_000))]).await });
    }
    let first = requests.join_next().await.context("no request")???;
    ensure!(is_overflow(&first), "{first:?}");
    upstream.hold(false);
    for response in requests.join_all().await {
        assert_eq!(response?.status, 200);
    }
    Ok(())
}

/// The limit falls while the node runs, so its budget does not foresee the shortage.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn missing_descriptors_count_against_no_endpoint() -> anyhow::Result<()> {
    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

    let upstream = Upstream::start().await?;
    let mut node = start(&upstream, "circuit_breaker: {consecutive_failures: 2}").await?;
    let edge = node.edge_addr()?;
    let mut streams = Vec::new();
    for from in 10..30 {
        streams.push(http::connect_from(Ipv4Addr::new(127, 0, 0, from), edge).await?);
    }
    // Connections are accepted in order, so the node now has all of them.
    assert_eq!(http::get(edge, "/own", &[]).await?.status, 200);
    let pid = Pid::from_raw(node.process().pid().try_into()?);
    let none = Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) };
    let usual = prlimit(pid, Resource::Nofile, none)?;
    for stream in streams {
        let response = http::send_over(stream, edge, Method::GET, "/", &[], Bytes::new()).await?;
        ensure!(is_overflow(&response), "{response:?}");
    }
    prlimit(pid, Resource::Nofile, usual)?;
    assert_eq!(http::get(edge, "/", &[]).await?.status, 200);
    ensure!(node.log().iter().all(|event| event["event"] != "upstream_out"), "{:?}", node.log());
    Ok(())
}
