//! `cargo xtask lint`: checks the JavaScript of the dashboard and its tests, all Python, the
//! TypeScript and Go clients, the Helm chart and GitHub's workflows.
//!
//! The dashboard has no build step, so nothing else reads its code before a browser does. Each
//! folder holds its own configuration. Only Go's formatting is checked.

mod packages;

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};

use crate::workspace::Workspace;
use crate::{chart, clients, process, setup, test_tools};

const DASHBOARD: &str = "server/admin/dashboard";
const TESTS_LINT: [&str; 5] = ["--config", "browser/eslint.config.cjs", "--max-warnings", "0", "."];

/// Each is checked alone, because their modules' names collide.
const TYPED_PYTHON: [&str; 4] =
    ["tests/e2e", "client/python/src", "tests/clients/run.py", "tests/clients/generators/run.py"];

const ACTIONLINT: &str = "actionlint=1.7.12";
const ESLINT: &str = "eslint/bin/eslint.js";
const TSC: &str = "typescript/bin/tsc";
const MYPY: &str = "mypy==2.5.0";
const RUFF: &str = "ruff==0.17.9";

/// Runs the checks; fails if they cannot run.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    match run_ci(workspace)?.or(chart::run_ci(workspace)?) {
        Some(reason) => bail!("{reason}"),
        None => Ok(()),
    }
}

/// Runs the checks, or returns why this machine cannot.
pub(crate) fn run_ci(workspace: &Workspace) -> Result<Option<String>> {
    let mut skips = Vec::new();
    for check in [workflows, python, dashboard, packages::typescript, packages::go] {
        skips.extend(check(workspace)?);
    }
    Ok((!skips.is_empty()).then(|| skips.join("; ")))
}

fn workflows(workspace: &Workspace) -> Result<Option<String>> {
    let actionlint = match test_tools::conda(workspace, "actionlint", ACTIONLINT) {
        Ok(actionlint) => actionlint,
        Err(_) if process::output(Command::new("actionlint").arg("-version")).is_ok() => {
            "actionlint".into()
        }
        Err(error) => return Ok(Some(format!("{error:#}"))),
    };
    // The result must not depend on whether the machine has ShellCheck.
    process::run(Command::new(actionlint).arg("-shellcheck=").current_dir(&workspace.root))?;
    Ok(None)
}

fn python(workspace: &Workspace) -> Result<Option<String>> {
    let ruff = match setup::wheel(workspace, RUFF, "bin/ruff") {
        Ok(ruff) => ruff,
        Err(error) => return Ok(Some(format!("Ruff cannot be installed: {error:#}"))),
    };
    let python = ["check", "--no-cache", "--target-version", "py315", "--exclude", "target", "."];
    process::run(Command::new(ruff).args(python).current_dir(&workspace.root))?;
    // mypy takes the types of imported packages from this environment.
    let environment = match clients::python(workspace) {
        Ok(python) => python,
        Err(error) => return Ok(Some(format!("mypy lacks the clients' packages: {error:#}"))),
    };
    for sources in TYPED_PYTHON {
        let mut mypy = match setup::module(workspace, MYPY, "mypy") {
            Ok(mypy) => mypy,
            Err(error) => return Ok(Some(format!("mypy cannot be installed: {error:#}"))),
        };
        mypy.args(["--strict", "--no-error-summary", "--cache-dir"])
            .arg(workspace.target.join("mypy"));
        mypy.arg("--python-executable").arg(&environment);
        process::run(mypy.arg(workspace.root.join(sources)))?;
    }
    Ok(None)
}

fn dashboard(workspace: &Workspace) -> Result<Option<String>> {
    if process::output(Command::new("node").arg("--version")).is_err() {
        return Ok(Some("node is not on PATH; it runs ESLint and tsc".into()));
    }
    let modules = match test_tools::lint_modules(workspace) {
        Ok(modules) => modules,
        Err(error) => return Ok(Some(format!("ESLint and tsc cannot be installed: {error:#}"))),
    };
    let (dashboard, tests) = (workspace.root.join(DASHBOARD), workspace.root.join("tests"));
    let results = [
        process::run(node(&modules, ESLINT, &dashboard).args(["--max-warnings", "0", "."])),
        process::run(node(&modules, ESLINT, &tests).args(TESTS_LINT)),
        process::run(node(&modules, TSC, &dashboard).args(["--project", "."])),
    ];
    results.into_iter().collect::<Result<()>>().map(|()| None)
}

fn node(modules: &Path, program: &str, folder: &Path) -> Command {
    let mut node = Command::new("node");
    node.arg(modules.join(program)).env("NODE_PATH", modules).current_dir(folder);
    node
}
