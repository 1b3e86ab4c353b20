//! Three replicas with the variables of `deploy/compose/ratelimit.yaml`, behind a real Envoy.
//!
//! Only addresses and paths differ from that file.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, request_header};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, STOP_TIMEOUT};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, python, startup};

use super::files::{deploy_dir, expect_pinned};
use super::rolling_restart::wait_healthy;
use crate::listeners::envoy_load::DECISION_TIMEOUT;

const LIMIT: usize = 10;

/// The users whose requests take turns. So at every moment some have spent a part of their limit.
const USERS_AT_ONCE: usize = 3;

const TIMEOUT: Duration = Duration::from_secs(60);

struct Replica {
    command: Command,
    process: Process,
    /// Its gRPC port stays the same, so that Envoy finds it again.
    grpc: HeldPort,
}

impl Replica {
    fn start(dir: &Path, service: &Value, members: &str) -> anyhow::Result<Self> {
        expect_pinned(service["image"].as_str().context("no image")?)?;
        let variables = service["environment"].as_object().context("no variables")?;
        let name = variables["TOLLGATE_NODE"].as_str().context("no name")?;
        let mut command = binary::command()?;
        for (variable, value) in variables {
            let value = value.as_str().context("no text")?;
            match value.strip_prefix('/') {
                Some(path) => command.env(variable, dir.join(path)),
                None => command.env(variable, value),
            };
        }
        startup::loopback(&mut command);
        let grpc = HeldPort::any()?;
        command.env("GRPC_PORT", grpc.address()?.port().to_string());
        command.env("TOLLGATE_MEMBERS", members);
        command.env(ADMIN_SOCKET_VARIABLE, dir.join(format!("{name}.sock")));
        // A deployment that is migrated still has this variable.
        command.env("REDIS_URL", "redis.invalid:6379");
        command.env("LOG_FORMAT", "json").arg("serve");
        let process = Process::start(name, &mut command)?;
        Ok(Self { command, process, grpc })
    }

    async fn restart(&mut self) -> anyhow::Result<()> {
        self.process.signal(Signal::Terminate)?;
        let exit = self.process.wait_exit(STOP_TIMEOUT).await?;
        ensure!(exit.success(), "{exit}\n{}", self.process.log_tail());
        self.process = Process::start("restarted", &mut self.command)?;
        startup::ready(&mut self.process).await.map(drop)
    }
}

/// Writes what the containers have mounted.
fn mount(dir: &Path) -> anyhow::Result<()> {
    let limits = dir.join("data/ratelimit/config");
    fs::create_dir_all(&limits)?;
    let rule = format!("{{key: user, rate_limit: {{unit: year, requests_per_unit: {LIMIT}}}}}");
    fs::write(limits.join("api.yaml"), format!("domain: api\ndescriptors: [{rule}]"))?;
    fs::create_dir_all(dir.join("run/secrets"))?;
    Ok(fs::write(
        dir.join("run/secrets/cluster.secret"),
        "the secret of three replicas under test",
    )?)
}

/// Takes new users past their limit until `is_over`, and counts them in `users`.
async fn exhaust_users(
    envoy: &Envoy,
    users: &Cell<usize>,
    is_over: &Cell<bool>,
) -> anyhow::Result<()> {
    while !is_over.get() {
        for request in 0..LIMIT + 2 {
            let expected = if request < LIMIT { 200 } else { 429 };
            for user in users.get()..users.get() + USERS_AT_ONCE {
                let status = envoy.get("/", &[("x-user", &user.to_string())]).await?.status;
                ensure!(status == expected, "request {request} of user {user} got {status}");
            }
        }
        users.set(users.get() + USERS_AT_ONCE);
    }
    Ok(())
}

async fn wait_more_users(users: &Cell<usize>) -> anyhow::Result<()> {
    let before = users.get();
    wait::until("more users", TIMEOUT, async || {
        if users.get() > before { Probe::Ready(()) } else { Probe::NotYet(before.to_string()) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_allows_exactly_the_limit() -> anyhow::Result<()> {
    let name = "deploy::ratelimit_replicas::rolling_restart_allows_exactly_the_limit";
    let Some(python) = python::or_skip(name, "yaml") else { return Ok(()) };
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    mount(dir.path())?;
    let file = python::yaml(&python, &deploy_dir().join("compose/ratelimit.yaml"))?.remove(0);
    let services = file["services"].as_object().context("no services")?;
    let mut members =
        file["x-variables"]["TOLLGATE_MEMBERS"].as_str().context("no members")?.to_owned();
    let mut peer_ports = Vec::new();
    for host in services.keys() {
        let port = HeldPort::any()?;
        members = members.replace(&format!("{host}:7600"), &port.address()?.to_string());
        peer_ports.push(port);
    }
    let mut replicas = Vec::new();
    for service in services.values() {
        replicas.push(Replica::start(dir.path(), service, &members)?);
    }
    for replica in &mut replicas {
        startup::ready(&mut replica.process).await?;
    }
    let [a, b, c] = &replicas[..] else { bail!("{} replicas", replicas.len()) };
    let upstream = Upstream::start().await?;
    let bootstrap = Bootstrap::new(a.grpc.address()?, upstream.address(), "api")
        .add_endpoint(b.grpc.address()?)
        .add_endpoint(c.grpc.address()?)
        .failure_mode_deny()
        .with_timeout(DECISION_TIMEOUT)
        .route(Route::new("/").descriptor(&[request_header("x-user", "user")]));
    let envoy = Envoy::start(&binary, &bootstrap).await?;
    wait_healthy(&envoy, 3).await?;

    // This user's limit is spent across all three restarts.
    let patient = [("x-user", "patient")];
    let users = Cell::new(0);
    let is_over = Cell::new(false);
    let restarts = async {
        for replica in &mut replicas {
            envoy.expect("/", &patient, &[200; 3]).await?;
            replica.restart().await?;
            wait_healthy(&envoy, 3).await?;
            wait_more_users(&users).await?;
        }
        is_over.set(true);
        anyhow::Ok(())
    };
    tokio::try_join!(restarts, exhaust_users(&envoy, &users, &is_over))?;
    envoy.expect("/", &patient, &[200, 429, 429, 429]).await?;
    let expected = (users.get() + 1) * LIMIT;
    ensure!(usize::try_from(upstream.received())? == expected, "{} arrived", upstream.received());
    Ok(())
}
