//! The servers: three nodes of one cluster, and beside them a single node with the same
//! limits. All of them are child processes on loopback.

use std::num::NonZeroUsize;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::wait::{self, Probe};

use super::status::ClusterViews;
use crate::load::node::NodeSpec;
use crate::load::process::ServerProcess;

/// The nodes of the cluster.
pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];

/// Groups of counters that a cluster has by default; group 0 has none.
pub(crate) const GROUPS: usize = 3;

/// Twice the keys that all cases together have, so that nothing is evicted.
const KEYS_MAX: usize = 1_000_000;

/// From the start of the nodes until every group has a leader that every node knows.
const READY_TIMEOUT: Duration = Duration::from_secs(20);

/// All servers, running.
#[derive(Debug)]
pub(crate) struct Nodes {
    /// In the order of [`NAMES`].
    pub(crate) cluster: Vec<ServerProcess>,
    pub(crate) single: ServerProcess,
    pub(crate) groups: usize,
}

impl Nodes {
    /// Starts all nodes and waits until the cluster is ready.
    pub(crate) async fn start(
        binary: &Path,
        workers: NonZeroUsize,
        groups: usize,
        limits: &str,
    ) -> anyhow::Result<Self> {
        let single = node(workers, limits).start(binary)?;
        let cluster = start_cluster(binary, workers, groups, limits, "").await?;
        Ok(Self { cluster, single, groups })
    }

    /// The leader of each group of counters, as indices into [`Self::cluster`].
    pub(crate) async fn leaders(&self) -> anyhow::Result<Vec<usize>> {
        leaders(&self.cluster, self.groups).await
    }
}

/// Starts three members, with `keys` in their section `cluster`, and waits until they are ready.
pub(crate) async fn start_cluster(
    binary: &Path,
    workers: NonZeroUsize,
    groups: usize,
    limits: &str,
    keys: &str,
) -> anyhow::Result<Vec<ServerProcess>> {
    let (members, held) = members(groups)?;
    let start = |name| {
        let member = NodeSpec {
            arguments: vec!["serve", "--node", name],
            files: &[("cluster.secret", "the secret of three nodes in a bench")],
            ..node(workers, &format!("{limits}{members}{keys}"))
        };
        member.start(binary).with_context(|| format!("node {name}"))
    };
    // Start them in parallel: a node is ready only after bootstrap, which needs all.
    let cluster = thread::scope(|scope| {
        let starting = NAMES.map(|name| scope.spawn(move || start(name)));
        starting.map(|one| one.join().map_err(|_| anyhow!("a start ended abnormally"))?)
    });
    drop(held);
    let cluster: Vec<_> = cluster.into_iter().collect::<Result<_, _>>()?;
    leaders(&cluster, groups).await?;
    Ok(cluster)
}

fn node(workers: NonZeroUsize, sections: &str) -> NodeSpec {
    let decide = "grpc: {address: '127.0.0.1:0', permissions: [lease, agent]}";
    NodeSpec::new(
        workers,
        decide,
        &format!("counter_store: {{max_counters: {KEYS_MAX}}}\n{sections}"),
    )
}

/// Waits until every group has one leader that all nodes know of.
async fn leaders(cluster: &[ServerProcess], groups: usize) -> anyhow::Result<Vec<usize>> {
    wait::until("a leader of every group", READY_TIMEOUT, async || {
        match ClusterViews::fetch(cluster).await.map(|views| views.leaders(groups)) {
            Ok(Some(leaders)) => Probe::Ready(leaders),
            Ok(None) => Probe::NotYet("a group without one leader".to_owned()),
            Err(error) => Probe::NotYet(format!("{error:#}")),
        }
    })
    .await
}

/// The section that names the members, on ports that are held until their nodes have them.
fn members(groups: usize) -> anyhow::Result<(String, Vec<HeldPort>)> {
    let mut section = format!(
        "cluster:\n  groups: {groups}\n  secret: \"${{file:cluster.secret}}\"\n  members:\n"
    );
    let mut held = Vec::new();
    for name in NAMES {
        let port = HeldPort::any()?;
        let address = port.address()?;
        held.push(port);
        section.push_str(&format!("    {name}: {{address: \"{address}\"}}\n"));
    }
    Ok((section, held))
}
