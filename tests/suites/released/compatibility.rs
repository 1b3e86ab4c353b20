//! Compatibility of data, configuration, command line, metrics and the client crate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_tests::binary;
use tollgate_tests::released::{Version, releases, versions};

use crate::yaml;

/// Sections that hold examples; the others show their defaults.
const EXAMPLE_SECTIONS: [&str; 6] =
    ["limits", "providers", "requirements", "tiers", "routes", "upstreams"];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs one of a version's own checks against this build.
fn expect_success(version: &Version, check: &mut Command) -> anyhow::Result<()> {
    let output = check.output().with_context(|| format!("{check:?}"))?;
    let printed = [output.stdout, output.stderr].concat();
    let (status, printed) = (output.status, String::from_utf8_lossy(&printed));
    ensure!(status.success(), "{}: {check:?} ended with {status}:\n{printed}", version.name);
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn stored_data_opens_whole() -> anyhow::Result<()> {
    for version in releases()? {
        let tested = binary::command()?;
        let mut verify = Command::new(version.file("verify-data"));
        expect_success(&version, verify.arg(tested.get_program()))?;
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn old_client_program_still_passes() -> anyhow::Result<()> {
    // Kept, so that another run compiles only what has changed.
    let target = binary::profile_dir()?.join("../released");
    for version in releases()? {
        let tested = binary::command()?;
        let mut run = Command::new(version.file("client/run"));
        run.arg(tested.get_program()).arg(repository()).env("PROGRAM_TARGET", &target);
        // Nobody debugs or edits this build.
        run.envs([("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_INCREMENTAL", "0")]);
        expect_success(&version, &mut run)?;
    }
    Ok(())
}

#[test]
#[ignore = "`cargo xtask released` runs it"]
fn old_configuration_keeps_its_meaning() -> anyhow::Result<()> {
    let defaults = fs::read_to_string(repository().join("docs/reference/config.example.yaml"))?;
    let mut defaults = yaml::document(&defaults)?;
    let reference = fs::read_to_string(repository().join("docs/reference/configuration.md"))?;
    defaults["cluster"]["election_timeout"] = election_without_distance(&reference)?.into();
    for version in versions()? {
        let file = "config.example.yaml";
        let check = |binary: Option<&Path>| {
            let mut check = binary::command_for(binary)?;
            let output = check.args(["check", "-o", "json"]).arg(version.file(file)).output()?;
            let printed: Value = serde_json::from_slice(&output.stdout)?;
            anyhow::Ok(printed["files"][0].clone())
        };
        let (old, new) = (check(Some(&version.binary()))?, check(None)?);
        let fields = ["ok", "kind", "domains", "limits", "issues"];
        let differs = fields.iter().filter(|field| old[**field] != new[**field]);
        let mut broken: Vec<_> = differs
            .map(|field| format!("{field} was {}, is {}", old[*field], new[*field]))
            .collect();
        // Like the current example, it lists every key with its default.
        let mut example = yaml::document(&version.text(file)?)?;
        let sections = example.as_object_mut().context("no sections")?;
        sections.retain(|name, _| !EXAMPLE_SECTIONS.contains(&name.as_str()));
        // A corrected wrong result: the old default let requests skip a route's new authentication.
        if let Some(default) = example.pointer_mut("/authorization/on_route_mismatch") {
            *default = "reject".into();
        }
        broken.extend(changed_defaults("", &example, &defaults, &reference));
        version.expect_compatible(file, &broken)?;
    }
    Ok(())
}

/// The default election timeout on a fast network. The example cannot list it, because an explicit
/// value does not grow with the round trip.
fn election_without_distance(reference: &str) -> anyhow::Result<&str> {
    let row = reference.lines().find_map(|line| line.strip_prefix("| `election_timeout` | "));
    let (base, _) = row.and_then(|row| row.split_once(" plus ")).context("no election default")?;
    Ok(base)
}

/// Every key whose default is another one, or is gone. A key or value may have a new name, if the
/// reference lists the old one as its alias.
fn changed_defaults(location: &str, old: &Value, new: &Value, reference: &str) -> Vec<String> {
    let is_same =
        |old: &str, new: &str| old == new || reference.contains(&format!("`{old}` = `{new}`"));
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            let changed = old.iter().flat_map(|(name, value)| {
                let new = new.iter().find(|(key, _)| is_same(name, key));
                let new = new.map_or(&Value::Null, |(_, value)| value);
                changed_defaults(&format!("{location}.{name}"), value, new, reference)
            });
            changed.collect()
        }
        (Value::String(old), Value::String(new)) if is_same(old, new) => Vec::new(),
        (old, new) if old == new => Vec::new(),
        _ => vec![format!("{location}: the default was {old}, is {new}")],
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
            let listed: Vec<_> = help.split(|c: char| c != '-' && !c.is_alphanumeric()).collect();
            for flag in flags.split(' ').filter(|flag| !listed.contains(flag)) {
                // The list has what the help had, also in examples of other commands.
                let was_accepted = accepts_flag(Some(&version.binary()), &words, flag)?;
                if was_accepted && !accepts_flag(None, &words, flag)? {
                    broken.push(format!("`{command}` knows no {flag}"));
                }
            }
        }
        version.expect_compatible(file, &broken)?;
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
        let names = version.text(file)?;
        let gone = names.lines().filter(|name| !code.contains(&format!("\"{name}\"")));
        version.expect_compatible(file, &gone.map(str::to_owned).collect::<Vec<_>>())?;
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
