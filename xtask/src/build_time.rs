//! `cargo xtask bench build`: times a clean release build beside that of the dependencies alone.
//!
//! Both build the committed `HEAD` in a clone. For the dependencies, the root file of each of our
//! crates is emptied: that keeps the features and profiles exactly as they are.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::install::clear_build_settings;
use crate::process::{self, cargo};
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;

/// Where cargo writes its report, from the target directory.
const REPORT: &str = "cargo-timings/cargo-timing.html";

/// Prints both times and their difference, and keeps cargo's report of the whole build.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode> {
    if !args.is_empty() {
        return Ok(crate::usage("`bench build` takes no argument"));
    }
    let scratch = tempfile::tempdir()?;
    let clone = scratch.path();
    process::run(Command::new("git").args(["clone", "--quiet"]).arg(&workspace.root).arg(clone))?;
    process::run(cargo().args(["fetch", "--locked"]).current_dir(clone))?;

    let whole = time_build(clone)?;
    let report = workspace.target.join("build-time.html");
    fs::copy(clone.join("target").join(REPORT), &report).context("cargo's report")?;

    fs::remove_dir_all(clone.join("target"))?;
    empty_own_crates(workspace, clone)?;
    let dependencies = time_build(clone)?;

    println!("clean release build  {}", minutes(whole));
    println!("dependencies alone   {}", minutes(dependencies));
    println!("difference           {}", minutes(whole.saturating_sub(dependencies)));
    println!("each crate's time: {}", report.display());
    Ok(ExitCode::SUCCESS)
}

fn time_build(clone: &Path) -> Result<Duration> {
    let mut build = cargo();
    build.args(["build", "--release", "--frozen", "--timings"]).current_dir(clone);
    clear_build_settings(&mut build);
    let stopwatch = Stopwatch::start();
    process::run(&mut build)?;
    Ok(stopwatch.read())
}

fn empty_own_crates(workspace: &Workspace, clone: &Path) -> Result<()> {
    let own = workspace.packages.iter().filter(|package| package.name.starts_with("tollgate-"));
    for target in own.flat_map(|package| &package.targets) {
        let file = clone.join(workspace.relative(&target.file));
        // Valid as a program and as a library.
        fs::write(&file, "//! Empty.\n#![allow(dead_code)]\nfn main() {}\n")
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

fn minutes(duration: Duration) -> String {
    let seconds = duration.as_secs();
    format!("{} min {:02} s", seconds / 60, seconds % 60)
}
