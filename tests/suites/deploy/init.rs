//! `tollgate init` writes a valid file, and the commands that it prints lead to a 429.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::Process;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::{binary, startup};

use super::healthy_start::{ensure_no_warning, wait_for};

/// Not the working directory, and in need of quotes.
const DIR: &str = "ann's api/gateway";

#[tokio::test]
async fn printed_commands_lead_to_429() -> anyhow::Result<()> {
    if ["curl", "git"].iter().any(|tool| Command::new(tool).arg("--version").output().is_err()) {
        skip("deploy::init::printed_commands_lead_to_429", "curl or git is missing");
        return Ok(());
    }
    let upstream = Upstream::start().await?;
    for arguments in
        [&format!("--upstream http://{}", upstream.address()), "proxy", "service", "api"]
    {
        follow(arguments).await.with_context(|| format!("tollgate init {arguments}"))?;
    }
    ensure!(upstream.received() == 5);
    Ok(())
}

#[test]
fn invalid_arguments_write_nothing() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    for arguments in ["mesh", "api --upstream http://a", "--dir a --upstream ftp://a", "--dir ''"] {
        let output = shell(dir.path(), &format!("tollgate init {arguments}"))?.output()?;
        ensure!(output.status.code() == Some(2), "{arguments}: {output:?}");
        ensure!(fs::read_dir(dir.path())?.count() == 0, "{arguments}");
    }
    Ok(())
}

#[tokio::test]
async fn missing_or_ambiguous_file_is_refused() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let output = shell(dir.path(), "tollgate serve --config tollgate.yaml")?.output()?;
    ensure!(output.status.code() == Some(3), "{output:?}");
    ensure!(String::from_utf8(output.stderr)?.contains("tollgate init"));

    run(dir.path(), "tollgate init api").await?;
    let output = shell(dir.path(), "exec tollgate serve")?.env("LOG_LEVEL", "debug").output()?;
    ensure!(output.status.code() == Some(3), "{output:?}");
    ensure!(String::from_utf8(output.stderr)?.contains("--config tollgate.yaml"));
    Ok(())
}

async fn follow(arguments: &str) -> anyhow::Result<()> {
    let root = tempfile::tempdir()?;
    let root = root.path();
    let mut printed = run(root, &format!("tollgate init {arguments} --dir \"{DIR}\"")).await?;
    let report = run(root, &format!("tollgate check \"{DIR}/tollgate.yaml\" -o json")).await?;
    let report: serde_json::Value = serde_json::from_str(&report)?;
    ensure!(report["files"][0]["notes"] == serde_json::json!([]), "{report}");

    // Only the ports and the log format differ from what a user runs.
    let file = root.join(DIR).join("tollgate.yaml");
    let mut config = fs::read_to_string(&file)? + "telemetry: {log_format: json}\n";
    let mut held = Vec::new();
    for default in [6070, 8000, 8080, 8081] {
        let port = HeldPort::any()?;
        for end in ['"', '/'] {
            let from = format!("127.0.0.1:{default}{end}");
            let to = format!("{}{end}", port.address()?);
            (config, printed) = (config.replace(&from, &to), printed.replace(&from, &to));
        }
        held.push(port);
    }
    fs::write(&file, config)?;

    let commands: Vec<_> = printed.lines().filter(|line| line.starts_with("  ")).collect();
    let (serve, rest) = commands.split_first().context("no commands")?;
    let node = Process::start("tollgate", &mut shell(root, &format!("exec {serve}"))?)?;
    wait_for(&node, "ready").await?;
    let statuses = run(root, &rest.join("\n")).await?;
    ensure!(statuses == "200\n200\n200\n200\n200\n429\n", "{statuses}{}", node.log_tail());
    ensure_no_warning(&node).await?;
    for event in startup::events(&node, "listening") {
        let is_loopback = event["address"].as_str().is_some_and(|at| at.starts_with("127.0.0.1:"));
        ensure!(is_loopback || event["listener"] == "admin_socket", "{event}");
    }
    let visible = run(root, "git init -q; git ls-files -o --exclude-standard -x 'admin.*'").await?;
    ensure!(visible == format!("{DIR}/tollgate.test.yaml\n{DIR}/tollgate.yaml\n"), "{visible}");
    Ok(())
}

/// Runs a script that must succeed, and returns its output.
async fn run(dir: &Path, script: &str) -> anyhow::Result<String> {
    let mut command = shell(dir, script)?;
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// A shell in which `tollgate` is the binary under test.
fn shell(dir: &Path, script: &str) -> anyhow::Result<Command> {
    let mut command = binary::command_for(Some(Path::new("sh")))?;
    command.env("BINARY", std::path::absolute(binary::command()?.get_program())?);
    command.current_dir(dir).env(ADMIN_SOCKET_VARIABLE, dir.join("admin.sock"));
    command.args(["-ec", &script.replace("tollgate ", "\"$BINARY\" ")]);
    Ok(command)
}
