//! An agent's poll of its node: it finds changed records, and moves the agent to the best node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use tollgate_core::time::{Monotonic, Wall};
use tollgate_core::time_range::TimeRange;
use tollgate_nodes::{Node, NodeError};
use tollgate_proto::agent::{
    RECORDS_MAX, ReadBlocksResponse, ReadRecordsRequest, ReadRecordsResponse,
};
use tollgate_registry::Registry;
use tollgate_telemetry::metrics;
use tonic::{Code, Status};

use super::block_file::BlockFile;
use super::key_uses::keep_key_uses_saved;
use crate::decide::Decider;
use crate::events::{self, log};
use crate::ledger::NodeClient;

/// How often the agent calls every node, so that each can count all agents.
const CENSUS_INTERVAL: Duration = Duration::from_secs(5);
/// The wait before the next node is tried.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A node that has had no contact with its cluster for this long is left, too. The time grows with
/// that of decisions, because distant members are in contact less often.
const NODE_AGE_MAX: Duration = Duration::from_secs(1);
/// Failed polls in a row before that is logged; fewer are a node that goes.
const FAILURES_LOGGED: u32 = 3;

/// Polls before an agent serves without its blocks.
const FIRST_POLLS_MAX: u32 = 3;

/// Calls for blocks in one poll. Each brings at least one of their 256 partitions.
const BLOCK_CALLS_MAX: usize = 256;

/// Keeps an agent connected and its cached records current. In a node it only saves the uses of
/// API keys.
pub struct RecordFollower {
    decider: Arc<Decider>,
    registry: Arc<Registry>,
    block_file: BlockFile,
    failures: u32,
    /// What the log has advised since the last successful poll.
    logged_advice: Vec<&'static str>,
}

impl RecordFollower {
    /// A follower that has not polled yet. An agent starts with the blocks in `block_file`.
    pub fn new(
        decider: Arc<Decider>,
        registry: Arc<Registry>,
        block_file: Option<PathBuf>,
    ) -> Self {
        let path = block_file.filter(|_| decider.nodes().is_some());
        let block_file = BlockFile::load(path, registry.blocks());
        Self { decider, registry, block_file, failures: 0, logged_advice: Vec::new() }
    }

    /// Polls before the first request. Routes need the blocks, so it tries several nodes for them.
    pub async fn first_poll(&mut self) {
        for _ in 0..FIRST_POLLS_MAX {
            self.poll().await;
            if self.registry.blocks().is_loaded() {
                return;
            }
        }
    }

    /// Polls once. After a failure, later calls go to the next node.
    async fn poll(&mut self) {
        let Some(nodes) = self.decider.nodes() else { return };
        let Some(mut node) = nodes.node() else { return };
        let mut result = self.refresh(nodes, &node).await;
        for _ in 1..nodes.nodes().all().len() {
            if !result.as_ref().is_err_and(NodeError::is_connect_failure) {
                break;
            }
            nodes.leave(&node);
            node = nodes.node().unwrap_or(node);
            result = self.refresh(nodes, &node).await;
        }
        metrics::set_agent_connected(result.is_ok());
        let Err(error) = result else {
            self.registry.set_fenced(false);
            node.health().set_failing(false);
            if std::mem::take(&mut self.failures) >= FAILURES_LOGGED {
                nodes.set_problem(None);
                self.logged_advice.clear();
                log!(events::AGENT_CONNECTED, "the agent reconnected to a node");
            }
            return;
        };
        let status = error.status();
        // The cache has that node's records, until another node replaces them. A node that is too
        // old takes revocations that this agent would never get.
        let is_fenced = status.code() == Code::DataLoss || node.is_too_old();
        if is_fenced {
            self.registry.set_fenced(true);
        }
        nodes.leave(&node);
        self.failures = self.failures.saturating_add(1);
        if self.failures < FAILURES_LOGGED {
            return;
        }
        let advice = match status.code() {
            Code::Unauthenticated | Code::PermissionDenied => {
                "set `agent.token` to a token with the permission `agent`"
            }
            _ if error.is_refusal() => "requests that need a node are denied meanwhile",
            _ if is_fenced => "requests on routes are rejected meanwhile",
            Code::Unimplemented => Node::TOO_OLD,
            _ => "limits follow `on_unavailable` once the agent's leases expire",
        };
        // The cause can change, as when nodes that were down come back and refuse the token.
        let cause = status.message();
        nodes
            .set_problem(Some(format!("the agent cannot connect to any node ({cause}); {advice}")));
        if self.logged_advice.contains(&advice) {
            return;
        }
        self.logged_advice.push(advice);
        log!(
            events::AGENT_DISCONNECTED,
            error = cause,
            "the agent cannot connect to any node; {advice}"
        );
    }

    /// Polls, and passes the uses of API keys on, for as long as it is awaited.
    pub async fn run(self) {
        let (decider, registry) = (Arc::clone(&self.decider), Arc::clone(&self.registry));
        tokio::join!(self.follow(), keep_key_uses_saved(&decider, &registry));
    }

    async fn follow(mut self) {
        let decider = Arc::clone(&self.decider);
        let Some(nodes) = decider.nodes() else { return std::future::pending().await };
        let saves = self.block_file.clone().keep_current();
        let polls = async {
            loop {
                // The interval includes the poll, or distance would age the records twice.
                let interval = sleep(NodeClient::POLL_INTERVAL);
                self.poll().await;
                let is_moving = (1..=FAILURES_LOGGED).contains(&self.failures);
                let pause = if is_moving { sleep(RETRY_DELAY) } else { interval };
                pause.await;
            }
        };
        tokio::join!(
            polls,
            saves,
            follow_best_node(nodes),
            follow_members(nodes),
            follow_census(nodes)
        );
    }

    async fn refresh(&self, nodes: &NodeClient, node: &Node) -> Result<(), NodeError> {
        let Some(cache) = self.registry.record_cache() else { return Ok(()) };
        let (sent_at, probe) =
            (self.decider.clock().monotonic(), ReadRecordsRequest::new(Vec::new()));
        let status = nodes.poll_records(node, &[]).await?;
        nodes.set_deciders(nodes.deciders().max(deciders(&status)));
        if !self.registry.blocks().is_loaded() {
            // Even from a node that has lost its cluster, which enforces the same blocks itself.
            self.follow_blocks(nodes, node, &status).await?;
        }
        let age = checked_age(&status, node)?;
        self.follow_time(nodes, &status, sent_at);
        nodes.compare_routes(
            self.decider.active().authorization.version.id,
            &status.routes_versions,
        );
        cache.store(&probe, &status);
        for records in cache.unconfirmed(status.revision).chunks(RECORDS_MAX) {
            let request = ReadRecordsRequest::new(records.to_vec());
            cache.store(&request, &nodes.poll_records(node, records).await?);
        }
        self.follow_blocks(nodes, node, &status).await?;
        self.registry.set_synced(sent_at, age);
        Ok(())
    }

    async fn follow_blocks(
        &self,
        nodes: &NodeClient,
        node: &Node,
        status: &ReadRecordsResponse,
    ) -> Result<(), NodeError> {
        let blocks = self.registry.blocks();
        for _ in 0..BLOCK_CALLS_MAX {
            let changes = if blocks.digest() == status.blocks_digest {
                ReadBlocksResponse::default()
            } else {
                nodes.poll_blocks(node, &blocks.changes_request()).await?
            };
            blocks.apply_changes(&changes);
            if !changes.has_more {
                break;
            }
        }
        Ok(())
    }

    fn follow_time(&self, nodes: &NodeClient, status: &ReadRecordsResponse, sent_at: Monotonic) {
        let Some(time) = &status.time else { return };
        let clock = self.decider.clock();
        let now = clock.monotonic();
        // The node read its clock at some point of the call.
        let latest = Wall::from_nanos(time.latest).plus(now.since(sent_at));
        let range = TimeRange::from(Wall::from_nanos(time.earliest)).including(latest);
        nodes.time.update(if time.is_single { range.including(clock.wall()) } else { range }, now);
    }
}

/// Keeps a busy agent connected to the nearest members that answer polls, so that decisions can go
/// to their leaders. Never returns.
async fn follow_members(nodes: &NodeClient) {
    loop {
        sleep(NodeClient::POLL_INTERVAL).await;
        let poll = async |node: Node| {
            let status = nodes.poll_records(&node, &[]).await.ok()?;
            checked_age(&status, &node).ok()?;
            (status.member != 0).then_some((status.member, node))
        };
        let candidates =
            if nodes.leaders.take_demand() { nodes.nodes().preferred() } else { Vec::new() };
        let members = join_all(candidates.into_iter().map(poll)).await;
        nodes.leaders.set_members(members.into_iter().flatten().collect());
    }
}

/// Moves to a better node once that has answered a poll, because a node that is cut off from its
/// cluster still passes health checks. Never returns.
async fn follow_best_node(nodes: &NodeClient) {
    loop {
        sleep(NodeClient::POLL_INTERVAL).await;
        let Some(better) = nodes.better_node() else { continue };
        let status = nodes.poll_records(&better, &[]).await;
        match status.and_then(|status| checked_age(&status, &better)) {
            Ok(_) => nodes.switch_to(better),
            Err(_) => better.mark_silent(),
        }
    }
}

/// Has every node count this agent, and learns of agents that have left. Never returns.
async fn follow_census(nodes: &NodeClient) {
    let mut previous = nodes.deciders();
    let mut voters = 0;
    loop {
        let all = nodes.nodes().all();
        let may_be_balanced = all.len() < voters as usize;
        let poll = async |node: &Node| match may_be_balanced {
            true => nodes.poll_anew(node).await,
            false => nodes.poll_records(node, &[]).await.ok(),
        };
        let responses = join_all(all.iter().map(poll)).await;
        if let Some(highest) = responses.into_iter().flatten().max_by_key(deciders) {
            // A node that has restarted needs one interval to count all agents.
            nodes.set_deciders(previous.max(deciders(&highest)));
            previous = deciders(&highest);
            voters = highest.voters;
        }
        sleep(CENSUS_INTERVAL).await;
    }
}

const fn deciders(status: &ReadRecordsResponse) -> u32 {
    status.voters.saturating_add(status.agents)
}

/// The age of a node's records, unless it shows that the node has lost its cluster.
fn checked_age(status: &ReadRecordsResponse, from: &Node) -> Result<Duration, NodeError> {
    let age = Duration::from_nanos(status.age);
    if age > from.health().call_timeout(NODE_AGE_MAX) {
        return Err(Status::unavailable("the node has lost contact with its cluster").into());
    }
    Ok(age)
}
