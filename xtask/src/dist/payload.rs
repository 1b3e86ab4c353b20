//! The content that the package formats share: binary, licences, man pages and completions.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::staging::Staging;
use crate::workspace::Workspace;
use crate::{notices, process};

/// The files in deploy/systemd that packages include, with their installed paths.
pub(super) const SYSTEMD_FILES: [(&str, &str); 5] = [
    ("tollgate.service", "usr/lib/systemd/system/tollgate.service"),
    ("tollgate@.service", "usr/lib/systemd/system/tollgate@.service"),
    ("tollgate.sysusers.conf", "usr/lib/sysusers.d/tollgate.conf"),
    ("tollgate.yaml", "etc/tollgate/tollgate.yaml"),
    ("cluster.yaml", "usr/share/doc/tollgate/examples/cluster.yaml"),
];

pub(super) struct Payload {
    /// The stripped binary.
    pub(super) binary: PathBuf,
    /// The version that the binary reports.
    pub(super) version: String,
    /// The root of the source tree.
    pub(super) source: PathBuf,
    /// The modification time of every file, in seconds since the Unix epoch.
    pub(super) timestamp: u64,
    notices: String,
}

impl Payload {
    pub(super) fn prepare(
        workspace: &Workspace,
        original: &Path,
        scratch: &Path,
        timestamp: u64,
    ) -> Result<Self> {
        eprintln!("xtask: stripping {}", original.display());
        let binary = scratch.join("tollgate");
        process::output(Command::new("strip").arg("-o").arg(&binary).arg(original))?;
        let version = version(&binary).with_context(|| {
            format!("{} is not a Tollgate binary for this machine", original.display())
        })?;
        eprintln!("xtask: collecting third-party notices");
        let notices = notices::text(workspace)?;
        Ok(Self { binary, version, source: workspace.root.clone(), timestamp, notices })
    }

    /// Installs the binary and its licences under a prefix such as `usr`.
    pub(super) fn install_binary(&self, prefix: &Staging) -> Result<()> {
        prefix.copy_executable(&self.binary, "bin/tollgate")?;
        prefix.copy(&self.source.join("LICENSE"), "share/doc/tollgate/LICENSE")?;
        prefix.write("share/doc/tollgate/THIRD-PARTY-NOTICES", &self.notices)
    }

    /// Installs man pages and completions. The directory that zsh searches depends on the prefix.
    pub(super) fn install_help(&self, prefix: &Staging, zsh_dir: &str) -> Result<()> {
        let man_dir = prefix.prepare("share/man/man1")?;
        process::output(command(&self.binary).args(["man", "--out"]).arg(man_dir))?;
        for (shell, path) in [
            ("bash", "share/bash-completion/completions/tollgate"),
            ("fish", "share/fish/vendor_completions.d/tollgate.fish"),
            ("zsh", &format!("share/zsh/{zsh_dir}/_tollgate")),
        ] {
            let script = process::output(command(&self.binary).args(["completion", shell]))?;
            prefix.write(path, script)?;
        }
        Ok(())
    }
}

fn version(binary: &Path) -> Result<String> {
    let output = process::output(command(binary).arg("--version"))?;
    let version = output.strip_prefix("tollgate ").and_then(|rest| rest.split_whitespace().next());
    Ok(version.context("unexpected output of --version")?.to_owned())
}

/// Clears the environment, so that the packager's settings cannot end up in generated help.
fn command(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    command.env_clear();
    command
}
