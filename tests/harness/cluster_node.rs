//! One node of a cluster, as a process.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;
use tonic::transport::{Channel, Endpoint};

use crate::binary;
use crate::process::{Process, Signal};
use crate::rls::RateLimitServiceClient;
use crate::startup::{self, Addresses};
use crate::tollgate::ADMIN_SOCKET_VARIABLE;
use crate::wait::{self, Probe};

/// Far above the time that members need to catch up.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout for connecting, and for one call on the typed client.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// One node of a cluster. Dropped, its process is killed.
#[derive(Debug)]
pub struct Node {
    pub(crate) name: &'static str,
    pub(crate) process: Process,
    addresses: Addresses,
    socket: PathBuf,
    /// Overrides the binary under test.
    binary: Option<PathBuf>,
}

/// The file that a node is started with.
pub(crate) fn config_file(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.yaml"))
}

/// The command that starts a node from `FILE.yaml`, optionally with another binary.
pub(crate) fn command(
    dir: &Path,
    name: &str,
    file: &str,
    binary: Option<&Path>,
) -> anyhow::Result<std::process::Command> {
    let mut command = binary::command_for(binary)?;
    command.args(["serve", "--node", name, "--config"]);
    command.arg(config_file(dir, file)).env(ADMIN_SOCKET_VARIABLE, socket(dir, file));
    Ok(command)
}

pub(crate) fn socket(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.sock"))
}

/// Runs `tollgate ARGUMENTS -o json` against the node with this admin socket.
pub(crate) fn run_json(
    socket: &Path,
    arguments: &[&str],
    binary: Option<&Path>,
) -> anyhow::Result<Value> {
    binary::run_json(&mut command_line(socket, binary)?, arguments)
}

/// The command line, to be run against the node with this admin socket.
pub(crate) fn command_line(
    socket: &Path,
    binary: Option<&Path>,
) -> anyhow::Result<std::process::Command> {
    let mut command = binary::command_for(binary)?;
    command.env(ADMIN_SOCKET_VARIABLE, socket);
    Ok(command)
}

impl Node {
    pub(crate) async fn ready(
        dir: &Path,
        name: &'static str,
        mut process: Process,
        binary: Option<PathBuf>,
    ) -> anyhow::Result<Self> {
        let addresses = startup::ready(&mut process).await?;
        Ok(Self { name, process, addresses, socket: socket(dir, name), binary })
    }

    /// The node's name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The addresses of the node's listeners.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// The node's process.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Suspends it until [`Node::resume`], like a long machine pause.
    ///
    /// # Errors
    /// When it has ended.
    pub fn pause(&mut self) -> anyhow::Result<()> {
        self.process.signal(Signal::Stop)
    }

    /// Resumes the paused process.
    ///
    /// # Errors
    /// When it has ended.
    pub fn resume(&mut self) -> anyhow::Result<()> {
        self.process.signal(Signal::Continue)
    }

    /// The address of the node's edge listener.
    ///
    /// # Errors
    /// When it has none.
    pub fn edge_addr(&self) -> anyhow::Result<SocketAddr> {
        let listening = startup::events(&self.process, "listening");
        let found = listening.iter().rfind(|event| event["listener"] == "edge");
        let address = found.and_then(|event| event["address"].as_str());
        Ok(address.context("the node has no edge")?.parse()?)
    }

    /// Runs `tollgate ARGUMENTS -o json` against this node.
    ///
    /// # Errors
    /// When that fails or is no JSON.
    pub fn run_json(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        run_json(&self.socket, arguments, self.binary.as_deref())
    }

    /// The output of `tollgate cluster status`.
    ///
    /// # Errors
    /// As of [`Node::run_json`].
    pub fn status(&self) -> anyhow::Result<Value> {
        self.run_json(&["cluster", "status"])
    }

    /// The leader of a group, as this node sees it.
    ///
    /// # Errors
    /// As of [`Node::run_json`].
    pub fn leader(&self, group: u64) -> anyhow::Result<Option<String>> {
        let status = self.status()?;
        let groups = status["groups"].as_array().context("no groups")?;
        let found = groups.iter().find(|one| one["group"] == group);
        Ok(found.and_then(|group| group["leader"].as_str()).map(str::to_owned))
    }

    /// A rate-limit client on a new connection.
    ///
    /// # Errors
    /// When it cannot be made.
    pub async fn rls(&self) -> anyhow::Result<RateLimitServiceClient<Channel>> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.addresses.decide))?;
        let endpoint = endpoint.connect_timeout(CALL_TIMEOUT).timeout(CALL_TIMEOUT);
        let channel = endpoint.connect().await.with_context(|| self.process.log_tail())?;
        Ok(RateLimitServiceClient::new(channel))
    }

    /// Removes a member. Retries as an operator would: on a busy machine the other members may
    /// lag for a moment, and then the removal is refused.
    ///
    /// # Errors
    /// When it is refused for too long.
    pub async fn remove_member(&self, name: &str) -> anyhow::Result<()> {
        let is_removed = |status: Value| {
            let members = status["members"].as_array();
            members.is_some_and(|all| all.iter().all(|member| member["name"] != name))
        };
        wait::until(&format!("the removal of {name}"), REMOVAL_TIMEOUT, async || {
            match self.run_json(&["cluster", "remove", name, "--yes"]) {
                Ok(_) => Probe::Ready(()),
                Err(_) if self.status().is_ok_and(is_removed) => Probe::Ready(()),
                Err(error) => Probe::NotYet(format!("{error:#}")),
            }
        })
        .await
    }
}
