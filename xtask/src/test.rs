//! `cargo xtask test`: what the tests need, then the tests themselves.
//!
//! The tests start real processes; they find them through the environment that is set here and
//! never search for them. Arguments go to `cargo test` as they are.

use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, anyhow};
use serde_json::Value;

use crate::process::{self, cargo};
use crate::workspace::Workspace;
use crate::{failures, setup, skips, test_tools};

/// Runs the tests and then says what they skipped.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<()> {
    skips::clear(workspace)?;
    let outcome = run_tests(workspace, args);
    skips::print(&skips::read(workspace)?);
    outcome
}

/// Runs the tests; the caller clears the log of skips before and reads it after.
pub(crate) fn run_tests(workspace: &Workspace, args: &[String]) -> Result<()> {
    let vectors = vectors()?;
    let tools = install_tools(workspace)?;
    build()?;
    let mut tests = cargo();
    tests.arg("test");
    if !picks_packages(args) {
        tests.arg("--workspace");
    }
    tests.arg("--locked").args(args);
    tests
        .env("TOLLGATE_BIN", binary(workspace, "debug", "tollgate"))
        .env("TOLLGATE_SKIP_LOG", skips::log(workspace))
        .envs(tools);
    if let Some(vectors) = vectors {
        tests.env("TOLLGATE_VECTORS", vectors);
    }
    // A terminal shows the end of the run, with colours that a pipe would take away.
    if std::io::stdout().is_terminal() {
        return process::run(&mut tests);
    }
    let (outcome, output) = process::run_tee(&mut tests)?;
    outcome.map_err(|error| anyhow!("{error:#}{}", failures::summarize(&output)))
}

/// Installs the tools that the tests run, and returns the variables that name them.
pub(crate) fn install_tools(workspace: &Workspace) -> Result<Vec<(&'static str, OsString)>> {
    let tools = [
        ("TOLLGATE_ENVOY", Some(setup::envoy(workspace)?)),
        ("TOLLGATE_PYTHON", setup::python(workspace)),
        ("TOLLGATE_PROXIES", setup::proxies(workspace)),
        ("TOLLGATE_OLDER_ENVOY", setup::older_envoy(workspace)),
        ("TOLLGATE_OLDER_CADDY", setup::older_caddy(workspace)),
    ];
    let found = tools.into_iter().filter_map(|(variable, path)| Some((variable, path?.into())));
    Ok(found.chain(test_tools::variables(workspace)).collect())
}

/// Builds these test targets of the whole workspace, so that dependencies have the features of
/// every other test run and are not built once more, and returns the test program of the target
/// `name`.
pub(crate) fn program(targets: &[&str], name: &str) -> Result<PathBuf> {
    let mut build = cargo();
    build.args(["test", "--workspace", "--locked", "--no-run", "--message-format=json"]);
    let messages = process::output(build.args(targets).stderr(Stdio::inherit()))?;
    let found = messages.lines().find_map(|message| program_in(message, name));
    found.with_context(|| format!("cargo built no tests of {name}"))
}

/// The executable in a cargo message, if it is this target's tests.
fn program_in(message: &str, name: &str) -> Option<PathBuf> {
    let message: Value = serde_json::from_str(message).ok()?;
    let is_match = message["target"]["name"] == name && message["profile"]["test"] == true;
    is_match.then(|| message["executable"].as_str().map(PathBuf::from)).flatten()
}

/// Builds the programs of this workspace; with the examples, because then dependencies have the
/// features that the tests want, and are built once.
pub(crate) fn build() -> Result<()> {
    process::run(cargo().args(["build", "--workspace", "--bins", "--examples", "--locked"]))
}

/// Where cargo leaves a binary of this workspace.
pub(crate) fn binary(workspace: &Workspace, profile: &str, name: &str) -> PathBuf {
    workspace.target.join(profile).join(name).with_extension(std::env::consts::EXE_EXTENSION)
}

/// A relative path would mean another folder to each test: cargo starts them in their package's.
fn vectors() -> Result<Option<PathBuf>> {
    let given = std::env::var_os("TOLLGATE_VECTORS").filter(|path| !path.is_empty());
    given.map(|path| absolute(Path::new(&path), "TOLLGATE_VECTORS")).transpose()
}

/// The absolute form of a path that a variable names and that must exist.
pub(crate) fn absolute(path: &Path, variable: &str) -> Result<PathBuf> {
    path.canonicalize().with_context(|| {
        format!("{variable} names {}, which is not there; correct or unset it", path.display())
    })
}

/// `-p` and `--workspace` contradict each other, and the narrower one wins.
fn picks_packages(args: &[String]) -> bool {
    let for_cargo = args.iter().take_while(|arg| *arg != "--");
    for_cargo.into_iter().any(|arg| arg.starts_with("-p") || arg.starts_with("--package"))
}

#[cfg(test)]
mod tests {
    use super::picks_packages;

    #[test]
    fn only_cargos_own_arguments_pick_packages() {
        let picks = |line: &str| {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            picks_packages(&args)
        };
        assert!(picks("-p tollgate-core"));
        assert!(picks("name --package=tollgate-core"));
        assert!(!picks("name -- -p"));
    }
}
