//! The first use of an API key, its last uses across restarts and upgrades, and keys that need an
//! address.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http;
use tollgate_tests::network::LinkState;
use tollgate_tests::process::Signal;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::api_keys::explained_status;
use super::blocks::Door;
use crate::cluster::LIMITS;

const SECTIONS: &str = "providers: {keys: {api_key: {}}}\nroutes: [{id: all, auth: keys}]\n";

const AUTHORIZE: &str = "permissions: [authorize]";

const TIMEOUT: Duration = Duration::from_secs(20);

/// Waits until `Authorize` gives this verdict for a created key, without a client address.
async fn wait_verdict(at: SocketAddr, created: &Value, verdict: &str) -> anyhow::Result<()> {
    let body = json!({"method": "GET", "host": "a", "path": "/", "headers": {"x-api-key": created["key"]}});
    wait::until(verdict, TIMEOUT, async || {
        match http::post(at, "/v1/authorize", &[], body.to_string()).await {
            Ok(response) if response.text().contains(&format!("\"{verdict}\"")) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

fn id(created: &Value) -> anyhow::Result<&str> {
    created["issued"]["id"].as_str().context("no ID")
}

/// The wait for other members is short, so a busy machine may need several keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_key_works_on_a_distant_member() -> anyhow::Result<()> {
    let options = ClusterOptions { limits: LIMITS, sections: SECTIONS, ..Default::default() };
    let cluster =
        Cluster::start_with_options(ClusterOptions { has_links: true, ..options }).await?;
    for from in ["a", "b"] {
        cluster.links()?.set(from, "c", LinkState::Slow(Duration::from_millis(60)));
    }
    wait::until("a key that works at once", TIMEOUT, async || {
        let status =
            cluster.run_json("a", &["keys", "create", "--client", "acme"]).and_then(|it| {
                explained_status(&cluster.nodes()[2], "/", it["key"].as_str().context("no key")?)
            });
        if matches!(status, Ok(200)) {
            Probe::Ready(())
        } else {
            Probe::NotYet(format!("{status:?}"))
        }
    })
    .await
}

#[tokio::test]
async fn uses_survive_stops_of_node_and_agent() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").decide("permissions: [agent]");
    let mut node = node.http(AUTHORIZE).sections(SECTIONS).start().await?;
    let keys = ", http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";
    let mut agent = Agent::start(node.dir(), "x", &[node.decide_addr()], keys, SECTIONS).await?;
    let create = || node.run_json(&["keys", "create", "--client", "acme"]);
    let (at_agent, at_node, idle) = (create()?, create()?, create()?);
    let credential = ("x-api-key", at_agent["key"].as_str().context("no key")?);
    ensure!(Door::ForwardAuth(agent.address("http")?).status("/", credential).await? == 200);
    agent.process.signal(Signal::Terminate)?;
    ensure!(agent.process.wait_exit(TIMEOUT).await?.success());
    wait_verdict(node.http_addr(), &at_node, "allowed").await?;
    node.restart().await?;
    for (created, is_used) in [(&at_agent, true), (&at_node, true), (&idle, false)] {
        let key = node.run_json(&["keys", "show", id(created)?])?;
        ensure!(key["last_used_at"].is_string() == is_used, "{key}");
        ensure!(key["is_never_used"] != is_used, "{key}");
    }
    Ok(())
}

#[tokio::test]
async fn unknown_address_is_in_no_network() -> anyhow::Result<()> {
    let node = Tollgate::builder().http(AUTHORIZE).sections(SECTIONS).start().await?;
    let created =
        node.run_json(&["keys", "create", "--client", "a", "--allow-from", "0.0.0.0/0,::/0"])?;
    wait_verdict(node.http_addr(), &created, "key_network").await?;
    let header = format!("x-api-key: {}", created["key"].as_str().context("no key")?);
    let explain = ["explain", "--url", "http://a/", "-H", &header, "--client-ip", "192.0.2.1"];
    ensure!(node.run_json(&explain)?["status"] == 200);
    ensure!(node.run_json(&["keys", "show", id(&created)?])?["is_never_used"] == true);
    node.run_json(&["keys", "update", id(&created)?, "--allow-anywhere"])?;
    wait_verdict(node.http_addr(), &created, "allowed").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_knows_unused_keys() -> anyhow::Result<()> {
    let cluster = Cluster::start_with("", LIMITS, SECTIONS).await?;
    let old = cluster.run_json("a", &["keys", "create", "--client", "acme"])?;
    let list = cluster.run_json("a", &["keys", "list", "--unused", "1h"])?;
    ensure!(list["keys"] == json!([]) && list["warnings"][0].is_string(), "{list}");
    wait::until("the unused key", TIMEOUT, async || {
        match cluster.run_json("b", &["keys", "list", "--unused", "1s"]) {
            Ok(list) if list["keys"][0]["id"] == old["issued"]["id"] => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    let update = ["keys", "update", id(&old)?, "--label", "env=ci"];
    ensure!(cluster.run_json("c", &update)?["after"]["labels"] == json!({"env": "ci"}));
    Ok(())
}
