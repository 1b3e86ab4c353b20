//! The CLI's contract with scripts and terminals: exit codes, formats, colour, prompts.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tempfile::TempDir;
use tollgate_tests::binary;
use tollgate_tests::http;
use tollgate_tests::printed::{has_values, numbers};
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::skip::skip;
use tollgate_tests::startup;
use tollgate_tests::wait::{self, Probe};

const TIMEOUT: Duration = Duration::from_secs(15);

const ESCAPE: char = '\u{1b}';

/// The test terminal's width: narrow, to force wrapping.
const COLUMNS: usize = 60;

const CONFIG: &str = r#"
node: {workers: 1, shutdown_delay: 0s}
listeners:
  grpc: {address: "127.0.0.1:0"}
  http: {address: "127.0.0.1:0"}
  admin: {address: "127.0.0.1:0"}
ratelimit_files: [limits]
telemetry: {log_format: json}
"#;

const LIMITS: &str = "
domain: shop
descriptors:
  - {key: user, rate_limit: {unit: year, requests_per_unit: 1, name: a-name-of-quite-some-length}}
";

#[tokio::test]
async fn piped_output_is_plain_by_default() -> anyhow::Result<()> {
    let node = Node::start().await?;
    let key = node.spend().await?;
    let explain = ["explain", "--domain=shop", "--entry=user=alice"];
    let show = ["counters", "show", &key];
    for (call, has_colour) in [
        (&["status"][..], true),
        (&["limits", "list"], true),
        (&["limits", "show", "shop.user"], true),
        (&["counters", "find"], true),
        (&["counters", "top"], true),
        (&show, true),
        (&explain, true),
        (&["version"], false),
        (&["check", "--env"], true),
        (&["schema"], false),
        (&["completion", "bash"], false),
        (&["man"], false),
        (&["--help"], true),
    ] {
        let colour = |variables: &[(&str, &str)], more: &[&str]| -> anyhow::Result<bool> {
            let result = node.run_with(&[call, more].concat(), variables)?;
            // No variable is set: `check --env` has no name to print.
            let is_empty = result.stdout.is_empty() && !more.contains(&"name");
            ensure!(result.code == 0 && !is_empty, "{call:?}: {result:?}");
            Ok(result.stdout.contains(ESCAPE) || result.stderr.contains(ESCAPE))
        };
        ensure!(!colour(&[], &[])?, "{call:?}");
        ensure!(colour(&[("CLICOLOR_FORCE", "1")], &[])? == has_colour, "{call:?}");
        ensure!(!colour(&[("NO_COLOR", "1"), ("CLICOLOR_FORCE", "1")], &[])?, "{call:?}");
        if has_colour && call != ["--help"] {
            ensure!(colour(&[("NO_COLOR", "1")], &["--color=always"])?, "{call:?}");
            ensure!(!colour(&[("CLICOLOR_FORCE", "1")], &["--color=never"])?, "{call:?}");
            for form in ["json", "yaml", "name"] {
                ensure!(!colour(&[], &["-o", form, "--color=always"])?, "{call:?} {form}");
            }
        }
    }
    Ok(())
}

#[test]
fn version_names_commit_and_feature_level() -> anyhow::Result<()> {
    let print = |args: &[&str]| -> anyhow::Result<String> {
        Ok(String::from_utf8(binary::command()?.args(args).output()?.stdout)?)
    };
    let short = concat!("tollgate ", env!("CARGO_PKG_VERSION"));
    ensure!(print(&["--version"])?.trim_end() == short);
    let build: serde_json::Value = serde_json::from_str(&print(&["version", "-o", "json"])?)?;
    let commit = build.get("commit").context("no commit")?.as_str().unwrap_or("unknown");
    let level = build["feature_level"].as_u64().context("no feature level")?;
    let text = print(&["version"])?;
    ensure!(text.starts_with(&format!("{short} (")) && text.lines().count() == 1, "{text}");
    ensure!(text.contains(&format!("commit {commit:.12}, feature level {level}")), "{text}");
    Ok(())
}

#[tokio::test]
async fn all_output_formats_agree() -> anyhow::Result<()> {
    let node = Node::start().await?;
    let key = node.spend().await?;
    let found = |form: &str| node.run(&["counters", "find", "-o", form]);
    ensure!(found("name")?.stdout == format!("{key}\n"));
    ensure!(found("yaml")?.stdout.contains(&format!("key: {key}\n")));
    ensure!(found("json")?.stdout.contains(&format!("\"key\":\"{key}\"")));
    let (table, wide) = (found("table")?.stdout, found("wide")?.stdout);
    ensure!(table.contains(&key) && !table.contains("shop.user"), "{table}");
    ensure!(wide.contains(&key) && wide.contains("shop.user"), "{wide}");
    Ok(())
}

#[tokio::test]
async fn failures_have_exit_codes_and_advice() -> anyhow::Result<()> {
    let node = Node::start().await?;
    let key = node.spend().await?;
    let wrong = node.dir.path().join("wrong.yaml");
    fs::write(&wrong, "nodes: 1\n")?;
    let wrong = wrong.display().to_string();
    let token = node.dir.path().join("token").display().to_string();
    fs::write(&token, "secret")?;
    let admin = format!("--endpoint=http://{}", node.admin);
    let nobody = format!("--socket={}", node.dir.path().join("none").display());
    let token = format!("--token-file={token}");
    let none = "0".repeat(32);
    for (call, code) in [
        (&["status", "--exit-code"][..], 0),
        (&["status", "--wait"], 0),
        (&["explain", "--domain=shop", "--entry=user=alice"], 0),
        (&["explain", "--domain=shop", "--entry=user=bob", "--exit-code"], 0),
        (&["limits", "show", "shop.none"], 1),
        (&["counters", "show", &none], 1),
        (&["counters", "reset", &key], 2),
        (&["status", "--endpoint=node:1"], 2),
        (&["status", "--endpoint=https://localhost:1"], 2),
        (&["status", "--endpoint=http://192.0.2.1:1", &token], 2),
        (&["status", &token], 2),
        (&["man", "none"], 2),
        (&["check", &wrong], 3),
        (&["check", &wrong, "-o", "json"], 3),
        (&["serve", "-c", &wrong], 3),
        (&["serve", "-c", "/no/such"], 3),
        (&["status", &admin], 4),
        (&["counters", "top", &admin, &token], 4),
        (&["status", &nobody], 5),
        (&["status", &nobody, "--wait", "--timeout=10ms"], 5),
        (&["explain", "--domain=shop", "--entry=user=alice", "--exit-code"], 6),
    ] {
        let result = node.run(call)?;
        ensure!(result.code == code, "{call:?} should end with {code}: {result:?}");
        ensure!(!result.stderr.contains("secret"), "{call:?}: {result:?}");
        if !matches!(code, 0 | 6) {
            let last = result.stderr.lines().last().unwrap_or_default();
            ensure!(last.starts_with("help: "), "{call:?}: {result:?}");
        }
    }
    // Others can read it.
    let warned = node.run(&["status", &admin, &token])?.stderr;
    ensure!(has_values(&warned, &["warning:", "chmod 600"]), "{warned}");
    Ok(())
}

#[tokio::test]
async fn watch_runs_until_interrupted() -> anyhow::Result<()> {
    let node = Node::start().await?;
    let mut command = node.command(&["status", "--watch=100ms", "-o", "json"])?;
    let mut process = Process::start("watch", &mut command)?;
    wait::until("three answers", TIMEOUT, async || match process.stdout().all().len() {
        0..3 => Probe::NotYet("fewer".into()),
        _ => Probe::Ready(()),
    })
    .await?;
    process.signal(Signal::Interrupt)?;
    let exit = process.wait_exit(TIMEOUT).await?;
    ensure!(exit.code() == Some(130), "{exit}");
    let lines = process.stdout().all();
    ensure!(lines.iter().all(|line| line.starts_with('{')), "{lines:?}");
    Ok(())
}

#[tokio::test]
async fn wait_blocks_until_node_starts() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let socket = dir.path().join("admin.sock");
    let mut command = binary::command()?;
    command.args(["status", "--wait", "--timeout=30s", "-o", "name"]);
    let mut waiting = Process::start("wait", command.env("TOLLGATE_ADMIN_SOCKET", &socket))?;
    let _node = Node::start_in(dir).await?;
    let exit = waiting.wait_exit(TIMEOUT).await?;
    ensure!(exit.code() == Some(0), "{exit}\n{}", waiting.log_tail());
    ensure!(waiting.stdout().all().iter().any(|line| line == "decide"), "{}", waiting.log_tail());
    Ok(())
}

#[tokio::test]
async fn terminal_gets_colour_truncation_and_prompts() -> anyhow::Result<()> {
    if !has_script() {
        skip("terminal_gets_colour_truncation_and_prompts", "no `script`");
        return Ok(());
    }
    let node = Node::start().await?;
    let key = node.spend().await?;
    let table = node.on_terminal("limits list", "")?;
    ensure!(table.contains(ESCAPE), "{table:?}");
    ensure!(table.contains('…') && !table.contains("of-quite-some-length"), "{table}");
    let wide = node.on_terminal("limits list -o wide", "")?;
    ensure!(wide.contains("a-name-of-quite-some-length"), "{wide}");
    let refused = node.on_terminal(&format!("counters reset {key}"), "no\n")?;
    ensure!(refused.contains(&key) && refused.contains("error:"), "{refused}");
    ensure!(node.run(&["counters", "show", &key])?.code == 0, "another word forgot it");
    let agreed = node.on_terminal(&format!("counters reset {key}"), &format!("{key}\n"))?;
    ensure!(numbers(&agreed).ends_with(&[1, 0]), "{agreed}");
    ensure!(node.run(&["counters", "show", &key])?.code == 1, "the word forgot nothing");
    Ok(())
}

#[tokio::test]
async fn whatever_is_printed_fits_the_terminal() -> anyhow::Result<()> {
    if !has_script() {
        skip("whatever_is_printed_fits_the_terminal", "no `script`");
        return Ok(());
    }
    let node = Node::start().await?;
    let show = format!("counters show {}", node.spend().await?);
    for call in [
        &*show,
        "status",
        "limits",
        "limits show shop.user",
        "counters",
        "counters find",
        "keys",
        "revocations",
        "usage",
        "explain",
        "admin",
        "admin token",
        "cluster",
        "check --env",
        "--help",
        "serve --help",
        "explain --domain shop",
        "status --socket /no/such",
    ] {
        let text = node.on_terminal(call, "")?;
        let wide: Vec<_> = text.lines().filter(|line| columns(line) > COLUMNS).collect();
        ensure!(!text.trim().is_empty() && wide.is_empty(), "{call}: {wide:#?}");
    }
    Ok(())
}

/// A line's display width, without colour codes.
fn columns(line: &str) -> usize {
    let mut parts = line.trim_end().split(ESCAPE);
    let first = parts.next().unwrap_or_default().chars().count();
    let rest = parts.filter_map(|part| part.split_once('m'));
    first + rest.map(|(_, visible)| visible.chars().count()).sum::<usize>()
}

fn has_script() -> bool {
    let mut probe = Command::new("script");
    probe.args(["-qec", "stty cols 60", "/dev/null"]);
    let probe = probe.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    probe.is_ok_and(|status| status.success())
}

/// A node with an admin socket of the test's own.
struct Node {
    _process: Process,
    http: SocketAddr,
    admin: SocketAddr,
    socket: PathBuf,
    dir: TempDir,
}

#[derive(Debug)]
struct RunOutput {
    code: i32,
    stdout: String,
    stderr: String,
}

impl Node {
    async fn start() -> anyhow::Result<Self> {
        Self::start_in(tempfile::tempdir()?).await
    }

    async fn start_in(dir: TempDir) -> anyhow::Result<Self> {
        fs::create_dir(dir.path().join("limits"))?;
        fs::write(dir.path().join("limits/shop.yaml"), LIMITS)?;
        let (file, socket) = (dir.path().join("tollgate.yaml"), dir.path().join("admin.sock"));
        fs::write(&file, CONFIG)?;
        let mut command = binary::command()?;
        command.arg("serve").arg("-c").arg(&file).env("TOLLGATE_ADMIN_SOCKET", &socket);
        let mut process = Process::start("tollgate", &mut command)?;
        let addresses = startup::ready(&mut process).await?;
        let (http, admin) = (addresses.http, addresses.admin);
        Ok(Self { _process: process, http, admin, socket, dir })
    }

    /// Spends alice's one hit; the key of her counter.
    async fn spend(&self) -> anyhow::Result<String> {
        let entries = json!([{"key": "user", "value": "alice"}]);
        let body = json!({"domain": "shop", "descriptors": [{"entries": entries}]});
        http::post(self.http, "/json", &[], body.to_string()).await?;
        let found = self.run(&["counters", "find", "-o", "name"])?.stdout;
        Ok(found.lines().next().context("no counter")?.to_owned())
    }

    fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = binary::command()?;
        command.args(arguments).env("TOLLGATE_ADMIN_SOCKET", &self.socket);
        Ok(command)
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<RunOutput> {
        self.run_with(arguments, &[])
    }

    fn run_with(
        &self,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> anyhow::Result<RunOutput> {
        let mut command = self.command(arguments)?;
        let output = command.envs(variables.iter().copied()).stdin(Stdio::null()).output()?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        Ok(RunOutput { code: output.status.code().context("a signal")?, stdout, stderr })
    }

    /// Runs a command on a terminal of 60 columns, enters `typed`, and returns the output.
    fn on_terminal(&self, arguments: &str, typed: &str) -> anyhow::Result<String> {
        use std::io::Write as _;
        let program = binary::command()?;
        let program = Path::new(program.get_program()).display().to_string();
        let call = format!("stty cols {COLUMNS}; exec {program} {arguments}");
        let mut command = Command::new("script");
        command.args(["-qec", &call, "/dev/null"]).env_clear();
        command.envs([("PATH", std::env::var("PATH")?), ("TERM", "xterm".to_owned())]);
        command.env("SHELL", "/bin/sh").env("TOLLGATE_ADMIN_SOCKET", &self.socket);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let mut stdin = child.stdin.take().context("no standard input")?;
        stdin.write_all(typed.as_bytes())?;
        // Stays open until the call has ended: its end would end the terminal.
        let output = child.wait_with_output()?;
        drop(stdin);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
