//! An agent's connection to one node at a time.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use http::HeaderValue;
use parking_lot::Mutex;
use thread_local::ThreadLocal;
use tokio::runtime::Handle;
use tollgate_config::{Agent, BearerToken};
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_core::lease::Grant;
use tollgate_core::limit::Quota;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_core::time_range::SharedTime;
use tollgate_edge::{Node, Service};
use tollgate_proto::agent::agents_client::AgentsClient;
use tollgate_proto::agent::{
    DecideRequest, DecideResponse, DescriptorRenewal, ReadBlocksRequest, ReadBlocksResponse,
    ReadRecordsRequest, ReadRecordsResponse, RenewRequest, RenewResult,
};
use tollgate_proto::edge::holds_client::HoldsClient;
use tollgate_proto::edge::{HoldUpdates, RedeemRequest};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::DecideError;
use super::agent_errors::{cause, is_unprocessed, node_error, transport_error};
use super::leader_hints::LeaderHints;
use crate::call_stream::{CallStreams, StreamCall, channel_to};
use tollgate_core::key::Key;

/// How long a call waits on a fast network: longer than a node waits for its cluster.
const CALL_TIMEOUT: Duration = Duration::from_millis(1_250);

/// The part of a caller's time that is kept for answering it, so that `on_unavailable` applies and
/// not its own failure mode.
const MARGIN_DIVISOR: u32 = 8;

/// Resends of a call that no node has processed: enough to pass a minority of dead members.
const RESENDS_MAX: usize = 8;

/// How long the status reports a caller's deadline that was too short.
const WARNING_PERIOD: Duration = Duration::from_secs(60);

/// Calls the nodes. The poll of the records moves it to the best node.
pub struct NodeClient {
    nodes: Arc<Service>,
    pub(crate) token: Option<HeaderValue>,
    staleness_max: Option<Duration>,
    /// Chooses among equally good nodes.
    seed: u64,
    /// The runtime of the connections, which outlives those of the listeners.
    runtime: Handle,
    clock: Arc<dyn Clock>,
    /// `None` only without any node.
    current: ArcSwapOption<NodeConnection>,
    pub(crate) leaders: LeaderHints<NodeConnection>,
    /// The nodes' time, as of the last poll.
    pub(crate) time: SharedTime,
    problem: Mutex<Option<String>>,
    /// When a caller's deadline was last shorter than the round trip, and that deadline.
    short_deadline: Mutex<Option<(Monotonic, Duration)>>,
}

/// A channel to one node, which connects with its first call.
pub(crate) struct NodeConnection {
    pub(crate) node: Node,
    channel: Channel,
    /// Each core has a further channel for its streams.
    decisions: ThreadLocal<(Channel, CallStreams<DecideRequest>)>,
}

impl NodeClient {
    /// How often the agent polls its node for changed records.
    pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

    /// A client that connects with its first call. A random `seed` spreads agents over the nodes.
    pub fn new(agent: &Agent, seed: u64, runtime: Handle, clock: Arc<dyn Clock>) -> Self {
        let client = Self {
            nodes: Arc::clone(&agent.nodes),
            token: agent.token.iter().flatten().next().map(BearerToken::header),
            staleness_max: agent.staleness_max,
            seed,
            runtime,
            clock,
            current: ArcSwapOption::empty(),
            leaders: LeaderHints::default(),
            time: SharedTime::default(),
            problem: Mutex::default(),
            short_deadline: Mutex::default(),
        };
        client.current.store(client.connect_to_better());
        client
    }

    /// The nodes.
    pub fn service(&self) -> &Arc<Service> {
        &self.nodes
    }

    /// The node that gets the calls.
    pub fn node(&self) -> Option<Node> {
        self.current.load().as_ref().map(|current| current.node.clone())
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
        let Some(health) = current.as_ref().map(|it| it.node.health()) else { return CALL_TIMEOUT };
        let own = health.call_timeout(CALL_TIMEOUT);
        let Some(deadline) = deadline else { return own };
        let now = self.clock.monotonic();
        let left = deadline.since(now);
        let timeout = own.min(left - left / MARGIN_DIVISOR);
        if Some(timeout) < health.round_trip() {
            *self.short_deadline.lock() = Some((now, left));
        }
        timeout
    }

    /// The connection for calls.
    pub(crate) fn connection(&self) -> Result<Arc<NodeConnection>, Status> {
        self.current
            .load_full()
            .ok_or_else(|| Status::unavailable("cannot resolve the address of any node"))
    }

    /// A new connection to the best node, unless that node gets the calls already.
    pub(crate) fn connect_to_better(&self) -> Option<Arc<NodeConnection>> {
        let best = self.nodes.ranked_nodes(self.seed).into_iter().next()?;
        (self.node().as_ref() != Some(&best)).then(|| self.connect(best))
    }

    /// Sends later calls over `connection`. Calls in flight finish where they are.
    pub(crate) fn switch_to(&self, connection: Arc<NodeConnection>) {
        self.current.store(Some(connection));
    }

    /// Replaces a connection that has failed, by one to another node if there is any.
    pub(crate) fn leave(&self, failed: &Arc<NodeConnection>) {
        failed.node.health().set_failing(true);
        let next = self.nodes.ranked_nodes(self.seed).into_iter().find(|it| *it != failed.node);
        let next = self.connect(next.unwrap_or_else(|| failed.node.clone()));
        // Calls that fail together move the agent once.
        self.current.compare_and_swap(&Some(Arc::clone(failed)), Some(next));
    }

    fn connect(&self, node: Node) -> Arc<NodeConnection> {
        let _entered = self.runtime.enter();
        let (channel, decisions) = (channel_to(node.clone()), ThreadLocal::new());
        Arc::new(NodeConnection { node, channel, decisions })
    }

    /// Connections to the nodes that are as good as the current one, if decisions have named leaders
    /// since the last call.
    pub(crate) fn leader_candidates(&self) -> Vec<Arc<NodeConnection>> {
        let Some(mut known) = self.leaders.take_demand() else { return Vec::new() };
        known.splice(..0, self.connection().ok());
        let connect = |node: Node| match known.iter().find(|it| it.node == node) {
            Some(connection) => Arc::clone(connection),
            None => self.connect(node),
        };
        self.nodes.nodes().into_iter().filter(Node::is_preferred).map(connect).collect()
    }

    /// Makes one call with these credentials. It is resent only if it cannot have counted.
    pub(crate) async fn call<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: &M,
        authorization: Option<&HeaderValue>,
        timeout: Duration,
        send: impl Fn(Channel, tonic::Request<M>) -> F,
    ) -> Result<R, Status> {
        within(timeout, self.attempts(message, authorization, send)).await
    }

    async fn attempts<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: &M,
        authorization: Option<&HeaderValue>,
        send: impl Fn(Channel, tonic::Request<M>) -> F,
    ) -> Result<Response<R>, Status> {
        let mut refused = Vec::new();
        let mut resends = 0..RESENDS_MAX;
        loop {
            let connection = self.connection()?;
            let sent = send(connection.channel.clone(), request(message.clone(), authorization));
            let status = match sent.await {
                Err(status) if is_unprocessed(&status) && resends.next().is_some() => status,
                result => return result,
            };
            // A node that only closes a connection may take a new one.
            if cause::<tonic::ConnectError>(&status).is_some() {
                self.leave(&connection);
                refused.push(connection.node.clone());
                if self.node().is_none_or(|next| refused.contains(&next)) {
                    return Err(status);
                }
            }
        }
    }

    /// Awaits a call, and records its time if the node has decided it.
    pub(crate) async fn measure<R>(
        &self,
        call: impl Future<Output = Result<R, Status>>,
        is_decided: fn(&R) -> bool,
    ) -> Result<R, Status> {
        let (connection, started) = (self.connection()?, self.clock.monotonic());
        let response = call.await?;
        if is_decided(&response) {
            connection.node.health().record_call(self.clock.monotonic().since(started));
        }
        Ok(response)
    }

    /// Has a node decide a request whose first counter has this key: its leader, if that is known.
    pub(crate) async fn decide(
        &self,
        message: DecideRequest,
        key: Option<Key>,
        timeout: Duration,
    ) -> Result<DecideResponse, DecideError> {
        let send = async |channel, request| AgentsClient::new(channel).decide(request).await;
        let leader = key.and_then(|key| self.leaders.of(key));
        let response = pin!(async {
            let connection = leader.clone().map_or_else(|| self.connection(), Ok)?;
            let open = || (channel_to(connection.node.clone()), CallStreams::new());
            let (channel, streams) = connection.decisions.get_or(open);
            let _call = streams.enter(|requests| {
                let mut client = AgentsClient::new(channel.clone());
                let request = request(requests, self.token.as_ref());
                async move { client.decide_stream(request).await }
            });
            match streams.call(&message).await {
                Some(result) => result.map(Response::new),
                // Boxed, so that the future of a call over the stream stays small.
                None => Box::pin(self.attempts(&message, self.token.as_ref(), send)).await,
            }
        });
        let response = self.measure(within(timeout, response), |it| it.error.is_empty()).await;
        let result = match response {
            Ok(response) if response.error.is_empty() => Ok(response),
            Ok(response) => Err(node_error(&response)),
            Err(status) => Err(transport_error(&status)),
        };
        match (&result, key, &leader) {
            (Ok(response), Some(key), _) => self.leaders.learn(key, response.leader),
            (Err(error), _, Some(_)) if error.is_unavailable() => {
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
        let send = async |channel, request| AgentsClient::new(channel).renew(request).await;
        let response = self.call(&message, self.token.as_ref(), timeout, send).await;
        let read = |RenewResult { grant, quota }| {
            Some((grant?.into(), quota.and_then(|quota| Quota::try_from(quota).ok())))
        };
        response.map_or_else(|_| Vec::new(), |it| it.results.into_iter().map(read).collect())
    }

    /// Sends updates of holds; `None` if no node answered.
    pub(crate) async fn update_holds(
        &self,
        updates: &[HoldUpdate],
        timeout: Duration,
    ) -> Option<Vec<UpdateResult>> {
        let send = async |channel, request| HoldsClient::new(channel).update(request).await;
        let message = HoldUpdates::from(updates);
        self.call(&message, self.token.as_ref(), timeout, send).await.ok()?.try_into().ok()
    }

    /// Has a node redeem a receipt, and returns whether it did.
    pub(crate) async fn redeem(&self, receipt: &str, timeout: Duration) -> bool {
        let send = async |channel, request| HoldsClient::new(channel).redeem(request).await;
        let message = RedeemRequest { receipt: receipt.to_owned() };
        self.call(&message, self.token.as_ref(), timeout, send).await.is_ok_and(|it| it.refunded)
    }

    /// Reads records.
    pub(crate) async fn read_records(
        &self,
        message: &ReadRecordsRequest,
        timeout: Duration,
    ) -> Result<ReadRecordsResponse, Status> {
        let send = async |channel, request| AgentsClient::new(channel).read_records(request).await;
        self.call(message, self.token.as_ref(), timeout, send).await
    }

    /// Reads the blocks that differ from the agent's. An older node reports no change.
    pub(crate) async fn read_blocks(
        &self,
        message: &ReadBlocksRequest,
        timeout: Duration,
    ) -> Result<ReadBlocksResponse, Status> {
        let send =
            async |channel, request| match AgentsClient::new(channel).read_blocks(request).await {
                Err(status) if status.code() == Code::Unimplemented => {
                    Ok(tonic::Response::new(Default::default()))
                }
                result => result,
            };
        self.call(message, self.token.as_ref(), timeout, send).await
    }

    /// Reads the state of the records over a connection that is not in use yet.
    pub(crate) async fn read_status(
        &self,
        connection: &NodeConnection,
        timeout: Duration,
    ) -> Result<ReadRecordsResponse, Status> {
        let request = request(ReadRecordsRequest::new(Vec::new()), self.token.as_ref());
        within(timeout, AgentsClient::new(connection.channel.clone()).read_records(request)).await
    }
}

impl StreamCall for DecideRequest {
    type Response = DecideResponse;

    const IN_FLIGHT_MAX: usize = 1_024;

    // The least `max_message_size`, less the number.
    const BYTES_MAX: usize = 1_024 - 16;

    fn with_id(self, id: u64) -> Self {
        Self { id, ..self }
    }

    fn id_of(response: &DecideResponse) -> u64 {
        response.id
    }
}

fn request<M>(message: M, authorization: Option<&HeaderValue>) -> tonic::Request<M> {
    let mut request = tonic::Request::new(message);
    if let Some(value) = authorization {
        request.metadata_mut().as_mut().insert(http::header::AUTHORIZATION, value.clone());
    }
    request
}

async fn within<R>(
    timeout: Duration,
    call: impl Future<Output = Result<Response<R>, Status>>,
) -> Result<R, Status> {
    match tokio::time::timeout(timeout, call).await {
        Ok(response) => response.map(Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("the request to the node timed out")),
    }
}
