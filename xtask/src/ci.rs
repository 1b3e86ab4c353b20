//! `cargo xtask ci`: everything that must hold before a change lands, in order of cost.
//!
//! It never writes to the source tree: formatting is checked, lock files are `--locked`, all that
//! is made goes to the target folder. A failing stage ends the run, but the table of minutes and
//! the list of what was left out are always printed, so no gap hides behind a green line.

use std::panic::resume_unwind;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, Result, bail};

use crate::process::{self, cargo};
use crate::skips::{self, Skip};
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;
use crate::{arrows, dist, released, sim as simulation, test, tidy};

struct Stage {
    name: &'static str,
    about: &'static str,
    /// `Ok(Some(reason))` means that the stage could not be run here and was skipped.
    run: fn(&Workspace) -> Result<Option<String>>,
}

const CHECKS: [Stage; 6] = [
    Stage { name: "fmt", about: "formatting", run: fmt },
    Stage { name: "house", about: "house checks: arrows and tidy", run: house },
    Stage { name: "clippy", about: "lints, warnings are errors", run: clippy },
    Stage { name: "deny", about: "licences, bans and sources of dependencies", run: deny },
    Stage { name: "advisories", about: "known faults of dependencies", run: advisories },
    Stage { name: "build", about: "the test programs, and their tools", run: build },
];

const TESTS: [Stage; 2] = [
    Stage { name: "test", about: "every test, doc tests included", run: test },
    Stage {
        name: "released",
        about: "promises to users of earlier versions",
        run: released::run_ci,
    },
];

/// These need only CPU time, so they run at the lowest priority while [`TESTS`] wait for timers.
/// `sim` comes first: the others lock the target directory, which `cargo test` needs to start.
const BACKGROUND: [Stage; 3] = [
    Stage { name: "sim", about: "seeds of the cluster in simulation", run: sim },
    Stage { name: "doc", about: "documentation, warnings are errors", run: doc },
    Stage { name: "binary", about: "lints, with the features of a release", run: binary },
];

/// How `cargo clippy` passes `-D warnings` to its driver. If that changes, `doc` is only slower.
const CLIPPY_ARGS: &str = "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__";

/// The highest nice value.
const LOWEST_PRIORITY: i32 = 19;

/// Longest wait for the database of advisories, in seconds.
const ADVISORIES_SECONDS: &str = "60";

enum Outcome {
    Ok,
    Failed(anyhow::Error),
    Skipped(String),
    NotRun,
}

struct Row {
    name: &'static str,
    minutes: Option<f64>,
    outcome: Outcome,
}

/// Runs the stages; fails with the first stage that fails.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    skips::clear(workspace)?;
    let watch = Stopwatch::start();
    let mut skipped: Vec<_> = toolchain_mismatch(workspace)?.into_iter().collect();
    let mut rows = run_stages(workspace, &CHECKS, false);
    let has_failed = rows.iter().any(|row| matches!(row.outcome, Outcome::Failed(_)));
    thread::scope(|scope| {
        let background = scope.spawn(|| {
            // On Linux this applies to the calling thread and the processes that it starts.
            let _ = rustix::process::setpriority_process(None, LOWEST_PRIORITY);
            run_stages(workspace, &BACKGROUND, has_failed)
        });
        rows.extend(run_stages(workspace, &TESTS, has_failed));
        rows.extend(background.join().unwrap_or_else(|panic| resume_unwind(panic)));
    });
    print!("{}", table(&rows, minutes(watch.read())));
    let mut failure = None;
    for Row { name, outcome, .. } in rows {
        match outcome {
            Outcome::Failed(error) => {
                failure.get_or_insert(error.context(format!("stage {name} failed")));
            }
            Outcome::Skipped(reason) => skipped.push(Skip { name: name.into(), reason }),
            Outcome::Ok | Outcome::NotRun => {}
        }
    }
    skipped.extend(skips::read(workspace)?);
    skips::print(&skipped);
    failure.map_or(Ok(()), Err)
}

/// Runs the stages in order, and none after a failure.
fn run_stages(workspace: &Workspace, stages: &[Stage], mut has_failed: bool) -> Vec<Row> {
    let run = |&Stage { name, about, run }: &Stage| {
        if has_failed {
            return Row { name, minutes: None, outcome: Outcome::NotRun };
        }
        eprintln!("xtask: stage {name}: {about}");
        let watch = Stopwatch::start();
        let outcome = match run(workspace) {
            Ok(None) => Outcome::Ok,
            Ok(Some(reason)) => {
                eprintln!("xtask: {name} is left out: {reason}");
                Outcome::Skipped(reason)
            }
            Err(error) => {
                // The error is printed last, below the table.
                eprintln!("xtask: stage {name} failed");
                has_failed = true;
                Outcome::Failed(error)
            }
        };
        Row { name, minutes: Some(minutes(watch.read())), outcome }
    };
    stages.iter().map(run).collect()
}

fn fmt(_workspace: &Workspace) -> Result<Option<String>> {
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
fn clippy(_workspace: &Workspace) -> Result<Option<String>> {
    let args = ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
    process::run(cargo().args(args)).map(|()| None)
}

/// Every other stage has the features that tests turn on, which an installed binary lacks.
fn binary(_workspace: &Workspace) -> Result<Option<String>> {
    let args = ["clippy", "--package", dist::PACKAGE, "--locked", "--", "-D", "warnings"];
    process::run(cargo().args(args)).map(|()| None)
}

fn doc(_workspace: &Workspace) -> Result<Option<String>> {
    let mut doc = cargo();
    // With the examples, dependencies have the features that clippy has checked them with.
    doc.args(["doc", "--lib", "--bins", "--examples", "--workspace", "--no-deps", "--locked"])
        .env("RUSTDOCFLAGS", "-D warnings");
    // With what `cargo clippy` sets, cargo reuses that stage's metadata of our own crates, too.
    let driver = Path::new(doc.get_program()).with_file_name("clippy-driver");
    if driver.is_file() {
        doc.env("RUSTC_WORKSPACE_WRAPPER", driver).env("CLIPPY_ARGS", CLIPPY_ARGS);
    }
    process::run(&mut doc).map(|()| None)
}

fn deny(_workspace: &Workspace) -> Result<Option<String>> {
    if process::output(Command::new("cargo-deny").arg("--version")).is_err() {
        return Ok(Some("cargo-deny is not on PATH; it reads deny.toml".into()));
    }
    process::run(cargo().args(["deny", "check", "licenses", "bans", "sources"])).map(|()| None)
}

/// The database is a remote git repository. If it cannot be fetched, the stage is reported as
/// skipped.
fn advisories(_workspace: &Workspace) -> Result<Option<String>> {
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
fn toolchain_mismatch(workspace: &Workspace) -> Result<Option<Skip>> {
    let manifest = workspace.root.join("Cargo.toml");
    let manifest = fs::read_to_string(&manifest).context("the root's Cargo.toml")?;
    let (pinned, _) = tidy::pins::toolchain(&manifest).context("no rust-version")?;
    let own = process::output(process::rustc().arg("--version"))?;
    let is_pinned = own.split(' ').nth(1) == Some(pinned);
    let reason = format!("this run had {}", own.trim());
    Ok((!is_pinned).then(|| Skip { name: format!("rustc {pinned}, as releases have it"), reason }))
}

/// Installs the tests' tools during the build. If `test` installed them, `doc` would take the lock
/// on the target directory meanwhile, and the tests would wait for it.
fn build(workspace: &Workspace) -> Result<Option<String>> {
    thread::scope(|scope| {
        let tools = scope.spawn(|| test::install_tools(workspace));
        test::build()?;
        process::run(cargo().args(["test", "--workspace", "--locked", "--no-run"]))?;
        tools.join().unwrap_or_else(|panic| resume_unwind(panic)).map(|_| None)
    })
}

fn test(workspace: &Workspace) -> Result<Option<String>> {
    test::run_tests(workspace, &[]).map(|()| None)
}

fn sim(_workspace: &Workspace) -> Result<Option<String>> {
    simulation::run_ci().map(|()| None)
}

fn minutes(duration: Duration) -> f64 {
    duration.as_secs_f64() / 60.0
}

/// `total` is less than the sum of the rows, because stages overlap.
fn table(rows: &[Row], total: f64) -> String {
    let mut table = format!("\n{:<11}{:>8}  result\n", "stage", "minutes");
    for Row { name, minutes, outcome } in rows {
        let minutes = minutes.map_or_else(|| "-".to_owned(), |minutes| format!("{minutes:.2}"));
        let outcome = match outcome {
            Outcome::Ok => "ok",
            Outcome::Failed(_) => "FAILED",
            Outcome::Skipped(_) => "left out",
            Outcome::NotRun => "not run",
        };
        table.push_str(&format!("{name:<11}{minutes:>8}  {outcome}\n"));
    }
    table.push_str(&format!("{:<11}{total:>8.2}\n", "all"));
    table
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::{Outcome, Row, Stage, Workspace, run_stages, table};

    #[test]
    fn no_stage_runs_after_a_failure() {
        let workspace = Workspace { root: "".into(), target: "".into(), packages: Vec::new() };
        let stage = |run| Stage { name: "example", about: "a unit test", run };
        let stages = [stage(|_| Ok(None)), stage(|_| Err(anyhow!(""))), stage(|_| Ok(None))];
        let outcomes = |has_failed| -> Vec<_> {
            run_stages(&workspace, &stages, has_failed).into_iter().map(|row| row.outcome).collect()
        };
        assert!(matches!(outcomes(false)[..], [Outcome::Ok, Outcome::Failed(_), Outcome::NotRun]));
        assert!(outcomes(true).iter().all(|outcome| matches!(outcome, Outcome::NotRun)));
    }

    #[test]
    fn table_lists_stages_and_total() {
        let rows = [
            Row { name: "fmt", minutes: Some(0.25), outcome: Outcome::Failed(anyhow!("")) },
            Row { name: "test", minutes: None, outcome: Outcome::NotRun },
        ];
        let expected = "\nstage       minutes  result\nfmt            0.25  FAILED\n\
                        test              -  not run\nall            0.25\n";
        assert_eq!(table(&rows, 0.25), expected);
    }
}
