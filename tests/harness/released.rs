//! Earlier versions: their binaries, and what users of each rely on.
//!
//! They are not part of this repository. `TOLLGATE_RELEASED` names a folder that has one for each
//! version; the README there says what its files promise, and none of them is ever changed.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

/// The variable that names the folder.
const DIR_VARIABLE: &str = "TOLLGATE_RELEASED";

/// An earlier version.
#[derive(Debug)]
pub struct Version {
    /// The name of the version's directory.
    pub name: String,
    dir: PathBuf,
}

/// All released versions, sorted by name.
///
/// # Errors
/// When the variable names no folder that has one.
pub fn versions() -> anyhow::Result<Vec<Version>> {
    let dir = std::env::var_os(DIR_VARIABLE).map(PathBuf::from);
    let dir = dir.with_context(|| {
        format!("{DIR_VARIABLE} names no folder: run `cargo xtask released`, which sets it")
    })?;
    let mut versions = Vec::new();
    for entry in fs::read_dir(&dir).with_context(|| dir.display().to_string())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            let name = entry.file_name().to_string_lossy().into_owned();
            versions.push(Version { name, dir: entry.path() });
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
