//! `tollgate agent` as a process.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;

use crate::process::Process;
use crate::tollgate::ADMIN_SOCKET_VARIABLE;
use crate::wait::{self, Probe};
use crate::{binary, startup};

/// The longest wait from the start of the process to its `ready`.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// A running agent. Dropped, its process is killed.
#[derive(Debug)]
pub struct Agent {
    /// The agent's process.
    pub process: Process,
    config: PathBuf,
}

impl Agent {
    /// Starts an agent from `dir/NAME.yaml`, which has these further keys of `agent`, each with a
    /// comma before it, and these sections.
    ///
    /// # Errors
    /// When it is not ready in time, with its log.
    pub async fn start(
        dir: &Path,
        name: &str,
        nodes: &[SocketAddr],
        keys: &str,
        sections: &str,
    ) -> anyhow::Result<Self> {
        let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        let config = dir.join(format!("{name}.yaml"));
        let text = format!(
            "node: {{shutdown_delay: 0s}}\ntelemetry: {{log_format: json}}\n\
             agent: {{nodes: {nodes:?}, address: \"127.0.0.1:0\", \
             admin: {{address: \"127.0.0.1:0\"}}{keys}}}\n{sections}"
        );
        fs::write(&config, text)?;
        Ok(Self { process: launch(&config).await?, config })
    }

    /// Kills the agent and starts it again.
    ///
    /// # Errors
    /// As of [`Agent::start`].
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.process.kill()?;
        self.process = launch(&self.config).await?;
        Ok(())
    }

    /// The address of a listener.
    ///
    /// # Errors
    /// When it has none, or a Unix socket.
    pub fn address(&self, listener: &str) -> anyhow::Result<SocketAddr> {
        Ok(self.listening(listener)?.parse()?)
    }

    /// The agent's decide listener, as the client crate takes it.
    ///
    /// # Errors
    /// When it has not logged one.
    pub fn endpoint(&self) -> anyhow::Result<String> {
        let address = self.listening("decide")?;
        Ok(format!("{}{address}", if address.starts_with('/') { "unix:" } else { "http://" }))
    }

    /// Runs `tollgate ARGUMENTS -o json` at its admin socket.
    ///
    /// # Errors
    /// When the command fails, with its message.
    pub fn run_json(&self, arguments: &[&str]) -> anyhow::Result<serde_json::Value> {
        let socket = self.config.with_extension("admin");
        binary::run_json(binary::command()?.env(ADMIN_SOCKET_VARIABLE, socket), arguments)
    }

    fn listening(&self, listener: &str) -> anyhow::Result<String> {
        let events = startup::events(&self.process, "listening");
        let event = events.iter().find(|event| event["listener"] == listener);
        Ok(event.and_then(|event| event["address"].as_str()).context("no listener")?.to_owned())
    }
}

async fn launch(config: &Path) -> anyhow::Result<Process> {
    let mut command = binary::command()?;
    command.args(["agent", "--config"]).arg(config);
    command.env(ADMIN_SOCKET_VARIABLE, config.with_extension("admin"));
    command.env("STATE_DIRECTORY", config.with_extension("state"));
    let mut process = Process::start("agent", &mut command)?;
    let ready = wait::until("a ready agent", START_TIMEOUT, async || match process.exited() {
        Ok(Some(exit)) => Probe::Never(format!("it ended with {exit}")),
        _ if startup::events(&process, "ready").is_empty() => Probe::NotYet("no `ready`".into()),
        _ => Probe::Ready(()),
    });
    let ready = ready.await;
    ready.with_context(|| process.log_tail())?;
    Ok(process)
}
