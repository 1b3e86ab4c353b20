//! The Debian package. Its control file template and maintainer scripts are in deploy/debian.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::options::Compression;
use super::payload::{Payload, SYSTEMD_FILES};
use super::staging::Staging;
use crate::process;

/// Writes the package into `scratch` and returns its file name.
pub(super) fn build(payload: &Payload, scratch: &Path, compression: Compression) -> Result<String> {
    let package = Staging::new(scratch.join("deb"));
    let templates = payload.source.join("deploy/debian");
    install_files(payload, &package)?;
    let files = package.files()?;

    // A tilde sorts a pre-release before its release, as a hyphen does in semver.
    let version = payload.version.replace('-', "~");
    let architecture = process::output(package.command("dpkg").arg("--print-architecture"))?;
    let architecture = architecture.trim();
    let control = fs::read_to_string(templates.join("control.in"))
        .context("cannot read deploy/debian/control.in")?
        .replace("@VERSION@", &version)
        .replace("@ARCHITECTURE@", architecture)
        .replace("@MAINTAINER@", &maintainer())
        .replace("@INSTALLED_SIZE@", &installed_size_kib(&package, &files)?.to_string())
        .replace("@LIBRARIES@", &library_dependencies(payload, scratch)?);
    package.write("DEBIAN/control", control)?;

    let (conffiles, others): (Vec<_>, Vec<_>) =
        files.iter().partition(|file| file.starts_with("etc/"));
    let conffiles: String = conffiles.iter().map(|file| format!("/{file}\n")).collect();
    package.write("DEBIAN/conffiles", conffiles)?;
    package.write("DEBIAN/md5sums", process::output(package.command("md5sum").args(others))?)?;
    for script in ["postinst", "prerm", "postrm"] {
        package.copy_executable(&templates.join(script), &format!("DEBIAN/{script}"))?;
    }
    package.normalize(payload.timestamp)?;

    let name = format!("tollgate_{version}_{architecture}.deb");
    let mut dpkg = package.command("dpkg-deb");
    dpkg.env("SOURCE_DATE_EPOCH", payload.timestamp.to_string()).arg(match compression {
        Compression::Fast => "-Znone",
        Compression::Best => "-Zxz",
    });
    process::output(dpkg.args(["--root-owner-group", "--build", "."]).arg(scratch.join(&name)))?;
    Ok(name)
}

fn install_files(payload: &Payload, package: &Staging) -> Result<()> {
    let usr = Staging::new(package.root.join("usr"));
    payload.install_binary(&usr)?;
    payload.install_help(&usr, "vendor-completions")?;
    for (file, path) in SYSTEMD_FILES {
        package.copy(&payload.source.join("deploy/systemd").join(file), path)?;
    }
    let changelog = "share/doc/tollgate/changelog";
    usr.copy(&payload.source.join("CHANGELOG.md"), changelog)?;
    usr.copy(&payload.source.join("deploy/debian/copyright"), "share/doc/tollgate/copyright")?;
    process::output(usr.command("gzip").args(["-9", "-n", "-r", "share/man", changelog])).map(drop)
}

/// Reads the variables that Debian's own tools use. The project has no contact address.
fn maintainer() -> String {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let name = variable("DEBFULLNAME").unwrap_or_else(|| "Tollgate project".into());
    match variable("DEBEMAIL") {
        Some(address) if address.contains('<') => address,
        Some(address) => format!("{name} <{address}>"),
        None => name,
    }
}

fn installed_size_kib(package: &Staging, files: &[String]) -> Result<u64> {
    files.iter().map(|file| Ok(fs::metadata(package.root.join(file))?.len().div_ceil(1024))).sum()
}

/// The packages that provide the binary's symbols, each preceded by a comma.
fn library_dependencies(payload: &Payload, scratch: &Path) -> Result<String> {
    // dpkg-shlibdeps runs only inside a source package.
    let source = Staging::new(scratch.join("shlibdeps"));
    source.write("debian/control", "Source: tollgate\n")?;
    // Debian's libraries come first: the loader may prefer a compiler's own, which no package has.
    let triplet = process::output(source.command("dpkg-architecture").arg("-qDEB_HOST_MULTIARCH"))?;
    let mut shlibdeps = source.command("dpkg-shlibdeps");
    shlibdeps.arg(format!("-l/lib/{}", triplet.trim())).arg("-O").arg(&payload.binary);
    let output = process::output(&mut shlibdeps)?;
    let list = output.lines().find_map(|line| line.strip_prefix("shlibs:Depends="));
    Ok(list.map(|list| format!(", {list}")).unwrap_or_default())
}
