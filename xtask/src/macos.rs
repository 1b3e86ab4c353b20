//! `cargo xtask macos`: builds and links the binary for Apple silicon, on Linux.
//!
//! zig has the headers and the symbols of macOS's C library, so Apple's SDK is not needed. The
//! result shows that the code compiles and that every symbol exists. Nothing runs it.

use std::env;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::workspace::Workspace;
use crate::{dist, install, process, test_tools};

const TARGET: &str = "aarch64-apple-darwin";

const ZIG: &str = "zig=0.15";

/// Builds the binary and prints its path.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    process::run(Command::new("rustup").args(["target", "add", TARGET]))
        .with_context(|| format!("cannot install the standard library for {TARGET}"))?;
    let zig = test_tools::conda(workspace, "zig", ZIG)?;
    let tools = zig.parent().context("zig has no directory")?;
    let out = workspace.target.join("macos");
    let compiler = workspace.root.join("xtask/macos/cc");
    let mut path = vec![tools.to_owned()];
    path.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));

    let mut cargo = process::cargo();
    install::clear_build_settings(&mut cargo);
    cargo.args(["build", "--locked", "--keep-going", "-p", dist::PACKAGE, "--target", TARGET]);
    cargo.args(process::UNOPTIMIZED).arg("--target-dir").arg(&out);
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
