//! The edge between third-party WebSocket and gRPC clients and servers from PyPI.
//!
//! The programs are in the directory beside this file. Each client checks its own results; these
//! tests check what reached the server.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_tests::certificates::{SanType, TestCa};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::python;
use tollgate_tests::tollgate::{STOP_TIMEOUT, Tollgate};
use tollgate_tests::wait::{self, Probe};

/// The timeout for a program's next line or its exit: starting Python and 16 MiB included, on a
/// busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The protocol under test.
#[derive(Clone, Copy)]
struct Protocol {
    /// The Python module that the programs need.
    module: &'static str,
    /// The prefix of the programs' file names.
    programs: &'static str,
    /// The upstream's keys besides `endpoints`.
    upstream: &'static str,
}

const WEBSOCKET: Protocol = Protocol { module: "websockets", programs: "websocket", upstream: "" };
const GRPC: Protocol = Protocol { module: "grpc", programs: "grpc", upstream: ", protocol: http2" };

/// A node with a TLS edge, and a plaintext server behind it.
struct Fixture {
    kind: Protocol,
    python: PathBuf,
    server: Process,
    node: Tollgate,
    /// The API key of the client `acme` and its user `ann`.
    key: String,
    /// The port of a dead upstream.
    _gone: HeldPort,
}

impl Fixture {
    /// If Python lacks the module, records the test `name` as skipped and returns `None`.
    async fn or_skip(name: &str, kind: Protocol) -> anyhow::Result<Option<Self>> {
        let Some(python) = python::or_skip(name, kind.module) else { return Ok(None) };
        let mut server = program(&python, kind, "server", &[])?;
        let (upstream, gone) = (server.wait_port(TIMEOUT).await?, HeldPort::any()?);
        let sections = sections(&upstream.to_string(), &gone, kind)?;
        let authority = TestCa::new()?;
        let address = SanType::IpAddress([127, 0, 0, 1].into());
        let issued = authority.issue_as(&[address], "*", false)?;
        let node = Tollgate::builder()
            .edge("tls: {cert: edge.crt, key: edge.key}, additional_addresses: [{address: \"127.0.0.1:0\"}]")
            .file("edge.crt", &issued.cert)
            .file("edge.key", &issued.key)
            .file("ca.crt", &authority.pem())
            .sections(&sections);
        let node = node.start().await?;
        let created = node.run_json(&["keys", "create", "--client", "acme", "--user", "ann"])?;
        let key = created["key"].as_str().context("no key")?.to_owned();
        Ok(Some(Self { kind, python, server, node, key, _gone: gone }))
    }

    /// Runs a client scenario on the plaintext listener, as behind a TLS-terminating balancer.
    async fn run_plaintext(&self, scenario: &str) -> anyhow::Result<()> {
        let clear = self.node.address_of("edge_2")?.to_string();
        let arguments = [scenario, &clear, "", &self.key];
        let mut client = program(&self.python, self.kind, "client", &arguments)?;
        let exit = client.wait_exit(TIMEOUT).await?;
        ensure!(
            exit.success(),
            "{scenario}: {exit}\n{}{}",
            client.log_tail(),
            self.server.log_tail()
        );
        Ok(())
    }

    /// Starts the client for a scenario.
    fn client(&self, scenario: &str) -> anyhow::Result<Process> {
        let edge = self.node.edge_addr()?.to_string();
        let ca = self.node.dir().join("ca.crt").display().to_string();
        program(&self.python, self.kind, "client", &[scenario, &edge, &ca, &self.key])
    }

    /// Runs a client scenario and expects success.
    async fn run_scenario(&self, scenario: &str) -> anyhow::Result<()> {
        let mut client = self.client(scenario)?;
        let exit = client.wait_exit(TIMEOUT).await?;
        ensure!(
            exit.success(),
            "{scenario}: {exit}\n{}{}",
            client.log_tail(),
            self.server.log_tail()
        );
        Ok(())
    }

    /// Waits for this many lines of server output after startup.
    async fn server_lines(&mut self, lines: usize) -> anyhow::Result<Vec<String>> {
        Ok(wait_lines(&mut self.server, 1 + lines).await?.split_off(1))
    }
}

fn sections(server: &str, gone: &HeldPort, kind: Protocol) -> anyhow::Result<String> {
    let (gone, more) = (gone.address()?, kind.upstream);
    Ok(format!(
        "providers: {{keys: {{api_key: {{}}}}}}
limits: {{scarce: {{by: [client], limit: 2, window: 365d}}}}
upstreams:
  there: {{endpoints: [\"{server}\"]{more}}}
  gone: {{endpoints: [\"{gone}\"]{more}}}
authorization: {{path_suffixes: false}}
routes:
  - {{id: all, match: {{path: /*}}, auth: keys, upstream: {{service: there}}}}
  - {{id: gone, match: {{path: /test.Gone/*}}, auth: keys, upstream: {{service: gone}}}}
  - id: scarce
    match: {{path: /test.Scarce/*}}
    auth: keys
    limits: [scarce]
    upstream: {{service: there}}
"
    ))
}

/// Starts a program of this suite.
fn program(python: &Path, kind: Protocol, role: &str, args: &[&str]) -> anyhow::Result<Process> {
    let name = format!("{}_{role}.py", kind.programs);
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/edge/clients");
    // Unbuffered: its output is waited for.
    Process::start(&name, Command::new(python).arg("-u").arg(dir.join(&name)).args(args))
}

/// Waits until a program has written `lines` lines, and returns its output.
async fn wait_lines(program: &mut Process, lines: usize) -> anyhow::Result<Vec<String>> {
    wait::until("a program's word", TIMEOUT, async || {
        let ended = program.exited();
        match program.stdout().all() {
            all if all.len() >= lines => Probe::Ready(all),
            _ if !matches!(ended, Ok(None)) => Probe::Never(program.log_tail()),
            _ => Probe::NotYet(program.log_tail()),
        }
    })
    .await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn websocket_messages_arrive_unchanged() -> anyhow::Result<()> {
    let name = "edge::clients::websocket_messages_arrive_unchanged";
    let Some(fixture) = Fixture::or_skip(name, WEBSOCKET).await? else { return Ok(()) };
    for scenario in ["echo", "fragments", "pings"] {
        fixture.run_scenario(scenario).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn websocket_close_reasons_pass_through() -> anyhow::Result<()> {
    let name = "edge::clients::websocket_close_reasons_pass_through";
    let Some(mut fixture) = Fixture::or_skip(name, WEBSOCKET).await? else { return Ok(()) };
    fixture.run_scenario("closes").await?;
    let printed = fixture.server_lines(3).await?;
    ensure!(printed.contains(&"left: (4001, 'enough')".to_owned()), "{printed:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn unauthenticated_websocket_never_reaches_server() -> anyhow::Result<()> {
    let name = "edge::clients::unauthenticated_websocket_never_reaches_server";
    let Some(mut fixture) = Fixture::or_skip(name, WEBSOCKET).await? else { return Ok(()) };
    fixture.run_scenario("refused").await?;
    fixture.run_scenario("pings").await?;
    // An earlier client would be listed before her.
    let printed = fixture.server_lines(1).await?;
    ensure!(printed[0] == "came: ann", "{printed:?}");
    ensure!(printed.iter().filter(|line| line.starts_with("came")).count() == 1, "{printed:?}");
    Ok(())
}

/// A WebSocket may last indefinitely, so shutdown does not wait for it.
#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn a_websocket_ends_with_its_node() -> anyhow::Result<()> {
    let name = "edge::clients::a_websocket_ends_with_its_node";
    let Some(mut fixture) = Fixture::or_skip(name, WEBSOCKET).await? else { return Ok(()) };
    let mut client = fixture.client("stays")?;
    ensure!(wait_lines(&mut client, 1).await? == ["here"]);
    fixture.node.process().signal(Signal::Terminate)?;
    fixture.node.wait_clean_exit().await?;
    let exit = client.wait_exit(STOP_TIMEOUT).await?;
    ensure!(exit.success() && client.stdout().all() == ["here", "gone"], "{}", client.log_tail());
    let printed = fixture.server_lines(2).await?;
    ensure!(printed[1].starts_with("left"), "{printed:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn every_grpc_call_kind_works() -> anyhow::Result<()> {
    let name = "edge::clients::every_grpc_call_kind_works";
    let Some(fixture) = Fixture::or_skip(name, GRPC).await? else { return Ok(()) };
    fixture.run_scenario("kinds").await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn grpc_goes_through_in_the_clear() -> anyhow::Result<()> {
    let name = "edge::clients::grpc_goes_through_in_the_clear";
    let Some(fixture) = Fixture::or_skip(name, GRPC).await? else { return Ok(()) };
    for scenario in ["kinds", "ends", "told", "given_up", "refused", "unreachable"] {
        fixture.run_plaintext(scenario).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn grpc_metadata_and_identity_pass_through() -> anyhow::Result<()> {
    let name = "edge::clients::grpc_metadata_and_identity_pass_through";
    let Some(fixture) = Fixture::or_skip(name, GRPC).await? else { return Ok(()) };
    fixture.run_scenario("ends").await?;
    fixture.run_scenario("told").await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn grpc_cancellation_reaches_the_server() -> anyhow::Result<()> {
    let name = "edge::clients::grpc_cancellation_reaches_the_server";
    let Some(fixture) = Fixture::or_skip(name, GRPC).await? else { return Ok(()) };
    fixture.run_scenario("given_up").await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn refused_grpc_call_never_reaches_server() -> anyhow::Result<()> {
    let name = "edge::clients::refused_grpc_call_never_reaches_server";
    let Some(mut fixture) = Fixture::or_skip(name, GRPC).await? else { return Ok(()) };
    fixture.run_scenario("refused").await?;
    fixture.run_scenario("unreachable").await?;
    // After two that there was quota for, this is the third that comes.
    fixture.run_scenario("ends").await?;
    let printed = fixture.server_lines(3).await?;
    ensure!(printed == ["asked"; 3], "{printed:?}");
    Ok(())
}
