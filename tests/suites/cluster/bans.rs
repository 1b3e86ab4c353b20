//! Bans through an upgrade, a restart and the end of their window.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::LIMITS;

const TIMEOUT: Duration = Duration::from_secs(20);

async fn check(node: SocketAddr, hits: u64) -> anyhow::Result<HttpResponse> {
    let body = format!(r#"{{"subject": {{"limit": {{"name": "logins"}}}}, "hits": {hits}}}"#);
    http::post(node, "/v1/check", &[], body).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ban_holds_at_every_member() -> anyhow::Result<()> {
    let sections = "limits: {logins: {limit: 1, window: 15m, penalty: {min: 1h}}}\n";
    let cluster = Cluster::start_with("", LIMITS, sections).await?;
    let banned = check(cluster.nodes()[0].addresses().http, 2).await?;
    ensure!(banned.status == 429, "{banned:?}");
    for node in cluster.nodes() {
        ensure!(check(node.addresses().http, 1).await?.status == 429);
    }
    Ok(())
}

#[tokio::test]
async fn ban_outlasts_window_and_restart() -> anyhow::Result<()> {
    let sections = "limits: {logins: {rate: 1/100ms, penalty: {min: 1h}}}
routes: [{id: login, auth: none, limits: [logins], direct_response: {}}]";
    let mut node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    ensure!(check(node.http_addr(), 1).await?.status == 200);
    ensure!(check(node.http_addr(), 2).await?.status == 429);
    node.restart().await?;
    wait::until("a banned counter without hits", TIMEOUT, async || {
        match node.run_json(&["counters", "find", "--over"]) {
            Ok(list) if list["counters"][0]["hits"] == 0 => {
                if list["counters"][0]["banned_until"].is_string() {
                    return Probe::Ready(());
                }
                Probe::Never(list.to_string())
            }
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    ensure!(check(node.http_addr(), 1).await?.status == 429);
    let explained =
        node.command_line()?.args(["explain", "--url=http://a/", "-o", "json"]).output()?;
    let explained: serde_json::Value = serde_json::from_slice(&explained.stdout)?;
    let left = explained["counters"][0]["ban_ends_after_seconds"].as_u64();
    ensure!(left.is_some_and(|left| (1..=3_600).contains(&left)), "{explained}");
    node.run_json(&["counters", "reset", "logins", "--yes"])?;
    ensure!(check(node.http_addr(), 1).await?.status == 200);
    Ok(())
}
