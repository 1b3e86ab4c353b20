//! The other decision services, as child processes on loopback.
//!
//! Each has its default number of threads, keeps its counters in memory, and logs only errors.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::messages;
use crate::cluster::round::service::Protocol;
use crate::cluster::round::stores::{Others, REDIS, free_addresses};
use crate::cluster::round::{self, KEYS};
use crate::load::program::{self, Program};
use crate::load::report::Report;

const RATELIMIT: Program = Program { name: "ratelimit", variable: "TOLLGATE_RATELIMIT" };
const THROTTLECRAB: Program =
    Program { name: "throttlecrab-server", variable: "TOLLGATE_THROTTLECRAB" };
const GUBERNATOR: Program = Program { name: "gubernator", variable: "TOLLGATE_GUBERNATOR" };

/// Starts every peer that this machine has, and notes the missing ones.
pub(super) async fn start(report: &mut Report) -> anyhow::Result<Others> {
    let mut peers = Others::start(report).await?;
    let name = "ratelimit + Redis";
    let found = [RATELIMIT, REDIS].map(|one| program::or_skip(name, one.find(None), report));
    if let [Some(ratelimit), Some(redis)] = found {
        start_ratelimit(&mut peers, name, &ratelimit, &redis).await?;
    }
    let name = "throttlecrab";
    if let Some(program) = program::or_skip(name, THROTTLECRAB.find(None), report) {
        start_throttlecrab(&mut peers, name, &program).await?;
    }
    let name = "Gubernator, 1 node";
    if let Some(program) = program::or_skip(name, GUBERNATOR.find(None), report) {
        start_gubernator(&mut peers, name, &program).await?;
    }
    Ok(peers)
}

async fn start_ratelimit(
    peers: &mut Others,
    name: &str,
    ratelimit: &Path,
    redis: &Path,
) -> anyhow::Result<()> {
    let [store, grpc, http, debug] = free_addresses()?;
    let redis_pid = peers.start_redis(redis, store, &[]).await?;
    let limits = peers.dir.path().join("ratelimit/config");
    fs::create_dir_all(&limits)?;
    fs::write(limits.join("bench.yaml"), messages::ratelimit_limits())?;
    let mut command = peers.command(ratelimit);
    for (prefix, address) in [("GRPC_", grpc), ("", http), ("DEBUG_", debug)] {
        command.env(format!("{prefix}HOST"), address.ip().to_string());
        command.env(format!("{prefix}PORT"), address.port().to_string());
    }
    command.env("RUNTIME_ROOT", peers.dir.path()).env("REDIS_URL", store.to_string()).envs([
        ("RUNTIME_SUBDIRECTORY", "ratelimit"),
        ("RUNTIME_WATCH_ROOT", "false"),
        ("REDIS_SOCKET_TYPE", "tcp"),
        ("USE_STATSD", "false"),
        ("DISABLE_STATS", "true"),
        ("LOG_LEVEL", "error"),
    ]);
    let pids = vec![peers.spawn(name, &mut command, grpc).await?, redis_pid];
    let protocol = round::rls();
    let build =
        format!("{}; Redis {}", program::go_build(ratelimit), program::build(redis, "--version"));
    peers.add(name, build, grpc, pids, protocol);
    Ok(())
}

async fn start_throttlecrab(peers: &mut Others, name: &str, binary: &Path) -> anyhow::Result<()> {
    let [grpc] = free_addresses()?;
    let mut command = peers.command(binary);
    command.args(["--grpc", "--grpc-host", "127.0.0.1", "--log-level", "error"]);
    command.args(["--grpc-port", &grpc.port().to_string()]);
    command.args(["--store-capacity", &(2 * KEYS).to_string()]);
    let pids = vec![peers.spawn(name, &mut command, grpc).await?];
    let protocol = Protocol::Grpc(messages::THROTTLE, Arc::new(messages::throttle_requests()));
    let build = program::build(binary, "--version");
    peers.add(name, build, grpc, pids, protocol);
    Ok(())
}

async fn start_gubernator(peers: &mut Others, name: &str, binary: &Path) -> anyhow::Result<()> {
    let [grpc, http, gossip] = free_addresses()?;
    let mut command = peers.command(binary);
    for (variable, address) in [
        ("GUBER_GRPC_ADDRESS", grpc),
        ("GUBER_ADVERTISE_ADDRESS", grpc),
        ("GUBER_HTTP_ADDRESS", http),
        ("GUBER_MEMBERLIST_ADDRESS", gossip),
        ("GUBER_MEMBERLIST_BIND_ADDRESS", gossip),
        ("GUBER_MEMBERLIST_KNOWN_NODES", gossip),
    ] {
        command.env(variable, address.to_string());
    }
    command.env("GUBER_CACHE_SIZE", (10 * KEYS).to_string());
    command.envs([("GUBER_LOG_LEVEL", "error"), ("OTEL_TRACES_EXPORTER", "none")]);
    // It listens for HTTP last, once it has found itself as a peer.
    let pids = vec![peers.spawn(name, &mut command, http).await?];
    let protocol =
        Protocol::Grpc(messages::GET_RATE_LIMITS, Arc::new(messages::gubernator_requests()));
    let build = program::go_build(binary);
    peers.add(name, build, grpc, pids, protocol);
    Ok(())
}
