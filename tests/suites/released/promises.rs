//! Data, configuration, command line, metrics and the client crate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_tests::binary;
use tollgate_tests::released::{Version, versions};

use crate::yaml;

/// Sections whose example shows what may stand there; the others show their defaults.
const SHOWN: [&str; 6] = ["limits", "providers", "requirements", "tiers", "routes", "upstreams"];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs one of a version's own checks against this build.
fn expect_holds(version: &Version, check: &mut Command) -> anyhow::Result<()> {
    let output = check.output().with_context(|| format!("{check:?}"))?;
    let said = [output.stdout, output.stderr].concat();
    let (status, said) = (output.status, String::from_utf8_lossy(&said));
    ensure!(status.success(), "{}: {check:?} ended with {status}:\n{said}", version.name);
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn stored_data_opens_whole() -> anyhow::Result<()> {
    for version in versions()? {
        let tested = binary::command()?;
        let mut verify = Command::new(version.file("verify-data"));
        expect_holds(&version, verify.arg(tested.get_program()))?;
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn a_program_written_against_the_client_crate_passes() -> anyhow::Result<()> {
    // Kept, so that another run compiles only what has changed.
    let target = binary::profile_folder()?.join("../released");
    for version in versions()? {
        let tested = binary::command()?;
        let mut run = Command::new(version.file("client/run"));
        run.arg(tested.get_program()).arg(repository()).env("PROGRAM_TARGET", &target);
        expect_holds(&version, &mut run)?;
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn the_configuration_is_accepted_and_means_the_same() -> anyhow::Result<()> {
    let defaults = fs::read_to_string(repository().join("docs/config.example.yaml"))?;
    let defaults = yaml::document(&defaults)?;
    for version in versions()? {
        let file = "config.example.yaml";
        let check = |binary: Option<&Path>| {
            let mut check = binary::command_of(binary)?;
            let output = check.args(["check", "-o", "json"]).arg(version.file(file)).output()?;
            let said: Value = serde_json::from_slice(&output.stdout)?;
            anyhow::Ok(said["files"][0].clone())
        };
        let (then, now) = (check(Some(&version.binary()))?, check(None)?);
        let fields = ["ok", "kind", "domains", "limits", "issues"];
        let differs = fields.iter().filter(|field| then[**field] != now[**field]);
        let mut broken: Vec<_> = differs
            .map(|field| format!("{field} was {}, is {}", then[*field], now[*field]))
            .collect();
        // It has every key with its default, as the one of today.
        let mut example = yaml::document(&version.text(file)?)?;
        let sections = example.as_object_mut().context("no sections")?;
        sections.retain(|name, _| !SHOWN.contains(&name.as_str()));
        changed("", &example, &defaults, &mut broken);
        version.expect_kept(file, &broken)?;
    }
    Ok(())
}

/// Every key whose default is another one, or is gone.
fn changed(place: &str, then: &Value, now: &Value, broken: &mut Vec<String>) {
    match (then, now) {
        (Value::Object(then), Value::Object(now)) => {
            for (name, value) in then {
                let now = now.get(name).unwrap_or(&Value::Null);
                changed(&format!("{place}.{name}"), value, now, broken);
            }
        }
        (then, now) if then == now => {}
        _ => broken.push(format!("{place}: the default was {then}, is {now}")),
    }
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_command_and_flag_is_accepted() -> anyhow::Result<()> {
    for version in versions()? {
        let file = "command-line.txt";
        let mut broken = Vec::new();
        for line in version.text(file)?.lines() {
            let (command, flags) = line.split_once(" | ").with_context(|| line.to_owned())?;
            let words: Vec<_> = command.split(' ').skip(1).collect();
            let help = binary::command()?.args(&words).arg("--help").output()?;
            if !help.status.success() {
                broken.push(format!("`{command}`: {}", String::from_utf8_lossy(&help.stderr)));
                continue;
            }
            let help = String::from_utf8_lossy(&help.stdout);
            let shown: Vec<_> = help.split(|c: char| c != '-' && !c.is_alphanumeric()).collect();
            for flag in flags.split(' ').filter(|flag| !shown.contains(flag)) {
                // The list has what the help had, also in examples of other commands.
                let was_known = is_known(Some(&version.binary()), &words, flag)?;
                if was_known && !is_known(None, &words, flag)? {
                    broken.push(format!("`{command}` knows no {flag}"));
                }
            }
        }
        version.expect_kept(file, &broken)?;
    }
    Ok(())
}

/// Whether a command has this flag, shown or not: nothing is done, as `--help` follows.
fn is_known(binary: Option<&Path>, words: &[&str], flag: &str) -> anyhow::Result<bool> {
    let output = binary::command_of(binary)?.args(words).args([flag, "--help"]).output()?;
    Ok(!String::from_utf8_lossy(&output.stderr).contains("unexpected argument"))
}

/// Many metrics are shown only after what they count has happened, so that the names are looked for where they
/// are given.
#[test]
#[ignore = "`cargo xtask released` runs it"]
fn every_metric_has_its_name() -> anyhow::Result<()> {
    let mut code = String::new();
    read_all(&repository().join("server"), &mut code)?;
    for version in versions()? {
        let file = "metrics.txt";
        let names = version.text(file)?;
        let gone = names.lines().filter(|name| !code.contains(&format!("\"{name}\"")));
        version.expect_kept(file, &gone.map(str::to_owned).collect::<Vec<_>>())?;
    }
    Ok(())
}

/// All files below a folder, one after the other.
fn read_all(folder: &Path, text: &mut String) -> anyhow::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            read_all(&path, text)?;
        } else {
            text.push_str(&fs::read_to_string(&path)?);
        }
    }
    Ok(())
}
