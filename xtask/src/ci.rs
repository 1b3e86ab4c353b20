//! `cargo xtask ci`: everything that must hold before a change lands.
//!
//! It never writes to the source tree: formatting is checked, lock files are `--locked`, and all
//! output goes to the target folder.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail};

use crate::interop::Interop;
use crate::process::{self, cargo};
use crate::stages::{self, Phase};
use crate::test::Tests;
use crate::workspace::Workspace;
use crate::{arrows, chart, clients, dist, lint, released, sim, tidy};

/// How `cargo clippy` passes `-D warnings` to its driver. If that changes, `doc` is only slower.
const CLIPPY_ARGS: &str = "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__";

/// The benchmark drivers are linted, but only `cargo xtask bench` builds them.
const DRIVERS: &str = "--features=tollgate-benches/drivers";

/// Longest wait for the database of advisories, in seconds.
const ADVISORIES_SECONDS: &str = "60";

/// Runs the stages; fails with the first stage that fails.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let tests = Tests::new(workspace);
    let interop = Interop::new(workspace, &tests);
    let quick = Phase {
        foreground: &[("house", &|| house(workspace))],
        background: &[
            ("toolchain", &|| toolchain(workspace)),
            ("fmt", &fmt),
            ("deny", &deny),
            ("advisories", &advisories),
        ],
    };
    let build = Phase { foreground: &[("build", &|| interop.build())], background: &[] };
    let processes = Phase {
        foreground: &[
            ("suites", &|| tests.run_suites()),
            ("interop", &|| interop.run(&[])),
            ("clients", &|| clients::test(workspace, &[])),
            ("released", &|| released::run_ci(workspace, tests.suites()?)),
        ],
        // The first three end on one core. The last keeps both busy once the tests are over.
        background: &[
            ("binary", &binary),
            ("clippy", &clippy),
            ("doc", &doc),
            ("unit-build", &|| tests.build_units()),
        ],
    };
    let units = Phase {
        foreground: &[("unit", &|| tests.run_units())],
        background: &[
            ("lint", &|| lint::run_ci(workspace)),
            ("chart", &|| chart::run_ci(workspace)),
            ("doctests", &|| tests.cargo_test(&["--doc".into()]).map(|()| None)),
            ("sim", &|| sim::run_ci(workspace).map(|()| None)),
        ],
    };
    stages::run(workspace, &[quick, build, processes, units])
}

fn fmt() -> Result<Option<String>> {
    process::run(cargo().args(["fmt", "--all", "--check"]))
        .context("not formatted, or not to be parsed; run cargo xtask fix")
        .map(|()| None)
}

/// Both checks run even when the first fails: their findings are cheap and independent.
fn house(workspace: &Workspace) -> Result<Option<String>> {
    match (arrows::run(workspace), tidy::run(workspace)) {
        (Ok(()), Ok(())) => Ok(None),
        (Err(arrows), Err(tidy)) => bail!("arrows: {arrows:#}; tidy: {tidy:#}"),
        (Err(error), Ok(())) | (Ok(()), Err(error)) => Err(error),
    }
}

/// `-D warnings` goes to clippy as an argument: in `RUSTFLAGS` it would replace the flags that
/// `.cargo/config.toml` sets, and the tests would then build everything a second time.
fn clippy() -> Result<Option<String>> {
    let args = ["clippy", "--workspace", "--all-targets", "--locked", DRIVERS];
    process::run(cargo().args(args).args(["--", "-D", "warnings"])).map(|()| None)
}

/// Every other stage has the features that tests turn on, which an installed binary lacks.
fn binary() -> Result<Option<String>> {
    let args = ["clippy", "--package", dist::PACKAGE, "--locked", "--", "-D", "warnings"];
    process::run(cargo().args(args)).map(|()| None)
}

fn doc() -> Result<Option<String>> {
    let mut doc = cargo();
    // With the examples, dependencies have the features that clippy has checked them with.
    doc.args(["doc", "--lib", "--bins", "--examples", "--workspace", "--no-deps", "--locked"])
        .arg(DRIVERS)
        .env("RUSTDOCFLAGS", "-D warnings");
    // With what `cargo clippy` sets, cargo reuses that stage's metadata of our own crates, too.
    let driver = Path::new(doc.get_program()).with_file_name("clippy-driver");
    if driver.is_file() {
        doc.env("RUSTC_WORKSPACE_WRAPPER", driver).env("CLIPPY_ARGS", CLIPPY_ARGS);
    }
    process::run(&mut doc).map(|()| None)
}

fn deny() -> Result<Option<String>> {
    if process::output(Command::new("cargo-deny").arg("--version")).is_err() {
        return Ok(Some("cargo-deny is not on PATH; it reads deny.toml".into()));
    }
    process::run(cargo().args(["deny", "check", "licenses", "bans", "sources"])).map(|()| None)
}

/// The database is a remote git repository. If it cannot be fetched, the stage is reported as
/// skipped.
fn advisories() -> Result<Option<String>> {
    if process::output(Command::new("cargo-deny").arg("--version")).is_err() {
        return Ok(Some("cargo-deny is not on PATH; it compares Cargo.lock with RustSec".into()));
    }
    let fetch = ["cargo", "deny", "fetch", "db"];
    let fetched = process::run(Command::new("timeout").arg(ADVISORIES_SECONDS).args(fetch));
    if let Err(error) = fetched {
        return Ok(Some(format!("the database of RustSec cannot be fetched: {error:#}")));
    }
    process::run(cargo().args(["deny", "check", "--disable-fetch", "advisories"])).map(|()| None)
}

/// Reports a compiler other than the one that builds releases.
fn toolchain(workspace: &Workspace) -> Result<Option<String>> {
    let manifest = workspace.root.join("Cargo.toml");
    let manifest = fs::read_to_string(&manifest).context("the root's Cargo.toml")?;
    let (pinned, _) = tidy::pins::toolchain(&manifest).context("no rust-version")?;
    let own = process::output(process::rustc().arg("--version"))?;
    let is_pinned = own.split(' ').nth(1) == Some(pinned);
    Ok((!is_pinned).then(|| format!("releases use rustc {pinned}; this run had {}", own.trim())))
}
