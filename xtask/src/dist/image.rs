//! The directory that deploy/docker/Dockerfile copies into an empty image.
//!
//! `rootfs` holds the binary with the host's shared libraries and CA certificates. `empty` is the
//! source of the image's writable directories, because a `scratch` stage cannot run `mkdir`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Result, ensure};

use super::payload::Payload;
use super::staging::Staging;
use crate::process;

const NAME: &str = "image";

/// The CA certificates, and the licences of everything that is copied from the host.
const HOST_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/usr/share/doc/ca-certificates/copyright",
    "/usr/share/doc/libc6/copyright",
    "/usr/share/doc/libgcc-s1/copyright",
];

/// Fails if a host file is missing, or if the result would replace an unrelated directory.
pub(super) fn check_prerequisites(out: &Path) -> Result<()> {
    let previous = out.join(NAME);
    ensure!(
        !previous.exists() || previous.join("rootfs/usr/bin/tollgate").exists(),
        "{} was not created by `dist`: move it, or choose another --out",
        previous.display()
    );
    for file in HOST_FILES {
        ensure!(
            Path::new(file).exists(),
            "the image format needs Debian's {file}: use `docker build`, or select other formats \
             with --only"
        );
    }
    Ok(())
}

/// Writes the directory into `scratch` and returns its name.
pub(super) fn build(payload: &Payload, scratch: &Path) -> Result<String> {
    let image = Staging::new(scratch.join(NAME));
    let rootfs = Staging::new(image.root.join("rootfs"));
    payload.install_binary(&Staging::new(rootfs.root.join("usr")))?;
    let libraries = process::output(rootfs.command("ldd").arg(&payload.binary))?;
    for library in libraries.split_whitespace().filter(|word| word.starts_with('/')) {
        rootfs.copy_executable(Path::new(library), library)?;
    }
    for file in HOST_FILES {
        rootfs.copy(Path::new(file), file)?;
    }
    rootfs.write("etc/nsswitch.conf", "hosts: files dns\n")?;
    // Envoy Gateway runs this path. Under that name the binary behaves like envoyproxy/ratelimit.
    symlink("/usr/bin/tollgate", rootfs.prepare("bin/ratelimit")?)?;
    fs::create_dir(image.prepare("empty")?)?;
    image.normalize(payload.timestamp)?;
    Ok(NAME.into())
}
