//! An agent's poll of its node: a health check that also finds changed records.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::lease::INTERVAL_MAX;
use tollgate_proto::agent::{RECORDS_MAX, ReadRecordsRequest};
use tollgate_registry::Registry;
use tollgate_telemetry::metrics;
use tonic::{Code, Status};

use crate::decide::Decider;

/// A node that answers no sooner is left for the next one. It includes connecting.
const POLL_TIMEOUT: Duration = Duration::from_millis(500);
/// The wait before the next node is tried.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A node that has had no contact with its cluster for this long is left, too.
const NODE_AGE_MAX: Duration = Duration::from_secs(1);
/// Failed polls in a row before that is logged; fewer are a node that goes.
const FAILURES_LOGGED: u32 = 3;

/// Keeps an agent connected and its cached records current. In a node it does nothing.
pub struct RecordFollower {
    decider: Arc<Decider>,
    registry: Arc<Registry>,
    failures: u32,
}

impl RecordFollower {
    /// A follower that has not polled yet.
    pub const fn new(decider: Arc<Decider>, registry: Arc<Registry>) -> Self {
        Self { decider, registry, failures: 0 }
    }

    /// Polls once. After a failure, later calls go to the next node.
    pub async fn poll(&mut self) {
        let Some(nodes) = self.decider.nodes() else { return };
        let result = self.refresh().await;
        metrics::set_agent_connected(result.is_ok());
        let Err(status) = result else {
            if std::mem::take(&mut self.failures) >= FAILURES_LOGGED {
                nodes.set_problem(None);
                // Event: The agent reaches a node again.
                tracing::info!(event = "agent_connected");
            }
            return;
        };
        nodes.reconnect();
        self.failures = self.failures.saturating_add(1);
        if self.failures == FAILURES_LOGGED {
            let advice = match status.code() {
                Code::Unauthenticated | Code::PermissionDenied => {
                    "set agent.token to a token with the permission `agent`"
                }
                Code::Unimplemented => "the nodes run a version without agents",
                _ => "leases end with their terms, then limits answer by on_unavailable",
            };
            nodes.set_problem(Some(format!("no node serves it ({}): {advice}", status.message())));
            // Event: No node serves the agent. Once its leases expire, limits follow their
            // `on_unavailable`.
            // Action: Check `agent.nodes`, and that `agent.token` has the permission `agent`.
            tracing::warn!(event = "agent_disconnected", error = status.message(), "{advice}");
        }
    }

    /// Polls for as long as it is awaited.
    pub async fn run(mut self) {
        if self.decider.nodes().is_none() {
            return std::future::pending().await;
        }
        loop {
            let is_moving = (1..=FAILURES_LOGGED).contains(&self.failures);
            tokio::time::sleep(if is_moving { RETRY_DELAY } else { INTERVAL_MAX }).await;
            self.poll().await;
        }
    }

    async fn refresh(&self) -> Result<(), Status> {
        let Some((nodes, cache)) = self.decider.nodes().zip(self.registry.record_cache()) else {
            return Ok(());
        };
        let (sent_at, probe) = (self.decider.clock().monotonic(), ReadRecordsRequest::default());
        let status = nodes.read_records(&probe, POLL_TIMEOUT).await?;
        let age = Duration::from_nanos(status.age);
        if age > NODE_AGE_MAX {
            return Err(Status::unavailable("the node has no contact with its cluster"));
        }
        cache.store(&probe, &status);
        for records in cache.unconfirmed(status.revision).chunks(RECORDS_MAX) {
            let request = ReadRecordsRequest { records: records.to_vec() };
            cache.store(&request, &nodes.read_records(&request, POLL_TIMEOUT).await?);
        }
        self.registry.set_synced(sent_at, age);
        Ok(())
    }
}
