//! Building from source. A stub repository that compiles in a second stands in for the server.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::{XTASK, missing_prerequisite, read, repository, run, skip};

const MANIFEST: &str = r#"
package = { name = "tollgate-server", version = "1.2.3-rc.1", edition = "2024" }
bin = [{ name = "tollgate", path = "main.rs" }]
workspace = { members = ["benches"] }
profile.packaged.inherits = "release"
"#;

const BENCH_MANIFEST: &str = r#"
package = { name = "tollgate-benches", edition = "2024" }
bin = [{ name = "bench", path = "main.rs" }]
features.drivers = []
"#;

/// Runs the server that its last argument names.
const BENCH: &str = "fn main() {
    let server = std::env::args().last().unwrap();
    assert!(std::process::Command::new(server).status().unwrap().success());
}";

const PRINT_VERSION: &str = r#"println!("tollgate 1.2.3-rc.1");"#;

/// A git repository with the real packaging files and a binary whose `main` has this body.
fn stub_repository(main: &str) -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("Cargo.toml"), MANIFEST)?;
    fs::write(dir.path().join("main.rs"), format!("fn main() {{ {main} }}"))?;
    fs::create_dir(dir.path().join("benches"))?;
    fs::write(dir.path().join("benches/Cargo.toml"), BENCH_MANIFEST)?;
    fs::write(dir.path().join("benches/main.rs"), BENCH)?;
    let files = ["deploy", "LICENSE", "CHANGELOG.md"].map(|file| repository().join(file));
    run(Command::new("cp").arg("-r").args(files).arg(dir.path()))?;
    run(command_in(dir.path(), env!("CARGO")).arg("generate-lockfile"))?;
    for args in ["init", "add .", "-c user.name=test -c user.email= commit -m Stub"] {
        run(command_in(dir.path(), "git").args(args.split(' ')))?;
    }
    Ok(dir)
}

/// A command that does not touch the user's cargo cache, target directory or git state.
pub(crate) fn command_in(dir: &Path, program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(dir).env("CARGO_TARGET_DIR", dir.join("target"));
    command.env("CARGO_HOME", dir.join("target/cargo")).env("GIT_CONFIG_GLOBAL", "/dev/null");
    command.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE").env_remove("GIT_WORK_TREE");
    command
}

fn expect_failure(command: &mut Command, message: &str) -> Result<()> {
    let error = run(command).err().with_context(|| format!("{command:?} succeeded"))?;
    ensure!(error.to_string().contains(message), "{error}");
    Ok(())
}

#[test]
fn repeated_builds_are_identical() -> Result<()> {
    if let Some(reason) = missing_prerequisite() {
        return skip("repeated_builds_are_identical", &reason);
    }
    let stub = stub_repository(PRINT_VERSION)?;
    let out = stub.path().join("target/dist");
    let checksums = |umask: &str| {
        let script = format!("umask {umask} && exec \"$0\" dist");
        run(command_in(stub.path(), "sh").args(["-c", &script, XTASK]))?;
        read(&out.join("SHA256SUMS"))
    };
    let first = checksums("022")?;
    ensure!(first.contains(" tollgate-1.2.3-rc.1-") && first.contains(" tollgate_1.2.3~rc.1_"));
    ensure!(first == checksums("077")?);
    run(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(&out))?;
    ensure!(fs::read_dir(out)?.count() == 5, "temporary files were left behind");
    Ok(())
}

#[test]
fn binary_is_optimized_by_its_profile_or_with_a_warning() -> Result<()> {
    if let Some(reason) = missing_prerequisite() {
        return skip("binary_is_optimized_by_its_profile_or_with_a_warning", &reason);
    }
    let stub = stub_repository(PRINT_VERSION)?;
    let dist = || {
        let mut dist = command_in(stub.path(), XTASK);
        dist.args(["dist", "--only", "tar"]);
        dist
    };
    let output = dist().output()?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{printed}");
    let has_profile = stub.path().join("target/profile/tollgate.profdata").exists();
    ensure!(has_profile != printed.contains("without profile-guided optimization"), "{printed}");
    // This fails only after the instrumented binary has written its profile.
    expect_failure(dist().env("LLVM_PROFDATA", "/bin/false"), "must have the LLVM version")?;
    run(dist().arg("--fast").env("LLVM_PROFDATA", "/bin/false")).map(drop)
}

#[test]
fn dist_rejects_invalid_input() -> Result<()> {
    if let Some(reason) = missing_prerequisite() {
        return skip("dist_rejects_invalid_input", &reason);
    }
    let out = tempfile::tempdir()?;
    let mut dist = Command::new(XTASK);
    dist.args(["dist", "--binary", "/bin/true", "--out"]).arg(out.path());
    expect_failure(&mut dist, "is not a Tollgate binary")?;
    expect_failure(dist.env("SOURCE_DATE_EPOCH", "today"), "must be a number")?;
    fs::create_dir(out.path().join("image"))?;
    expect_failure(&mut dist, "was not created by `dist`")
}

#[test]
fn install_test_ignores_build_settings() -> Result<()> {
    let Ok(binary) = std::env::var("TOLLGATE_BIN") else {
        return skip("install_test_ignores_build_settings", "TOLLGATE_BIN is not set");
    };
    let stub = stub_repository(&format!(
        "use std::os::unix::process::CommandExt; assert!(!cfg!(leaked)); \
         let _ = std::process::Command::new({binary:?}).exec();"
    ))?;
    fs::create_dir(stub.path().join(".cargo"))?;
    fs::write(stub.path().join(".cargo/config.toml"), "build.rustflags = '--cfg leaked'")?;
    let mut install = command_in(stub.path(), XTASK);
    install.args(["install-test", "--root", "prefix"]).env("RUSTFLAGS", "--cfg leaked");
    // Cargo reads configuration from the parents of its home, so that must be outside the stub.
    let cargo_home = tempfile::tempdir()?;
    install.env("CARGO_HOME", cargo_home.path());
    ensure!(run(&mut install)?.contains("cargo install took"));
    ensure!(stub.path().join("prefix/bin/tollgate").exists());
    Ok(())
}

#[test]
fn install_test_detects_broken_binary() -> Result<()> {
    let stub = stub_repository(PRINT_VERSION)?;
    expect_failure(command_in(stub.path(), XTASK).arg("install-test"), "the server exited")
}

/// What `cargo install --locked --git` does with the real repository before it compiles.
#[test]
fn fresh_clone_resolves_one_binary() -> Result<()> {
    if !repository().join(".git").exists() {
        return skip("fresh_clone_resolves_one_binary", "not a git checkout");
    }
    let dir = tempfile::tempdir()?;
    run(command_in(dir.path(), "git").args(["clone", "--shared"]).arg(repository()).arg("clone"))?;
    let cargo = |args: &str| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(args.split(' ')).args(["--locked", "--manifest-path", "clone/Cargo.toml"]);
        run(cargo.current_dir(&dir))
    };
    cargo("tree --package tollgate-server --edges normal,build")?;
    let metadata: Value = serde_json::from_str(&cargo("metadata --format-version 1 --no-deps")?)?;
    let binaries: Vec<_> = metadata["packages"]
        .as_array()
        .context("no packages")?
        .iter()
        .filter(|package| package["name"] == "tollgate-server")
        .flat_map(|package| package["targets"].as_array().into_iter().flatten())
        .filter(|target| target["kind"][0] == "bin" && target["required-features"].is_null())
        .map(|target| &target["name"])
        .collect();
    ensure!(binaries == ["tollgate"], "{binaries:?}");
    Ok(())
}
