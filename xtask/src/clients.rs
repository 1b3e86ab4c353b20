//! Runs the tests and benchmarks of the clients in four languages, and installs their tools.
//!
//! `tests/clients/run.py` does the work. This module only finds out what this machine can run.

use std::fs;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::process::{self, cargo};
use crate::test::{SILENCE_MAX, run_quoting_failures};
use crate::workspace::Workspace;
use crate::{programs, setup, test_tools};

const GENERATORS: &str = "generators";
const LANGUAGES: [&str; 4] = ["python", "typescript", "go", "rust"];

/// The options of a test program whose next argument is no filter.
const OPTIONS_WITH_VALUE: [&str; 4] = ["--skip", "--test-threads", "--color", "--format"];

/// Installs the tools ahead of [`test()`], which reports any failure to do so.
pub(crate) fn install(workspace: &Workspace) {
    let _ = python(workspace);
    let _ = node_modules(workspace);
}

/// Runs the tests that `args` select with the debug build, and returns what it had to leave out.
pub(crate) fn test(workspace: &Workspace, args: &[String]) -> Result<Option<String>> {
    let mut skips = Vec::new();
    let languages: Vec<_> = LANGUAGES.into_iter().filter(|it| is_selected(it, args)).collect();
    let languages = available(workspace, &languages, &mut skips);
    let has_generators = is_selected(GENERATORS, args)
        && !available(workspace, &[GENERATORS], &mut skips).is_empty();
    // The scenarios mostly wait for deadlines, and the generators need only CPU time.
    thread::scope(|scope| {
        let generators = has_generators.then(|| scope.spawn(|| test_generators(workspace)));
        if !languages.is_empty() {
            test_languages(workspace, &languages)?;
        }
        generators.map_or(Ok(()), |it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })?;
    Ok((!skips.is_empty()).then(|| format!("only {}", skips.join("; "))))
}

/// Measures each client against the release build of the server, which the caller has made.
pub(crate) fn bench(workspace: &Workspace) -> Result<()> {
    let build = ["build", "--release", "--locked", "--package", "tollgate-client"];
    process::run(cargo().args(build).args(["--example", "overhead"]))?;
    let mut skips = Vec::new();
    let languages = available(workspace, &LANGUAGES, &mut skips);
    for skip in skips {
        eprintln!("xtask: without {skip}");
    }
    process::run(runner(workspace, "release", &languages)?.arg("--bench"))
}

/// A Python with the packages of `tests/clients/requirements.txt`.
pub(crate) fn python(workspace: &Workspace) -> Result<PathBuf> {
    let requirements = read(workspace, "tests/clients/requirements.txt")?;
    let lines = requirements.lines();
    let packages: Vec<_> = lines.filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    let venv = setup::venv_at(tools(workspace).join("venv"))?;
    setup::install_once(&venv.join("installed.txt"), &packages, || setup::pip(&venv, &packages))?;
    Ok(setup::python_of(&venv))
}

/// The folder that has the TypeScript package's `devDependencies`.
pub(crate) fn node_modules(workspace: &Workspace) -> Result<PathBuf> {
    const MANIFEST: &str = "client/typescript/package.json";
    test_tools::on_path("node")?;
    test_tools::on_path("npm")?;
    let manifest: Value = serde_json::from_str(&read(workspace, MANIFEST)?).context(MANIFEST)?;
    let pins = manifest["devDependencies"].as_object().into_iter().flatten();
    let packages: Vec<_> =
        pins.filter_map(|(name, version)| Some(format!("{name}@{}", version.as_str()?))).collect();
    let packages: Vec<_> = packages.iter().map(String::as_str).collect();
    test_tools::node_modules(&tools(workspace).join("node"), &packages)
}

fn test_languages(workspace: &Workspace, languages: &[&str]) -> Result<()> {
    let mut runner = runner(workspace, "debug", languages)?;
    runner.envs(test_tools::go_settings());
    if let Some(name) = std::env::var_os("TOLLGATE_SCENARIO") {
        runner.arg("--only").arg(name);
    }
    run_quoting_failures(runner, SILENCE_MAX)
}

fn test_generators(workspace: &Workspace) -> Result<()> {
    let mut generators = script(workspace, "generators/run.py", "debug")?;
    generators.arg("--tools").arg(tools(workspace).join(GENERATORS));
    process::run(generators.envs(test_tools::go_settings()))
}

/// Whether a test program with these arguments would run the test `clients::PART`.
fn is_selected(part: &str, args: &[String]) -> bool {
    let name = format!("clients::{part}");
    let mut filters = Vec::new();
    let mut args = args.iter().map(String::as_str);
    while let Some(arg) = args.next() {
        let value = if OPTIONS_WITH_VALUE.contains(&arg) { args.next() } else { None };
        if arg == "--list" || (arg == "--skip" && value.is_some_and(|it| name.contains(it))) {
            return false;
        }
        if !arg.starts_with('-') {
            filters.push(arg);
        }
    }
    filters.is_empty() || filters.iter().any(|filter| name.contains(filter))
}

/// The parts whose tools this machine has. The others are added to `skips`, with the reason.
fn available<'a>(
    workspace: &Workspace,
    parts: &[&'a str],
    skips: &mut Vec<String>,
) -> Vec<&'a str> {
    let mut available = Vec::new();
    for part in parts {
        match ensure_tools(workspace, part) {
            Ok(()) => available.push(*part),
            Err(error) => skips.push(format!("clients::{part}: {error:#}")),
        }
    }
    available
}

fn ensure_tools(workspace: &Workspace, part: &str) -> Result<()> {
    python(workspace)?;
    if matches!(part, "typescript" | GENERATORS) {
        node_modules(workspace)?;
    }
    if matches!(part, "go" | GENERATORS) {
        test_tools::on_path("go")?;
    }
    Ok(())
}

fn runner(workspace: &Workspace, profile: &str, languages: &[&str]) -> Result<Command> {
    let mut runner = script(workspace, "run.py", profile)?;
    runner.arg("--rust-examples").arg(workspace.target.join(profile).join("examples"));
    runner.args(languages.iter().map(|language| format!("--language={language}")));
    if languages.contains(&"typescript") {
        runner.arg("--node-modules").arg(node_modules(workspace)?);
    }
    Ok(runner)
}

fn script(workspace: &Workspace, name: &str, profile: &str) -> Result<Command> {
    let mut script = Command::new(python(workspace)?);
    // `-B` keeps bytecode out of the source tree. The apps must cache theirs, or they start slowly.
    script.arg("-B").env_remove("PYTHONDONTWRITEBYTECODE");
    script.arg(workspace.root.join("tests/clients").join(name));
    script.arg("--binary").arg(programs::binary(workspace, profile, "tollgate"));
    Ok(script)
}

fn tools(workspace: &Workspace) -> PathBuf {
    workspace.target.join("tools").join("clients")
}

fn read(workspace: &Workspace, path: &str) -> Result<String> {
    fs::read_to_string(workspace.root.join(path)).with_context(|| format!("cannot read {path}"))
}

#[cfg(test)]
mod tests {
    use super::is_selected;

    #[test]
    fn filters_select_as_in_test_programs() {
        let selects = |line: &str| {
            is_selected("go", &line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
        };
        for line in ["", "clients::", "auth:: clients::go", "-- --test-threads 5", "--skip auth"] {
            assert!(selects(line), "{line}");
        }
        for line in ["auth::", "clients::rust", "--skip clients", "-- --list"] {
            assert!(!selects(line), "{line}");
        }
    }
}
