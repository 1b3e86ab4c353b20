//! Third-party proxies that use forward auth: nginx, Traefik, Caddy, HAProxy.
//!
//! `cargo xtask interop` finds them; a machine without one skips its test by name.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use tempfile::TempDir;

use crate::held_port::HeldPort;
use crate::http::{self, HttpResponse};
use crate::process::Process;
use crate::tool;
use crate::wait::{self, Probe};

/// Directives that keep nginx one process, which never changes its user. As root it still looks the
/// user up, and the default of conda-forge's build has no group on Debian.
pub const NGINX_IN_FOREGROUND: &str = "daemon off; master_process off; user root;";

/// From the start of the process to its first answer.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A proxy program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// nginx.
    Nginx,
    /// Traefik.
    Traefik,
    /// Caddy.
    Caddy,
    /// HAProxy.
    HaProxy,
}

impl Kind {
    /// The proxy's program; without it the test `name` is recorded as skipped.
    #[must_use]
    pub fn or_skip(self, name: &str) -> Option<PathBuf> {
        tool::or_skip(name, &format!("TOLLGATE_{self:?}").to_uppercase())
    }
}

/// A Caddy before 2.11.2, which copies no header that an answer lacks, and leaves the client's
/// there; without it that part of the test `name` is recorded as skipped.
#[must_use]
pub fn older_caddy_or_skip(name: &str) -> Option<PathBuf> {
    tool::or_skip(name, "TOLLGATE_OLDER_CADDY")
}

/// A running proxy. Dropped, its process is killed.
#[derive(Debug)]
pub struct Proxy {
    process: Process,
    address: SocketAddr,
    _held: HeldPort,
    _dir: TempDir,
}

impl Proxy {
    /// Starts `program` in an empty folder, and waits until `/open/x` is answered 200. `arrange` is
    /// given that folder and the address to listen on, writes the files that are needed, and gives
    /// the arguments.
    ///
    /// # Errors
    /// When it does not serve in time, with what it logged.
    pub async fn start(
        program: &Path,
        arrange: impl FnOnce(&TempDir, SocketAddr) -> anyhow::Result<Vec<String>>,
    ) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let held = HeldPort::any()?;
        let address = held.address()?;
        let arguments = arrange(&dir, address)?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir(dir.path()).env("HOME", dir.path());
        let mut process = Process::start("proxy", &mut command)?;
        let started =
            wait::until("a serving proxy", START_TIMEOUT, async || match process.exited() {
                Ok(None) => match http::get(address, "/open/x", &[]).await {
                    Ok(response) if response.status == 200 => Probe::Ready(()),
                    other => Probe::NotYet(format!("{other:?}")),
                },
                ended => Probe::Never(format!("it ended: {ended:?}")),
            });
        let started = started.await;
        started.with_context(|| process.log_tail())?;
        Ok(Self { process, address, _held: held, _dir: dir })
    }

    /// The proxy's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The proxy's process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// A GET to the protected upstream.
    ///
    /// # Errors
    /// When there is no whole answer in time.
    pub async fn get(&self, path: &str, headers: &[(&str, &str)]) -> anyhow::Result<HttpResponse> {
        let response = http::get(self.address, path, headers).await;
        response.with_context(|| self.process.log_tail())
    }
}

/// Writes a file into the proxy's folder, and gives its path.
///
/// # Errors
/// When it cannot be written.
pub fn file(dir: &TempDir, name: &str, text: &str) -> anyhow::Result<String> {
    let path = dir.path().join(name);
    fs::write(&path, text)?;
    Ok(path.display().to_string())
}
