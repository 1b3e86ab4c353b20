//! End-to-end tests of `cargo xtask dist` and `cargo xtask install-test`.
//!
//! They use the binary in `TOLLGATE_BIN`, or a stub, and never build the server.

mod commit;
mod installation;
mod root;
#[path = "../../src/install/smoke.rs"]
mod smoke;
mod source;

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

const XTASK: &str = env!("CARGO_BIN_EXE_xtask");

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the command's stdout, or an error with all of its output.
fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let stdout = String::from_utf8(output.stdout)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}\n{stdout}{stderr}", output.status);
    Ok(stdout)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Records a skipped test for the summary of `cargo xtask test`.
fn skip(test: &str, reason: &str) -> Result<()> {
    let line = format!("packages::{test}: {reason}\n");
    // Unlike `eprint!`, this bypasses the test runner's output capture.
    std::io::stderr().write_all(format!("SKIPPED: {line}").as_bytes())?;
    if let Some(log) = std::env::var_os("TOLLGATE_SKIP_LOG") {
        OpenOptions::new().create(true).append(true).open(log)?.write_all(line.as_bytes())?;
    }
    Ok(())
}

/// Why this machine cannot build and install every format, if it cannot.
fn missing_prerequisite() -> Option<String> {
    let tools = ["strip", "dpkg", "dpkg-shlibdeps", "systemd-sysusers"].into_iter();
    let tools = tools.filter(|tool| run(Command::new(tool).arg("--version")).is_err());
    let files = ["/usr/share/doc/ca-certificates/copyright"].into_iter();
    let files = files.filter(|file| !Path::new(file).exists());
    tools.chain(files).next().map(|name| format!("{name} is not installed"))
}
