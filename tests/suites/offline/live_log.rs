//! A replay of a node's own log gives the verdicts that the node gave.

use std::fs;
use std::net::SocketAddr;

use anyhow::Context as _;
use serde_json::Value;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

const REQUESTS: usize = 10_000;

/// Each route has one kind of limit or rule. No window ends and no bucket refills during the test,
/// because a busy machine may take any time from a request's logged arrival to its decision.
const SECTIONS: &str = "providers: {keys: {api_key: {}}}
tiers: {pro: {plan: 400/365d}}
limits:
  plan: {by: [client], rate: 100/365d}
  tenant: {by: ['header:x-tenant'], limit: 150, window: 365d, algorithm: sliding_window}
  sized: {by: [key], limit: 90000, window: 365d, algorithm: sliding_window}
  banned: {by: [ip], limit: 700, window: 365d, algorithm: sliding_window, penalty: {min: 1h}}
route_defaults: {auth: keys}
routes:
  - {id: plan, match: {path: /0}, limits: [plan], upstream: shop}
  - {id: tenant, match: {path: /1}, auth: none, limits: [tenant], upstream: shop}
  - {id: sized, match: {path: /2}, limits: [{name: sized, cost: response.status, reserve: 1}], upstream: shop}
  - {id: banned, match: {path: /3}, auth: none, limits: [banned], upstream: shop}
  - {id: scope, match: {path: /4}, scopes: [read], limits: [plan], upstream: shop}
  - {id: role, match: {path: /5}, allow: \"'admin' in identity.roles\", upstream: shop}
  - {id: beta, match: {path: /6, headers: {x-tenant: t1}}, limits: [plan], upstream: shop}
";

async fn send(edge: SocketAddr, keys: &[String]) -> anyhow::Result<()> {
    for number in 0..REQUESTS {
        let tenant = format!("t{}", number % 5);
        let key = match number % 11 {
            0 => None,
            at => Some(("x-api-key", &*keys[at % keys.len()])),
        };
        let headers = Vec::from_iter(key.into_iter().chain([("x-tenant", &*tenant)]));
        http::get(edge, &format!("/{}", number % 7), &headers).await?;
    }
    Ok(())
}

#[tokio::test]
async fn replay_gives_the_logged_verdicts() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections =
        format!("{SECTIONS}upstreams: {{shop: {{endpoints: ['{}']}}}}\n", upstream.address());
    let mut node =
        Tollgate::builder().edge("access_log: access.log").sections(&sections).start().await?;
    let mut keys = Vec::new();
    for flags in [
        ["--client=acme", "--tier=pro"],
        ["--client=bolt", "--scope=read"],
        ["--client=bolt", "--role=admin"],
        ["--client=core", "--user=ann"],
    ] {
        let created = node.run_json(&[&["keys", "create"][..], &flags].concat())?;
        keys.push(created["key"].as_str().context("no key")?.to_owned());
    }
    node.run_json(&["clients", "create", "core", "--limit=plan=30/365d"])?;
    let clients = node.dir().join("clients.json");
    fs::write(&clients, node.run_json(&["clients", "list"])?.to_string())?;
    send(node.edge_addr()?, &keys).await?;
    node.stop().await?;

    // A log has no order within a millisecond, if several cores wrote it.
    let log = node.dir().join("access.log");
    let mut lines: Vec<Value> = fs::read_to_string(&log)?.lines().flat_map(str::parse).collect();
    lines.sort_by_key(|line| line["time_ms"].as_u64());
    let is_close = |line: &Value| {
        let time = |line: &Value| line["time_ms"].as_u64().unwrap_or_default();
        let mut near = lines.iter().filter(|other| time(other).abs_diff(time(line)) <= 1);
        near.any(|other| {
            other["reason"] != line["reason"]
                && (other["reason"] == "limit" || line["reason"] == "limit")
        })
    };
    let paths = [node.config_file(), clients, log.clone()].map(|it| it.display().to_string());
    let report =
        node.run_json(&["replay", "--config", &paths[0], "--clients", &paths[1], &paths[2]])?;
    let text = fs::read_to_string(&log)?;
    for place in report["differs_from_log"]["first"].as_array().context("no comparison")? {
        let number: usize =
            place.as_str().and_then(|it| it.rsplit(':').next()).context("no line")?.parse()?;
        let line: Value = text.lines().nth(number - 1).context("no such line")?.parse()?;
        assert!(is_close(&line), "{line}");
    }
    assert!(report["differs_from_log"]["requests"].as_u64() < Some(20), "{report}");
    assert_eq!(report["requests"], REQUESTS);
    for reason in ["limit", "nothing_shown", "scope", "policy", "no_route"] {
        let logged = lines.iter().filter(|line| line["reason"] == reason).count();
        assert!(
            logged > 100 && report["reasons"][reason] == logged,
            "{reason}: {logged}\n{report}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn log_has_the_wait_for_a_slot() -> anyhow::Result<()> {
    let sections = "limits: {one: {concurrent: 1, wait: 1s}}
routes: [{id: api, auth: none, limits: [one], direct_response: {status: 200}}]
";
    let mut node =
        Tollgate::builder().edge("access_log: access.log").sections(sections).start().await?;
    http::get(node.edge_addr()?, "/", &[]).await?;
    node.stop().await?;
    let line: Value = fs::read_to_string(node.dir().join("access.log"))?.parse()?;
    let waited = line["slot_wait_ms"].as_f64().context("no `slot_wait_ms`")?;
    assert!(Some(waited) <= line["total_ms"].as_f64(), "{line}");
    Ok(())
}
