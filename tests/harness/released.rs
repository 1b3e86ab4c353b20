//! The last release, which is this build's one predecessor, and the recorded data of all releases.
//!
//! The repository has the small files of each release, and `tests/released/README.md` says what they
//! promise. The predecessor's binary and its large files are in the folder `TOLLGATE_RELEASED`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use tempfile::TempDir;

use crate::binary;

/// The variable that names the folder.
const DIR_VARIABLE: &str = "TOLLGATE_RELEASED";

/// Only the predecessor's fixtures have this file.
pub const LEVEL_FILE: &str = "feature-level.txt";

/// The predecessor, or this build.
#[derive(Debug)]
pub struct Version {
    /// The name of the version's directory.
    pub name: String,
    /// Has the lists and the client program.
    fixtures: PathBuf,
    /// Has the binary, and the reference files of its commit.
    built: PathBuf,
    /// Holds the files of this build.
    _generated: Option<TempDir>,
}

/// The repository's folder of fixtures.
#[must_use]
pub fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released")
}

/// The commit of each release, which names its directory in [`fixtures`].
///
/// # Errors
/// When that folder cannot be read.
pub fn commits() -> anyhow::Result<Vec<String>> {
    let mut commits = Vec::new();
    for entry in fs::read_dir(fixtures())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            commits.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    commits.sort();
    Ok(commits)
}

/// The last release.
///
/// # Errors
/// When the variable names no folder that has its binary.
pub fn predecessor() -> anyhow::Result<Version> {
    let mut commits = commits()?;
    commits.retain(|commit| fixtures().join(commit).join(LEVEL_FILE).exists());
    let [name] = commits.as_slice() else {
        bail!(
            "{commits:?} in tests/released have a {LEVEL_FILE}; keep it in the last release only"
        );
    };
    let dir = std::env::var_os(DIR_VARIABLE).with_context(|| {
        format!("{DIR_VARIABLE} names no folder: run `cargo xtask released`, which sets it")
    })?;
    let version = Version {
        name: name.clone(),
        fixtures: fixtures().join(name),
        built: Path::new(&dir).join(name),
        _generated: None,
    };
    ensure!(
        version.binary().exists(),
        "{} is missing; put the binary of {name} there, or set {DIR_VARIABLE} to another folder",
        version.binary().display()
    );
    Ok(version)
}

/// The predecessor, and then this build with the files that its release would have. A check that
/// cannot handle those thus fails with the change that causes it, and not after the next release.
///
/// # Errors
/// As of [`predecessor`], or when the binary under test fails.
pub fn versions() -> anyhow::Result<[Version; 2]> {
    Ok([predecessor()?, this_build()?])
}

impl Version {
    /// The path of the version's binary.
    #[must_use]
    pub fn binary(&self) -> PathBuf {
        self.built.join("tollgate")
    }

    /// The file of this name. The repository's copy comes first, because it takes upgrade steps.
    #[must_use]
    pub fn file(&self, name: &str) -> PathBuf {
        let fixture = self.fixtures.join(name);
        if fixture.exists() { fixture } else { self.built.join(name) }
    }

    /// A file's content.
    ///
    /// # Errors
    /// When it is not there.
    pub fn text(&self, name: &str) -> anyhow::Result<String> {
        let file = self.file(name);
        fs::read_to_string(&file).with_context(|| file.display().to_string())
    }

    /// The version's number, which heads its section of the changelog.
    ///
    /// # Errors
    /// When its binary does not print it.
    pub fn number(&self) -> anyhow::Result<String> {
        self.printed_after("tollgate ")
    }

    /// The version's highest feature level.
    ///
    /// # Errors
    /// When its binary does not print it.
    pub fn feature_level(&self) -> anyhow::Result<u64> {
        Ok(self.printed_after("feature level ")?.parse()?)
    }

    /// The word after `label` in the output of `tollgate version`.
    fn printed_after(&self, label: &str) -> anyhow::Result<String> {
        let output = binary::command_for(Some(&self.binary()))?.arg("version").output()?;
        let printed = String::from_utf8(output.stdout)?;
        let missing = || format!("`tollgate version` of {} lacks `{label}`: {printed}", self.name);
        let (_, rest) = printed.split_once(label).with_context(missing)?;
        Ok(rest.split_whitespace().next().with_context(missing)?.to_owned())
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
    let name = "this build".to_owned();
    Ok(Version { name, fixtures: dir.clone(), built: dir, _generated: Some(generated) })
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
