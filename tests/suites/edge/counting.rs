//! Limits that count by values of the request: spellings, bodies, conditions and costs.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::standalone::{StandaloneEdge, config_dir_with};

const SECTIONS: &str = r#"
limits:
  account: {by: [account], rate: 1000/365d, on_missing: deny}
  exact: {by: ["query:id"], rate: 1000/365d, exact_values: true}
  rows: {by: [ip], rate: 1000/365d}
  trial: {by: ["header:x-trial"], rate: 1/365d, shadow: true}
tiers: {pro: {account: 2000/365d}}
route_defaults: {auth: none, limits: [trial]}
routes:
  - {id: header, match: {path: /header}, limits: [{name: account, values: {account: "header:x-name"}}], direct_response: {}}
  - {id: query, match: {path: /query}, limits: [{name: account, values: {account: "query:name"}}], direct_response: {}}
  - {id: cookie, match: {path: /cookie}, limits: [{name: account, values: {account: "cookie:name"}}], direct_response: {}}
  - {id: path, match: {path: [/users/:name, /v2/:name/*]}, limits: [{name: account, values: {account: "path:name"}}], direct_response: {}}
  - {id: body, match: {path: /body}, limits: [{name: account, values: {account: "body:/user/name"}}], direct_response: {}}
  - {id: exact, match: {path: /exact}, limits: [exact], direct_response: {}}
  - {id: cost, match: {path: /cost}, limits: [{name: rows, cost: "double(request.query['n'][0])"}], direct_response: {}}
  - {id: when, match: {path: /when}, limits: [{name: rows, when: "request.query['free'] != ['yes']"}], direct_response: {}}
  - {id: inner, match: {path: /inner}, allow_from: [192.0.2.0/24], direct_response: {}}
  - {id: rest, direct_response: {}}
"#;

const JSON: &[(&str, &str)] = &[("content-type", "application/json")];

/// A target, headers and a body.
type Call<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str);

/// Each of these names `ann`.
const SPELLINGS: [Call<'_>; 15] = [
    ("/header", &[("x-name", "ann")], ""),
    ("/header", &[("x-name", "\"ANN\"")], ""),
    ("/header", &[("x-name", "ann"), ("x-name", "Ann, ann")], ""),
    ("/query?name=%61nn", &[], ""),
    ("/query?Name=+ann%00x", &[], ""),
    ("/query?name[]=%C3%81nn&name=ann", &[], ""),
    ("/cookie", &[("cookie", "a=b; name=\"ann\"")], ""),
    ("/cookie", &[("cookie", "a=b"), ("cookie", "name=ANN")], ""),
    ("/users/Ann/", &[], ""),
    ("/v2/%61nn/x/y", &[], ""),
    ("/body", JSON, r#"{"user": {"name": "ann"}}"#),
    ("/body", JSON, r#"{"USER": {"N\u0061me": " \u0041nn"}}"#),
    ("/body", JSON, r#"{"user": {"name": "ann", "name": "Ann"}}"#),
    ("/body", JSON, r#"{"user": {}, "user": {"name": "ann"}}"#),
    ("/body", &[("content-type", "application/vnd.api+json")], r#"{"user": {"name": "ann"}}"#),
];

/// An upstream may find `ann` in each of these, or nothing.
const REJECTED: [Call<'_>; 12] = [
    ("/header", &[], ""),
    ("/header", &[("x-name", "")], ""),
    ("/header", &[("x-name", "new"), ("x-name", "ann")], ""),
    ("/header", &[("x-name", "ann, new")], ""),
    ("/query?name=new&name=ann", &[], ""),
    ("/query?name=new&x=1;name=ann", &[], ""),
    ("/cookie", &[("cookie", "name=new; name=ann")], ""),
    ("/body", JSON, r#"{"user": {"name": "new", "Name": "ann"}}"#),
    ("/body", JSON, r#"{"user": {"name": ["ann"]}}"#),
    ("/body", JSON, r#"{"user": {"name": "ann"}} x"#),
    ("/body", JSON, ""),
    ("/body", &[("content-type", "application/x-www-form-urlencoded")], "user[name]=ann"),
];

/// The status and the remaining hits.
async fn send(edge: SocketAddr, call: Call<'_>) -> anyhow::Result<(u16, Option<usize>)> {
    let response = http::post(edge, call.0, call.1, call.2.to_owned()).await?;
    let remaining = response.header("x-ratelimit-remaining").map(str::parse).transpose()?;
    Ok((response.status.as_u16(), remaining))
}

#[tokio::test]
async fn all_spellings_share_one_counter() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).edge("").http("permissions: [tiers]");
    let node = node.start().await?;
    let dir = config_dir_with(node.decide_addr(), &format!("{SECTIONS}upstreams:\n"))?;
    let (standalone, mut remaining) = (StandaloneEdge::start(&dir, &[]).await?, 1_000);
    for edge in [node.edge_addr()?, standalone.address] {
        for call in REJECTED {
            assert_eq!(send(edge, call).await?, (400, None), "{call:?}");
        }
        for call in SPELLINGS {
            remaining -= 1;
            assert_eq!(send(edge, call).await?, (200, Some(remaining)), "{call:?}");
        }
    }
    let limit = json!({"name": "account", "values": {"account": "Ann"}, "tier": "pro"});
    let check = json!({"subject": {"limit": limit}}).to_string();
    let response = http::post(node.http_addr(), "/v1/check", &[], check).await?;
    let expected = format!("r={};", 1_000 + remaining - 1);
    ensure!(response.header("ratelimit").is_some_and(|it| it.contains(&expected)), "{response:?}");
    // One source is a cookie, so no label shows the value.
    let counters = node.run_json(&["counters", "find", "account"])?.to_string();
    ensure!(counters.contains("sha256:") && !counters.contains("=ann"), "{counters}");
    Ok(())
}

#[tokio::test]
async fn tier_in_the_decision_api_needs_its_permission() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).start().await?;
    let limit = json!({"name": "account", "values": {"account": "ann"}, "tier": "pro"});
    let check = json!({"subject": {"limit": limit}}).to_string();
    let response = http::post(node.http_addr(), "/v1/check", &[], check).await?;
    ensure!(response.status == 401, "{response:?}");
    Ok(())
}

#[tokio::test]
async fn costs_and_conditions_never_help_a_client() -> anyhow::Result<()> {
    let node =
        Tollgate::builder().sections(SECTIONS).edge("access_log: access.log").start().await?;
    let edge = node.edge_addr()?;
    for (target, expected) in [
        ("/cost?n=10", (200, Some(990))),
        ("/cost?n=-5", (400, None)),
        ("/cost?n=0.5", (400, None)),
        ("/cost?n=NaN", (400, None)),
        ("/cost?n=1e30", (400, None)),
        ("/cost", (400, None)),
        ("/cost?n=0", (200, None)),
        ("/when?free=yes", (200, None)),
        ("/when?free=no", (200, Some(989))),
        ("/when", (200, Some(988))),
        ("/exact?id=aB", (200, Some(999))),
        ("/exact?id=Ab", (200, Some(999))),
        ("/exact", (200, Some(999))),
        ("/exact?id=", (200, Some(998))),
        ("/inner", (403, None)),
    ] {
        assert_eq!(send(edge, (target, &[], "")).await?, expected, "{target}");
    }
    let explained = node.run_json(&["explain", "--url", "http://shop/cost?n=7"])?;
    let uses = explained["limit_uses"].as_array().context("no limits")?;
    ensure!(uses.iter().any(|it| it["limit"] == "rows" && it["cost"] == 7), "{explained}");
    let expected = ["rows ip=127.0.0.1 cost=10", "rows skipped=when", "when=failed", "over=trial"];
    wait::until("the limits in the access log", Duration::from_secs(20), async || {
        let log = fs::read_to_string(node.dir().join("access.log")).unwrap_or_default();
        let is_whole = expected.iter().all(|part| log.contains(part));
        if is_whole { Probe::Ready(()) } else { Probe::NotYet(log) }
    })
    .await
}

#[tokio::test]
async fn only_a_trusted_proxy_names_the_client() -> anyhow::Result<()> {
    let header = "client_address_header: CF-Connecting-IP";
    for (proxies, expected) in [("127.0.0.1", 200), ("10.0.0.1", 403)] {
        let keys = format!("{header}, trusted_proxies: [{proxies}]");
        let node = Tollgate::builder().sections(SECTIONS).edge(&keys).start().await?;
        let status =
            async |headers| anyhow::Ok(send(node.edge_addr()?, ("/inner", headers, "")).await?.0);
        assert_eq!(status(&[("cf-connecting-ip", "192.0.2.7")]).await?, expected);
        assert_eq!(status(&[("x-forwarded-for", "192.0.2.7")]).await?, expected);
        assert_eq!(status(&[("cf-connecting-ip", "unknown")]).await?, 403);
    }
    Ok(())
}
