//! Costs that Envoy sends after the response are recorded, and `check` warns of limits
//! that count otherwise than they seem to.

use std::net::SocketAddr;

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::cluster::Cluster;
use tollgate_tests::http::post;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::{TIMEOUT, used, words};
use crate::cluster::feature_levels::{NEW, wait_level};

const RULES: &str = "domain: llm
descriptors: [{key: user, rate_limit: {unit: month, requests_per_unit: 1000}}]";

const BUDGETS: &str = "limits:
  unset: {by: [client], limit: 1000, window: year, metered: true}
  kept: {by: [client], limit: 1000, window: year, metered: true, overdraft: true}
  strict: {by: [client], limit: 1000, window: year, metered: true, overdraft: false}";

/// The number of five requests that pass, if each is charged `cost` afterwards.
async fn served(http: SocketAddr, domain: &str, entries: Value, cost: u64) -> anyhow::Result<u64> {
    let call = |hits: u64| {
        let body =
            json!({"domain": domain, "descriptors": [{"entries": entries, "hits_addend": hits}]});
        post(http, "/json", &[], body.to_string())
    };
    let mut served = 0;
    while served < 5 && call(0).await?.status == 200 {
        call(cost).await?;
        served += 1;
    }
    Ok(served)
}

#[tokio::test]
async fn calendar_month_of_rule_runs_out() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").limits("llm.yaml", RULES);
    let node = node.sections("ratelimit: {calendar_month: true}").start().await?;
    // envoyproxy/ratelimit allows a call without hits at exactly the limit.
    for (cost, expected) in [(600, 2), (500, 3), (2000, 1)] {
        let entries = json!([{"key": "user", "value": cost.to_string()}]);
        ensure!(served(node.http_addr(), "llm", entries, cost).await? == expected, "{cost}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leased_and_penalised_months_run_out() -> anyhow::Result<()> {
    let rules = "domain: llm
descriptors:
  - {key: leased, rate_limit: {unit: month, requests_per_unit: 1000, mode: leased}}
  - {key: auto, rate_limit: {unit: month, requests_per_unit: 1000, mode: auto}}
  - {key: penalty, rate_limit: {unit: month, requests_per_unit: 1000, penalty: {max: 1h}}}
  - {key: both, rate_limit: {unit: month, requests_per_unit: 1000, penalty: {max: 1h}, mode: leased}}";
    let keys = "  durability: os\n  data_dir: data\n";
    let cluster = Cluster::start_with(keys, rules, "ratelimit: {calendar_month: true}\n").await?;
    wait_level(&cluster, NEW).await?;
    let http = cluster.nodes()[0].addresses().http;
    for key in ["leased", "auto", "penalty", "both"] {
        let count = served(http, "llm", json!([{"key": key, "value": "a"}]), 600).await?;
        // A slice can deny early.
        ensure!((1..=2).contains(&count), "{key}: {count}");
    }
    // The holder learns that exactly nothing remains, and could deny single hits by itself.
    let entries = json!([{"key": "leased", "value": "b"}]);
    let body = json!({"domain": "llm", "descriptors": [{"entries": entries, "hits_addend": 1000}]});
    post(http, "/json", &[], body.to_string()).await?;
    wait::until("an empty budget", TIMEOUT, async || {
        match served(http, "llm", entries.clone(), 1).await {
            Ok(0) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test]
async fn nothing_is_served_whose_cost_would_be_dropped() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS).start().await?;
    for (limit, client, cost, expected) in [
        ("unset", "a", 600, 0),
        ("kept", "a", 600, 2),
        ("kept", "b", 500, 2),
        ("strict", "a", 600, 5),
    ] {
        let entries = json!([{"key": "limit", "value": limit}, {"key": "client", "value": client}]);
        ensure!(served(node.http_addr(), "tollgate", entries, cost).await? == expected, "{limit}");
    }
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 1200 + 1000 + 600);
    let denial = &node.wait_events("call_denied", 1).await?[0];
    let error = denial["error"].to_string();
    ensure!(error.contains("unset") && error.contains("`overdraft: true`"), "{denial}");
    Ok(())
}

#[tokio::test]
async fn denied_cost_before_the_work_is_free() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS).start().await?;
    let entries = json!([{"key": "limit", "value": "unset"}, {"key": "client", "value": "a"}]);
    // A call of zero hits changes nothing for the calls after it.
    let calls = [(None, 200), (Some(0), 429), (Some(600), 200), (Some(600), 429)];
    for (hits, status) in calls {
        let descriptors = json!([{"entries": entries, "hits_addend": hits}]);
        let body = json!({"domain": "tollgate", "descriptors": descriptors}).to_string();
        ensure!(post(node.http_addr(), "/json", &[], body).await?.status == status, "{hits:?}");
    }
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 601);
    ensure!(node.wait_events("charge_dropped", 1).await?[0]["hits"] == 600);
    Ok(())
}

#[tokio::test]
async fn request_of_one_hit_is_refused_before_its_cost_is_dropped() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS).start().await?;
    let call = async |client, hits| passes(&node, &["unset"], client, hits).await;
    let mut served = 0;
    while served < 5 && call("a", None).await? {
        call("a", Some(600)).await?;
        served += 1;
    }
    ensure!(served == 1, "{served}");
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 601);
    let error = node.wait_events("call_denied", 1).await?[0]["error"].to_string();
    ensure!(error.contains("unset") && error.contains("`overdraft: true`"), "{error}");
    // Running requests still pay, and other callers are not affected.
    ensure!(call("a", Some(1)).await? && call("a", Some(300)).await? && call("b", None).await?);
    Ok(())
}

#[tokio::test]
async fn denied_cost_ends_only_the_calls_of_one_hit() -> anyhow::Result<()> {
    let sections = "limits: {credits: {by: [client], limit: 1000, window: never}}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    let call = async |client, hits| passes(&node, &["credits"], client, Some(hits)).await;
    let mut served = 0;
    while served < 5 && call("a", 1).await? {
        call("a", 600).await?;
        served += 1;
    }
    ensure!(served == 2 && call("b", 1).await?, "{served}");
    let error = node.wait_events("call_denied", 1).await?[0]["error"].to_string();
    ensure!(error.contains("credits") && error.contains("`overdraft: true`"), "{error}");
    ensure!(!call("a", 1_000_000_000).await?);
    ensure!(call("a", 5).await? && call("a", 1).await?);
    Ok(())
}

#[tokio::test]
async fn billed_shadow_limit_denies_nothing() -> anyhow::Result<()> {
    let sections = "limits:
  rate: {by: [client], limit: 100, window: 365d}
  trial: {by: [client], limit: 10, window: never, shadow: true}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    for (hits, expected) in [(Some(60), true), (Some(60), false), (None, true), (Some(5), true)] {
        ensure!(passes(&node, &["rate", "trial"], "a", hits).await? == expected, "{hits:?}");
    }
    Ok(())
}

/// Whether a call for these limits of a client is allowed.
async fn passes(
    node: &Tollgate,
    limits: &[&str],
    client: &str,
    hits: Option<u64>,
) -> anyhow::Result<bool> {
    let costs = Vec::from_iter(limits.iter().map(|limit| (*limit, hits)));
    passes_with(node, client, &costs).await
}

/// Whether a call of a client is allowed, which names the hits for each limit.
async fn passes_with(
    node: &Tollgate,
    client: &str,
    costs: &[(&str, Option<u64>)],
) -> anyhow::Result<bool> {
    let mut descriptors = Vec::new();
    for (limit, hits) in costs {
        let entries = json!([{"key": "limit", "value": limit}, {"key": "client", "value": client}]);
        descriptors.push(json!({"entries": entries, "hits_addend": hits}));
    }
    let body = json!({"domain": "tollgate", "descriptors": descriptors}).to_string();
    Ok(post(node.http_addr(), "/json", &[], body).await?.status == 200)
}

#[tokio::test]
async fn refusal_for_one_limit_keeps_the_late_cost_of_another() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS).start().await?;
    let call = async |hits| {
        let costs = [("unset", Some(hits)), ("kept", Some(60)), ("strict", Some(7))];
        passes_with(&node, "a", &costs).await
    };
    ensure!(!call(0).await?);
    ensure!(!passes(&node, &["unset"], "a", Some(2_000)).await?);
    ensure!(!call(1).await?);
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 120);
    Ok(())
}

#[tokio::test]
async fn cost_of_zero_takes_no_cost_from_another_limit() -> anyhow::Result<()> {
    let sections = "limits:
  input: {by: [client], limit: 100000, window: year, metered: true}
  cached: {by: [client], limit: 1000, window: year, metered: true}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    let costs = [("cached", Some(0)), ("input", Some(500))];
    ensure!(passes_with(&node, "a", &costs).await?);
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 500);
    // The call may also ask for a request, so it ends once a cost was dropped.
    ensure!(!passes(&node, &["cached"], "a", Some(2_000)).await?);
    ensure!(!passes_with(&node, "a", &costs).await?);
    Ok(())
}

#[tokio::test]
async fn shadow_mode_bills_calls_with_and_without_a_cost() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS);
    let node = node.sections("ratelimit: {shadow_mode: true}").start().await?;
    for hits in [Some(60), None, Some(0)] {
        ensure!(passes(&node, &["unset"], "a", hits).await?);
    }
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 61);
    Ok(())
}

#[tokio::test]
async fn cost_that_another_limit_denies_ends_them_too() -> anyhow::Result<()> {
    let sections = "limits:
  rate: {by: [client], limit: 100, window: 365d}
  invoice: {by: [client], limit: 100000, window: year, metered: true}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    let mut served = 0;
    while served < 5 && passes(&node, &["invoice"], "a", Some(1)).await? {
        passes(&node, &["rate", "invoice"], "a", Some(60)).await?;
        served += 1;
    }
    ensure!(served == 2, "{served}");
    Ok(())
}

#[tokio::test]
async fn unknown_limit_takes_no_cost_from_a_known_one() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS).start().await?;
    ensure!(!passes(&node, &["kept", "typo"], "a", Some(60)).await?);
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 60);
    Ok(())
}

#[tokio::test]
async fn full_store_bills_what_it_has_let_in() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS);
    let node = node.sections("counter_store: {max_durable_counters: 16}").start().await?;
    ensure!(passes(&node, &["kept"], "running", Some(0)).await?);
    for client in 0..16 {
        ensure!(passes(&node, &["kept"], &client.to_string(), Some(1)).await?);
    }
    node.wait_events("durable_counters_full", 1).await?;
    ensure!(!passes(&node, &["kept"], "new", Some(0)).await?);
    ensure!(passes(&node, &["kept"], "0", Some(0)).await?);
    // The third cost finds the eighth beyond the bound taken, and waits.
    for client in ["running", "second", "third"] {
        passes(&node, &["kept"], client, Some(600)).await?;
    }
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 1_216);
    Ok(())
}

#[tokio::test]
async fn debt_of_one_limit_takes_no_cost_from_an_unlimited_one() -> anyhow::Result<()> {
    let sections = "limits:
  hourly: {by: [client], limit: 100, window: 1h, overdraft: true}
  invoice: {by: [client], limit: 100, window: year, metered: true, overdraft: true}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    node.run_json(&words("clients create a --limit invoice=unlimited"))?;
    ensure!(!passes(&node, &["hourly", "invoice"], "a", Some(600)).await?);
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 600);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_of_any_kind_run_out_or_deny() -> anyhow::Result<()> {
    let rules = "domain: llm
descriptors:
  - {key: plain, rate_limit: {unit: year, requests_per_unit: 1000}}
  - {key: leased, rate_limit: {unit: year, requests_per_unit: 1000, mode: leased}}
  - {key: bucket, rate_limit: {unit: year, requests_per_unit: 1000, algorithm: token_bucket}}
  - key: sliding
    rate_limit: {unit: year, requests_per_unit: 1000, algorithm: sliding_window, overdraft: true}";
    let cluster = Cluster::start_with("", rules, "").await?;
    wait_level(&cluster, NEW).await?;
    let http = cluster.nodes()[0].addresses().http;
    for (key, expected) in [("plain", 2), ("leased", 0), ("bucket", 0), ("sliding", 2)] {
        let count = served(http, "llm", json!([{"key": key, "value": "a"}]), 600).await?;
        ensure!(count == expected, "{key}: {count}");
    }
    Ok(())
}

#[tokio::test]
async fn suspension_keeps_a_late_charge() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(BUDGETS).start().await?;
    node.run_json(&words("clients create a"))?;
    node.run_json(&words("clients suspend a"))?;
    let calls = [
        ("kept", Some(0)),
        ("kept", Some(600)),
        ("kept", None),
        ("unset", Some(50)),
        ("strict", Some(70)),
    ];
    for (limit, hits) in calls {
        let entries = json!([{"key": "limit", "value": limit}, {"key": "client", "value": "a"}]);
        let body = json!({"domain": "tollgate", "descriptors": [{"entries": entries, "hits_addend": hits}]});
        ensure!(post(node.http_addr(), "/json", &[], body.to_string()).await?.status == 429);
    }
    ensure!(used(&node.run_json(&words("usage --period all"))?)? == 600);
    Ok(())
}

#[tokio::test]
async fn check_warns_of_misleading_limits() -> anyhow::Result<()> {
    let sections = r#"providers: {keys: {api_key: {}}}
limits:
  a: {by: [ip, "header:x-org"], limit: 1, window: month}
  b: {by: [ip], limit: 1, window: month}
  c: {by: [client], rate: 1/s, when: "identity.tier == 'pro'"}
  d: {by: [client], rate: 1/s, when: "identity.tier != 'pro'"}
  e: {by: [client], rate: 1/s, when: "has(identity.tier) && identity.tier == 'pro'"}
routes: [{id: api, auth: keys, limits: [a, b, c, d, e]}]"#;
    let node = Tollgate::builder().sections(sections).start().await?;
    let report = node.run_json(&["check", &node.config_file().to_string_lossy()])?.to_string();
    let warned = ["a.by", "b.by", "c.when", "d.when", "e.when"]
        .map(|it| report.contains(&format!("limits.{it}")));
    ensure!(warned == [true, false, true, false, false], "{report}");
    Ok(())
}
