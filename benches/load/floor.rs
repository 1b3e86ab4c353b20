//! The floor as a child process: a server that decides nothing, with an empty environment.

use std::path::Path;
use std::process::Command;

use crate::node::START_TIME_MAX;
use crate::process::{AnnounceStream, ServerProcess, StartError};

/// Starts it with so many workers. It answers rate limits or, with a file, ext_authz with the
/// response in that file.
///
/// # Errors
/// [`StartError`] if it is not there in time.
pub fn start(
    binary: &Path,
    workers: usize,
    response: Option<&Path>,
) -> Result<ServerProcess, StartError> {
    let mut command = Command::new(binary);
    command.env_clear().args(["--address", "127.0.0.1:0"]);
    command.arg("--workers").arg(workers.to_string());
    if let Some(response) = response {
        command.arg("--answer").arg(response);
    }
    let ready = |line: &str| line.strip_prefix("listening ")?.parse().ok();
    ServerProcess::start(command, AnnounceStream::Stdout, START_TIME_MAX, ready)
}
