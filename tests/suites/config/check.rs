//! `check` and the processes get the same files: `check` names whatever stops a process, and a
//! process shows the warnings that `check` printed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_tests::printed::has_values;
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, startup};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

const LIMITS: &str =
    "domain: d\ndescriptors: [{key: k, rate_limit: {unit: year, requests_per_unit: 5}}]";

/// The files beside each configuration.
const FILES: [(&str, &str); 7] = [
    ("plain", "text"),
    ("good/config/a.yaml", LIMITS),
    ("twice/config/a.yaml", LIMITS),
    ("twice/config/b.yaml", LIMITS),
    ("broken/config/a.yaml", "domain: d\ndescriptors: [{value: no key}]"),
    ("empty/config/.keep", ""),
    ("beside/config.yml", LIMITS),
];

/// A configuration that starts in every role. `@address` is a server; any other `@NAME` is a place
/// for more keys.
const TEMPLATE: &str = "
node: {workers: 1, @node}
telemetry: {log_format: json}
listeners:
  grpc: {address: '127.0.0.1:0', @decide}
  http: {address: '127.0.0.1:0'}
  admin: {address: '127.0.0.1:0', @admin}
  edge: {address: '127.0.0.1:0', @edge}
upstreams: {s: {endpoints: ['@address'], protocol: http2}, @upstreams}
routes: [{id: a, auth: none, upstream: {service: s}, @route}]
@top
";

/// The command, a place, the keys put there, and the key that `check` must name.
const STOPPING: [[&str; 4]; 16] = [
    ["serve", "node", "data_dir: plain", "node.data_dir"],
    ["serve", "node", "data_dir: plain/below", "node.data_dir"],
    ["serve", "decide", "socket: missing/decide.sock", "listeners.grpc.socket"],
    ["serve", "decide", "socket: plain", "listeners.grpc.socket"],
    ["serve", "decide", "tls: {cert: plain, key: plain}", "listeners.grpc.tls"],
    ["serve", "admin", "tokens_file: plain", "listeners.admin.tokens_file"],
    ["serve", "admin", "tokens_file: good", "listeners.admin.tokens_file"],
    ["serve", "edge", "access_log: missing/access.log", "listeners.edge.access_log"],
    ["serve", "edge", "access_log: good", "listeners.edge.access_log"],
    ["serve", "route", "request_headers: {set: {a: '${env:UNSET}'}}", "request_headers.set.a"],
    ["serve", "upstreams", "t: {endpoints: ['${file:missing}']}", "upstreams.t.endpoints"],
    ["serve", "top", "providers: {p: {jwt: {issuer: '${env:UNSET}', audiences: [a]}}}", "issuer"],
    ["serve", "top", "ratelimit_files: [twice/config]", "domain"],
    ["edge", "edge", "decision_service: s, access_log: good", "listeners.edge.access_log"],
    ["agent", "top", "agent: {nodes: ['${env:UNSET}']}", "agent.nodes"],
    ["agent", "top", "agent: {nodes: ['@address'], token: '${file:missing}'}", "agent.token"],
];

#[tokio::test]
async fn check_names_what_stops_startup() -> anyhow::Result<()> {
    for [role, place, keys, key] in STOPPING {
        let (findings, is_ready) = check_and_start(role, place, keys).await?;
        ensure!(!is_ready, "{role} started with {keys}");
        ensure!(findings.iter().any(|one| one.contains(key)), "{keys}: {findings:?}");
    }
    Ok(())
}

#[tokio::test]
async fn working_files_get_no_findings() -> anyhow::Result<()> {
    for [role, place, keys] in [
        ["serve", "top", "ratelimit_files: [good/config]"],
        ["serve", "node", "data_dir: new/below"],
        ["serve", "admin", "tokens_file: tokens.json"],
        ["serve", "edge", "access_log: access.log"],
        ["edge", "edge", "decision_service: s"],
    ] {
        let (findings, is_ready) = check_and_start(role, place, keys).await?;
        ensure!(is_ready && findings.is_empty(), "{keys}: {is_ready}, {findings:?}");
    }
    Ok(())
}

#[tokio::test]
async fn check_env_predicts_whether_limits_apply() -> anyhow::Result<()> {
    let mut causes = BTreeSet::new();
    for (name, value, expected) in [
        ("RUNTIME_SUBDIRECTORY", "good", None),
        ("RUNTIME_SUBDIRECTORY", "beside", None),
        ("RUNTIME_SUBDIRECTORY", "missing", Some("missing/config")),
        ("RUNTIME_SUBDIRECTORY", "empty", Some("empty/config")),
        ("RUNTIME_SUBDIRECTORY", "twice", Some("duplicate domain")),
        ("RUNTIME_SUBDIRECTORY", "broken", Some("a.yaml")),
        ("GRPC_UDS", "missing/grpc.sock", Some("GRPC_UDS")),
        ("GRPC_SERVER_USE_TLS", "true", Some("GRPC_SERVER_TLS_CERT")),
    ] {
        let dir = directory()?;
        let command = || {
            let mut command = command_in(dir.path())?;
            startup::loopback(&mut command);
            command.envs([("USE_STATSD", "false"), ("LOG_FORMAT", "json"), ("LOG_LEVEL", "info")]);
            command.env("RUNTIME_ROOT", dir.path()).env("RUNTIME_SUBDIRECTORY", "good");
            command.env("HOME", dir.path());
            command.env(name, value);
            anyhow::Ok(command)
        };
        let findings = findings(command()?.args(["check", "--env"]))?;
        let cause = findings.concat().replace(&*dir.path().join(value).to_string_lossy(), "");
        ensure!(findings.is_empty() || causes.insert(cause), "two causes share {findings:?}");
        match expected {
            Some(text) => ensure!(findings.iter().any(|one| one.contains(text)), "{findings:?}"),
            None => ensure!(findings.is_empty(), "{value}: {findings:?}"),
        }
        let mut process = Process::start("tollgate", command()?.arg("serve"))?;
        let is_limited = becomes_ready(&mut process).await? && limits(&mut process).await?;
        ensure!(is_limited == expected.is_none(), "{name}={value}: {}", process.log_tail());
    }
    Ok(())
}

#[tokio::test]
async fn reload_reports_what_check_reports() -> anyhow::Result<()> {
    let node = Tollgate::builder().start().await?;
    // These apply only after a restart, so nothing is opened.
    let port = node.admin_addr().port();
    let text = fs::read_to_string(node.config_file())?.replace(
        &format!("\"{}\"", node.admin_addr()),
        &format!("':{port}', tokens_file: missing/a"),
    );
    node.replace_config(&(text + "agent: {socket: b}"))?;
    node.wait_events("config_loaded", 2).await?;
    let checked = node.run_json(&["check", &node.config_file().to_string_lossy()])?;
    let notes: Vec<serde_json::Value> =
        serde_json::from_value(checked["files"][0]["notes"].clone())?;
    ensure!(notes.len() >= 3, "{checked}");
    let status = node.run_json(&["status"])?["config"]["warnings"].to_string();
    let log = serde_json::to_string(&node.log())?;
    for message in notes.iter().filter_map(|note| note["message"].as_str()) {
        ensure!(status.contains(message) && log.contains(message), "{message}: {status}");
    }
    Ok(())
}

#[tokio::test]
async fn warnings_appear_at_start_and_reload() -> anyhow::Result<()> {
    let route = "routes: [{id: a, auth: none, match: {path: /old/*}, redirect: {path: /$1}}]";
    let node = Tollgate::builder().edge("").sections(route).start().await?;
    let in_status = || {
        let warnings = node.run_json(&["status"])?["config"]["warnings"].clone();
        anyhow::Ok(serde_json::from_value::<Vec<String>>(warnings)?)
    };
    let checked = findings(node.command_line()?.arg("check").arg(node.config_file()))?;
    ensure!(matches!(&checked[..], [one] if one.contains("`$1`")), "{checked:?}");
    let logged = node.wait_events("config_warning", 1).await?;
    ensure!(has_values(&logged[0].to_string(), &["routes[0].redirect.path", "$1"]), "{logged:?}");
    ensure!(matches!(&in_status()?[..], [one] if one.contains("`$1`")), "{:?}", in_status());
    let text = String::from_utf8(node.command_line()?.arg("status").output()?.stdout)?;
    ensure!(has_values(&text, &["warning:", "redirect.path"]), "{text}");

    let file = fs::read_to_string(node.config_file())?;
    node.replace_config(&file.replace("$1", "$2"))?;
    node.wait_events("config_loaded", 2).await?;
    let logged = node.wait_events("config_warning", 2).await?;
    ensure!(logged[1].to_string().contains("`$2`"), "{logged:?}");
    ensure!(matches!(&in_status()?[..], [one] if one.contains("`$2`")), "{:?}", in_status());

    // The warnings describe the active configuration, which a rejected file leaves in place.
    node.replace_config("routes: 1")?;
    node.wait_events("config_rejected", 1).await?;
    ensure!(in_status()?.len() == 1);

    node.replace_config(&file.replace("$1", "*"))?;
    node.wait_events("config_loaded", 3).await?;
    ensure!(in_status()?.is_empty(), "{:?}", in_status());
    Ok(())
}

/// What `check` says of the template with `keys` at `place`, and whether `role` starts with it.
async fn check_and_start(
    role: &str,
    place: &str,
    keys: &str,
) -> anyhow::Result<(Vec<String>, bool)> {
    let dir = directory()?;
    let mut text = TEMPLATE.to_owned();
    for name in ["node", "decide", "admin", "edge", "upstreams", "route", "top"] {
        text = text.replace(&format!("@{name}"), if name == place { keys } else { "" });
    }
    let upstream = Upstream::start().await?;
    let text = text.replace("@address", &upstream.address().to_string());
    fs::write(dir.path().join("t.yaml"), text)?;
    let entries = fs::read_dir(dir.path())?.count();
    let findings = findings(command_in(dir.path())?.args(["check", "t.yaml"]))?;
    ensure!(fs::read_dir(dir.path())?.count() == entries, "`check` created a file for {keys}");
    let mut process = Process::start(role, command_in(dir.path())?.args([role, "-c", "t.yaml"]))?;
    Ok((findings, becomes_ready(&mut process).await?))
}

fn directory() -> anyhow::Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    for (name, text) in FILES {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().context("no directory")?)?;
        fs::write(path, text)?;
    }
    Ok(dir)
}

fn command_in(dir: &Path) -> anyhow::Result<Command> {
    let mut command = binary::command()?;
    command.current_dir(dir).env(ADMIN_SOCKET_VARIABLE, dir.join("admin.sock"));
    Ok(command)
}

/// The errors and warnings that a `check` command prints.
fn findings(command: &mut Command) -> anyhow::Result<Vec<String>> {
    let output = command.args(["-o", "json"]).output()?;
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let report = report.pointer("/files/0").unwrap_or(&report);
    let [issues, notes] = ["issues", "notes"].map(|key| report[key].as_array().cloned());
    let issues = issues.context("no `issues`")?;
    ensure!(output.status.success() == issues.is_empty(), "{}: {report}", output.status);
    Ok(issues.iter().chain(notes.iter().flatten()).map(Value::to_string).collect())
}

/// Whether the process becomes ready rather than exits.
async fn becomes_ready(process: &mut Process) -> anyhow::Result<bool> {
    wait::until("a start or an exit", TIMEOUT, async || match process.exited() {
        Ok(Some(_)) => Probe::Ready(false),
        Ok(None) if startup::events(process, "ready").is_empty() => {
            Probe::NotYet(process.log_tail())
        }
        Ok(None) => Probe::Ready(true),
        Err(error) => Probe::Never(error.to_string()),
    })
    .await
}

/// Whether a ready node applies the limit of [`LIMITS`].
async fn limits(process: &mut Process) -> anyhow::Result<bool> {
    let address = startup::ready(process).await?.http;
    let body = r#"{"domain": "d", "descriptors": [{"entries": [{"key": "k", "value": "v"}]}]}"#;
    let response = http::send(address, ::http::Method::POST, "/json", &[], body.into()).await?;
    Ok(response.text().contains("requestsPerUnit"))
}
