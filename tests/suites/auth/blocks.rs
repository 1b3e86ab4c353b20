//! Blocks reach every node, standalone edge and agent, and survive restarts.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http::Method;
use serde_json::json;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http::{connect_from, post, send_over};
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::without_responses;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) const SECTIONS: &str = "providers: {keys: {api_key: {}}}
authorization: {path_suffixes: false}
routes:
  - {id: open, auth: none, direct_response: {body: open}}
  - {id: keys, match: {path: /keys}, auth: keys, direct_response: {body: keys}}
";

pub(super) const AGENT_HTTP: &str =
    ", http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";

const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 2);

/// Where a client's requests are decided.
#[derive(Clone, Copy, Debug)]
pub(super) enum Door {
    Edge(SocketAddr),
    ForwardAuth(SocketAddr),
}

impl Door {
    pub(super) async fn status(self, path: &str, credential: (&str, &str)) -> anyhow::Result<u16> {
        let forwarded = [
            credential,
            ("x-forwarded-for", "127.0.1.2"),
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "shop"),
            ("x-forwarded-uri", path),
        ];
        let (from, address, path, headers) = match self {
            Self::Edge(address) => (CLIENT, address, path, &forwarded[..1]),
            Self::ForwardAuth(at) => (Ipv4Addr::LOCALHOST, at, "/auth/forward", &forwarded[..]),
        };
        let stream = connect_from(from, address).await?;
        let response = send_over(stream, address, Method::GET, path, headers, Bytes::new()).await?;
        Ok(response.status.as_u16())
    }
}

pub(super) async fn wait_status(
    doors: &[Door],
    path: &str,
    key: &str,
    status: u16,
) -> anyhow::Result<()> {
    for door in doors {
        let what = format!("{status} for {path} at {door:?}");
        wait::until(&what, TIMEOUT, async || match door.status(path, ("x-api-key", key)).await {
            Ok(found) if found == status => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocks_apply_on_nodes_edges_and_agents() -> anyhow::Result<()> {
    let options = ClusterOptions {
        limits: LIMITS,
        sections: SECTIONS,
        listeners: "  edge: {address: '127.0.0.1:0'}\n",
        decide_keys: ", permissions: [agent, lease]",
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(options).await?;
    wait_level(&cluster, NEW).await?;
    let [a, b, c] = cluster.nodes() else { anyhow::bail!("not three nodes") };
    let dir = config_dir_with(b.addresses().decide, &format!("{SECTIONS}upstreams:\n"))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let http = ", http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";
    let agent =
        Agent::start(dir.path(), "x", &[c.addresses().decide], http, &without_responses(SECTIONS))
            .await?;
    let edges = [a.edge_addr()?, b.edge_addr()?, c.edge_addr()?, edge.address].map(Door::Edge);
    let doors = &[&edges[..], &[Door::ForwardAuth(agent.address("http")?)]].concat();
    let created = a.run_json(&["keys", "create", "--client", "acme", "--user", "ann"])?;
    let key = created["key"].as_str().context("no key")?;
    wait_status(doors, "/keys", key, 200).await?;
    for target in [["--client", "acme"], ["--user", "ann"], ["--ip", "127.0.1.0/24"]] {
        a.run_json(&[&["blocks", "create", "--reason", "test"], &target[..]].concat())?;
        wait_status(doors, "/keys", key, 403).await?;
        wait_status(doors, "/", key, if target[0] == "--ip" { 403 } else { 200 }).await?;
        b.run_json(&[&["blocks", "delete"], &target[..]].concat())?;
        wait_status(doors, "/keys", key, 200).await?;
    }
    // More than one batch, and than one page for the agent.
    let list = (0..3_000).map(|n| format!("10.{}.{}.0/24\r\n", n / 256, n % 256));
    let file = dir.path().join("list.txt");
    fs::write(&file, list.collect::<String>() + "127.0.1.2 ; last\r\n")?;
    c.run_json(&["blocks", "import", &file.to_string_lossy(), "--reason", "list"])?;
    wait_status(doors, "/", key, 403).await?;
    let deleted = c.run_json(&["blocks", "delete", "--reason", "list", "--yes"])?;
    ensure!(deleted["deleted"] == 3_001, "{deleted}");
    wait_status(doors, "/", key, 200).await
}

#[tokio::test]
async fn blocks_survive_a_restart_and_end_in_time() -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).edge("");
    let mut node = node.start().await?;
    let block = ["blocks", "create", "--ip", "127.0.1.2", "--reason", "test"];
    let id = node.run_json(&block)?["block"]["id"].clone();
    node.wait_events("audit", 1).await?;
    node.restart().await?;
    let door = Door::Edge(node.edge_addr()?);
    ensure!(door.status("/", ("accept", "*/*")).await? == 403);
    let explained =
        node.run_json(&["explain", "--url", "http://shop/", "--client-ip", "127.0.1.2"])?;
    ensure!(explained["block"]["id"] == id, "{explained}");
    node.run_json(&[&block[..], &["--for", "1s"]].concat())?;
    wait_status(&[door], "/", "", 200).await?;
    ensure!(node.run_json(&["blocks", "list"])?["blocks"] == json!([]));
    Ok(())
}

#[tokio::test]
async fn block_of_a_user_can_name_the_issuer() -> anyhow::Result<()> {
    let issuer = Issuer::new("k1")?;
    let sections = format!(
        "providers:
  corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], keys: {{file: keys.json}}}}}}
  other: {{jwt: {{issuer: 'https://other.example', audiences: [{AUDIENCE}], keys: {{file: keys.json}}}}}}
routes: [{{id: all, auth: corp, direct_response: {{body: ok}}}}]
"
    );
    let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
    let node = node.sections(&sections).edge("").start().await?;
    let door = Door::Edge(node.edge_addr()?);
    for (named, expected) in [("https://other.example", [200, 200]), (ISSUER, [403, 200])] {
        node.run_json(&["blocks", "create", "--user", "ann", "--issuer", named, "--reason", "x"])?;
        for (user, status) in ["ann", "bob"].into_iter().zip(expected) {
            let token = format!("Bearer {}", issuer.token(user, &json!({}))?);
            ensure!(door.status("/", ("authorization", &token)).await? == status, "{named} {user}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn public_list_spares_local_callers() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).edge("").start().await?;
    let door = Door::Edge(node.edge_addr()?);
    let file = node.dir().join("list.netset");
    fs::write(&file, "127.0.0.0/8\n192.0.2.1-192.0.2.3\n224.0.0.0/3\n")?;
    let import = ["blocks", "import", &file.to_string_lossy(), "--reason", "list"];
    let result = node.run_json(&import)?;
    ensure!(result["imported"] == 2, "{result}");
    ensure!(door.status("/", ("accept", "*/*")).await? == 200);
    let result = node.run_json(&[&import[..], &["--allow-private"]].concat())?;
    ensure!(result["warnings"].to_string().contains("127.0.0.0/8"), "{result}");
    wait_status(&[door], "/", "none", 403).await
}

const NAMED_LIMITS: &str = "limits:
  client: {by: [client], rate: 99/s, on_unavailable: allow}
  user: {by: [user], rate: 99/s}
  ip: {by: [ip], rate: 99/s}
";

async fn check_is_blocked(at: SocketAddr, limit: &str, value: &str) -> anyhow::Result<bool> {
    let body = json!({"subject": {"limit": {"name": limit, "values": {limit: value}}}});
    let response = post(at, "/v1/check", &[], body.to_string()).await?;
    let is_blocked = response.status == 429 && response.text().contains("blocked");
    ensure!(is_blocked || response.status == 200, "{response:?}");
    Ok(is_blocked)
}

#[tokio::test]
async fn blocks_apply_in_the_decision_api() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(NAMED_LIMITS).start().await?;
    for target in ["--client=acme", "--user=ann", "--ip=192.0.2.0/24", "--ip=2001:db8::"] {
        node.run_json(&["blocks", "create", target, "--reason", "test"])?;
    }
    for (limit, value, expected) in [
        ("client", "acme", true),
        ("client", "ann", false),
        ("client", "user:ann", true),
        ("user", "ann", true),
        ("user", "acme", false),
        ("ip", "192.0.2.7", true),
        ("ip", "::ffff:192.0.2.7", true),
        ("ip", "192.0.3.7", false),
        ("ip", "2001:db8::", true),
        ("ip", "2001:db8::/64", false),
    ] {
        ensure!(check_is_blocked(node.http_addr(), limit, value).await? == expected, "{value}");
    }
    Ok(())
}

async fn wait_saved_blocks(node: &Tollgate) -> anyhow::Result<()> {
    wait::until("saved blocks", TIMEOUT, async || {
        match node.dir().join("x.admin.blocks").exists() {
            true => Probe::Ready(()),
            false => Probe::NotYet("no file".into()),
        }
    })
    .await
}

#[tokio::test]
async fn restarted_agent_keeps_its_blocks() -> anyhow::Result<()> {
    let sections = without_responses(&format!("{SECTIONS}{NAMED_LIMITS}"));
    let node = Tollgate::builder().decide("permissions: [agent]").sections(&sections);
    let mut node = node.node("data_dir: off").start().await?;
    for target in ["--client=acme", "--ip=127.0.1.2"] {
        node.run_json(&["blocks", "create", target, "--reason", "test"])?;
    }
    let mut agent =
        Agent::start(node.dir(), "x", &[node.decide_addr()], AGENT_HTTP, &sections).await?;
    wait_saved_blocks(&node).await?;
    ensure!(check_is_blocked(agent.address("http")?, "client", "acme").await?);
    node.kill()?;
    agent.restart().await?;
    let address = agent.address("http")?;
    ensure!(Door::ForwardAuth(address).status("/", ("accept", "*/*")).await? == 403);
    ensure!(check_is_blocked(address, "client", "acme").await?);
    ensure!(!check_is_blocked(address, "client", "bolt").await?);
    // This node has no data directory, so it comes back without blocks.
    node.start_again().await?;
    wait_status(&[Door::ForwardAuth(address)], "/", "", 200).await
}

#[tokio::test]
async fn agent_without_blocks_rejects_requests() -> anyhow::Result<()> {
    let lax = "{id: lax, match: {path: /lax}, auth: none, on_unavailable: allow}";
    let sections = without_responses(&format!("{SECTIONS}  - {lax}\n"));
    let node = Tollgate::builder().decide("permissions: [agent]").sections(&sections);
    let mut node = node.start().await?;
    node.kill()?;
    // Otherwise the saved blocks would be too old in any case.
    let keys = format!("{AGENT_HTTP}, max_staleness: 0s");
    let mut agent = Agent::start(node.dir(), "x", &[node.decide_addr()], &keys, &sections).await?;
    let status = async |agent: &Agent, path| {
        Door::ForwardAuth(agent.address("http")?).status(path, ("accept", "*/*")).await
    };
    assert_eq!([status(&agent, "/").await?, status(&agent, "/lax").await?], [503, 200]);
    node.start_again().await?;
    wait_saved_blocks(&node).await?;
    // An empty list is a list too, but a damaged file is not.
    node.kill()?;
    agent.restart().await?;
    assert_eq!(status(&agent, "/").await?, 200);
    let file = node.dir().join("x.admin.blocks");
    let mut flipped = std::fs::read(&file)?;
    // The index of the second partition.
    flipped[5] ^= 2;
    for damaged in [flipped, Vec::new()] {
        std::fs::write(&file, damaged)?;
        agent.restart().await?;
        assert_eq!(status(&agent, "/").await?, 503);
    }
    Ok(())
}
