//! Requests of Envoy that wait in a node.

use anyhow::ensure;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tollgate_tests::http::get;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::{Gateways, TIMEOUT};

/// A hit comes due every 40 s. Envoy's deadline is 60 s, so only one request can wait.
const ROUTES: &str = "limits:
  pace: {rate: 90/h, burst: 1, wait: 1m}
  bill: {by: [client], limit: 100, window: month, metered: true}
routes: [{id: api, auth: keys, limits: [pace, bill], upstream: shop}]";

async fn wait_billed(all: &Gateways, hits: u64) -> anyhow::Result<()> {
    wait::until("the bill", TIMEOUT, async || {
        let usage = all.node.run_json(&["usage", "--client", "acme"]).unwrap_or_default();
        let is_billed = usage["limits"][0]["hits"] == hits;
        if is_billed { Probe::Ready(()) } else { Probe::NotYet(usage.to_string()) }
    })
    .await
}

#[tokio::test]
async fn cancelled_call_is_not_billed() -> anyhow::Result<()> {
    let (name, upstream) =
        ("auth::bodies::queues::cancelled_call_is_not_billed", Upstream::start().await?);
    let Some(all) = Gateways::start(name, upstream.address(), ROUTES).await? else { return Ok(()) };
    let (front, key) = (all.envoy.address(), all.key("acme", &[])?);
    assert_eq!(get(front, "/", &[("x-api-key", &key)]).await?.status, 200);
    let mut stream = TcpStream::connect(front).await?;
    stream
        .write_all(format!("GET / HTTP/1.1\r\nhost: a\r\nx-api-key: {key}\r\n\r\n").as_bytes())
        .await?;
    wait_billed(&all, 2).await?;
    assert_eq!(get(front, "/", &[("x-api-key", &key)]).await?.status, 429);
    drop(stream);
    wait_billed(&all, 1).await?;
    assert_eq!(upstream.received(), 1);
    Ok(())
}

#[tokio::test]
async fn drained_call_is_not_billed() -> anyhow::Result<()> {
    let (name, upstream) =
        ("auth::bodies::queues::drained_call_is_not_billed", Upstream::start().await?);
    let started = Gateways::start(name, upstream.address(), ROUTES).await?;
    let Some(mut all) = started else { return Ok(()) };
    let (front, key) = (all.envoy.address(), all.key("acme", &[])?);
    assert_eq!(get(front, "/", &[("x-api-key", &key)]).await?.status, 200);
    let queued = tokio::spawn(async move { get(front, "/", &[("x-api-key", &key)]).await });
    wait_billed(&all, 2).await?;
    all.node.restart().await?;
    let response = queued.await??;
    ensure!(response.status == 503, "{response:?}");
    wait_billed(&all, 1).await?;
    assert_eq!(upstream.received(), 1);
    Ok(())
}
