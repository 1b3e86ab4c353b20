//! The nodes of one cluster, each a process with a file of its own.
//!
//! Their peers' addresses must stand in the file before anybody listens, so the ports are taken
//! from the system and held, so that a node that was lost can come back to its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::certificates::{IssuedCert, TestCa};
pub use crate::cluster_files::issue;
use crate::cluster_files::{install_cert, write_files};
pub use crate::cluster_node::Node;
use crate::cluster_node::{command, command_line, config_file, run_json, socket};
use crate::fault_injector::FaultInjector;
use crate::held_port::HeldPort;
use crate::network::Links;
use crate::process::{Process, Signal};

/// The names of the nodes.
pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// The nodes that a cluster with replicas can grow by.
pub const SPARES: [&str; 6] = ["d", "e", "f", "g", "h", "i"];

/// The longest wait from the start of the last node until every group has a leader that every node
/// knows.
pub(crate) const HEALTHY_TIMEOUT: Duration = Duration::from_secs(20);

/// The longest wait from SIGTERM to the exit of an idle node.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// The cluster's shared secret.
pub const SECRET: &str = "the secret of three nodes under test";

/// The prefix of the configuration line that enables peer TLS.
pub const TLS_KEY: &str = "  tls: ";

/// Options for starting a cluster.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "an authority holds a key")]
pub struct ClusterOptions<'a> {
    /// Keys of the section `cluster` beside its members, a line each. Without `data_dir` or
    /// `durability` among them, the nodes store nothing.
    pub keys: &'a str,
    /// The text of the rate-limit file.
    pub limits: &'a str,
    /// Sections beside the cluster's.
    pub sections: &'a str,
    /// Further listeners, a line each.
    pub listeners: &'a str,
    /// Further keys of the decide listener, each with a comma before it.
    pub decide_keys: &'a str,
    /// Further keys of the HTTP listener, likewise.
    pub http_keys: &'a str,
    /// Whether the nodes connect over links that can fail: [`Cluster::links`].
    pub has_links: bool,
    /// Whether to write files for [`SPARES`] too, with three replicas. The nodes are in three zones
    /// in turn, and only the files of the spares list them.
    pub has_spares: bool,
    /// The `node.workers` of each node, if more than one.
    pub workers: usize,
    /// Injects disk and clock faults, if set.
    pub faults: Option<FaultInjector>,
    /// The CA for peer TLS, if any: see [`Cluster::install_cert`].
    pub ca: Option<&'a TestCa>,
    /// The binary that the nodes run until [`Cluster::set_binary`], if not the one under test.
    pub binary: Option<&'a Path>,
}

/// A cluster on this machine, which starts with three nodes.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    dir: TempDir,
    links: Option<Links>,
    faults: Option<FaultInjector>,
    /// Overrides the binary under test.
    binary: Option<PathBuf>,
    /// The ports that the nodes come back to.
    _held: Vec<HeldPort>,
}

impl Cluster {
    /// Starts three nodes with these limits and extra sections, and waits until each reports a
    /// healthy cluster.
    ///
    /// # Errors
    /// When it is not in time, with what the nodes logged.
    pub async fn start(limits: &str, sections: &str) -> anyhow::Result<Self> {
        Self::start_with("", limits, sections).await
    }

    /// Like [`Self::start`], with these keys of the section `cluster` beside its members, a line
    /// each.
    ///
    /// # Errors
    /// As of [`Cluster::start`].
    pub async fn start_with(keys: &str, limits: &str, sections: &str) -> anyhow::Result<Self> {
        Self::start_with_options(ClusterOptions {
            keys,
            limits,
            sections,
            ..ClusterOptions::default()
        })
        .await
    }

    /// Like [`Self::start`], but over TLS, with certificates from this CA.
    ///
    /// # Errors
    /// As of [`Cluster::start`].
    pub async fn start_over_tls(limits: &str, sections: &str, ca: &TestCa) -> anyhow::Result<Self> {
        let ca = Some(ca);
        Self::start_with_options(ClusterOptions {
            limits,
            sections,
            ca,
            ..ClusterOptions::default()
        })
        .await
    }

    /// Like [`Self::start`], with full options.
    ///
    /// # Errors
    /// As of [`Cluster::start`].
    pub async fn start_with_options(options: ClusterOptions<'_>) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let (held, endpoints) = write_files(dir.path(), &options)?;
        let ClusterOptions { has_links, faults, binary, .. } = options;
        let links = if has_links { Some(Links::start(endpoints)?) } else { None };
        let binary = binary.map(Path::to_owned);
        let mut cluster = Self { nodes: Vec::new(), dir, links, faults, binary, _held: held };
        cluster.start_all_again(&NAMES).await?;
        Ok(cluster)
    }

    /// The nodes that were not killed.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The node of this name, to be signalled.
    ///
    /// # Errors
    /// When it was killed.
    pub fn node(&mut self, name: &str) -> anyhow::Result<&mut Node> {
        let found = self.nodes.iter_mut().find(|node| node.name == name);
        found.with_context(|| format!("no node {name}"))
    }

    /// Kills a node as a crash would.
    ///
    /// # Errors
    /// When there is none of this name, or the system refuses.
    pub fn kill(&mut self, name: &str) -> anyhow::Result<()> {
        self.node(name)?.process.kill()?;
        self.nodes.retain(|node| node.name != name);
        Ok(())
    }

    /// Starts a node's graceful shutdown, and does not wait for its exit.
    ///
    /// # Errors
    /// When there is none of this name, or it has ended.
    pub fn drain(&mut self, name: &str) -> anyhow::Result<()> {
        self.node(name)?.process.signal(Signal::Terminate)
    }

    /// Stops a node gracefully and waits for its exit.
    ///
    /// # Errors
    /// When there is none of this name, or it does not end in time.
    pub async fn stop(&mut self, name: &str) -> anyhow::Result<()> {
        self.drain(name)?;
        self.node(name)?.process.wait_exit(STOP_TIMEOUT).await?;
        self.nodes.retain(|node| node.name != name);
        Ok(())
    }

    /// Restarts a stopped node and waits until it rejoins.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn start_again(&mut self, name: &'static str) -> anyhow::Result<()> {
        self.start_all_again(&[name]).await
    }

    /// Restarts stopped nodes at once and waits until they rejoin.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn start_all_again(&mut self, names: &[&'static str]) -> anyhow::Result<()> {
        let launched = names.iter().map(|name| Ok((*name, self.launch(name)?)));
        let launched = launched.collect::<anyhow::Result<Vec<_>>>()?;
        for (name, process) in launched {
            self.add(name, process).await?;
        }
        self.wait_healthy().await
    }

    /// Starts the process of a node, which may never be a member.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn launch(&self, name: &'static str) -> anyhow::Result<Process> {
        self.launch_with_config(name, name)
    }

    /// Launches a node with the configuration `FILE.yaml` in the cluster's directory.
    ///
    /// # Errors
    /// As of [`Cluster::launch`].
    pub fn launch_with_config(&self, name: &'static str, file: &str) -> anyhow::Result<Process> {
        self.spawn(name, command(self.dir.path(), name, file, self.binary.as_deref())?)
    }

    /// Launches a node that restores `from` into a new cluster.
    ///
    /// # Errors
    /// As of [`Cluster::launch`].
    pub fn launch_recovered(&self, name: &'static str, from: &Path) -> anyhow::Result<Process> {
        let mut command = command(self.dir.path(), name, name, self.binary.as_deref())?;
        command.arg("--recover-from").arg(from);
        self.spawn(name, command)
    }

    fn spawn(&self, name: &'static str, mut command: Command) -> anyhow::Result<Process> {
        if let Some(faults) = &self.faults {
            faults.attach(name, &mut command)?;
        }
        let process = Process::start(name, &mut command)?;
        if let Some(links) = &self.links {
            links.register_pid(process.pid(), name);
        }
        Ok(process)
    }

    /// Runs `tollgate ARGUMENTS -o json` against a launched node, which may not be a member yet.
    ///
    /// # Errors
    /// When that fails or is no JSON.
    pub fn run_json(&self, name: &str, arguments: &[&str]) -> anyhow::Result<Value> {
        run_json(&socket(self.dir.path(), name), arguments, self.binary.as_deref())
    }

    /// The command line, to be run against a launched node.
    ///
    /// # Errors
    /// When there is no binary.
    pub fn command_line(&self, name: &str) -> anyhow::Result<Command> {
        command_line(&socket(self.dir.path(), name), self.binary.as_deref())
    }

    /// A node's admin socket.
    #[must_use]
    pub fn admin_socket(&self, name: &str) -> PathBuf {
        socket(self.dir.path(), name)
    }

    /// Has every node that is started from now on run this binary, or else the one under test.
    pub fn set_binary(&mut self, binary: Option<&Path>) {
        self.binary = binary.map(Path::to_owned);
    }

    async fn add(&mut self, name: &'static str, process: Process) -> anyhow::Result<()> {
        let node = Node::ready(self.dir.path(), name, process, self.binary.clone()).await?;
        self.nodes.push(node);
        Ok(())
    }

    /// Waits until a node that was launched is a member.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn rejoin(&mut self, name: &'static str, process: Process) -> anyhow::Result<()> {
        self.add(name, process).await?;
        self.wait_healthy().await
    }

    /// Starts a stopped node as a new cluster restored from the backup in `from`.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn start_recovered(&mut self, name: &'static str, from: &Path) -> anyhow::Result<()> {
        let process = self.launch_recovered(name, from)?;
        self.rejoin(name, process).await
    }

    /// Replaces a node's certificate and trusted CAs (in PEM).
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn install_cert(
        &self,
        name: &str,
        issued: &IssuedCert,
        trusted: &str,
    ) -> anyhow::Result<()> {
        install_cert(self.dir.path(), name, issued, trusted)
    }

    /// The simulated network.
    ///
    /// # Errors
    /// When they were started without links.
    pub fn links(&self) -> anyhow::Result<&Links> {
        self.links.as_ref().context("a cluster without links")
    }

    /// The disk and clock fault injector.
    ///
    /// # Errors
    /// When they were started without.
    pub fn faults(&self) -> anyhow::Result<&FaultInjector> {
        self.faults.as_ref().context("a cluster that cannot fail")
    }

    /// The folder with its files.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The file that a node is started with.
    #[must_use]
    pub fn config_file(&self, name: &str) -> PathBuf {
        config_file(self.dir.path(), name)
    }

    /// The text of a running node's file, without the ports of its decision listeners.
    ///
    /// # Errors
    /// When the node or its file is gone.
    pub fn config_for_another(&self, name: &str) -> anyhow::Result<String> {
        let node = self.nodes.iter().find(|node| node.name == name).context("no such node")?;
        let text = std::fs::read_to_string(self.config_file(name))?;
        let own = [node.addresses().decide, node.addresses().http];
        Ok(own.iter().fold(text, |text, it| text.replace(&format!("{it}\""), "127.0.0.1:0\"")))
    }

    /// Replaces `from` by `to` in a node's file. A node that runs reads it again.
    ///
    /// # Errors
    /// When the file has no `from`, or cannot be written.
    pub fn edit_config(&self, name: &str, from: &str, to: &str) -> anyhow::Result<()> {
        let file = self.config_file(name);
        let text = fs::read_to_string(&file)?;
        ensure!(text.contains(from), "no {from} in {text}");
        Ok(fs::write(file, text.replace(from, to))?)
    }
}
