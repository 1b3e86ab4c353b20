//! A directory tree that becomes a package.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::process;

/// Takes paths relative to its root and creates parent directories as needed.
pub(super) struct Staging {
    pub(super) root: PathBuf,
}

impl Staging {
    pub(super) fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// Creates the parent directories of `path` and returns its full path.
    pub(super) fn prepare(&self, path: &str) -> Result<PathBuf> {
        let path = self.root.join(path.trim_start_matches('/'));
        let parent = path.parent().unwrap_or(&self.root);
        fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
        Ok(path)
    }

    pub(super) fn write(&self, path: &str, content: impl AsRef<[u8]>) -> Result<()> {
        fs::write(self.prepare(path)?, content).with_context(|| format!("cannot write {path}"))
    }

    /// Copies a regular file; the copy is not executable.
    pub(super) fn copy(&self, source: &Path, path: &str) -> Result<()> {
        self.copy_with_mode(source, path, 0o644)
    }

    pub(super) fn copy_executable(&self, source: &Path, path: &str) -> Result<()> {
        self.copy_with_mode(source, path, 0o755)
    }

    fn copy_with_mode(&self, source: &Path, path: &str, mode: u32) -> Result<()> {
        let destination = self.prepare(path)?;
        fs::copy(source, &destination)
            .and_then(|_| fs::set_permissions(&destination, Permissions::from_mode(mode)))
            .with_context(|| format!("cannot copy {} to {path}", source.display()))
    }

    /// The relative paths of all regular files, sorted.
    pub(super) fn files(&self) -> Result<Vec<String>> {
        let output =
            process::output(self.command("find").args(["-type", "f", "-printf", "%P\\n"]))?;
        let mut files: Vec<_> = output.lines().map(str::to_owned).collect();
        files.sort_unstable();
        Ok(files)
    }

    /// Makes modes and modification times independent of the umask and the clock.
    pub(super) fn normalize(&self, timestamp: u64) -> Result<()> {
        process::output(self.command("chmod").args(["-R", "u=rwX,go=rX,a-s", "."]))?;
        let touch = ["-exec", "touch", "-h", "-d", &format!("@{timestamp}"), "{}", "+"];
        process::output(self.command("find").args(touch)).map(drop)
    }

    /// A command that runs in the root, unaffected by the user's locale and archiver settings.
    pub(super) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root).env("LC_ALL", "C");
        command.env_remove("TAR_OPTIONS").env_remove("GZIP");
        command
    }
}
