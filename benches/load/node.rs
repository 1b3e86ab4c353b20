//! Tollgate as a child process with an empty environment, so that no variable of the shell changes
//! what is measured. Its address is read from its JSON log.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use serde::Deserialize;
use tempfile::TempDir;

use super::process::{START_TIME_MAX, ServerProcess};

/// The decide listener on a free port.
pub(crate) const DECIDE: &str = "grpc: {address: '127.0.0.1:0'}";

#[derive(Debug, clap::Args)]
pub(crate) struct Binary {
    /// The Tollgate binary to measure.
    #[arg(long = "server-bin", default_value_os_t = built_beside())]
    pub(crate) path: PathBuf,
}

fn built_beside() -> PathBuf {
    env::current_exe().unwrap_or_default().with_file_name("tollgate")
}

/// Everything that is needed to start a node, except for the binary.
#[derive(Clone, Debug)]
pub(crate) struct NodeSpec {
    /// The arguments before `--config`.
    pub(crate) arguments: Vec<&'static str>,
    pub(crate) config: String,
    /// The names and texts of files beside the configuration.
    pub(crate) files: &'static [(&'static str, &'static str)],
    /// The listener under load.
    pub(crate) listener: &'static str,
}

impl NodeSpec {
    /// A node with these sections, and these listeners in addition to `http` and `admin`.
    pub(crate) fn new(workers: NonZeroUsize, listeners: &str, sections: &str) -> Self {
        let config = format!(
            "node: {{workers: {workers}, shutdown_delay: 0s}}
listeners: {{{listeners}, http: {{address: '127.0.0.1:0'}}, admin: {{address: '127.0.0.1:0'}}}}
telemetry: {{log_format: json}}
{sections}"
        );
        Self { arguments: vec!["serve"], config, files: &[], listener: "decide" }
    }

    /// Starts a node in a directory of its own, and waits until it is ready.
    pub(crate) fn start(&self, binary: &Path) -> anyhow::Result<ServerProcess> {
        let mut command = Command::new(binary);
        command.env_clear();
        self.start_with(command)
    }

    /// Like [`Self::start`], with a command line that ends in the binary.
    pub(crate) fn start_with(&self, mut command: Command) -> anyhow::Result<ServerProcess> {
        let dir = TempDir::with_prefix("tollgate-bench-")?;
        let config = dir.path().join("tollgate.yaml");
        fs::write(&config, &self.config)?;
        for (name, text) in self.files {
            fs::write(dir.path().join(name), text)?;
        }
        command.args(&self.arguments).arg("--config").arg(config);
        let mut startup = StartupLog { listener: self.listener, address: None };
        ServerProcess::start(command, dir, START_TIME_MAX, |line| startup.read(line))
    }
}

/// Follows Tollgate's log until it is ready.
#[derive(Debug)]
struct StartupLog {
    /// The listener whose address is wanted.
    listener: &'static str,
    address: Option<SocketAddr>,
}

/// The startup fields of a log line.
#[derive(Deserialize)]
struct LogLine<'a> {
    event: &'a str,
    listener: Option<&'a str>,
    address: Option<SocketAddr>,
}

impl StartupLog {
    /// Takes one line; the address comes with the line that says all is ready.
    fn read(&mut self, line: &str) -> Option<SocketAddr> {
        // Ignore all other lines.
        let line: LogLine<'_> = serde_json::from_str(line).ok()?;
        match line.event {
            "listening" if line.listener == Some(self.listener) => {
                self.address = line.address;
                None
            }
            "ready" => self.address,
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_returned_when_ready() {
        let mut startup = StartupLog { listener: "decide", address: None };
        for line in [
            "not JSON",
            r#"{"level":"INFO","message":"without an event"}"#,
            r#"{"event":"listening","listener":"decide","address":"127.0.0.1:41234","level":"INFO"}"#,
            r#"{"event":"listening","listener":"http","address":"127.0.0.1:41235"}"#,
        ] {
            assert_eq!(startup.read(line), None, "{line}");
        }
        let ready = r#"{"level":"INFO","event":"ready","message":"say \"hi\""}"#;
        assert_eq!(startup.read(ready), "127.0.0.1:41234".parse().ok());
    }
}
