//! Which endpoint or version gets a request: cookies, health and slow start.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

const SPLIT: &str = "split: [{service: a, weight: 1}, {service: b, weight: 1}]";

/// Two servers that respond with their name, and a node. `$a` and `$b` stand for their addresses.
async fn start(upstreams: &str, route: &str) -> anyhow::Result<(Tollgate, [Upstream; 2])> {
    let (a, b) = (Upstream::start().await?, Upstream::start().await?);
    a.set_body("a");
    b.set_body("b");
    let sections =
        format!("upstreams: {upstreams}\nroutes: [{{id: api, auth: none, upstream: {{{route}}}}}]");
    let sections =
        sections.replace("$a", &a.address().to_string()).replace("$b", &b.address().to_string());
    Ok((Tollgate::builder().edge("").sections(&sections).start().await?, [a, b]))
}

async fn get(node: &Tollgate, cookie: &str) -> anyhow::Result<HttpResponse> {
    http::get(node.edge_addr()?, "/", &[("cookie", cookie)]).await
}

/// The cookie that a response sets, as the browser returns it.
fn cookie(response: &HttpResponse) -> anyhow::Result<String> {
    let line = response.header("set-cookie").with_context(|| format!("{response:?}"))?;
    ensure!(line.contains("HttpOnly") && !line.contains("127.0.0.1"), "{line}");
    ensure!(response.header("cache-control") == Some("private"), "{response:?}");
    Ok(format!("x=1; {}", line.split(';').next().unwrap_or_default()))
}

/// The share of 200 requests that the server `b` gets, in percent.
async fn share_of_b(node: &Tollgate, cookie: &str) -> anyhow::Result<usize> {
    let mut count = 0;
    for _ in 0..200 {
        let response = get(node, cookie).await?;
        ensure!(response.status == 200, "{response:?}");
        count += usize::from(response.text() == "b");
    }
    Ok(count.div_ceil(2))
}

async fn wait_share(node: &Tollgate, is_wanted: fn(usize) -> bool) -> anyhow::Result<usize> {
    wait::until("another share", TIMEOUT, async || match share_of_b(node, "").await {
        Ok(share) if is_wanted(share) => Probe::Ready(share),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test]
async fn cookie_keeps_an_endpoint_while_it_lives() -> anyhow::Result<()> {
    let upstreams =
        "{api: {endpoints: ['$a', '$b'], load_balancing: round_robin, sticky_cookie: {}}}";
    let (mut node, [a, b]) = start(upstreams, "service: api").await?;
    let first = get(&node, "tollgate_endpoint_api=forged").await?;
    let (own, is_b) = (cookie(&first)?, first.text() == "b");
    // Any edge with the same endpoints reads the cookie.
    node.restart().await?;
    assert_eq!(share_of_b(&node, &own).await?, if is_b { 100 } else { 0 });
    let _other = if is_b { (drop(b), a) } else { (drop(a), b) };
    let moved = get(&node, &own).await?;
    ensure!(moved.status == 200 && moved.body != first.body && cookie(&moved)? != own, "{moved:?}");
    Ok(())
}

#[tokio::test]
async fn cookie_keeps_a_version_with_its_host() -> anyhow::Result<()> {
    let upstreams =
        "{a: {endpoints: ['$a'], host: a.internal}, b: {endpoints: ['$b'], host: b.internal}}";
    let (node, [a, b]) = start(upstreams, &format!("{SPLIT}, sticky_cookie: {{}}")).await?;
    ensure!((20..80).contains(&share_of_b(&node, "").await?));
    assert_eq!(
        [&a.take_last()?.headers["host"], &b.take_last()?.headers["host"]],
        ["a.internal", "b.internal"]
    );
    for _ in 0..4 {
        let first = get(&node, "").await?;
        let expected = if first.text() == "b" { 100 } else { 0 };
        assert_eq!(share_of_b(&node, &cookie(&first)?).await?, expected);
    }
    Ok(())
}

#[tokio::test]
async fn split_skips_an_unhealthy_version() -> anyhow::Result<()> {
    let check = "health_check: {interval: 100ms, host: check.internal}";
    let upstreams = format!("{{a: {{endpoints: ['$a']}}, b: {{endpoints: ['$b'], {check}}}}}");
    let (node, [_a, b]) =
        start(&upstreams, &format!("{SPLIT}, sticky: none, skip_unhealthy: true")).await?;
    b.fail(100, 500);
    wait_share(&node, |share| share == 0).await?;
    assert_eq!(b.take_last()?.headers["host"], "check.internal");
    b.fail(0, 200);
    wait_share(&node, |share| share > 20).await.map(drop)
}

#[tokio::test]
async fn only_expected_statuses_are_healthy() -> anyhow::Result<()> {
    let check = "health_check: {interval: 20ms, timeout: 1m, expected_statuses: [2xx, 401]}";
    let upstreams = format!("{{api: {{endpoints: ['$a'], {check}}}}}");
    let (node, [a, _b]) = start(&upstreams, "service: api").await?;
    for (index, status) in [303, 401, 403, 204].into_iter().enumerate() {
        a.fail(100, status);
        let events = node.wait_events("upstream_health", index + 1).await?;
        assert_eq!(events[index]["is_well"], index % 2 == 1, "{status}");
    }
    Ok(())
}

#[tokio::test]
async fn new_and_recovered_endpoints_start_slowly() -> anyhow::Result<()> {
    // Only the checks take the endpoint out.
    let checks = "health_check: {interval: 100ms}, circuit_breaker: {consecutive_failures: 0}";
    for policy in ["round_robin", "least_requests", "peak_ewma"] {
        let upstreams = format!(
            "{{api: {{endpoints: ['$a'], load_balancing: {policy}, slow_start: 1h, {checks}}}}}"
        );
        let (node, [a, b]) = start(&upstreams, "service: api").await?;
        assert_eq!(share_of_b(&node, "").await?, 0);
        let (config, old) = (fs::read_to_string(node.config_file())?, format!("'{}'", a.address()));
        node.replace_config(&config.replace(&old, &format!("{old}, '{}'", b.address())))?;
        let share = wait_share(&node, |share| share > 0).await?;
        ensure!(share < 25, "{policy}: the new endpoint gets {share}%");
        b.fail(100, 404);
        wait_share(&node, |share| share == 0).await?;
        b.fail(0, 200);
        let share = wait_share(&node, |share| share > 0).await?;
        ensure!(share < 25, "{policy}: the recovered endpoint gets {share}%");
    }
    Ok(())
}
