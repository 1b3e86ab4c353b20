//! The manual's steps for an upgrade to this build and for a rollback, with data.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, mem, slice};

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Client};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::history::{History, Outcome};
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::released::{Version, predecessor, versions};
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, startup};

use super::deployment::{Agent, Edge, EdgeLoad};
use super::records::{summary, wait_everywhere};
use crate::admin::cluster_tokens::{
    ADMIN, WITH_TOKENS, create_token, edit_all, restart_all, wait_status,
};
use crate::cluster::LIMITS;
use crate::cluster::callers::{BackgroundLoad, Callers};
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;

/// Callers of each limit.
const CALLERS: usize = 2;

/// Calls of each kind before a process is replaced, and after the last one.
const CALLS: usize = 20;

/// How long a caller waits: longer than several elections on a busy machine.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Far longer than a node takes to stop, or a cluster to raise its level.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

const SINGLE_NODE: &str = "
node: {data_dir: data, shutdown_delay: 0s, workers: 1}
listeners:
  grpc: {address: '127.0.0.1:0'}
  http: {address: '127.0.0.1:0'}
  admin: {address: '127.0.0.1:0', tokens_file: tokens.json}
telemetry: {log_format: json}
providers: {keys: {api_key: {}}}
limits: {total: {by: [client], limit: 99, window: never, metered: true}}
";

/// Only `slide` is ever spent, so the others count every call: `orders` those to the nodes, and the
/// two billed limits those through the edge and the agent.
fn sections(upstream: SocketAddr) -> String {
    format!(
        "limits:
  orders: {{by: [client], limit: 1000000, window: 365d}}
  slide: {{by: [client], limit: 10, window: 2s, algorithm: sliding_window}}
  forwarded: {{by: [client], limit: 1000000, window: never, metered: true}}
  relayed: {{by: [client], limit: 1000000, window: never, metered: true}}
providers: {{keys: {{api_key: {{}}}}}}
routes: [{{id: all, auth: keys, limits: [forwarded], upstream: shop}}]
upstreams:
  shop: {{endpoints: ['{upstream}']}}
"
    )
}

/// The line of `cluster` that keeps a rollback possible, with the key that the manual names.
fn pin(version: &Version) -> anyhow::Result<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operations/upgrade.md");
    let page = fs::read_to_string(page)?;
    let (_, steps) = page.split_once("# Upgrade\n").context("no section on upgrades")?;
    let (_, step) = steps.split_once(". Set `cluster.").context("no step sets a key")?;
    let (key, _) = step.split_once('`').context("no key")?;
    Ok(format!("  {key}: {}\n", version.feature_level()?))
}

/// Starts retrying callers of a limit. Each call has its own idempotency key.
fn start_callers(endpoints: &[String], limit: &'static str) -> anyhow::Result<BackgroundLoad> {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let mut builder = Client::builder().timeout(CALL_TIMEOUT).retry_percent(100);
    for endpoint in endpoints {
        builder = builder.endpoint(endpoint);
    }
    Ok(Callers::with_client(builder.build()?, CALLERS).in_background(move || {
        let key = format!("{limit}-{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        Check::limit(limit).value("client", "everybody").idempotency_key(key)
    }))
}

/// A cluster with an edge and an agent, all under load.
struct Site {
    cluster: Cluster,
    sections: String,
    edge: Edge,
    agent: Agent,
    orders: BackgroundLoad,
    slide: BackgroundLoad,
    forwarded: EdgeLoad,
    relayed: BackgroundLoad,
    /// The calls through the agents that have been replaced.
    relayed_before: History,
}

impl Site {
    async fn start(
        cluster: Cluster,
        binary: &Path,
        sections: String,
        api_key: &str,
    ) -> anyhow::Result<Self> {
        let edge = Edge::start(Some(binary), &cluster, &sections).await?;
        let agent = Agent::start(Some(binary), &cluster, &sections).await?;
        let mut nodes = Vec::new();
        for node in cluster.nodes() {
            nodes.push(format!("http://{}", node.addresses().decide));
        }
        Ok(Self {
            orders: start_callers(&nodes, "orders")?,
            slide: start_callers(&nodes, "slide")?,
            forwarded: EdgeLoad::start(edge.address(), api_key),
            relayed: start_callers(slice::from_ref(&agent.endpoint), "relayed")?,
            relayed_before: History { calls: Vec::new() },
            cluster,
            sections,
            edge,
            agent,
        })
    }

    /// Replaces one process at a time, in the manual's order.
    async fn upgrade(&mut self) -> anyhow::Result<()> {
        self.replace_nodes(None).await?;
        self.replace_agent(None).await?;
        self.replace_edge(None).await
    }

    /// In the reverse order, so that no process is newer than those that it calls.
    async fn roll_back(&mut self, binary: &Path) -> anyhow::Result<()> {
        self.replace_edge(Some(binary)).await?;
        self.replace_agent(Some(binary)).await?;
        self.replace_nodes(Some(binary)).await
    }

    async fn replace_nodes(&mut self, binary: Option<&Path>) -> anyhow::Result<()> {
        self.cluster.set_binary(binary);
        for name in NAMES {
            self.wait_calls().await.with_context(|| format!("before node {name}"))?;
            self.cluster.stop(name).await?;
            self.cluster.start_again(name).await?;
        }
        Ok(())
    }

    /// An agent is a sidecar, so its callers are replaced with it, and the new ones start first.
    async fn replace_agent(&mut self, binary: Option<&Path>) -> anyhow::Result<()> {
        self.wait_calls().await.context("before the agent")?;
        let agent = Agent::start(binary, &self.cluster, &self.sections).await?;
        let callers = start_callers(slice::from_ref(&agent.endpoint), "relayed")?;
        let history = mem::replace(&mut self.relayed, callers).stop().await?;
        self.relayed_before.calls.extend(history.calls);
        mem::replace(&mut self.agent, agent).stop().await
    }

    async fn replace_edge(&mut self, binary: Option<&Path>) -> anyhow::Result<()> {
        self.wait_calls().await.context("before the edge")?;
        self.edge.replace(binary).await
    }

    async fn wait_calls(&mut self) -> anyhow::Result<()> {
        self.orders.wait_calls(CALLS).await?;
        self.relayed.wait_calls(CALLS).await?;
        self.forwarded.wait_requests(CALLS).await
    }

    /// Ends the load, and expects that no call has failed and that each has counted once.
    async fn expect_exact_counts(mut self, upstream: &Upstream) -> anyhow::Result<()> {
        self.wait_calls().await?;
        let sent = self.forwarded.stop().await?;
        let orders = self.orders.stop().await?;
        let slide = self.slide.stop().await?;
        let mut relayed = self.relayed.stop().await?;
        relayed.calls.extend(self.relayed_before.calls);

        let served = usize::try_from(upstream.received())?;
        let counted = hits(&self.cluster, "forwarded")?;
        println!("forwarded: {sent} sent, {served} served, {counted} counted");
        ensure!(
            sent == served && sent == counted,
            "{sent} sent, {served} served, {counted} counted"
        );
        for (limit, history) in [("orders", &orders), ("relayed", &relayed)] {
            let sent = history.calls.len();
            let allowed = history.count(Outcome::Allowed);
            let counted = hits(&self.cluster, limit)?;
            let summary = format!("{limit}: {sent} sent, {allowed} allowed, {counted} counted");
            println!("{summary}");
            ensure!(sent == allowed && sent == counted, summary);
        }
        slide.expect_no_window_over(10, Duration::from_secs(2))?;
        ensure!(slide.count(Outcome::Denied) > 0, "the limit was never met");
        let failed = slide.count(Outcome::Unknown) + slide.count(Outcome::NotExecuted);
        ensure!(failed == 0, "slide: {failed} of {} calls have failed", slide.calls.len());
        Ok(())
    }
}

/// A member that does not resume from its files gets a new ID.
fn member_ids(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    cluster.nodes().iter().map(|node| Ok(node.status()?["id"].to_string())).collect()
}

async fn wait_level(cluster: &Cluster, level: u64) -> anyhow::Result<()> {
    wait::until(&format!("feature level {level}"), STEP_TIMEOUT, async || {
        match cluster.nodes()[0].status() {
            Ok(status) if status["feature_level"] == level => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn upgrade_and_rollback_count_hits_exactly() -> anyhow::Result<()> {
    let [version, this_build] = versions()?;
    let old = version.binary();
    let upstream = Upstream::start().await?;
    let sections = sections(upstream.address());
    let cluster = Cluster::start_with_options(ClusterOptions {
        keys: &durability_keys("disk"),
        limits: LIMITS,
        sections: &sections,
        decide_keys: ", permissions: [agent]",
        binary: Some(&old),
        ..ClusterOptions::default()
    })
    .await?;
    wait_level(&cluster, version.feature_level()?).await?;
    let key = cluster.run_json("a", &["keys", "create", "--client", "acme"])?;
    let revoke = ["revocations", "create", "--issuer", "https://idp.example", "--user", "ann"];
    let revocation = cluster.run_json("a", &revoke)?;
    let records = [summary(&key["issued"]), summary(&revocation["revocation"])];
    wait_everywhere(&cluster, &records).await?;
    let api_key = key["key"].as_str().context("no key")?;
    let mut site = Site::start(cluster, &old, sections, api_key).await?;

    let pin = pin(&version)?;
    for name in NAMES {
        site.cluster.edit_config(name, "  members:\n", &format!("{pin}  members:\n"))?;
    }
    site.upgrade().await.context("the upgrade")?;
    wait_level(&site.cluster, version.feature_level()?).await?;

    let ids = member_ids(&site.cluster)?;
    site.roll_back(&old).await.context("the rollback")?;
    ensure!(member_ids(&site.cluster)? == ids, "the old version has discarded a data directory");
    wait_everywhere(&site.cluster, &records).await?;

    for name in NAMES {
        site.cluster.edit_config(name, &pin, "")?;
    }
    site.upgrade().await.context("the final upgrade")?;
    wait_level(&site.cluster, this_build.feature_level()?).await?;
    wait_everywhere(&site.cluster, &records).await?;
    site.expect_exact_counts(&upstream).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn token_revoked_during_a_rollback_stays_revoked() -> anyhow::Result<()> {
    let version = predecessor()?;
    let pin = pin(&version)?;
    let keys = durability_keys("disk") + &pin;
    let mut cluster = Cluster::start_with(&keys, LIMITS, "").await?;
    edit_all(&cluster, ADMIN, WITH_TOKENS)?;
    restart_all(&mut cluster).await?;
    let (kept, _) = create_token(cluster.node("a")?)?;
    let (revoked, id) = create_token(cluster.node("a")?)?;
    cluster.set_binary(Some(&version.binary()));
    restart_all(&mut cluster).await?;
    cluster.run_json("b", &["admin", "token", "revoke", &id, "--yes"])?;
    edit_all(&cluster, &pin, "")?;
    cluster.set_binary(None);
    restart_all(&mut cluster).await?;
    wait_status(&cluster, &kept, 200).await?;
    wait_status(&cluster, &revoked, 401).await
}

/// Each run adds a key, an admin token and a hit, and must find those of all earlier runs.
#[tokio::test]
#[ignore = "`cargo xtask released` runs it"]
async fn single_node_keeps_data_through_a_rollback() -> anyhow::Result<()> {
    let version = predecessor()?;
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("tollgate.yaml");
    let plain = SINGLE_NODE.to_owned();
    let pinned = format!("{plain}cluster:\n{}", pin(&version)?);
    let old = version.binary();
    let runs = [(Some(&*old), &plain), (None, &pinned), (Some(&*old), &pinned), (None, &plain)];
    for (run, (program, config)) in (1_usize..).zip(runs) {
        fs::write(&file, config)?;
        let command = || {
            let mut command = binary::command_for(program)?;
            command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
            anyhow::Ok(command)
        };
        let admin = |words: &[&str]| binary::run_json(&mut command()?, words);
        let mut node = Process::start("node", command()?.args(["serve", "--config"]).arg(&file))?;
        let addresses = startup::ready(&mut node).await.with_context(|| format!("run {run}"))?;
        admin(&["keys", "create", "--client", "acme"])?;
        admin(&["admin", "token", "create", "--name", "ci", "--role", "viewer"])?;
        let keys = admin(&["keys", "list"])?;
        let tokens = admin(&["admin", "token", "list"])?;
        for list in [&keys["keys"], &tokens["tokens"]] {
            ensure!(list.as_array().map(Vec::len) == Some(run), "run {run}: {list}");
        }
        let check = r#"{"subject": {"limit": {"name": "total", "values": {"client": "acme"}}}}"#;
        http::post(addresses.http, "/v1/check", &[], check).await?;
        let found = admin(&["counters", "find", "total"])?;
        ensure!(found["counters"][0]["hits"] == run, "run {run}: {found}");
        node.signal(Signal::Terminate)?;
        ensure!(node.wait_exit(STEP_TIMEOUT).await?.success(), "{}", node.log_tail());
    }
    Ok(())
}
