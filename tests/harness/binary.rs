//! Locates the binary under test and sets its environment.
//!
//! The tests never build it: a test that built would hold cargo's lock and hide what was built.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

/// The variable that names the binary to test.
const BINARY_VARIABLE: &str = "TOLLGATE_BIN";

/// The only variables a child inherits; others could make a test's outcome depend on the machine.
/// Without `HOME`, a node's default data directory lies beside its file, in the test's own folder.
const INHERITED_VARIABLES: [&str; 3] = ["PATH", "RUST_BACKTRACE", "LLVM_PROFILE_FILE"];

/// A command for the binary under test, without arguments and with a bare environment.
///
/// # Errors
/// When the binary is not there.
pub fn command() -> anyhow::Result<Command> {
    command_for(None)
}

/// Like [`command`], but runs `other` if it is given.
///
/// # Errors
/// When the binary is not there.
pub fn command_for(other: Option<&Path>) -> anyhow::Result<Command> {
    let mut command = Command::new(other.map_or_else(binary, |other| Ok(other.to_owned()))?);
    command.env_clear();
    for name in INHERITED_VARIABLES {
        if let Some(value) = std::env::var_os(name) {
            command.env(name, value);
        }
    }
    Ok(command)
}

/// Runs `tollgate ARGUMENTS -o json` and parses its output. `command` selects the node.
///
/// # Errors
/// When the command fails or prints no JSON.
pub fn run_json(command: &mut Command, arguments: &[&str]) -> anyhow::Result<Value> {
    let output =
        command.args(arguments).args(["-o", "json"]).output().context("cannot run tollgate")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "tollgate {arguments:?}: {}: {stderr}", output.status);
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// As [`command`], for a process under these arguments of `ulimit`, such as `-n 1024`.
///
/// # Errors
/// When the binary is not there.
pub fn command_with_limits(limits: &[String]) -> anyhow::Result<Command> {
    if limits.is_empty() {
        return command();
    }
    let mut script = String::new();
    for limit in limits {
        script.push_str(&format!("ulimit {limit} && "));
    }
    // The shell becomes the process: its pid stays.
    script.push_str("exec \"$@\"");
    let mut command = command_for(Some(Path::new("sh")))?;
    command.args(["-c", &script, "sh"]).arg(binary()?);
    Ok(command)
}

/// The one named, else the one that cargo builds beside the tests.
fn binary() -> anyhow::Result<PathBuf> {
    let path = match std::env::var_os(BINARY_VARIABLE) {
        Some(given) => PathBuf::from(given),
        None => profile_dir()?.join(format!("tollgate{}", std::env::consts::EXE_SUFFIX)),
    };
    ensure!(
        path.is_file(),
        "no tollgate binary at {}: run `cargo xtask test`, which builds it first",
        path.display()
    );
    Ok(path)
}

/// The folder of this build profile: test executables lie in its `deps`.
///
/// # Errors
/// When this executable lies in no target folder.
pub fn profile_dir() -> anyhow::Result<PathBuf> {
    let executable = std::env::current_exe()?;
    let dir = executable.parent().and_then(Path::parent);
    Ok(dir.with_context(|| format!("{} is in no target folder", executable.display()))?.into())
}
