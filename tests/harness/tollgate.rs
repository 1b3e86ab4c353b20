//! A Tollgate node of a test: its configuration, its process, its addresses.
//!
//! The harness holds the node's ports throughout, because a draining node closes its listeners long
//! before it exits. A node that is started again gets the same ports.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

use crate::binary;
use crate::held_port::HeldPort;
use crate::http::{self, HttpResponse};
pub use crate::node_builder::Builder;
use crate::node_config::{LIMITS_DIR, NodeConfig};
use crate::process::{Process, Signal};
use crate::rls::RateLimitServiceClient;
use crate::startup::{self, Addresses};

/// The longest wait from SIGTERM to the exit: above any drain that Tollgate's defaults allow.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for connecting, and for one call on the typed client.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

const CONFIG_FILE: &str = "tollgate.yaml";

/// Where a node puts its admin socket: beside its files, never where a developer's own node has it.
pub const ADMIN_SOCKET_VARIABLE: &str = "TOLLGATE_ADMIN_SOCKET";

impl Builder {
    /// Writes the files, starts the node and waits until it is ready.
    ///
    /// # Errors
    /// When it is not ready in time, with what it logged.
    pub async fn start(self) -> anyhow::Result<Tollgate> {
        let dir = tempfile::tempdir()?;
        let limits = dir.path().join(LIMITS_DIR);
        fs::create_dir(&limits)?;
        for (file, yaml) in &self.limits {
            fs::write(limits.join(file), yaml)?;
        }
        for (name, text) in &self.files {
            fs::write(dir.path().join(name), text)?;
        }
        let held = [HeldPort::any()?, HeldPort::any()?, HeldPort::any()?];
        let [decide, http, admin] = held.each_ref().map(HeldPort::address);
        let requested = Addresses { decide: decide?, http: http?, admin: admin? };
        let (process, addresses) = launch(dir.path(), &self.settings, requested, &[]).await?;
        Ok(Tollgate { process, addresses, settings: self.settings, _held: held, dir })
    }
}

/// A node. Dropped, its process is killed.
#[derive(Debug)]
pub struct Tollgate {
    process: Process,
    addresses: Addresses,
    settings: NodeConfig,
    _held: [HeldPort; 3],
    dir: TempDir,
}

impl Tollgate {
    /// A node with two decision cores, without limits.
    #[must_use]
    pub fn builder() -> Builder {
        Builder { settings: NodeConfig::default(), limits: Vec::new(), files: Vec::new() }
    }

    /// The gRPC listener for proxies, if it has no socket.
    #[must_use]
    pub fn decide_addr(&self) -> SocketAddr {
        self.addresses.decide
    }

    /// The HTTP listener for services.
    #[must_use]
    pub fn http_addr(&self) -> SocketAddr {
        self.addresses.http
    }

    /// The operator's listener.
    #[must_use]
    pub fn admin_addr(&self) -> SocketAddr {
        self.addresses.admin
    }

    /// The edge proxy's listener.
    ///
    /// # Errors
    /// When the node has none.
    pub fn edge_addr(&self) -> anyhow::Result<SocketAddr> {
        self.address_of("edge")
    }

    /// The address of a listener by its name in the log, such as `edge_2`.
    ///
    /// # Errors
    /// When the node has none.
    pub fn address_of(&self, listener: &str) -> anyhow::Result<SocketAddr> {
        let listening = startup::events(&self.process, "listening");
        let found = listening.iter().rfind(|event| event["listener"] == listener);
        let address = found.and_then(|event| event["address"].as_str());
        Ok(address.with_context(|| format!("the node has no {listener}"))?.parse()?)
    }

    /// The node's process.
    #[must_use]
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// The folder with the node's files.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The file with its configuration.
    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.dir().join(CONFIG_FILE)
    }

    /// The command line, to be run against this node over its admin socket.
    ///
    /// # Errors
    /// When there is no binary.
    pub fn command_line(&self) -> anyhow::Result<std::process::Command> {
        let mut command = binary::command()?;
        command.env(ADMIN_SOCKET_VARIABLE, self.dir().join("admin.sock"));
        Ok(command)
    }

    /// Runs `tollgate ARGUMENTS -o json` against this node.
    ///
    /// # Errors
    /// When that fails or is no JSON.
    pub fn run_json(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        binary::run_json(&mut self.command_line()?, arguments)
    }

    /// The folder with its ratelimit files.
    #[must_use]
    pub fn limits_dir(&self) -> PathBuf {
        self.dir().join(LIMITS_DIR)
    }

    /// Puts a ratelimit file into the folder as editors do: written beside, renamed over the old.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn replace_limits(&self, file: &str, yaml: &str) -> anyhow::Result<()> {
        replace(&self.limits_dir().join(file), yaml)
    }

    /// Replaces its configuration likewise.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn replace_config(&self, yaml: &str) -> anyhow::Result<()> {
        replace(&self.config_file(), yaml)
    }

    /// The JSON lines of its log, oldest first; other lines are left out.
    #[must_use]
    pub fn log(&self) -> Vec<Value> {
        startup::all_events(&self.process)
    }

    /// The node's log events of this name, once there are at least `count`: see
    /// [`startup::wait_events`].
    ///
    /// # Errors
    /// When there are fewer in time.
    pub async fn wait_events(&self, event: &str, count: usize) -> anyhow::Result<Vec<Value>> {
        startup::wait_events(&self.process, event, count).await
    }

    /// Sends SIGTERM, waits for the drain and expects exit code 0.
    ///
    /// # Errors
    /// When it does not end in time, or with another status.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.process.signal(Signal::Terminate)?;
        self.wait_clean_exit().await
    }

    /// Waits for a signalled node to exit, as [`Tollgate::stop`] does.
    ///
    /// # Errors
    /// When it does not end in time, or with another status than 0.
    pub async fn wait_clean_exit(&mut self) -> anyhow::Result<()> {
        let exit = self.process.wait_exit(STOP_TIMEOUT).await?;
        ensure!(exit.code() == Some(0), "tollgate ended with {exit}\n{}", self.process.log_tail());
        Ok(())
    }

    /// Kills it as a crash would.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.process.kill()
    }

    /// Replaces the sections of the file that the next start writes.
    pub fn set_sections(&mut self, yaml: &str) {
        yaml.clone_into(&mut self.settings.sections);
    }

    /// Starts a stopped node again, on the same ports and files.
    ///
    /// # Errors
    /// When it is not ready in time.
    pub async fn start_again(&mut self) -> anyhow::Result<()> {
        self.start_recovered(&[]).await
    }

    /// The same with `--recover-from` for each of `sources`.
    ///
    /// # Errors
    /// When it is not ready in time.
    pub async fn start_recovered(&mut self, sources: &[PathBuf]) -> anyhow::Result<()> {
        let launched = launch(self.dir.path(), &self.settings, self.addresses, sources).await?;
        (self.process, self.addresses) = launched;
        Ok(())
    }

    /// Stops the node and starts it again.
    ///
    /// # Errors
    /// As of the two steps.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.stop().await?;
        self.start_again().await
    }

    /// A new connection to the decide listener.
    ///
    /// # Errors
    /// When it cannot be made.
    pub async fn channel(&self) -> anyhow::Result<Channel> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.addresses.decide))?;
        let endpoint = endpoint.connect_timeout(CALL_TIMEOUT).timeout(CALL_TIMEOUT);
        endpoint.connect().await.with_context(|| self.process.log_tail())
    }

    /// A rate-limit client on a new connection.
    ///
    /// # Errors
    /// When the connection cannot be made.
    pub async fn rls(&self) -> anyhow::Result<RateLimitServiceClient<Channel>> {
        Ok(RateLimitServiceClient::new(self.channel().await?))
    }

    /// A GET on the HTTP listener.
    ///
    /// # Errors
    /// When there is no whole answer in time.
    pub async fn http_get(&self, path: &str) -> anyhow::Result<HttpResponse> {
        http::get(self.addresses.http, path, &[]).await
    }

    /// A GET on the operator's listener.
    ///
    /// # Errors
    /// When there is no whole answer in time.
    pub async fn admin_get(&self, path: &str) -> anyhow::Result<HttpResponse> {
        http::get(self.addresses.admin, path, &[]).await
    }
}

async fn launch(
    dir: &Path,
    settings: &NodeConfig,
    requested: Addresses,
    sources: &[PathBuf],
) -> anyhow::Result<(Process, Addresses)> {
    let config = dir.join(CONFIG_FILE);
    fs::write(&config, settings.render(requested))?;
    let mut command = binary::command_with_limits(&settings.ulimits)?;
    command.env(ADMIN_SOCKET_VARIABLE, dir.join("admin.sock")).envs(settings.variables.clone());
    command.arg("serve").arg("-c").arg(&config);
    for source in sources {
        command.arg("--recover-from").arg(source);
    }
    let mut process = Process::start("tollgate", &mut command)?;
    let addresses = startup::ready_on(&mut process, Some(requested)).await?;
    Ok((process, addresses))
}

fn replace(file: &Path, text: &str) -> anyhow::Result<()> {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    // A hidden file never is a ratelimit file, so a half-written one does not count.
    let temporary = file.with_file_name(format!(".{name}.new"));
    fs::write(&temporary, text)?;
    fs::rename(&temporary, file).with_context(|| format!("cannot replace {}", file.display()))
}
