//! The servers: three nodes of one `cluster.yaml`, and beside them a single node with the same
//! limits. All of them are child processes on loopback.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tempfile::TempDir;
use tollgate_benches::node;
use tollgate_benches::process::ServerProcess;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::wait::{self, Probe};

use super::status::{ClusterViews, GROUPS};

/// The nodes of the cluster.
pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];

/// Twice the keys that all cases together have, so that nothing is evicted.
const KEYS_MAX: usize = 1_000_000;

/// From the start of the nodes until every group has a leader that every node knows.
const READY_TIMEOUT: Duration = Duration::from_secs(20);

/// One of the servers.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) process: ServerProcess,
    /// Its admin socket.
    pub(crate) socket: PathBuf,
}

/// All servers, running.
#[derive(Debug)]
pub(crate) struct Nodes {
    /// In the order of [`NAMES`].
    pub(crate) cluster: Vec<Node>,
    pub(crate) single: Node,
    _files: TempDir,
}

impl Nodes {
    /// Starts all of them and waits until the cluster is ready.
    pub(crate) async fn start(
        binary: &Path,
        workers: NonZeroUsize,
        limits: &str,
    ) -> anyhow::Result<Self> {
        let files = TempDir::with_prefix("tollgate-bench-").context("a temporary directory")?;
        let (single_config, shared) =
            (files.path().join("single.yaml"), files.path().join("cluster.yaml"));
        fs::write(files.path().join("cluster.secret"), "the secret of three nodes in a bench")?;
        let (members, held) = members()?;
        fs::write(&single_config, config(workers, limits, ""))?;
        fs::write(&shared, config(workers, limits, &members))?;
        let start = |config: &Path, name: &str| -> anyhow::Result<Node> {
            let mut command = node::command(binary, config);
            let socket = files.path().join(format!("{name}.sock"));
            command.env("TOLLGATE_ADMIN_SOCKET", &socket);
            if NAMES.contains(&name) {
                command.args(["--node", name]);
            }
            let process = node::launch(command).with_context(|| format!("node {name}"))?;
            Ok(Node { process, socket })
        };
        let single = start(&single_config, "single")?;
        // Start them in parallel: a node is ready only after bootstrap, which needs all.
        let start_member = |name: &str| start(&shared, name);
        let cluster = thread::scope(|scope| {
            let starting = NAMES.map(|name| scope.spawn(move || start_member(name)));
            let started = starting.into_iter().map(|one| match one.join() {
                Ok(started) => started,
                Err(_) => bail!("a start ended abnormally"),
            });
            started.collect::<anyhow::Result<Vec<_>>>()
        })?;
        drop(held);
        let nodes = Self { cluster, single, _files: files };
        nodes.leaders().await?;
        Ok(nodes)
    }

    /// Which node leads each group of counters, as indices into [`Self::cluster`]; waits until
    /// every group has one leader that all nodes know of.
    pub(crate) async fn leaders(&self) -> anyhow::Result<[usize; GROUPS]> {
        wait::until("a leader of every group", READY_TIMEOUT, async || {
            match ClusterViews::fetch(&self.cluster).await.map(|views| views.leaders()) {
                Ok(Some(leaders)) => Probe::Ready(leaders),
                Ok(None) => Probe::NotYet("a group without one leader".to_owned()),
                Err(error) => Probe::NotYet(format!("{error:#}")),
            }
        })
        .await
    }
}

/// The section that names the members, on ports that are held until their nodes have them.
fn members() -> anyhow::Result<(String, Vec<HeldPort>)> {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    // All are taken before the first is given back, so that they differ.
    let listeners = NAMES.map(|_| TcpListener::bind(any));
    let mut section = format!(
        "cluster:\n  groups: {GROUPS}\n  secret: \"${{file:cluster.secret}}\"\n  members:\n"
    );
    let mut held = Vec::new();
    for (name, listener) in NAMES.into_iter().zip(listeners) {
        let address = listener?.local_addr()?;
        held.push(HeldPort::hold(address)?);
        section.push_str(&format!("    {name}: {{address: \"{address}\"}}\n"));
    }
    Ok((section, held))
}

fn config(workers: NonZeroUsize, limits: &str, cluster: &str) -> String {
    format!(
        "node: {{workers: {workers}}}\n\
         listeners:\n  \
           decide: {{address: \"127.0.0.1:0\", permissions: [lease, agent]}}\n  \
           http: {{address: \"127.0.0.1:0\"}}\n  \
           admin: {{address: \"127.0.0.1:0\"}}\n\
         ledger: {{keys_max: {KEYS_MAX}}}\n\
         telemetry: {{log_format: json}}\n\
         {limits}{cluster}"
    )
}
