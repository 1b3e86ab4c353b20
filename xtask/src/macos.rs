//! `cargo xtask macos`: builds and links the binary for Apple silicon, on Linux.
//!
//! zig has the headers and the symbols of macOS's C library, so Apple's SDK is not needed. The
//! result shows that the code compiles and that every symbol exists. Nothing runs it.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result};

use crate::workspace::Workspace;
use crate::{dist, install, process, setup};

const TARGET: &str = "aarch64-apple-darwin";

/// The standard library works only with the compiler that built it.
const PACKAGES: [&str; 3] = ["rust=1.96", "rust-std-aarch64-apple-darwin=1.96", "zig=0.15"];

/// Builds the binary and prints its path.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let tools = install_tools(workspace)?;
    let out = workspace.target.join("macos");
    let compiler = workspace.root.join("xtask/macos/cc");
    let mut path = vec![tools.clone()];
    path.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));

    let mut cargo = Command::new(tools.join("cargo"));
    install::clear_build_settings(&mut cargo);
    cargo.args(["build", "--locked", "--keep-going", "-p", dist::PACKAGE, "--target", TARGET]);
    cargo.args(process::UNOPTIMIZED).arg("--target-dir").arg(&out);
    // The outer cargo has pointed these at its own toolchain.
    cargo.env_remove("LD_LIBRARY_PATH").env_remove("CARGO").env_remove("RUSTC");
    cargo.env("PATH", env::join_paths(path)?);
    cargo.env("CARGO_TARGET_AARCH64_APPLE_DARWIN_LINKER", &compiler);
    cargo.env("TARGET_CC", &compiler).env("TARGET_AR", "zig ar");
    // Without it, the `cc` crate and rustc ask Xcode.
    cargo.env("SDKROOT", tools.join("../lib/zig/libc/darwin"));
    cargo.env("ZIG_GLOBAL_CACHE_DIR", out.join("zig")).env("ZIG_LOCAL_CACHE_DIR", out.join("zig"));
    process::run(&mut cargo)?;
    println!("{}", out.join(TARGET).join("debug/tollgate").display());
    Ok(())
}

/// Returns the directory of the programs.
fn install_tools(workspace: &Workspace) -> Result<PathBuf> {
    let dir = workspace.target.join("tools/macos");
    let prefix = dir.join("prefix");
    setup::install_once(&dir.join("installed.txt"), &PACKAGES, || {
        eprintln!("xtask: installing 2.5 GB from conda-forge into {}", dir.display());
        let _ = fs::remove_dir_all(&prefix);
        let mut create = Command::new("micromamba");
        create.args(["create", "-q", "-y", "--override-channels", "-c", "conda-forge"]);
        create.env("CONDA_PKGS_DIRS", dir.join("downloads"));
        process::run(create.args(PACKAGES).arg("-p").arg(&prefix))
    })
    .context("the tools for macOS need `micromamba` on PATH, and access to conda-forge")?;
    Ok(prefix.join("bin"))
}
