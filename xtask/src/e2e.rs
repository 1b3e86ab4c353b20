//! `cargo xtask e2e`: the deployment files on real Kubernetes, Docker and systemd.
//!
//! The suites are in `tests/e2e/`. Each refuses to run unless the caller names its target.

use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result};

use crate::workspace::Workspace;

const SUITES: [&str; 4] = ["kubernetes", "envoy-gateway", "compose", "systemd"];

/// Runs the suite that `args` begins with.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode> {
    let Some((suite, rest)) = args.split_first().filter(|(suite, _)| SUITES.contains(&&***suite))
    else {
        return Ok(crate::usage(&format!("`e2e` needs one of {}", SUITES.join(", "))));
    };
    let script = workspace.root.join(format!("tests/e2e/{}.py", suite.replace('-', "_")));
    let status = Command::new("python3").arg("-B").arg(script).args(rest).status();
    let code =
        status.context("cannot run python3")?.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}
