//! A healthy start logs no warning, in any role. `demo.rs` and `init.rs` cover single nodes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, startup};

const TIMEOUT: Duration = Duration::from_secs(20);

/// The usual soft limit, which is too low for the listeners' maximum of connections.
const OPEN_FILES: usize = 1_024;

const SHARED: &str = "\
node: {workers: 1}
telemetry: {log_format: json}
limits: {plan: {by: [ip], rate: 5/min}}
";

const MEMBER_LISTENERS: &str = "\
listeners:
  grpc: {address: '127.0.0.1:0'}
  http: {address: '127.0.0.1:0'}
  admin: {address: '127.0.0.1:0'}
";

const ROUTES: &str = "\
routes: [{id: a, match: {path: /*}, auth: none, limits: [plan], direct_response: {status: 204}}]
";

#[tokio::test]
async fn cluster_edge_and_agent_do_not_warn() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let ports = [HeldPort::any()?, HeldPort::any()?, HeldPort::any()?];
    let config = format!(
        "{MEMBER_LISTENERS}cluster: {{secret: '${{env:SECRET}}', data_dir: data, members: \
         {{a: {{address: '{}'}}, b: {{address: '{}'}}, c: {{address: '{}'}}}}}}",
        ports[0].address()?,
        ports[1].address()?,
        ports[2].address()?,
    );
    let member = |name| start(dir, name, &["serve", "--node", name], &config, &"s".repeat(32));
    // A person starts the members one after another.
    let mut all = vec![member("a")?];
    wait_for(&all[0], "peer_unanswered").await?;
    all.extend([member("b")?, member("c")?]);
    let node = startup::ready(&mut all[0]).await?.decide;

    let edge = format!(
        "upstreams: {{nodes: {{endpoints: ['{node}'], protocol: http2}}}}\n\
         listeners: {{admin: {{address: '127.0.0.1:0'}}, edge: {{address: '127.0.0.1:0', \
         decision_service: nodes, decision_token: '${{env:SECRET}}'}}}}"
    );
    let agent = format!(
        "agent: {{nodes: ['{node}'], token: '${{env:SECRET}}', address: '127.0.0.1:0', \
         admin: {{address: '127.0.0.1:0'}}}}"
    );
    for (role, config) in [("edge", edge), ("agent", agent)] {
        let mut create = binary::command()?;
        create.env(ADMIN_SOCKET_VARIABLE, dir.join("a.sock")).args(["admin", "token", "create"]);
        let arguments = ["--name", role, "--role", "caller", "--permission", role];
        let created = binary::run_json(&mut create, &arguments)?;
        let token = created["token"].as_str().unwrap_or_default();
        all.push(start(dir, role, &[role], &config, token)?);
    }
    for process in all.iter().rev() {
        ensure_no_warning(process).await?;
        ensure!(startup::events(process, "files_scarce").len() == 1, "{}", process.log_tail());
    }
    Ok(())
}

/// Waits until the process is ready, and fails if it has logged anything above `info`.
pub(super) async fn ensure_no_warning(process: &Process) -> anyhow::Result<()> {
    wait_for(process, "ready").await?;
    let mut lines = process.stderr().all();
    lines.retain(|line| !line.contains(r#""level":"INFO""#));
    ensure!(lines.is_empty(), "{}", lines.join("\n"));
    Ok(())
}

pub(super) async fn wait_for(process: &Process, event: &str) -> anyhow::Result<()> {
    wait::until(event, TIMEOUT, async || match startup::events(process, event).is_empty() {
        true => Probe::NotYet(process.log_tail()),
        false => Probe::Ready(()),
    })
    .await
}

fn start(
    dir: &Path,
    name: &str,
    arguments: &[&str],
    config: &str,
    secret: &str,
) -> anyhow::Result<Process> {
    let file = dir.join(format!("{name}.yaml"));
    fs::write(&file, [SHARED, ROUTES, config].concat())?;
    let mut command = binary::command_with_limits(&[format!("-n {OPEN_FILES}")])?;
    command.env(ADMIN_SOCKET_VARIABLE, file.with_extension("sock")).env("SECRET", secret);
    Process::start(name, command.args(arguments).arg("--config").arg(file))
}
