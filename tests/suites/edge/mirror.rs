//! A mirror gets copies of requests, and the client never notices it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::{BODY, Upstream};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

async fn node(api: &Upstream, mirror: SocketAddr, keys: &str) -> anyhow::Result<Tollgate> {
    let sections = format!(
        "limits: {{plan: {{limit: 20, window: 365d}}}}
upstreams:
  api: {{endpoints: ['{}']}}
  next: {{endpoints: ['{mirror}'], host: next.internal, timeout: 10m}}
routes:
  - {{id: api, auth: none, limits: [plan], upstream: {{service: api, path: /v1/*, mirror: {{service: next{keys}}}}}}}",
        api.address()
    );
    Tollgate::builder().edge("").sections(&sections).start().await
}

async fn expect_own_response(node: &Tollgate, body: &'static str) -> anyhow::Result<()> {
    let response = http::post(node.edge_addr()?, "/orders?a=1", &[], body).await?;
    ensure!(response.status == 200 && response.text() == BODY, "{response:?}");
    Ok(())
}

async fn wait_copies(node: &Tollgate, result: &str, count: u64) -> anyhow::Result<()> {
    let line =
        format!(r#"tollgate_edge_mirror_requests_total{{route="api",result="{result}"}} {count}"#);
    http::wait_metric(node.admin_addr(), &line, TIMEOUT).await
}

#[tokio::test]
async fn allowed_requests_are_copied() -> anyhow::Result<()> {
    let (api, next) = (Upstream::start().await?, Upstream::start().await?);
    next.fail(100, 500);
    let node = node(&api, next.address(), ", max_body_size: 5").await?;
    expect_own_response(&node, "too long").await?;
    wait_copies(&node, "dropped_body", 1).await?;
    for _ in 1..20 {
        expect_own_response(&node, "order").await?;
    }
    assert_eq!(http::get(node.edge_addr()?, "/", &[]).await?.status, 429);
    wait_copies(&node, "500", 19).await?;
    let ((head, body), original) = (next.take_last_with_body()?, api.take_last()?);
    assert_eq!((head.method, head.uri, &*body), (original.method, original.uri, &b"order"[..]));
    assert_eq!(head.headers["host"], "next.internal");
    assert_eq!((api.received(), next.received()), (20, 19));
    Ok(())
}

#[tokio::test]
async fn a_hung_mirror_gets_a_bounded_number() -> anyhow::Result<()> {
    let (api, next) = (Upstream::start().await?, Upstream::start().await?);
    next.hold(true);
    let node = node(&api, next.address(), ", max_requests: 3").await?;
    for _ in 0..10 {
        expect_own_response(&node, "order").await?;
    }
    wait_copies(&node, "dropped_overflow", 7).await?;
    next.hold(false);
    wait_copies(&node, "200", 3).await?;
    expect_own_response(&node, "order").await?;
    wait_copies(&node, "200", 4).await
}

#[tokio::test]
async fn a_dead_mirror_changes_nothing() -> anyhow::Result<()> {
    let (api, gone) = (Upstream::start().await?, HeldPort::any()?);
    let node = node(&api, gone.address()?, "").await?;
    expect_own_response(&node, "order").await?;
    wait_copies(&node, "failed", 1).await?;
    for _ in 1..20 {
        expect_own_response(&node, "order").await?;
    }
    Ok(())
}
