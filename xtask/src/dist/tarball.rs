//! The `.tar.gz`: one directory that is laid out like an installation prefix (`bin`, `share`).

use std::env::consts::{ARCH, OS};
use std::path::Path;

use anyhow::Result;

use super::options::Compression;
use super::payload::{Payload, SYSTEMD_FILES};
use super::staging::Staging;
use crate::process;

/// Writes the archive into `scratch` and returns its file name.
pub(super) fn build(payload: &Payload, scratch: &Path, compression: Compression) -> Result<String> {
    let name = format!("tollgate-{}-{ARCH}-{OS}", payload.version);
    let prefix = Staging::new(scratch.join(&name));
    payload.install_binary(&prefix)?;
    payload.install_help(&prefix, "site-functions")?;
    for (file, _) in SYSTEMD_FILES {
        let source = payload.source.join("deploy/systemd").join(file);
        prefix.copy(&source, &format!("share/doc/tollgate/examples/{file}"))?;
    }
    prefix.normalize(payload.timestamp)?;

    let archive = format!("{name}.tar.gz");
    pack(&Staging::new(scratch), &name, &scratch.join(&archive), compression)?;
    Ok(archive)
}

/// Writes the directory `name` of `parent` as a compressed archive.
pub(super) fn pack(
    parent: &Staging,
    name: &str,
    archive: &Path,
    compression: Compression,
) -> Result<()> {
    let gzip = match compression {
        Compression::Fast => "gzip -n -1",
        Compression::Best => "gzip -n -9",
    };
    let mut tar = parent.command("tar");
    tar.args(["--format=gnu", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    process::output(tar.args(["--use-compress-program", gzip, "-cf"]).arg(archive).arg(name))
        .map(drop)
}
