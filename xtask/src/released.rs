//! `cargo xtask released`: what users of released versions rely on, checked against this build.
//!
//! The checks are tests of the suites, so that they have their harness: `tests/suites/released/`.
//! They need a folder with the last release's binary. Where there is none, it is built from its commit.

pub(crate) mod history;

use anyhow::{Context as _, Result, bail};

use crate::workspace::Workspace;
use crate::{process, programs, setup};

/// Names the folder that has the last release, in a directory named after its commit.
const VARIABLE: &str = "TOLLGATE_RELEASED";

/// The default location, relative to the root.
const DEFAULT_DIR: &str = "../shared/released";

/// The module of the suites that has the checks.
const TESTS: &str = "released::";

/// Runs them; a skip is an error.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    match run_ci(workspace, &programs::build_suites()?)? {
        None => Ok(()),
        Some(reason) => bail!(reason),
    }
}

/// Runs them, or returns why they were skipped.
pub(crate) fn run_ci(workspace: &Workspace, suites: &programs::Program) -> Result<Option<String>> {
    let default = || workspace.root.join(DEFAULT_DIR).canonicalize().ok();
    let versions = match setup::given(VARIABLE)?.or_else(default) {
        Some(versions) => versions,
        None => match history::obstacle(workspace)? {
            Some(reason) => return Ok(Some(reason)),
            None => history::assemble(workspace)?,
        },
    };
    let mut tests = suites.command(workspace);
    // One after the other: a compiler beside them would take the time that a cluster under load
    // needs, and the recorded clusters share their ports.
    tests.args([TESTS, "--ignored", "--test-threads=1"]).env(VARIABLE, versions);
    // The releases' scripts pass their environment on, and would leave marks in the user's home.
    let marks = tempfile::tempdir()?;
    tests.env("TOLLGATE_MARK_DIR", marks.path());
    process::run(&mut tests).context("a promise to users of an earlier version is broken")?;
    Ok(None)
}
