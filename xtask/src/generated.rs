//! `cargo xtask codegen`: writes the generated files that are committed.
//!
//! Each has a test that compares it with its source; most of those write it if `WRITE` is set.

use anyhow::Result;

use crate::process::{self, cargo};
use crate::workspace::Workspace;
use crate::{chart, grafana};

/// Makes the tests write instead of compare.
const WRITE: &str = "TOLLGATE_WRITE_GENERATED";

/// Writes all of them.
pub(crate) fn all(workspace: &Workspace) -> Result<()> {
    grafana::write(&workspace.root)?;
    code()?;
    documents()?;
    chart::write(workspace)
}

/// Writes the Rust code of our `.proto` files.
pub(crate) fn code() -> Result<()> {
    run_tests(&["--package", "tollgate-proto", "--test", "generated"])
}

/// Writes the files of `docs/reference/` that need the product's types.
pub(crate) fn documents() -> Result<()> {
    // The whole workspace, so that dependencies keep the features that they were built with.
    run_tests(&["--workspace", "--lib", "--test", "suites", "generated_file_is_current"])
}

fn run_tests(selection: &[&str]) -> Result<()> {
    process::run(cargo().args(["test", "--quiet", "--locked"]).args(selection).env(WRITE, "1"))
}
