//! Costs that callers report afterwards, with and without `overdraft`.

use std::net::SocketAddr;

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::cluster::Cluster;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "limits:
  unset: {by: [user], rate: 100/365d}
  bucket: {by: [user], rate: 100/365d, overdraft: true}
  sliding: {by: [user], limit: 100, window: 365d, algorithm: sliding_window, overdraft: true}
  fixed: {by: [user], limit: 100, window: 365d, overdraft: true}
  strict: {by: [user], rate: 100/365d, overdraft: false}
";

async fn call(node: SocketAddr, path: &str, body: Value) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&http::post(node, path, &[], body.to_string()).await?.body)?)
}

async fn check_debt(node: SocketAddr) -> anyhow::Result<()> {
    for (name, passes, charged) in [
        ("unset", 0, 500),
        ("bucket", 2, 500),
        ("sliding", 2, 500),
        ("fixed", 2, 500),
        ("strict", 5, 100),
    ] {
        // Envoy's calls with `apply_on_stream_done`.
        let charge = |hits: u64| {
            let entries = json!([{"key": "limit", "value": name}, {"key": "user", "value": "ann"}]);
            call(
                node,
                "/json",
                json!({"domain": "tollgate", "descriptors": [{"entries": entries, "hits_addend": hits}]}),
            )
        };
        let mut passed = 0;
        while passed < 5 && charge(0).await?["overallCode"] == "OK" {
            passed += 1;
            charge(60).await?;
        }
        ensure!(passed == passes, "{name}: {passed}");

        let subject = json!({"limit": {"name": name, "values": {"user": "bob"}}});
        // A check's cost is known beforehand, so its denial leaves room for the reservation.
        call(node, "/v1/check", json!({"subject": subject, "hits": 101})).await?;
        let held = call(node, "/v1/reserve", json!({"subject": subject, "hits": 50})).await?;
        let commit = json!({"reservation": held["reservation"], "hits": 500});
        let committed = call(node, "/v1/commit", commit).await?;
        ensure!(committed["charged"] == charged, "{name}: {committed}");
    }
    Ok(())
}

#[tokio::test]
async fn reported_costs_become_debt_unless_refused() -> anyhow::Result<()> {
    check_debt(Tollgate::builder().sections(SECTIONS).start().await?.http_addr()).await?;
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    wait_level(&cluster, NEW).await?;
    check_debt(cluster.nodes()[0].addresses().http).await
}
