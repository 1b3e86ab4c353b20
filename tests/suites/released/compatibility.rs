//! Compatibility of data, configuration, command line, metrics and the client crate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_tests::binary;
use tollgate_tests::fault_injector::FaultInjector;
use tollgate_tests::released::{LEVEL_FILE, commits, fixtures, predecessor, versions};

use super::upgrade_steps::{Break, UpgradeSteps, expect_steps};
use crate::yaml;

/// The level that older data must reach before its nodes are ready.
const LEVEL_FLOOR: &str = "21";

/// Sections that hold examples; the others show their defaults.
const EXAMPLE_SECTIONS: [&str; 6] =
    ["limits", "providers", "requirements", "tiers", "routes", "upstreams"];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs one of the fixtures' scripts.
fn expect_success(script: &mut Command) -> anyhow::Result<()> {
    let output = script.output().with_context(|| format!("{script:?}"))?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    ensure!(output.status.success(), "{script:?} ended with {}:\n{printed}", output.status);
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn stored_data_opens_whole() -> anyhow::Result<()> {
    let tested = binary::command()?;
    for commit in commits()? {
        let mut verify = Command::new(fixtures().join(commit).join("verify-data"));
        expect_success(verify.arg(tested.get_program()))?;
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn old_data_opens_without_one_member() -> anyhow::Result<()> {
    let tested = binary::command()?;
    for commit in commits()? {
        let tarball = fixtures().join(&commit).join(format!("data-{commit}.tar.gz"));
        let mut verify = Command::new(fixtures().join("dead_member.py"));
        expect_success(verify.arg(tested.get_program()).arg(tarball).arg(LEVEL_FLOOR))?;
    }
    Ok(())
}

/// Running requests, receipts and backlogs, also of a cluster that was held at level 21.
#[test]
#[ignore = "`cargo xtask released` runs it"]
fn work_in_flight_ends_exactly_once() -> anyhow::Result<()> {
    // The script sets its processes' clocks with the same library.
    if FaultInjector::or_skip("work_in_flight_ends_exactly_once")?.is_none() {
        return Ok(());
    }
    let mut verify = Command::new(fixtures().join("9c358e3/in_flight.py"));
    expect_success(verify.arg(binary::command()?.get_program()))
}

/// `cargo xtask tidy` bounds this build's level by that file, and runs no binary.
#[test]
#[ignore = "`cargo xtask released` runs it"]
fn recorded_level_is_the_predecessors() -> anyhow::Result<()> {
    let version = predecessor()?;
    let recorded: u64 = version.text(LEVEL_FILE)?.trim().parse()?;
    let level = version.feature_level()?;
    ensure!(recorded == level, "{LEVEL_FILE} has {recorded}, but {} has {level}", version.name);
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn old_client_program_still_passes() -> anyhow::Result<()> {
    // Kept, so that another run compiles only what has changed.
    let target = binary::profile_dir()?.join("../released");
    let mut run = Command::new(predecessor()?.file("client/run"));
    run.arg(binary::command()?.get_program()).arg(repository()).env("PROGRAM_TARGET", &target);
    // Nobody debugs or edits this build.
    run.envs([("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_INCREMENTAL", "0")]);
    expect_success(&mut run)
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn old_configuration_keeps_its_meaning() -> anyhow::Result<()> {
    let defaults = fs::read_to_string(repository().join("docs/reference/config.example.yaml"))?;
    let defaults = yaml::document(&defaults)?;
    for version in versions()? {
        let file = "config.example.yaml";
        let old = check(Some(&version.binary()), &version.file(file))?;
        ensure!(old["ok"] == true, "{} refuses its own {file}: {old}", version.name);
        let new = check(None, &version.file(file))?;
        let mut example = yaml::document(&version.text(file)?)?;
        let mut breaks = changed_verdicts(&example, &old, &new);
        // Like the current example, it lists every key with its default.
        let sections = example.as_object_mut().context("no sections")?;
        sections.retain(|name, _| !EXAMPLE_SECTIONS.contains(&name.as_str()));
        breaks.extend(changed_defaults("", &example, &defaults));
        expect_steps(&version, file, &breaks)?;
    }
    Ok(())
}

/// The report of `tollgate check` on a file.
fn check(binary: Option<&Path>, file: &Path) -> anyhow::Result<Value> {
    let output = binary::command_for(binary)?.args(["check", "-o", "json"]).arg(file).output()?;
    let printed: Value = serde_json::from_slice(&output.stdout)?;
    Ok(printed["files"][0].clone())
}

/// The errors that a valid file has now, or else what has changed in its summary.
fn changed_verdicts(example: &Value, old: &Value, new: &Value) -> Vec<Break> {
    let mut breaks = Vec::new();
    for issue in new["issues"].as_array().into_iter().flatten() {
        let key = issue["path"].as_str().unwrap_or_default();
        let pointer = format!("/{}", key.replace(['.', '['], "/").replace(']', ""));
        let value = example.pointer(&pointer).unwrap_or(&Value::Null);
        breaks.push(Break::of_value(key, value, issue["message"].to_string()));
    }
    // A refused file has no summary.
    if !breaks.is_empty() {
        return breaks;
    }
    for field in ["ok", "kind", "domains", "limits"] {
        if old[field] != new[field] {
            let description = format!("{field} was {}, is {}", old[field], new[field]);
            breaks.push(Break { names: Vec::new(), description });
        }
    }
    breaks
}

/// Every key whose default is another one, or is gone.
fn changed_defaults(key: &str, old: &Value, new: &Value) -> Vec<Break> {
    let mut breaks = Vec::new();
    if let (Value::Object(old), Value::Object(_)) = (old, new) {
        for (name, value) in old {
            let key = if key.is_empty() { name.clone() } else { format!("{key}.{name}") };
            breaks.extend(changed_defaults(&key, value, &new[name]));
        }
    } else if old != new {
        breaks.push(Break::of_value(key, old, format!("the default was {old}, is {new}")));
    }
    breaks
}

#[test]
fn changed_default_needs_its_own_step() -> anyhow::Result<()> {
    let old = yaml::document("node: {workers: 1, shutdown_delay: 5s, drain_timeout: 10s}")?;
    let new = yaml::document("node: {workers: 2, shutdown_delay: 0s, drain_timeout: 10s}")?;
    let changelog = "## 0.2.0\n### To upgrade\n1. Set `node.workers: 1`.\n## 0.1.4";
    let steps = UpgradeSteps::parse(changelog, "0.1.4")?;
    let mut breaks = changed_defaults("", &old, &new);
    ensure!(breaks.len() == 2, "{breaks:?}");
    breaks.retain(|broken| !steps.cover(broken));
    ensure!(breaks.len() == 1 && breaks[0].names[0] == "node.shutdown_delay", "{breaks:?}");
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_command_and_flag_is_accepted() -> anyhow::Result<()> {
    for version in versions()? {
        let file = "command-line.txt";
        let mut breaks = Vec::new();
        for line in version.text(file)?.lines() {
            let (command, flags) = line.split_once(" | ").with_context(|| line.to_owned())?;
            let words: Vec<_> = command.split(' ').skip(1).collect();
            let help = binary::command()?.args(&words).arg("--help").output()?;
            if !help.status.success() {
                let names = vec![command.to_owned(), words.join(" ")];
                let description = String::from_utf8_lossy(&help.stderr).into_owned();
                breaks.push(Break { names, description });
                continue;
            }
            let help = String::from_utf8_lossy(&help.stdout);
            let listed: Vec<_> = help.split(|c: char| c != '-' && !c.is_alphanumeric()).collect();
            for flag in flags.split(' ').filter(|flag| !listed.contains(flag)) {
                // The list has what the help had, also in examples of other commands.
                let was_accepted = accepts_flag(Some(&version.binary()), &words, flag)?;
                if was_accepted && !accepts_flag(None, &words, flag)? {
                    let names = vec![flag.to_owned(), format!("{command} {flag}")];
                    breaks.push(Break { names, description: format!("`{command}` refuses it") });
                }
            }
        }
        expect_steps(&version, file, &breaks)?;
    }
    Ok(())
}

/// Whether a command has this flag, shown or not: nothing is done, as `--help` follows.
fn accepts_flag(binary: Option<&Path>, words: &[&str], flag: &str) -> anyhow::Result<bool> {
    let output = binary::command_for(binary)?.args(words).args([flag, "--help"]).output()?;
    Ok(!String::from_utf8_lossy(&output.stderr).contains("unexpected argument"))
}

/// Many metrics appear only after their first event, so this searches the source for the names.
#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_metric_has_its_name() -> anyhow::Result<()> {
    let mut code = String::new();
    read_all(&repository().join("server"), &mut code)?;
    for version in versions()? {
        let file = "metrics.txt";
        let mut breaks = Vec::new();
        for name in version.text(file)?.lines() {
            if !code.contains(&format!("\"{name}\"")) {
                breaks.push(Break::of(name, "the metric is gone".to_owned()));
            }
        }
        expect_steps(&version, file, &breaks)?;
    }
    Ok(())
}

/// All files below a folder, one after the other.
fn read_all(dir: &Path, text: &mut String) -> anyhow::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            read_all(&path, text)?;
        } else {
            text.push_str(&fs::read_to_string(&path)?);
        }
    }
    Ok(())
}
