//! Tollgate as a child process with an empty environment, so that no variable of the shell changes
//! what is measured. Where it listens is read from its JSON log.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde::Deserialize;

use crate::process::{AnnounceStream, ServerProcess, StartError};

/// Starting takes milliseconds; a server that needs longer than this is broken.
pub const START_TIME_MAX: Duration = Duration::from_secs(10);

/// Starts the binary by this configuration, which has it log JSON; the address is that of the
/// decide listener.
///
/// # Errors
/// [`StartError`] if it is not there in time.
pub fn start(binary: &Path, config: &Path) -> Result<ServerProcess, StartError> {
    launch(command(binary, config))
}

/// What starts a node by this configuration; arguments may be added.
pub fn command(binary: &Path, config: &Path) -> Command {
    let mut command = Command::new(binary);
    command.env_clear().args(["serve", "-c"]).arg(config);
    command
}

/// Starts a node and waits until it is ready.
///
/// # Errors
/// [`StartError`] if it is not there in time.
pub fn launch(command: Command) -> Result<ServerProcess, StartError> {
    launch_for(command, "decide", START_TIME_MAX)
}

/// The same with the address of another listener, and as much time as it takes.
///
/// # Errors
/// [`StartError`] if it is not there in time.
pub fn launch_for(
    command: Command,
    listener: &'static str,
    time_max: Duration,
) -> Result<ServerProcess, StartError> {
    let mut startup = StartupLog { listener, address: None };
    let ready = move |line: &str| startup.read(line);
    ServerProcess::start(command, AnnounceStream::Stderr, time_max, ready)
}

/// Follows Tollgate's log until it is ready.
#[derive(Debug)]
struct StartupLog {
    /// The one whose address is wanted.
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
