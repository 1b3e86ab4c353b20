//! Waits for a Tollgate process to be ready and finds its addresses.
//!
//! Everything is read from the JSON log: the addresses were the system's choice.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;

use crate::process::Process;
use crate::wait::{self, Probe};

/// The longest wait from the start of a process to its `ready`.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The longest wait from the answer to a call until its events are in the log.
const EVENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Where a node listens.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// gRPC.
    pub decide: SocketAddr,
    /// HTTP for callers.
    pub http: SocketAddr,
    /// HTTP for operators.
    pub admin: SocketAddr,
}

/// Waits until the process says that it is ready, and where it listens.
///
/// # Errors
/// When it ends before, or is not ready in time.
pub async fn ready(process: &mut Process) -> anyhow::Result<Addresses> {
    ready_on(process, None).await
}

/// Waits until the node is ready. A decide listener on a Unix socket keeps the requested address.
pub(crate) async fn ready_on(
    process: &mut Process,
    requested: Option<Addresses>,
) -> anyhow::Result<Addresses> {
    let ready = wait::until("a ready tollgate", START_TIMEOUT, async || {
        if let Ok(Some(exit)) = process.exited() {
            return Probe::Never(format!("tollgate ended with {exit}"));
        }
        let events = all_events(process);
        if !events.iter().any(|event| event["event"] == "ready") {
            return Probe::NotYet(format!("{} events, none of them `ready`", events.len()));
        }
        match parse_addresses(&events, requested) {
            Some(addresses) => Probe::Ready(addresses),
            None => Probe::Never("`ready` without the address of every listener".into()),
        }
    });
    let ready = ready.await;
    ready.with_context(|| process.log_tail())
}

/// The JSON lines of its log, oldest first; other lines are left out.
#[must_use]
pub fn all_events(process: &Process) -> Vec<Value> {
    let lines = process.stderr().all();
    lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// The log lines with this event.
#[must_use]
pub fn events(process: &Process, event: &str) -> Vec<Value> {
    let mut events = all_events(process);
    events.retain(|line| line["event"] == event);
    events
}

/// The log lines with this event, once there are at least `count`: they arrive after the answer to
/// the call that caused them.
///
/// # Errors
/// When there are fewer in time, with the end of the log.
pub async fn wait_events(
    process: &Process,
    event: &str,
    count: usize,
) -> anyhow::Result<Vec<Value>> {
    wait::until(event, EVENT_TIMEOUT, async || {
        let events = events(process, event);
        if events.len() >= count { Probe::Ready(events) } else { Probe::NotYet(process.log_tail()) }
    })
    .await
}

/// Has a node that starts by its environment listen for this machine only, on ports of the system's
/// choice.
pub fn loopback(command: &mut Command) {
    for (host, port) in [("HOST", "PORT"), ("GRPC_HOST", "GRPC_PORT"), ("DEBUG_HOST", "DEBUG_PORT")]
    {
        command.env(host, "127.0.0.1").env(port, "0");
    }
}

fn parse_addresses(events: &[Value], requested: Option<Addresses>) -> Option<Addresses> {
    let logged = |listener: &str| {
        let mut listening = events.iter().filter(|event| event["event"] == "listening");
        let event = listening.find(|event| event["listener"] == listener)?;
        event["address"].as_str()
    };
    let address = |listener: &str| {
        let address: SocketAddr = logged(listener)?.parse().ok()?;
        // A wildcard is listened on, not called.
        let is_wildcard = address.ip().is_unspecified();
        let ip = if is_wildcard { Ipv4Addr::LOCALHOST.into() } else { address.ip() };
        Some(SocketAddr::new(ip, address.port()))
    };
    let is_socket = logged("decide").is_some_and(|logged| logged.starts_with('/'));
    let decide =
        if is_socket { requested.map(|requested| requested.decide) } else { address("decide") };
    Some(Addresses { decide: decide?, http: address("http")?, admin: address("admin")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learns_every_address_from_the_log() {
        let listening = |listener: &str, address: &str| serde_json::json!({"event": "listening", "listener": listener, "address": address});
        let mut events = vec![listening("decide", "[::]:1"), listening("http", "127.0.0.1:2")];
        assert!(parse_addresses(&events, None).is_none());
        events.push(listening("admin", "127.0.0.1:3"));
        let Addresses { decide, http, admin } = parse_addresses(&events, None).unwrap();
        let all = [decide, http, admin].map(|address| address.to_string());
        assert_eq!(all, ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]);
    }
}
