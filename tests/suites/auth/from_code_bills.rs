//! What abandoned, late and nested calls from code leave on the bill.

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

use super::from_code::{Fixture, SECTIONS, SESSION, attempt, token};

#[tokio::test]
async fn abandoned_call_keeps_nothing() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    for (sequence, route) in (1..).zip(["api", "slots", "rows"]) {
        ensure!(it.authorize(route, attempt(sequence)).await?["verdict"] == "allowed");
    }
    let calls = json!({"session": SESSION, "sequences": [1, 2, 3, 4, 5]});
    ensure!(it.post("/abandon", &calls).await?["code"] == 200);
    for (sequence, route) in [(4, "api"), (5, "slots")] {
        ensure!(it.authorize(route, attempt(sequence)).await?["verdict"] == "unavailable");
    }
    ensure!(it.authorize("slots", attempt(6)).await?["verdict"] == "allowed");
    ensure!(it.authorize("api", attempt(7)).await?["statuses"][0]["remaining"] == 99);
    it.expect_bill(1)
}

#[tokio::test]
async fn only_its_caller_abandons_a_check() -> anyhow::Result<()> {
    let mut it = Fixture::start().await?;
    let (own, address) = (token(&it.node, "reset")?, it.address);
    let check = async |sequence: u64| {
        let subject = json!({"limit": {"name": "plan", "values": {"client": "acme"}}});
        let body =
            json!({"subject": subject, "idempotency_key": format!("call:{SESSION}:{sequence}:1")});
        http::post(address, "/v1/check", &[("authorization", &*own)], body.to_string()).await
    };
    ensure!(check(1).await?.status == 200 && check(2).await?.status == 200);
    for billed in [2, 1, 1] {
        let calls = json!({"session": SESSION, "sequences": [1, 3]});
        ensure!(it.post("/abandon", &calls).await?["code"] == 200);
        it.expect_bill(billed)?;
        it.token.clone_from(&own);
    }
    ensure!(check(3).await?.status == 503);
    it.expect_bill(1)
}

#[tokio::test]
async fn quota_mode_spares_no_listed_limit() -> anyhow::Result<()> {
    let limits = "limits: {a: {limit: 1, window: 365d}, b: {limit: 9, window: 365d}}";
    let node = Tollgate::builder()
        .sections(&format!("ratelimit: {{quota_mode: true}}\n{limits}"))
        .start()
        .await?;
    let body = json!({"subject": {"limits": [{"name": "a"}, {"name": "b"}]}});
    for status in [200, 429] {
        let response = http::post(node.http_addr(), "/v1/check", &[], body.to_string()).await?;
        ensure!(response.status == status, "{response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn request_counts_at_its_highest_cost() -> anyhow::Result<()> {
    let (it, mut counted) = (Fixture::start().await?, String::new());
    for (route, pages, billed) in
        [("api", "", 1), ("both", "", 1), ("slots", "", 1), ("pages", "7", 7), ("pages", "3", 7)]
    {
        let call =
            json!({"can_hold": true, "counted": counted, "values": {"context:pages": pages}});
        let response = it.authorize(route, call).await?;
        ensure!(response["verdict"] == "allowed", "{route}: {response}");
        ensure!(response["hold"].is_object() == (route == "both"), "{route}: {response}");
        counted.push_str(response["counted"].as_str().unwrap_or_default());
        it.expect_bill(billed)?;
    }
    ensure!(it.authorize("api", json!({"counted": counted[4..]})).await?["field"] == "counted");
    let other = it.node.run_json(&["keys", "create", "--client", "other"])?;
    let call = json!({"route": "api", "counted": counted, "headers": {"x-api-key": other["key"]}});
    ensure!(it.post("", &call).await?["statuses"][0]["remaining"] == 99);
    Ok(())
}

#[tokio::test]
async fn request_is_refunded_only_once() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    it.authorize("api", json!({})).await?;
    for sequence in [1, 2] {
        let mut refunds = vec![("/abandon", json!({"session": SESSION, "sequences": [sequence]}))];
        for _ in 0..2 {
            let hold = it.authorize("both", attempt(sequence)).await?["hold"].take();
            refunds.push(("/settle", json!({"ticket": hold["ticket"], "end": "not_started"})));
        }
        it.expect_bill(2)?;
        refunds.rotate_left(sequence as usize - 1);
        for (verb, body) in refunds {
            ensure!(it.post(verb, &body).await?["code"] == 200);
            it.expect_bill(1)?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn nested_price_needs_the_same_values() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let call = |n, counted: &Value| json!({"can_hold": true, "counted": counted, "values": {"context:n": n}});
    let counted = it.authorize("scaled", call("1", &json!(""))).await?["counted"].take();
    let same = it.authorize("scaled", call("1", &counted)).await?;
    ensure!(same["verdict"] == "allowed" && same["hold"].is_null(), "{same}");
    ensure!(it.authorize("scaled", call("9", &counted)).await?["reason"] == "invalid_cost");
    Ok(())
}

#[tokio::test]
async fn rewrite_never_adds_two_prices() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let call = |path, counted: &Value| {
        json!({"can_hold": true, "counted": counted, "values": {"context:n": "1"},
            "method": "GET", "host": "a", "path": path, "ip": "192.0.2.1"})
    };
    let counted = it.authorize("", call("/rows", &json!(""))).await?["counted"].take();
    ensure!(it.authorize("", call("/rows", &counted)).await?["verdict"] == "allowed");
    ensure!(it.authorize("", call("/scaled", &counted)).await?["reason"] == "invalid_cost");
    ensure!(it.authorize("scaled", call("/scaled", &counted)).await?["hold"].is_object());
    Ok(())
}

#[tokio::test]
async fn numbered_check_outlasts_its_key() -> anyhow::Result<()> {
    let options = ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: crate::cluster::LIMITS,
        sections: SECTIONS,
        ..ClusterOptions::default()
    };
    let (it, cluster) = (Fixture::start().await?, Cluster::start_with_options(options).await?);
    for address in [it.address, cluster.nodes()[0].addresses().http] {
        // No key is sent twice, so each attempt is like one whose key has expired.
        for (numbers, remaining) in
            [("2:1", Some(99)), ("2:2", Some(99)), ("3:3", Some(98)), ("2:0", None)]
        {
            let subject = json!({"limit": {"name": "plan", "values": {"client": "acme"}}});
            let body = json!({"subject": subject, "idempotency_key": format!("call:{SESSION}:{numbers}"), "timeout_seconds": 10});
            let response = http::post(address, "/v1/check", &[], body.to_string()).await?;
            let response: Value = serde_json::from_slice(&response.body)?;
            ensure!(
                response["statuses"][0]["remaining"].as_u64() == remaining,
                "{numbers}: {response}"
            );
        }
    }
    it.expect_bill(2)
}
