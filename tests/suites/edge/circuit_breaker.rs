//! The edge's circuit breakers in front of an upstream that fails, hangs and heals.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Unanswered requests at which [`load`] pauses.
const IN_FLIGHT_MAX: usize = 40;

/// A node that forwards everything to one service with these keys.
async fn node(servers: &[SocketAddr], keys: &str) -> anyhow::Result<Tollgate> {
    let endpoints: Vec<_> = servers.iter().map(SocketAddr::to_string).collect();
    let sections = format!(
        "upstreams: {{shop: {{endpoints: {endpoints:?}, {keys}}}}}
routes: [{{id: all, auth: none, upstream: {{service: shop}}}}]"
    );
    Tollgate::builder().edge("access_log: access.log").sections(&sections).start().await
}

async fn status(edge: SocketAddr) -> anyhow::Result<u16> {
    Ok(http::get(edge, "/", &[]).await?.status.as_u16())
}

/// Waits until a request is answered.
async fn wait_ok(edge: SocketAddr, bound: Duration) -> anyhow::Result<()> {
    wait::until("an answer", bound, async || match status(edge).await {
        Ok(200) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test]
async fn breaker_opens_until_probe_succeeds() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node =
        node(&[upstream.address()], "circuit_breaker: {open_time: 2s, max_open_time: 3s}").await?;
    let edge = node.edge_addr()?;
    upstream.fail(100, 503);
    for _ in 0..5 {
        ensure!(status(edge).await? == 503);
    }
    ensure!(upstream.received() == 5);
    let refused = http::get(edge, "/", &[]).await?;
    ensure!(refused.status == 503 && refused.text().contains("breaker_open"), "{refused:?}");
    ensure!(["1", "2", "3"].map(Some).contains(&refused.header("retry-after")), "{refused:?}");
    ensure!(upstream.received() == 5, "it is left alone");
    let output = node.run_json(&["status"])?;
    let service = &output["failing_services"][0];
    ensure!(service["name"] == "shop" && service["out"][0]["state"] == "open", "{output}");
    // Its probe fails: the breaker is open for longer, and one request has come.
    wait::until("a probe", TIMEOUT, async || match (status(edge).await, upstream.received()) {
        (_, 5) => Probe::NotYet("none yet".to_owned()),
        _ => Probe::Ready(()),
    })
    .await?;
    ensure!(upstream.received() == 6);
    upstream.fail(0, 503);
    wait_ok(edge, TIMEOUT).await?;
    ensure!(node.run_json(&["status"])?["failing_services"] == Value::Null);
    let log = std::fs::read_to_string(node.dir().join("access.log"))?;
    let lines: Vec<Value> = log.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let has = |state: &str| lines.iter().any(|line| line["breaker"] == state);
    ensure!(has("open") && has("half_open"), "{log}");
    Ok(())
}

/// The route `/quick` waits much less than the other route, or is the upstream's only one.
#[tokio::test]
async fn short_timeouts_spare_shared_endpoints() -> anyhow::Result<()> {
    let quick = "upstream: {service: shop, timeout: 50ms}";
    let leg = "compose: {requests: [{name: news, service: shop, path: /news, timeout: 50ms}]}";
    let other = ", {id: other, auth: none, upstream: {service: shop}}";
    for (action, other, last) in [(quick, other, 504), (leg, other, 504), (quick, "", 503)] {
        let upstream = Upstream::start().await?;
        let sections = format!(
            "upstreams: {{shop: {{endpoints: [\"{}\"], circuit_breaker: {{}}}}}}
routes: [{{id: quick, match: {{path: /quick}}, auth: none, {action}}}{other}]",
            upstream.address()
        );
        let node =
            Tollgate::builder().edge("access_log: access.log").sections(&sections).start().await?;
        upstream.hold(true);
        let mut statuses = Vec::new();
        for _ in 0..7 {
            statuses.push(http::get(node.edge_addr()?, "/quick", &[]).await?.status.as_u16());
        }
        ensure!(statuses.last() == Some(&last), "{action}{other}: {statuses:?}");
    }
    Ok(())
}

#[tokio::test]
async fn failed_health_checks_lead_to_fallback() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    upstream.fail(100, 500);
    let sections = format!(
        "upstreams: {{shop: {{endpoints: [\"{}\"], health_check: {{interval: 20ms}}}}}}
routes: [{{id: all, auth: none, upstream: {{service: shop, fallback: {{direct_response: {{status: 200}}}}}}}}]",
        upstream.address()
    );
    let node =
        Tollgate::builder().edge("access_log: access.log").sections(&sections).start().await?;
    wait_ok(node.edge_addr()?, TIMEOUT).await
}

/// Five hundred clients send continuously while the upstream hangs.
#[tokio::test]
async fn hung_upstream_gets_only_probes() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let keys =
        "timeout: 300ms, retries: 0, circuit_breaker: {open_time: 500ms, max_open_time: 500ms}";
    let node = node(&[upstream.address()], keys).await?;
    let edge = node.edge_addr()?;
    upstream.hold(true);
    let flood = async || {
        let mut clients = JoinSet::new();
        (0..500).for_each(|_| drop(clients.spawn(async move { status(edge).await })));
        while let Some(result) = clients.join_next().await {
            let result = result??;
            ensure!([503, 504].contains(&result), "{result}");
        }
        Ok(())
    };
    flood().await?;
    let openings = || -> anyhow::Result<u64> {
        let output = node.run_json(&["status"])?;
        Ok(output["failing_services"][0]["out"][0]["openings"].as_u64().unwrap_or_default())
    };
    let (before, arrived) = (openings()?, upstream.received());
    while openings()? < before + 5 {
        flood().await?;
    }
    let (periods, probes) = (openings()? - before, upstream.received() - arrived);
    ensure!((periods..=periods + 1).contains(&probes), "{probes} requests in {periods} periods");
    upstream.hold(false);
    wait_ok(edge, TIMEOUT).await
}

/// Sends 10,000 requests, at most a thousand a second. A busy machine takes longer, instead of
/// queueing requests until they time out.
async fn load(edge: SocketAddr) -> anyhow::Result<usize> {
    let (mut clients, mut failed) = (JoinSet::new(), 0);
    let mut ticks = interval(Duration::from_millis(10));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    for _ in 0..1_000 {
        ticks.tick().await;
        (0..10).for_each(|_| drop(clients.spawn(async move { status(edge).await })));
        while let Some(result) = clients.try_join_next() {
            failed += usize::from(result?? != 200);
        }
        while clients.len() > IN_FLIGHT_MAX
            && let Some(result) = clients.join_next().await
        {
            failed += usize::from(result?? != 200);
        }
    }
    while let Some(result) = clients.join_next().await {
        failed += usize::from(result?? != 200);
    }
    Ok(failed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_add_a_quarter_at_most() -> anyhow::Result<()> {
    let (one, other) = (Upstream::start().await?, Upstream::start().await?);
    [&one, &other].into_iter().for_each(|upstream| upstream.fail(30, 503));
    // No breaker opens at thirty percent.
    let keys = "circuit_breaker: {consecutive_failures: 0, error_percent: 60}";
    let node = node(&[one.address(), other.address()], keys).await?;
    let failed = load(node.edge_addr()?).await?;
    let arrived = one.received() + other.received();
    ensure!((10_001..=12_500).contains(&arrived), "{arrived} arrived");
    ensure!(failed < 3_000, "{failed} failed: none was tried again");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn traffic_flows_soon_after_healing() -> anyhow::Result<()> {
    let (one, other) = (Upstream::start().await?, Upstream::start().await?);
    [&one, &other].into_iter().for_each(|upstream| upstream.fail(100, 503));
    let keys = "circuit_breaker: {open_time: 1s, max_open_time: 2s}";
    let node = node(&[one.address(), other.address()], keys).await?;
    let edge = node.edge_addr()?;
    ensure!(load(edge).await? == 10_000);
    let arrived = one.received() + other.received();
    // A busy machine sends a burst before the breakers open, and each of those can be retried once.
    ensure!(arrived < 100 + 2 * IN_FLIGHT_MAX as u64, "{arrived} reached servers that fail");
    [&one, &other].into_iter().for_each(|upstream| upstream.fail(0, 503));
    wait_ok(edge, Duration::from_secs(5)).await
}
