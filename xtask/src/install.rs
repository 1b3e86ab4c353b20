//! `cargo xtask install-test`: installs the committed `HEAD` with `cargo install --git`, as a user
//! without a checkout would, and checks that the result enforces a limit.
//!
//! It takes a full release build, so CI runs the cheap checks in `tidy::installable` instead.

mod smoke;

use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Result, ensure};

use crate::dist::PACKAGE;
use crate::process;
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;

/// Installs into `--root DIR`, or into a temporary directory.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode> {
    let scratch = tempfile::tempdir()?;
    let root = match args {
        [] => scratch.path().join("prefix"),
        [flag, dir] if flag == "--root" => std::path::absolute(dir)?,
        _ => return Ok(crate::usage("`install-test` takes only `--root DIR`")),
    };
    ensure!(
        !scratch.path().starts_with(&workspace.root),
        "the temporary directory is inside the checkout: set TMPDIR to one outside"
    );
    let mut git = Command::new("git");
    git.args(["status", "--porcelain"]).current_dir(&workspace.root);
    if !process::output(&mut git)?.is_empty() {
        eprintln!("xtask: warning: installing HEAD, without your uncommitted changes");
    }

    let stopwatch = Stopwatch::start();
    process::run(install_command(&workspace.root, &root).current_dir(&scratch))?;
    let seconds = stopwatch.read().as_secs();
    println!("cargo install took {} min {} s", seconds / 60, seconds % 60);

    let mut server = Command::new(root.join("bin/tollgate"));
    server.current_dir(&scratch).env_clear().envs(smoke::LOOPBACK);
    server.env("TOLLGATE_ADMIN_SOCKET", scratch.path().join("run/admin.sock"));
    smoke::Server::start(&mut server)?.check_limit(smoke::DEMO_CHECK)?;
    println!("the installed binary allowed {} requests and denied the next", smoke::LIMIT);
    Ok(ExitCode::SUCCESS)
}

fn install_command(repository: &Path, root: &Path) -> Command {
    let mut cargo = process::cargo();
    // Without --force, cargo skips the build if the root already has this commit.
    cargo.args(["install", "--locked", "--force", "--git"]);
    cargo.arg(format!("file://{}", repository.display())).arg(PACKAGE).arg("--root").arg(root);
    clear_build_settings(&mut cargo);
    cargo
}

/// Makes `cargo` build as it would for somebody who has set nothing.
pub(crate) fn clear_build_settings(cargo: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(is_build_setting) {
            cargo.env_remove(name);
        }
    }
}

/// Whether a variable affects compilation. Toolchain, registry and network settings do not count.
fn is_build_setting(name: &str) -> bool {
    let prefixes =
        ["CARGO_BUILD_", "CARGO_INCREMENTAL", "CARGO_PROFILE_", "CARGO_TARGET_", "RUSTC_"];
    name.ends_with("RUSTFLAGS") || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::is_build_setting;

    #[test]
    fn only_build_settings_are_cleared() {
        let cleared = ["CARGO_ENCODED_RUSTFLAGS", "CARGO_TARGET_DIR", "RUSTC_WRAPPER"];
        assert!(cleared.into_iter().all(is_build_setting));
        let inherited = ["CARGO_HOME", "CARGO_HTTP_PROXY", "RUSTUP_TOOLCHAIN", "PATH"];
        assert!(!inherited.into_iter().any(is_build_setting));
    }
}
