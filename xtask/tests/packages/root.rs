//! An initially empty root directory in which a package is installed and run.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use crate::run;

const CHROOT: &str = "/usr/sbin/chroot";

/// An unprivileged `uid:gid`.
pub(crate) const NOBODY: &str = "65534:65534";

pub(crate) fn can_chroot() -> bool {
    run(Command::new(CHROOT).args(["--userspec", NOBODY, "/", "true"])).is_ok()
}

/// Where chroot is not permitted, programs run on the host with their paths prefixed.
pub(crate) struct Root {
    dir: TempDir,
    use_chroot: bool,
}

impl Root {
    pub(crate) fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::set_permissions(&dir, Permissions::from_mode(0o755))?;
        Ok(Self { dir, use_chroot: can_chroot() })
    }

    /// The host's path of a file in the root.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        self.dir.path().join(path.trim_start_matches('/'))
    }

    /// Translates an absolute path for a program in the root. Other values are unchanged.
    fn translate(&self, value: &str) -> String {
        if self.use_chroot || !value.starts_with('/') {
            return value.to_owned();
        }
        self.path(value).display().to_string()
    }

    /// Creates a directory that is private to `user`, a `uid:gid`.
    pub(crate) fn create_private_dir(&self, path: &str, user: &str) -> Result<()> {
        run(Command::new("install").args(["-d", "-m", "0700"]).arg(self.path(path)))?;
        self.set_owner(path, user)
    }

    pub(crate) fn set_owner(&self, path: &str, user: &str) -> Result<()> {
        if self.use_chroot {
            let (uid, gid) = user.split_once(':').context("expected uid:gid")?;
            chown(self.path(path), Some(uid.parse()?), Some(gid.parse()?))?;
        }
        Ok(())
    }

    /// Copies a binary's shared libraries from the host, in place of a base system.
    pub(crate) fn add_libraries(&self, binary: &str) -> Result<()> {
        // The host's loader may prefer a compiler's own libraries, which a base system lacks.
        let system = format!("/lib/{}-linux-gnu", std::env::consts::ARCH);
        let output =
            run(Command::new("ldd").arg(self.path(binary)).env("LD_LIBRARY_PATH", system))?;
        for library in output.split_whitespace().filter(|word| word.starts_with('/')) {
            run(Command::new("install").args(["-D", library]).arg(self.path(library)))?;
        }
        Ok(())
    }

    /// A command that runs in the root as `user`, with only the `NAME=value` pairs of
    /// `environment`.
    pub(crate) fn command(&self, user: &str, environment: &str, argv: &[&str]) -> Command {
        let mut command = Command::new(self.path(argv[0]));
        if self.use_chroot {
            command = Command::new(CHROOT);
            command.args(["--userspec", user]).arg(self.path("/")).arg(argv[0]);
        }
        command.args(argv[1..].iter().map(|arg| self.translate(arg)));
        command.current_dir(&self.dir).env_clear();
        for (name, value) in environment.split_whitespace().filter_map(|pair| pair.split_once('='))
        {
            command.env(name, self.translate(value));
        }
        command
    }

    /// Fails unless these files exist in `dir` and are not empty.
    pub(crate) fn expect_files(&self, dir: &str, files: &[&str]) -> Result<()> {
        for file in files {
            let metadata = self.path(dir).join(file).metadata();
            ensure!(metadata.is_ok_and(|file| file.len() > 0), "{dir}/{file} is missing or empty");
        }
        Ok(())
    }
}
