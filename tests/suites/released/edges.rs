//! An edge and its nodes of different versions: requests pass, are limited and refused as with one
//! version.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::process::Process;
use tollgate_tests::released::{Version, versions};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http};

use super::records::{summary, wait_everywhere};
use crate::auth::stream_fixture::StreamUpstream;
use crate::cluster::LIMITS;
use crate::edge::standalone::StandaloneEdge;

/// Requests that the limit admits.
const LIMIT: usize = 5;

/// Agents of this feature level enforce blocks and the records of clients.
const LEVEL_OF_CLIENTS: u64 = 11;

/// Configuration shared by edge and nodes, valid in every version.
fn sections(upstream: SocketAddr) -> String {
    format!(
        "providers: {{keys: {{api_key: {{}}}}}}
limits: {{plan: {{by: [client], limit: {LIMIT}, window: 365d}}}}
routes:
  - {{id: orders, match: {{path: /orders/*}}, require: keys, limits: [plan], upstream: {{service: there}}}}
  - {{id: open, match: {{path: /open}}, require: none, upstream: {{service: there}}}}
upstreams:
  there: {{endpoints: [\"{upstream}\"]}}
"
    )
}

async fn start_edge(
    program: Option<&Path>,
    nodes: &[SocketAddr],
    sections: &str,
) -> anyhow::Result<(StandaloneEdge, TempDir)> {
    let endpoints = nodes.iter().map(|node| format!("\"{node}\""));
    let endpoints = endpoints.collect::<Vec<_>>().join(", ");
    let dir = tempfile::tempdir()?;
    let config = format!(
        "listeners:
  admin: {{address: \"127.0.0.1:0\"}}
  edge: {{address: \"127.0.0.1:0\", decided_by: nodes}}
telemetry: {{log_format: json}}
{sections}  nodes: {{endpoints: [{endpoints}], protocol: http2}}
"
    );
    let file = dir.path().join("edge.yaml");
    fs::write(&file, config)?;
    let mut command = binary::command_for(program)?;
    command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
    command.arg("edge").arg("--config").arg(file);
    Ok((StandaloneEdge::start_with(command).await?, dir))
}

/// Runs an edge of one binary against nodes of the other. `None` is the build under test.
async fn expect_decided(edge: Option<&Path>, nodes: Option<&Path>) -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = sections(upstream.address());
    let plan = ClusterOptions {
        limits: LIMITS,
        sections: &sections,
        binary: nodes,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(plan).await?;
    let created =
        cluster.nodes()[0].run_json(&["keys", "create", "--client", "acme", "--user", "ann"])?;
    let key = created["key"].as_str().context("no key")?;
    wait_everywhere(&cluster, &[summary(&created["issued"])]).await?;
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.addresses().decide).collect();
    let (edge, _dir) = start_edge(edge, &nodes, &sections).await?;
    let get = async |path: &str, headers: &[(&str, &str)]| {
        let response = http::get(edge.address, path, headers).await?;
        anyhow::Ok((response.status.as_u16(), response))
    };
    let (status, open) = get("/open", &[]).await?;
    ensure!(status == 200, "{open:?}");
    for headers in [&[] as &[_], &[("x-api-key", "tg_wrong")]] {
        let (status, refused) = get("/orders/1", headers).await?;
        ensure!(status == 401, "{refused:?}");
    }
    let presented = [("x-api-key", key), ("x-user-id", "root")];
    for left in (0..LIMIT).rev() {
        let (status, response) = get("/orders/1", &presented).await?;
        ensure!(status == 200, "{left} left: {response:?}");
        ensure!(
            response.header("x-ratelimit-remaining") == Some(&*left.to_string()),
            "{response:?}"
        );
        let arrived = upstream.take_last()?;
        ensure!(arrived.headers["x-user-id"] == "ann", "{arrived:?}");
        ensure!(!arrived.headers.contains_key("x-api-key"), "{arrived:?}");
    }
    let (status, over) = get("/orders/1", &presented).await?;
    ensure!(status == 429 && over.header("retry-after").is_some(), "{over:?}");
    ensure!(upstream.received() == LIMIT as u64 + 1, "{} arrived", upstream.received());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn old_edge_works_with_new_nodes() -> anyhow::Result<()> {
    for version in versions()? {
        expect_decided(Some(&version.binary()), None).await.with_context(|| version.name)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn new_edge_works_with_old_nodes() -> anyhow::Result<()> {
    for version in versions()? {
        expect_decided(None, Some(&version.binary())).await.with_context(|| version.name)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn stream_of_an_old_node_ends_without_its_key() -> anyhow::Result<()> {
    let Some(version) = versions()?.into_iter().next() else { return Ok(()) };
    let upstream = StreamUpstream::start().await?;
    let sections = sections(upstream.address).replace("/open}", "/open/*}");
    let binary = version.binary();
    let plan = ClusterOptions {
        limits: LIMITS,
        sections: &sections,
        binary: Some(&binary),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(plan).await?;
    let old = cluster.nodes()[0].addresses().decide;
    let created = cluster.nodes()[0].run_json(&["keys", "create", "--client", "acme"])?;
    wait_everywhere(&cluster, &[summary(&created["issued"])]).await?;
    let lines = format!("x-api-key: {}\r\n", created["key"].as_str().context("no key")?);
    let (edge, dir) = start_edge(None, &[old], &sections).await?;
    let mut streams = Vec::new();
    for path in ["/open/events", "/orders/events"] {
        streams.push(upstream.open(Ipv4Addr::LOCALHOST, edge.address, path, &lines).await?);
    }
    let new = Tollgate::builder().sections(&sections).start().await?;
    let file = dir.path().join("edge.yaml");
    let text = fs::read_to_string(&file)?;
    fs::write(&file, text.replace(&old.to_string(), &new.decide_addr().to_string()))?;
    upstream.wait_open(&["/open/events"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn old_node_opens_no_newly_protected_route() -> anyhow::Result<()> {
    let Some(version) = versions()?.into_iter().next() else { return Ok(()) };
    let upstream = Upstream::start().await?;
    let sections = sections(upstream.address());
    let binary = version.binary();
    let plan = ClusterOptions {
        limits: LIMITS,
        sections: &sections,
        binary: Some(&binary),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(plan).await?;
    let protected = sections.replace("require: none", "require: keys");
    let (edge, _dir) =
        start_edge(None, &[cluster.nodes()[0].addresses().decide], &protected).await?;
    let response = http::get(edge.address, "/open", &[]).await?;
    ensure!(response.status == 503 && upstream.received() == 0, "{response:?}");
    Ok(())
}

/// An old edge reads no body, so its nodes cannot count by one.
#[tokio::test]
#[ignore = "`cargo xtask released` runs it"]
async fn old_edge_enforces_blocks_and_refuses_body_limits() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let old = sections(upstream.address());
    let new = old.replace("by: [client]", "by: ['body:/name']");
    for version in versions()? {
        let node = Tollgate::builder().sections(&new).start().await?;
        let edge = start_edge(Some(&version.binary()), &[node.decide_addr()], &old).await?;
        let created = node.run_json(&["keys", "create", "--client", "acme"])?;
        let key = [("x-api-key", created["key"].as_str().context("no key")?)];
        let status = async |path| anyhow::Ok(http::get(edge.0.address, path, &key).await?.status);
        ensure!(status("/orders/1").await? == 503 && status("/open").await? == 200);
        node.run_json(&["blocks", "create", "--ip", "127.0.0.1", "--reason", "test"])?;
        ensure!(status("/open").await? == 403, "{}", version.name);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask released` runs it"]
async fn status_names_an_old_agent() -> anyhow::Result<()> {
    for version in versions()? {
        let has_agent = version.text("command-line.txt")?.contains("tollgate agent |");
        if has_agent && version.feature_level()? < LEVEL_OF_CLIENTS {
            expect_agent_named(&version).await.with_context(|| version.name)?;
        }
    }
    Ok(())
}

async fn expect_agent_named(version: &Version) -> anyhow::Result<()> {
    let node = Tollgate::builder().decide("permissions: [agent, lease]").start().await?;
    let config = format!(
        "agent: {{nodes: ['{}'], address: '127.0.0.1:0', admin: {{address: '127.0.0.1:0'}}}}",
        node.decide_addr()
    );
    let file = node.dir().join("agent.yaml");
    fs::write(&file, config)?;
    let mut command = binary::command_for(Some(&version.binary()))?;
    command.env(ADMIN_SOCKET_VARIABLE, node.dir().join("agent.sock"));
    let _agent = Process::start("old agent", command.arg("agent").arg("--config").arg(file))?;
    wait::until("the agent in the status", Duration::from_secs(20), async || {
        match node.run_json(&["status"]).map(|status| status.to_string()) {
            Ok(status) if status.contains("blocks") => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}
