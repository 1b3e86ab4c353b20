//! Webhooks of a single node: retries, restarts, independent receivers and rollouts.

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::receiver::{IGNORED, REJECTED, Receiver};
use super::{TIMEOUT, check, words};

const SECTIONS: &str = "limits:
  yearly: {by: [client], limit: 10, window: year}
  brief: {by: [client], limit: 100, window: 1s, metered: true}
upstreams: {old: {endpoints: ['127.0.0.1:1']}, new: {endpoints: ['127.0.0.1:2']}}
routes: [{id: shop, auth: none, upstream: old}]
rollouts: {next: {routes: [shop], from: old, to: new}}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_outlast_a_dead_receiver_and_a_crash() -> anyhow::Result<()> {
    let (good, bad) = (Receiver::start(204).await?, Receiver::start(500).await?);
    let webhooks = format!("webhooks: {{good: {}, bad: {}}}", good.settings(), bad.settings());
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).sections(&webhooks);
    let mut node = node.edge("").start().await?;
    node.run_json(&words("clients create acme --label account=7"))?;
    for (limit, hits) in [("yearly", 8), ("yearly", 2), ("brief", 3)] {
        ensure!(check(node.http_addr(), [limit, "acme"], hits).await? == 200);
    }
    node.run_json(&words("canary start next"))?;
    node.run_json(&words("canary abort next"))?;
    let expected = [
        (
            "quota.threshold_reached",
            json!({"client": "acme", "threshold": 80, "used": 8, "quota": 10}),
        ),
        ("quota.threshold_reached", json!({"threshold": 100, "labels": {"account": "7"}})),
        ("usage.window_closed", json!({"limit": "brief", "used": 3})),
        ("rollout.ended", json!({"rollout": "next", "result": "rolled_back"})),
    ];
    for (kind, fields) in &expected {
        good.wait(kind, fields).await?;
    }
    ensure!(bad.attempts() > 0 && bad.events().is_empty());
    node.kill()?;
    bad.set_status(204);
    node.start_again().await?;
    for (kind, fields) in &expected {
        bad.wait(kind, fields).await?;
    }
    // Every attempt had the same IDs and bodies.
    ensure!(
        good.events().len() == expected.len() && good.events() == bad.events(),
        "{:?}",
        good.events()
    );
    wait::until("acknowledgements", TIMEOUT, async || match node.admin_get("/metrics").await {
        Ok(page) if page.metric("tollgate_webhook_pending_counters") == Some(0) => Probe::Ready(()),
        _ => Probe::NotYet("counters with events".to_owned()),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_events_hold_back_no_others() -> anyhow::Result<()> {
    let receiver = Receiver::start(204).await?;
    let webhooks = format!("webhooks: {{billing: {}}}", receiver.settings());
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).sections(&webhooks);
    let node = node.edge("").start().await?;
    let clients = (0..200).map(|number| format!("{REJECTED}-{number}")).chain(["acme".to_owned()]);
    for client in clients {
        ensure!(check(node.http_addr(), ["yearly", &client], 8).await? == 200);
    }
    receiver.wait("quota.threshold_reached", &json!({"client": "acme"})).await?;
    wait::until("every first attempt", TIMEOUT, async || match receiver.attempts() {
        201.. => Probe::Ready(()),
        attempts => Probe::NotYet(attempts.to_string()),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_clients_backlog_leaves_a_lane() -> anyhow::Result<()> {
    let receiver = Receiver::start(204).await?;
    let sections = format!(
        "limits: {{seats: {{by: [client, user], limit: 10, window: year}}}}
webhooks: {{billing: {}}}",
        receiver.settings()
    );
    let node = Tollgate::builder().node("data_dir: data").sections(&sections).start().await?;
    let spend = async |client: &str, user: u32| {
        let limit =
            json!({"name": "seats", "values": {"client": client, "user": user.to_string()}});
        let body = json!({"subject": {"limit": limit}, "hits": 8}).to_string();
        let response = http::post(node.http_addr(), "/v1/check", &[], body).await?;
        ensure!(response.status == 200, "{response:?}");
        Ok(())
    };
    // One after the other, their timeouts would take minutes.
    for user in 0..500 {
        spend(IGNORED, user).await?;
    }
    for client in ["first", "second", "third"] {
        spend(client, 0).await?;
        receiver.wait("quota.threshold_reached", &json!({"client": client})).await?;
    }
    Ok(())
}
