//! An agent's calls to its nodes. It prefers the node that answers its polls, or a counter's leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use parking_lot::Mutex;
use tokio_util::task::TaskTracker;
use tollgate_config::{Agent, BearerToken};
use tollgate_core::command::{DecisionTag, HoldUpdate, UpdateResult};
use tollgate_core::key::Key;
use tollgate_core::lease::Grant;
use tollgate_core::limit::Quota;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_core::time_range::SharedTime;
use tollgate_edge::{ExplicitTimeouts, Service};
use tollgate_nodes::{CallRules, Node, NodeError, Nodes, Repeat, Settings};
use tollgate_proto::agent::agents_client::AgentsClient;
use tollgate_proto::agent::{
    DecideRequest, DecideResponse, DescriptorRenewal, KnownRecord, ReadBlocksRequest,
    ReadBlocksResponse, ReadRecordsRequest, ReadRecordsResponse, RenewRequest, RenewResponse,
    RenewResult, ReportKeyUsesRequest, ReportKeyUsesResponse,
};
use tollgate_proto::edge::{RecheckRequest, RecheckResponse, RedeemRequest, RedeemResponse};
use tonic::Status;

use super::DecideError;
use super::agent_decision::DecisionSender;
use super::leader_hints::LeaderHints;

const RECHECK: &str = "/tollgate.edge.v1.Checks/Recheck";
const RENEW: &str = "/tollgate.agent.v1.Agents/Renew";
const READ_RECORDS: &str = "/tollgate.agent.v1.Agents/ReadRecords";
const READ_BLOCKS: &str = "/tollgate.agent.v1.Agents/ReadBlocks";
const REPORT_KEY_USES: &str = "/tollgate.agent.v1.Agents/ReportKeyUses";

/// On a fast network, a node that answers a poll no sooner is left for the next one.
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// The part of a caller's time that is kept for answering it, so that `on_unavailable` applies and
/// not its own failure mode.
const MARGIN_DIVISOR: u32 = 8;

/// How long the status reports a caller's deadline that was too short.
const WARNING_PERIOD: Duration = Duration::from_secs(60);

/// Calls the nodes. The poll of the records moves it to the best node.
pub struct NodeClient {
    service: Arc<Service>,
    sender: Arc<DecisionSender>,
    pub(crate) token: Option<HeaderValue>,
    staleness_max: Option<Duration>,
    /// Chooses among equally good nodes, and identifies the agent to them.
    seed: u64,
    /// The members and agents that the nodes have reported.
    deciders: AtomicU32,
    clock: Arc<dyn Clock>,
    /// `None` only without any node.
    current: ArcSwapOption<Node>,
    pub(crate) leaders: LeaderHints<Node>,
    /// The nodes' time, as of the last poll.
    pub(crate) time: SharedTime,
    /// The ID of the agent's routes, once a node has said that it has replaced them.
    replaced_routes: AtomicU64,
    problem: Mutex<Option<String>>,
    /// When a caller's deadline was last shorter than the round trip, and that deadline.
    short_deadline: Mutex<Option<(Monotonic, Duration)>>,
}

impl NodeClient {
    /// How often the agent polls its node for changed records.
    pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

    /// A client that connects with its first call. A random `seed` spreads agents over the nodes.
    pub fn new(agent: &Agent, seed: u64, clock: Arc<dyn Clock>) -> Self {
        let settings =
            Settings { service: Arc::clone(&agent.nodes), explicit: ExplicitTimeouts::default() };
        let nodes = Arc::new(Nodes::new(move || Some(settings.clone()), Arc::clone(&clock)));
        let token = agent.token.iter().flatten().next().map(BearerToken::header);
        let credentials = token.iter().map(|token| (AUTHORIZATION, token.clone())).collect();
        let client = Self {
            service: Arc::clone(&agent.nodes),
            sender: Arc::new(DecisionSender { nodes, credentials, tasks: TaskTracker::new() }),
            token,
            staleness_max: agent.staleness_max,
            seed,
            deciders: AtomicU32::new(0),
            clock,
            current: ArcSwapOption::empty(),
            leaders: LeaderHints::default(),
            time: SharedTime::default(),
            replaced_routes: AtomicU64::new(0),
            problem: Mutex::default(),
            short_deadline: Mutex::default(),
        };
        client.current.store(client.better_node().map(Arc::new));
        client
    }

    /// The nodes' upstream.
    pub fn service(&self) -> &Arc<Service> {
        &self.service
    }

    pub(crate) fn nodes(&self) -> &Arc<Nodes> {
        &self.sender.nodes
    }

    /// The node that gets the calls.
    pub fn node(&self) -> Option<Node> {
        self.current.load().as_deref().cloned()
    }

    /// Why no node answers, and which times are too short for the distance, with the remedies.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = Vec::from_iter(self.problem.lock().clone());
        let Some(round_trip) = self.node().and_then(|node| node.health().round_trip()) else {
            return problems;
        };
        // The records are as old as the start of one poll until the next poll ends.
        let needed = Self::POLL_INTERVAL.max(round_trip) + round_trip;
        if let Some(max) = self.staleness_max.filter(|max| *max <= needed) {
            problems.push(format!(
                "`agent.max_staleness` is {max:?}, but the round trip to the node takes \
                 {round_trip:.1?}; raise the setting above {needed:.1?}, or requests with API \
                 keys will get 503"
            ));
        }
        if let Some((at, left)) = *self.short_deadline.lock()
            && self.clock.monotonic().since(at) < WARNING_PERIOD
        {
            problems.push(format!(
                "a caller's timeout was {left:.1?}, but the round trip to the node takes \
                 {round_trip:.1?}; raise that timeout, or checks that need the node will follow \
                 `on_unavailable`"
            ));
        }
        problems
    }

    pub(crate) fn set_problem(&self, problem: Option<String>) {
        *self.problem.lock() = problem;
    }

    /// How long a call may wait for a node.
    pub(crate) fn timeout(&self, deadline: Option<Monotonic>) -> Duration {
        let current = self.current.load();
        let Some(node) = &*current else { return Duration::ZERO };
        let own = node.attempt_timeout();
        let Some(deadline) = deadline else { return own };
        let now = self.clock.monotonic();
        let left = deadline.since(now);
        let timeout = own.min(left - left / MARGIN_DIVISOR);
        if Some(timeout) < node.health().round_trip() {
            *self.short_deadline.lock() = Some((now, left));
        }
        timeout
    }

    /// The processes that share a limit during an outage; 0 until a node has reported them.
    pub(crate) fn deciders(&self) -> u32 {
        self.deciders.load(Ordering::Relaxed)
    }

    pub(crate) fn set_deciders(&self, count: u32) {
        self.deciders.store(count, Ordering::Relaxed);
    }

    /// Whether the nodes have had the routes with this ID, and now have others.
    pub(crate) fn has_replaced(&self, routes: u64) -> bool {
        routes != 0 && self.replaced_routes.load(Ordering::Relaxed) == routes
    }

    /// Compares the agent's routes with a node's versions, of which the first is its newest. Nodes
    /// forget old versions, so one that is no longer listed stays replaced.
    pub(crate) fn compare_routes(&self, own: u64, of_node: &[u64]) {
        match of_node.iter().position(|id| *id == own) {
            Some(0) => self.replaced_routes.store(0, Ordering::Relaxed),
            Some(_) => self.replaced_routes.store(own, Ordering::Relaxed),
            None => {}
        }
    }

    /// Has a node judge allowed requests by its own routes.
    pub(crate) async fn recheck(
        &self,
        message: &RecheckRequest,
        timeout: Duration,
    ) -> Result<RecheckResponse, NodeError> {
        let rules = CallRules { repeat: Repeat::Always, ..self.rules(timeout) };
        self.nodes().unary(rules, RECHECK, &self.sender.credentials, message).await
    }

    /// The best node, unless it gets the calls already.
    pub(crate) fn better_node(&self) -> Option<Node> {
        let best = self.nodes().ranked(self.seed).into_iter().next()?;
        (self.node().as_ref() != Some(&best)).then_some(best)
    }

    /// Sends later calls to `node`. Calls in flight finish where they are.
    pub(crate) fn switch_to(&self, node: Node) {
        self.current.store(Some(Arc::new(node)));
    }

    /// Leaves a node that has failed a poll, if there is another.
    pub(crate) fn leave(&self, failed: &Node) {
        failed.mark_silent();
        if self.node().as_ref() == Some(failed)
            && let Some(next) = self.nodes().ranked(self.seed).into_iter().find(|it| it != failed)
        {
            self.switch_to(next);
        }
    }

    /// The rules of a call that begins at the current node, and is never executed twice.
    pub(crate) fn rules(&self, timeout: Duration) -> CallRules {
        CallRules { first: self.node(), timeout: Some(timeout), ..CallRules::default() }
    }

    /// Has a node decide a request whose first counter has this key: its leader, if that is known.
    pub(crate) async fn decide(
        &self,
        message: DecideRequest,
        callers_tag: Option<DecisionTag>,
        key: Option<Key>,
        timeout: Duration,
    ) -> Result<DecideResponse, DecideError> {
        let first = key.and_then(|key| self.leaders.of(key)).or_else(|| self.node());
        let rules = CallRules {
            first,
            timeout: Some(timeout),
            repeat: Repeat::Always,
            is_decision: true,
            wait: Duration::ZERO,
        };
        let result = self.sender.decide(rules, message, callers_tag).await;
        match (&result, key) {
            (Ok(response), Some(key)) => self.leaders.learn(key, response.leader),
            (Err(error), Some(key)) if error.is_unavailable() && self.leaders.of(key).is_some() => {
                self.leaders.set_members(Vec::new());
            }
            _ => {}
        }
        result
    }

    /// Renews leases; empty if no node answered.
    pub(crate) async fn renew(
        &self,
        holder: &str,
        leases: Vec<DescriptorRenewal>,
        timeout: Duration,
    ) -> Vec<Option<(Grant, Option<Quota>)>> {
        let message = RenewRequest { holder: holder.to_owned(), leases };
        let call =
            self.nodes().unary(self.rules(timeout), RENEW, &self.sender.credentials, &message);
        let response: RenewResponse = call.await.unwrap_or_default();
        let read = |RenewResult { grant, quota }| {
            Some((grant?.into(), quota.and_then(|quota| Quota::try_from(quota).ok())))
        };
        response.results.into_iter().map(read).collect()
    }

    /// Sends updates of holds; `None` if no node answered.
    pub(crate) async fn update_holds(
        &self,
        updates: &[HoldUpdate],
        timeout: Duration,
    ) -> Option<Vec<UpdateResult>> {
        self.nodes().update_holds(self.rules(timeout), &self.sender.credentials, updates).await
    }

    /// Has a node redeem a receipt, and returns whether it did.
    pub(crate) async fn redeem(
        &self,
        request: &RedeemRequest,
        timeout: Duration,
    ) -> RedeemResponse {
        self.nodes().redeem(self.rules(timeout), &self.sender.credentials, request).await
    }

    /// Reads the records that a request waits for.
    pub(crate) async fn read_records(
        &self,
        message: &ReadRecordsRequest,
        timeout: Duration,
    ) -> Result<ReadRecordsResponse, NodeError> {
        let rules = CallRules { repeat: Repeat::Always, ..self.rules(timeout) };
        let message = self.records_request(&message.records);
        self.nodes().unary(rules, READ_RECORDS, &self.sender.credentials, &message).await
    }

    /// Reads these records, and the state of all, at one node. A node that would count a repeated
    /// call twice is refused.
    pub(crate) async fn poll_records(
        &self,
        node: &Node,
        records: &[KnownRecord],
    ) -> Result<ReadRecordsResponse, NodeError> {
        let message = self.records_request(records);
        let credentials = &self.sender.credentials;
        let response: ReadRecordsResponse =
            node.call(READ_RECORDS, credentials, &message, poll_timeout(node)).await?;
        let is_too_old = !response.refunds_once();
        node.set_too_old(is_too_old);
        if is_too_old {
            return Err(Status::failed_precondition(Node::TOO_OLD).into());
        }
        Ok(response)
    }

    /// Reads that state over a new connection, which a load balancer may give to another node.
    pub(crate) async fn poll_anew(&self, node: &Node) -> Option<ReadRecordsResponse> {
        let mut request = tonic::Request::new(self.records_request(&[]));
        request.metadata_mut().as_mut().clone_from(&self.sender.credentials);
        let mut client = AgentsClient::new(node.dedicated_channel());
        let response = tokio::time::timeout(poll_timeout(node), client.read_records(request)).await;
        Some(response.ok()?.ok()?.into_inner())
    }

    /// Reads the blocks that differ from the agent's.
    pub(crate) async fn poll_blocks(
        &self,
        node: &Node,
        message: &ReadBlocksRequest,
    ) -> Result<ReadBlocksResponse, NodeError> {
        node.call(READ_BLOCKS, &self.sender.credentials, message, poll_timeout(node)).await
    }

    /// Tells the current node which API keys were used.
    pub(crate) async fn report_key_uses(
        &self,
        message: &ReportKeyUsesRequest,
    ) -> Result<ReportKeyUsesResponse, NodeError> {
        let node = self.node().ok_or_else(|| Status::unavailable("there is no node"))?;
        node.call(REPORT_KEY_USES, &self.sender.credentials, message, poll_timeout(&node)).await
    }

    fn records_request(&self, records: &[KnownRecord]) -> ReadRecordsRequest {
        ReadRecordsRequest { agent: self.seed, ..ReadRecordsRequest::new(records.to_vec()) }
    }
}

fn poll_timeout(node: &Node) -> Duration {
    node.health().call_timeout(POLL_TIMEOUT)
}
