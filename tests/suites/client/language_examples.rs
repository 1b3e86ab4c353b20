//! The examples in `docs/examples` do what their README says, with nothing but the published
//! `.proto` files.
//!
//! Python's packages are in the environment that `cargo xtask interop` makes; Go's toolchain and
//! modules are used where the machine has them.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use tollgate_tests::python;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::Tollgate;

/// The modules that the example imports.
const MODULES: &str = "grpc, grpc_tools";

/// The timeout for one program, building included: a Go toolchain compiles gRPC from source.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(300);

const LIMITS: &str =
    "limits: {demo: {by: [client], limit: 5, window: 365d, algorithm: sliding_window}}\n";

/// The output in the README, except for the wait, which depends on the window.
const EXPECTED: [&str; 7] = [
    "check: allowed, 4 left",
    "check with a key: allowed, 3 left",
    "the same again: allowed, 3 left",
    "reserve 3: allowed, 0 left",
    "commit 1: 1 spent, 2 left",
    "check: allowed, 1 left",
    "check: allowed, 0 left",
];

const PLUGINS: [&str; 2] = [
    "google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.11",
    "google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A command that dies with its test.
fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.kill_on_drop(true).stdin(Stdio::null());
    command
}

/// Runs a command to completion and returns its standard output.
async fn output(command: &mut Command) -> anyhow::Result<String> {
    let displayed = format!("{:?}", command.as_std());
    let output = tokio::time::timeout(PROGRAM_TIMEOUT, command.output()).await;
    let output = output.with_context(|| format!("{displayed}: not done in time"))??;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{displayed}: {} {errors}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

fn expect(printed: &str) -> anyhow::Result<()> {
    let mut lines = printed.lines();
    let first: Vec<_> = lines.by_ref().take(EXPECTED.len()).collect();
    ensure!(first == EXPECTED, "{printed}");
    let last = lines.next().context("the denial is missing")?;
    ensure!(last.starts_with("check: denied, again in ") && lines.next().is_none(), "{printed}");
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn python_needs_only_published_protos() -> anyhow::Result<()> {
    let name = "client::language_examples::python_needs_only_published_protos";
    let Some(python) = python::or_skip(name, MODULES) else { return Ok(()) };
    let tollgate = Tollgate::builder().sections(LIMITS).start().await?;
    let mut example = command(python);
    example
        .arg(root().join("docs/examples/python/ask.py"))
        .arg("--proto")
        .arg(root().join("proto"))
        .args(["--target", &tollgate.decide_addr().to_string(), "--value", "client=alice"]);
    expect(&output(&mut example).await?)
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn go_needs_only_published_protos() -> anyhow::Result<()> {
    let name = "client::language_examples::go_needs_only_published_protos";
    if output(command("go").arg("version")).await.is_err() {
        skip(name, "no Go toolchain");
        return Ok(());
    }
    let Some(python) = python::or_skip(name, MODULES) else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    let bin = dir.path().join("bin");
    for plugin in PLUGINS {
        let install = output(command("go").args(["install", plugin]).env("GOBIN", &bin)).await;
        if let Err(error) = install {
            skip(name, &format!("Go's modules are out of reach: {error:#}"));
            return Ok(());
        }
    }
    for file in ["go.mod", "go.sum", "main.go"] {
        fs::copy(root().join("docs/examples/go").join(file), dir.path().join(file))?;
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(std::iter::once(bin).chain(std::env::split_paths(&path)))?;
    let mut protoc = command(python);
    protoc.args(["-m", "grpc_tools.protoc", "-I"]).arg(root().join("proto"));
    for plugin in ["go", "go-grpc"] {
        protoc
            .arg(format!("--{plugin}_out=."))
            .arg(format!("--{plugin}_opt=module=example.com/ask"));
        let package = "Mtollgate/v1/decisions.proto=example.com/ask/tollgatev1";
        protoc.arg(format!("--{plugin}_opt={package}"));
    }
    protoc.arg("tollgate/v1/decisions.proto").current_dir(dir.path()).env("PATH", path);
    output(&mut protoc).await?;
    let mut build = command("go");
    output(build.args(["build", "-mod=readonly", "-o", "ask", "."]).current_dir(dir.path()))
        .await?;

    let tollgate = Tollgate::builder().sections(LIMITS).start().await?;
    let mut example = command(dir.path().join("ask"));
    example.args(["--target", &tollgate.decide_addr().to_string(), "--value", "client=alice"]);
    expect(&output(&mut example).await?)
}
