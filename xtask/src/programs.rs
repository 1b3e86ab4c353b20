//! Builds the workspace's binaries and test programs.
//!
//! Every debug build selects the whole workspace, so that dependencies have one set of features and
//! are compiled once.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::process::{self, cargo};
use crate::workspace::Workspace;

/// The target whose tests start real processes.
pub(crate) const SUITES: &str = "suites";

/// A compiled test target.
pub(crate) struct Program {
    pub(crate) name: String,
    executable: PathBuf,
    package_dir: PathBuf,
}

impl Program {
    /// Starts the program as `cargo test` would, and tells it which `tollgate` to test.
    pub(crate) fn command(&self, workspace: &Workspace) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.package_dir).env("CARGO_MANIFEST_DIR", &self.package_dir);
        command.env("TOLLGATE_BIN", binary(workspace, "debug", "tollgate"));
        command
    }

    /// The size of the executable.
    pub(crate) fn bytes(&self) -> u64 {
        self.executable.metadata().map_or(0, |file| file.len())
    }

    fn from_message(message: &str) -> Option<Self> {
        let message: Value = serde_json::from_str(message).ok()?;
        (message["profile"]["test"] == true).then_some(Self {
            name: message["target"]["name"].as_str()?.into(),
            executable: message["executable"].as_str()?.into(),
            package_dir: Path::new(message["manifest_path"].as_str()?).parent()?.into(),
        })
    }
}

/// Builds these targets, and returns the test programs among them.
pub(crate) fn build(targets: &[&str]) -> Result<Vec<Program>> {
    run_build(cargo().args(["build", "--workspace"]).args(targets))
}

/// Builds the optimized unit tests of one package.
pub(crate) fn build_optimized(package: &str) -> Result<Program> {
    let built = run_build(cargo().args(["test", "--no-run", "--release", "--lib", "-p", package]))?;
    built.into_iter().next().with_context(|| format!("cargo built no tests of {package}"))
}

fn run_build(build: &mut Command) -> Result<Vec<Program>> {
    build.args(["--locked", "--message-format=json-render-diagnostics"]);
    let messages = process::output(build.stderr(Stdio::inherit()))?;
    Ok(messages.lines().filter_map(Program::from_message).collect())
}

/// Builds these targets, and returns the test program `name`.
pub(crate) fn build_one(targets: &[&str], name: &str) -> Result<Program> {
    let found = build(targets)?.into_iter().find(|program| program.name == name);
    found.with_context(|| format!("cargo built no tests of {name}"))
}

/// Builds the suites, and the binaries and examples that they start.
pub(crate) fn build_suites() -> Result<Program> {
    build_one(&["--bins", "--examples", "--test", SUITES], SUITES)
}

/// The path of a binary of this workspace.
pub(crate) fn binary(workspace: &Workspace, profile: &str, name: &str) -> PathBuf {
    workspace.target.join(profile).join(name).with_extension(std::env::consts::EXE_EXTENSION)
}
