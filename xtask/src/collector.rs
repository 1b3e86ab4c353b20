//! `cargo xtask collector`: the OTLP exporter against a real OpenTelemetry Collector.
//!
//! The Collector is built from its Go modules, which takes too long for `ci`. The checks are in
//! `tests/suites/telemetry/otlp/collector.rs`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::workspace::Workspace;
use crate::{process, programs, setup};

/// Names a Collector to use instead.
const VARIABLE: &str = "TOLLGATE_COLLECTOR";

/// The Collector's Go module, relative to the root.
const SOURCE: &str = "tests/suites/telemetry/otlp/collector";

/// Builds the Collector and runs the tests that need it.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let collector = setup::given(VARIABLE)?.map_or_else(|| build(workspace), Ok)?;
    let mut tests = programs::build_suites()?.command(workspace);
    tests.arg("telemetry::otlp::collector::").env(VARIABLE, collector);
    process::run(&mut tests)
}

fn build(workspace: &Workspace) -> Result<PathBuf> {
    let binary = workspace.target.join("tools").join("collector");
    let mut go = Command::new("go");
    // Without optimization, since the tests send little.
    go.args(["build", "-gcflags=all=-N -l", "-ldflags=-s -w", "-o"]).arg(&binary);
    go.env("CGO_ENABLED", "0").current_dir(workspace.root.join(SOURCE));
    process::run(&mut go)
        .context("cannot build the Collector, which needs Go 1.27 and its module proxy")?;
    Ok(binary)
}
