//! Edges, agents and nodes that get a changed file in any order, with restarts in between.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use tempfile::TempDir;
use tollgate_config::Config;
use tollgate_proto::authorization::authorization_client::AuthorizationClient;
use tollgate_proto::authorization::{AttributeContext, CheckRequest, HttpAttributes, Request};
use tollgate_proto::message;
use tollgate_service::authorize::{EDGE_KEY, ROUTE_HASH_KEY, ROUTES_VERSION_KEY};
use tollgate_tests::agent::Agent;
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};
use tollgate_tests::upstream::without_responses;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, startup};

use crate::cluster::bootstrap::wait_logged;
use crate::edge::standalone::{StandaloneEdge, address_of, config_dir_with};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Replacing `first` renames a route, its provider and its metered limit.
const FILE: &str = "providers: {first-keys: {api_key: {}}}
limits:
  first-billed: {by: [], limit: 1000, window: year, metered: true}
  small: {by: [], limit: 2, window: 365d}
  early: {by: [], limit: 1000, window: 365d}
authorization: {limits: [early], path_suffixes: false}
routes:
  - {id: first, match: {path: /open}, auth: none, direct_response: {body: first}}
  - {id: paid, match: {path: /paid}, auth: first-keys, limits: [first-billed, small], direct_response: {body: paid}}
  - {id: free, match: {path: /free}, auth: none, limits: [first-billed], direct_response: {body: free}}
  - {id: same, match: {path: /*}, auth: none, direct_response: {body: rest}}
";

struct Edge {
    process: Process,
    dir: TempDir,
    address: SocketAddr,
    admin: SocketAddr,
}

impl Edge {
    /// Starts an edge, which may not be ready yet.
    async fn launch(nodes: &[&Tollgate], sections: &str) -> anyhow::Result<Self> {
        let addresses: Vec<_> = nodes.iter().map(|it| it.decide_addr().to_string()).collect();
        let dir = config_dir_with(nodes[0].decide_addr(), &format!("{sections}upstreams:\n"))?;
        let file = dir.path().join("edge.yaml");
        edit(&file, &addresses[0], &addresses.join("\", \""))?;
        let mut command = binary::command()?;
        command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
        let process = Process::start("edge", command.arg("edge").arg("--config").arg(file))?;
        wait_logged(&process, "listening", "\"edge\"").await?;
        let address = address_of(&process, "edge").context("no edge")?;
        let admin = address_of(&process, "admin").context("no admin")?;
        Ok(Self { process, dir, address, admin })
    }

    async fn start(nodes: &[&Tollgate]) -> anyhow::Result<Self> {
        let edge = Self::launch(nodes, FILE).await?;
        wait_logged(&edge.process, "ready", "").await?;
        Ok(edge)
    }

    fn edit(&self, from: &str, to: &str) -> anyhow::Result<()> {
        edit(&self.dir.path().join("edge.yaml"), from, to)
    }

    async fn expect(&self, path: &str, text: &str) -> anyhow::Result<()> {
        let response = http::get(self.address, path, &[]).await?;
        ensure!(response.text().contains(text), "{response:?}");
        Ok(())
    }

    async fn is_current(&self) -> anyhow::Result<bool> {
        is_active(self.admin, &self.dir.path().join("edge.yaml")).await
    }

    async fn wait_current(&self) -> anyhow::Result<()> {
        until("the edge's new file", async || self.is_current().await).await
    }

    async fn wait_trouble(&self, text: &str) -> anyhow::Result<()> {
        until(text, async || {
            let mut command = binary::command()?;
            command.env(ADMIN_SOCKET_VARIABLE, self.dir.path().join("admin.sock"));
            Ok(String::from_utf8(command.arg("status").output()?.stdout)?.contains(text))
        })
        .await
    }

    async fn wait_for_node(&self, node: &Tollgate) -> anyhow::Result<()> {
        self.wait_trouble(&format!("node {} is behind", node.decide_addr())).await
    }
}

async fn until(what: &str, holds: impl AsyncFn() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    wait::until(what, TIMEOUT, async || match holds().await {
        Ok(true) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

fn edit(file: &Path, from: &str, to: &str) -> anyhow::Result<()> {
    let text = fs::read_to_string(file)?;
    ensure!(text.contains(from), "{text}");
    let next = file.with_extension("next");
    fs::write(&next, text.replace(from, to))?;
    Ok(fs::rename(next, file)?)
}

/// Whether a process reports the hash of `file`.
async fn is_active(admin: SocketAddr, file: &Path) -> anyhow::Result<bool> {
    let hash = digest(&SHA256, &fs::read(file)?);
    let hash = hash.as_ref()[..6].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    let metrics = http::get(admin, "/metrics", &[]).await?;
    Ok(metrics.text().contains(&format!("\ntollgate_config_file_hash {hash}\n")))
}

async fn start_node() -> anyhow::Result<Tollgate> {
    Tollgate::builder()
        .node("data_dir: data")
        .decide("permissions: [agent]")
        .sections(FILE)
        .start()
        .await
}

async fn reload(node: &Tollgate, from: &str, to: &str) -> anyhow::Result<()> {
    let file = node.config_file();
    edit(&file, from, to)?;
    until("the node's new file", async || is_active(node.admin_addr(), &file).await).await
}

async fn wait_trouble(node: &Tollgate, text: &str) -> anyhow::Result<()> {
    until(text, async || Ok(node.run_json(&["status"])?["troubles"].to_string().contains(text)))
        .await
}

fn billed(node: &Tollgate) -> anyhow::Result<u64> {
    crate::customers::used(&node.run_json(&["usage", "--period", "all"])?)
}

#[tokio::test]
async fn edge_waits_for_every_node() -> anyhow::Result<()> {
    let nodes = [start_node().await?, start_node().await?];
    let edge = Edge::start(&nodes.each_ref()).await?;
    reload(&nodes[0], "first", "second").await?;
    wait_trouble(&nodes[0], "has replaced").await?;
    edge.wait_trouble("this edge is behind").await?;
    edge.edit("first", "second")?;
    edge.wait_for_node(&nodes[1]).await?;
    wait_trouble(&nodes[1], "this node is behind").await?;
    ensure!(!edge.is_current().await?);
    edge.expect("/open", "first").await?;

    // A third file overtakes the second.
    edge.edit("second", "third")?;
    reload(&nodes[0], "second", "third").await?;
    edge.expect("/open", "first").await?;
    reload(&nodes[1], "first", "third").await?;
    edge.wait_current().await?;
    edge.expect("/open", "third").await?;

    // The nodes still have the routes of a rollback.
    edge.edit("third", "first")?;
    edge.wait_current().await?;
    edge.expect("/open", "first").await
}

#[tokio::test]
async fn only_changed_routes_need_nodes() -> anyhow::Result<()> {
    let mut old = start_node().await?;
    let edge = Edge::start(&[&old]).await?;
    old.kill()?;
    edge.edit("body: rest", "body: other")?;
    edge.wait_current().await?;
    edge.edit("first", "second")?;
    edge.wait_trouble("no node of `nodes`").await?;
    let new = start_node().await?;
    reload(&new, "first", "second").await?;
    edge.edit(&old.decide_addr().to_string(), &new.decide_addr().to_string())?;
    edge.wait_current().await?;
    edge.expect("/open", "second").await
}

#[tokio::test]
async fn lasting_difference_holds_nothing_back() -> anyhow::Result<()> {
    let node = start_node().await?;
    let edge = Edge::launch(&[&node], &FILE.replace("id: free", "id: own")).await?;
    // The route's hash omits this key.
    let changed = "id: paid, identity_headers: {x-tenant: identity.client}";
    edge.edit("id: paid", changed)?;
    wait_logged(&edge.process, "config_waiting", "").await?;
    wait_trouble(&node, "this node is behind").await?;
    ensure!(!edge.is_current().await?);
    reload(&node, "id: paid", changed).await?;
    edge.wait_current().await
}

#[tokio::test]
async fn starting_edge_waits_and_fails_closed() -> anyhow::Result<()> {
    let node = start_node().await?;
    let edge = Edge::launch(&[&node], &FILE.replace("first", "second")).await?;
    edge.wait_for_node(&node).await?;
    ensure!(http::get(edge.admin, "/readyz", &[]).await?.status == 503);
    ensure!(http::get(edge.admin, "/livez", &[]).await?.status == 200);
    let refused = http::get(edge.address, "/free", &[]).await?;
    ensure!(refused.status == 503 && refused.header("retry-after") == Some("1"), "{refused:?}");
    let served = http::get(edge.address, "/other", &[]).await?;
    ensure!(served.header("x-ratelimit-remaining") == Some("999"), "{served:?}");
    reload(&node, "first", "second").await?;
    wait_logged(&edge.process, "ready", "").await?;
    edge.expect("/open", "second").await
}

#[tokio::test]
async fn take_over_needs_the_routes() -> anyhow::Result<()> {
    let node = start_node().await?;
    let edge = Edge::start(&[&node]).await?;
    edge.edit("first", "second")?;
    let error =
        StandaloneEdge::start(&edge.dir, &["--take-over"]).await.err().context("took over")?;
    ensure!(format!("{error:#}").contains("cannot take over"), "{error:#}");
    edge.expect("/open", "first").await
}

#[tokio::test]
async fn restarted_node_judges_old_routes_whole() -> anyhow::Result<()> {
    let mut node = start_node().await?;
    let created = node.run_json(&["keys", "create", "--client", "acme"])?;
    let key = [("x-api-key", created["key"].as_str().context("no key")?)];
    let edge = Edge::start(&[&node]).await?;
    let saved = node.dir().join("data/route-versions");
    until("saved routes", async || Ok(saved.exists())).await?;
    node.kill()?;
    node.set_sections(&FILE.replace("first", "second"));
    node.start_again().await?;
    until("the node", async || edge.expect("/other", "rest").await.map(|()| true)).await?;
    edge.expect("/open", "first").await?;
    ensure!(http::get(edge.address, "/paid", &[]).await?.status == 401);
    for status in [200, 200, 429, 429] {
        let response = http::get(edge.address, "/paid", &key).await?;
        ensure!(response.status == status, "{response:?}");
    }
    ensure!(billed(&node)? == 2);

    node.kill()?;
    let mut bytes = fs::read(&saved)?;
    bytes[100] ^= 1;
    fs::write(&saved, bytes)?;
    node.start_again().await?;
    node.wait_events("route_versions_not_kept", 1).await?;
    until("the node", async || edge.expect("/other", "rest").await.map(|()| true)).await?;
    ensure!(http::get(edge.address, "/open", &[]).await?.status == 503);
    edge.edit("first", "second")?;
    edge.wait_current().await
}

/// The gRPC status in the response to an ext_authz call.
async fn authorize(to: SocketAddr, path: &str, context: &[(&str, &str)]) -> anyhow::Result<i32> {
    let http =
        message!(HttpAttributes { method: "GET".into(), host: "a".into(), path: path.into() });
    let attributes = Some(message!(AttributeContext {
        request: Some(message!(Request { http: Some(http) })),
        context_extensions: context.iter().map(|it| (it.0.into(), it.1.into())).collect()
    }));
    let channel = tonic::transport::Endpoint::new(format!("http://{to}"))?.connect().await?;
    let response =
        AuthorizationClient::new(channel).check(message!(CheckRequest { attributes })).await?;
    Ok(response.into_inner().status.context("no status")?.code)
}

#[tokio::test]
async fn unchanged_route_keeps_its_lookalikes() -> anyhow::Result<()> {
    let node = start_node().await?;
    let old = Config::load(&node.config_file())?.authorization;
    let (_, route) = old.table.routes.iter().find(|it| &*it.1.id == "same").context("no route")?;
    let id = old.version.id.to_string();
    let context = [
        ("route", "same"),
        (ROUTE_HASH_KEY, &route.hash),
        (ROUTES_VERSION_KEY, &id),
        (EDGE_KEY, "edge"),
    ];
    reload(&node, "/paid", "/moved").await?;
    ensure!(authorize(node.decide_addr(), "/PAID", &context).await? != 0);
    // The newest rules apply too.
    ensure!(authorize(node.decide_addr(), "/moved", &context).await? != 0);
    ensure!(authorize(node.decide_addr(), "/other", &context).await? == 0);
    Ok(())
}

#[tokio::test]
async fn agent_counts_or_fails_closed() -> anyhow::Result<()> {
    let mut node = start_node().await?;
    let nodes = [node.decide_addr()];
    let file = without_responses(FILE);
    let old = Agent::start(node.dir(), "old", &nodes, "", &file).await?;
    let new = Agent::start(node.dir(), "new", &nodes, "", &file.replace("first", "second")).await?;
    let call = async |agent: &Agent| authorize(agent.address("decide")?, "/free", &[]).await;
    ensure!(call(&old).await? == 0);
    until("a refusal", async || {
        ensure!(call(&new).await? != 0);
        Ok(node.run_json(&["status"])?["troubles"].to_string().contains("second-billed"))
    })
    .await?;
    // This replaces a metered limit that has history.
    let file = node.config_file();
    let renamed = std::fs::read_to_string(&file)?.replace("first", "second");
    node.replace_config(&format!("{renamed}\nretired_limits: [first-billed]\n"))?;
    until("the node's new file", async || is_active(node.admin_addr(), &file).await).await?;
    ensure!(call(&old).await? == 0 && call(&new).await? == 0);
    ensure!(billed(&node)? == 3);
    ensure!(startup::events(node.process(), "config_rejected").is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stricter_requirement_fails_closed_at_start() -> anyhow::Result<()> {
    let lax = FILE.replace("auth: first-keys", "auth: users")
        + "requirements: {users: {any: [first-keys], allow_missing: true}}\n";
    let node = Tollgate::builder().node("data_dir: data").sections(&lax).start().await?;
    let edge = Edge::launch(&[&node], &lax.replace(", allow_missing: true", "")).await?;
    edge.wait_for_node(&node).await?;
    ensure!(http::get(edge.address, "/paid", &[]).await?.status == 503);
    edge.expect("/open", "first").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_nodes_need_the_routes_first() -> anyhow::Result<()> {
    let node = start_node().await?;
    let other = Tollgate::builder()
        .node("data_dir: data")
        .sections(&FILE.replace("first", "second"))
        .start()
        .await?;
    let edge = Edge::start(&[&node]).await?;
    edge.edit(&node.decide_addr().to_string(), &other.decide_addr().to_string())?;
    edge.wait_for_node(&other).await?;
    edge.expect("/open", "first").await?;
    reload(&other, "second", "first").await?;
    edge.wait_current().await
}
