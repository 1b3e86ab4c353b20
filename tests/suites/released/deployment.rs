//! A cluster's standalone edge and agent, of either version, and the edge's clients.
//!
//! A binary of `None` is the build under test.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, startup};

use crate::edge::standalone::StandaloneEdge;

/// Far longer than a process takes to stop, or some requests take on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Clients of the edge, each with one request in flight.
const CLIENTS: usize = 2;

/// Between a client's requests, which each take a port for a minute.
const PAUSE: Duration = Duration::from_millis(10);

/// Most requests of a client, far more than a test needs.
const REQUESTS_MAX: usize = 50_000;

/// A standalone edge that calls every member.
pub(super) struct Edge {
    running: StandaloneEdge,
    dir: TempDir,
}

impl Edge {
    /// Starts an edge with these sections, of which `upstreams` is the last.
    pub(super) async fn start(
        binary: Option<&Path>,
        cluster: &Cluster,
        sections: &str,
    ) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let config = format!(
            "node: {{shutdown_delay: 0s, workers: 1}}
listeners:
  admin: {{address: '127.0.0.1:0'}}
  edge: {{address: '127.0.0.1:0', decision_service: nodes}}
telemetry: {{log_format: json}}
{sections}  nodes: {{endpoints: {:?}, protocol: http2, timeout: 10s}}
",
            grpc_addresses(cluster)
        );
        fs::write(dir.path().join("tollgate.yaml"), config)?;
        let running = StandaloneEdge::start_with(command(binary, "edge", &dir)?).await?;
        Ok(Self { running, dir })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.running.address
    }

    /// Replaces the process by a hot restart.
    pub(super) async fn replace(&mut self, binary: Option<&Path>) -> anyhow::Result<()> {
        let mut command = command(binary, "edge", &self.dir)?;
        command.arg("--take-over");
        let next = StandaloneEdge::start_with(command).await?;
        ensure!(next.address == self.address(), "the new edge has moved to {}", next.address);
        expect_clean_exit(&mut self.running.process).await?;
        self.running = next;
        Ok(())
    }
}

/// An agent that calls every member.
pub(super) struct Agent {
    /// Its gRPC listener, as the client crate takes it.
    pub(super) endpoint: String,
    process: Process,
    _dir: TempDir,
}

impl Agent {
    pub(super) async fn start(
        binary: Option<&Path>,
        cluster: &Cluster,
        sections: &str,
    ) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let config = format!(
            "node: {{shutdown_delay: 0s, workers: 1}}
agent: {{nodes: {:?}, address: '127.0.0.1:0', admin: {{address: '127.0.0.1:0'}}}}
telemetry: {{log_format: json}}
{sections}",
            grpc_addresses(cluster)
        );
        fs::write(dir.path().join("tollgate.yaml"), config)?;
        let process = Process::start("agent", &mut command(binary, "agent", &dir)?)?;
        startup::wait_events(&process, "ready", 1).await?;
        let events = startup::events(&process, "listening");
        let event = events.iter().find(|event| event["listener"] == "decide");
        let address =
            event.context("no gRPC listener")?["address"].as_str().context("no address")?;
        Ok(Self { endpoint: format!("http://{address}"), process, _dir: dir })
    }

    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        self.process.signal(Signal::Terminate)?;
        expect_clean_exit(&mut self.process).await
    }
}

/// Clients that send requests to an edge, and never retry. Dropped, they end.
pub(super) struct EdgeLoad {
    clients: JoinSet<anyhow::Result<()>>,
    sent: Arc<AtomicUsize>,
    is_stopped: Arc<AtomicBool>,
}

impl EdgeLoad {
    pub(super) fn start(edge: SocketAddr, api_key: &str) -> Self {
        let mut load =
            Self { clients: JoinSet::new(), sent: Arc::default(), is_stopped: Arc::default() };
        for _ in 0..CLIENTS {
            let api_key = api_key.to_owned();
            let sent = Arc::clone(&load.sent);
            let is_stopped = Arc::clone(&load.is_stopped);
            load.clients.spawn(async move {
                let mut pause = tokio::time::interval(PAUSE);
                pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
                for _ in 0..REQUESTS_MAX {
                    pause.tick().await;
                    if is_stopped.load(Ordering::Relaxed) {
                        break;
                    }
                    sent.fetch_add(1, Ordering::Relaxed);
                    let response = http::get(edge, "/", &[("x-api-key", &api_key)]).await?;
                    ensure!(response.status == 200, "a request has failed: {response:?}");
                }
                Ok(())
            });
        }
        load
    }

    /// Waits for this many more requests, and fails if an earlier one has failed.
    pub(super) async fn wait_requests(&mut self, count: usize) -> anyhow::Result<()> {
        let expected = self.sent.load(Ordering::Relaxed) + count;
        wait::until("requests", TIMEOUT, async || {
            if let Some(ended) = self.clients.try_join_next() {
                return Probe::Never(format!("a client has ended: {ended:?}"));
            }
            let sent = self.sent.load(Ordering::Relaxed);
            if sent >= expected { Probe::Ready(()) } else { Probe::NotYet(format!("{sent} sent")) }
        })
        .await
    }

    /// Returns how many requests were sent, if all have succeeded.
    pub(super) async fn stop(mut self) -> anyhow::Result<usize> {
        self.is_stopped.store(true, Ordering::Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        Ok(self.sent.load(Ordering::Relaxed))
    }
}

fn grpc_addresses(cluster: &Cluster) -> Vec<String> {
    cluster.nodes().iter().map(|node| node.addresses().decide.to_string()).collect()
}

fn command(binary: Option<&Path>, role: &str, dir: &TempDir) -> anyhow::Result<Command> {
    let mut command = binary::command_for(binary)?;
    command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
    command.args([role, "--config"]).arg(dir.path().join("tollgate.yaml"));
    Ok(command)
}

async fn expect_clean_exit(process: &mut Process) -> anyhow::Result<()> {
    let exit = process.wait_exit(TIMEOUT).await?;
    ensure!(exit.success(), "{exit}\n{}", process.log_tail());
    Ok(())
}
