//! Earlier versions: their binaries, and what users of each rely on.
//!
//! `TOLLGATE_RELEASED` names a folder that has one for each version. `tests/released/README.md`
//! says what its files promise, and none of them is ever changed.
//!
//! This build counts as a version too. A check that cannot handle its files thus fails with the
//! change that causes it, and not after the next release.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::binary;

/// The variable that names the folder.
const DIR_VARIABLE: &str = "TOLLGATE_RELEASED";

/// An earlier version, or this build.
#[derive(Debug)]
pub struct Version {
    /// The name of the version's directory.
    pub name: String,
    dir: PathBuf,
    /// Holds the files of this build.
    _generated: Option<TempDir>,
}

/// All released versions, and then this build with the files that its release would have.
///
/// # Errors
/// As of [`releases`], or when the binary under test fails.
pub fn versions() -> anyhow::Result<Vec<Version>> {
    let mut versions = releases()?;
    versions.push(this_build()?);
    Ok(versions)
}

/// All released versions, sorted by name and not by age. Only these bring their own scripts.
///
/// # Errors
/// When the variable names no folder that has one.
pub fn releases() -> anyhow::Result<Vec<Version>> {
    let dir = std::env::var_os(DIR_VARIABLE).map(PathBuf::from);
    let dir = dir.with_context(|| {
        format!("{DIR_VARIABLE} names no folder: run `cargo xtask released`, which sets it")
    })?;
    let mut versions = Vec::new();
    for entry in fs::read_dir(&dir).with_context(|| dir.display().to_string())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            let name = entry.file_name().to_string_lossy().into_owned();
            versions.push(Version { name, dir: entry.path(), _generated: None });
        }
    }
    ensure!(!versions.is_empty(), "{} has no version", dir.display());
    versions.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(versions)
}

impl Version {
    /// The path of the version's binary.
    #[must_use]
    pub fn binary(&self) -> PathBuf {
        self.file("tollgate")
    }

    /// The file of this name.
    #[must_use]
    pub fn file(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.join(name)
    }

    /// A file's content.
    ///
    /// # Errors
    /// When it is not there.
    pub fn text(&self, name: &str) -> anyhow::Result<String> {
        let file = self.file(name);
        fs::read_to_string(&file).with_context(|| file.display().to_string())
    }

    /// The version's feature level, which tells what it can do.
    ///
    /// # Errors
    /// When its schema does not have it.
    pub fn feature_level(&self) -> anyhow::Result<u64> {
        let schema: Value = serde_json::from_str(&self.text("tollgate.schema.json")?)?;
        let keys = &schema["properties"]["cluster"]["properties"];
        let key = keys.get("max_feature_level").unwrap_or(&keys["feature_level_max"]);
        key["maximum"].as_u64().context("the schema has no feature level")
    }

    /// Expects that nothing that this file promises is broken.
    ///
    /// # Errors
    /// With each place where something is missing.
    pub fn expect_compatible(&self, file: &str, broken: &[String]) -> anyhow::Result<()> {
        let (name, count, places) = (&self.name, broken.len(), broken.join("\n  "));
        ensure!(
            broken.is_empty(),
            "{name}: {file} promises what is gone, {count} times:\n  {places}"
        );
        Ok(())
    }
}

fn this_build() -> anyhow::Result<Version> {
    let generated = tempfile::tempdir()?;
    let dir = generated.path().to_owned();
    let program = fs::canonicalize(binary::command()?.get_program())?;
    std::os::unix::fs::symlink(program, dir.join("tollgate"))?;
    for (file, command) in [("openapi.yaml", "openapi"), ("tollgate.schema.json", "schema")] {
        fs::write(dir.join(file), binary::command()?.arg(command).output()?.stdout)?;
    }
    let reference = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
    let read = |file| fs::read_to_string(reference.join(file));
    for (file, text) in [
        ("config.example.yaml", read("config.example.yaml")?),
        ("command-line.txt", commands(&read("cli.md")?)),
        ("metrics.txt", metrics(&read("metrics.md")?)),
    ] {
        ensure!(!text.is_empty(), "the reference yields no {file}");
        fs::write(dir.join(file), text)?;
    }
    Ok(Version { name: "this build".to_owned(), dir, _generated: Some(generated) })
}

/// A line `COMMAND | FLAGS` for each section of the command reference.
fn commands(reference: &str) -> String {
    let mut lines = String::new();
    for section in reference.split("# `tollgate").skip(1) {
        let Some((command, help)) = section.split_once('`') else { continue };
        let words = help.split(|c: char| c != '-' && !c.is_alphanumeric());
        let flags = words.filter(|word| word.starts_with("--") && !word.ends_with('-'));
        let flags: Vec<_> = flags.chain(["--help"]).collect();
        lines.push_str(&format!("tollgate{command} | {}\n", flags.join(" ")));
    }
    lines
}

/// A line for each of Tollgate's own names in the metrics reference.
fn metrics(reference: &str) -> String {
    let names = reference.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    names.filter(|name| name.starts_with("tollgate_")).collect::<Vec<_>>().join("\n")
}
