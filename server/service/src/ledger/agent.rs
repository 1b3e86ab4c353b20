//! An agent's connection to one node at a time.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures_util::TryFutureExt as _;
use http::{HeaderValue, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tollgate_admin_api::role::Permission;
use tollgate_config::{Agent, BearerToken};
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_core::lease::Grant;
use tollgate_core::limit::Quota;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_edge::{Node, Service};
use tollgate_proto::agent::agents_client::AgentsClient;
use tollgate_proto::agent::{
    DecideRequest, DecideResponse, DescriptorRenewal, ReadBlocksRequest, ReadBlocksResponse,
    ReadRecordsRequest, ReadRecordsResponse, RenewRequest, RenewResult,
};
use tollgate_proto::edge::HoldUpdates;
use tollgate_proto::edge::holds_client::HoldsClient;
use tollgate_registry::access::{AccessError, AuthnError, ForbiddenError};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::DecideError;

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
    token: Option<HeaderValue>,
    staleness_max: Option<Duration>,
    /// Chooses among equally good nodes.
    seed: u64,
    /// The runtime of the connections, which outlives those of the listeners.
    runtime: Handle,
    clock: Arc<dyn Clock>,
    /// `None` only without any node.
    current: ArcSwapOption<NodeConnection>,
    problem: Mutex<Option<String>>,
    /// When a caller's deadline was last shorter than the round trip, and that deadline.
    short_deadline: Mutex<Option<(Monotonic, Duration)>>,
}

/// A channel to one node, which connects with its first call.
pub(crate) struct NodeConnection {
    pub(crate) node: Node,
    channel: Channel,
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
        let (target, _entered) = (node.clone(), self.runtime.enter());
        let dial = tower::service_fn(move |_: Uri| target.clone().dial().map_ok(TokioIo::new));
        // The name means nothing: `dial` knows where to go.
        let channel = Endpoint::from_static("http://nodes").connect_with_connector_lazy(dial);
        Arc::new(NodeConnection { node, channel })
    }

    /// Makes one call with these credentials. It is resent only if it cannot have counted.
    pub(crate) async fn call<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: &M,
        authorization: Option<&HeaderValue>,
        timeout: Duration,
        send: impl Fn(Channel, tonic::Request<M>) -> F,
    ) -> Result<R, Status> {
        let attempts = async move {
            let mut refused = Vec::new();
            let mut resends = 0..RESENDS_MAX;
            loop {
                let connection = self.connection()?;
                let sent = send(connection.channel.clone(), request(message, authorization));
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
        };
        within(timeout, attempts).await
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

    /// Has a node decide a request.
    pub(crate) async fn decide(
        &self,
        message: DecideRequest,
        timeout: Duration,
    ) -> Result<DecideResponse, DecideError> {
        let send = async |channel, request| AgentsClient::new(channel).decide(request).await;
        let response = self.call(&message, self.token.as_ref(), timeout, send);
        let response = self.measure(response, |it| it.error.is_empty()).await;
        let response = response.map_err(|status| transport_error(&status))?;
        if response.error.is_empty() { Ok(response) } else { Err(node_error(&response)) }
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
        self.call(&HoldUpdates::from(updates), None, timeout, send).await.ok()?.try_into().ok()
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
        let request = request(&ReadRecordsRequest::new(Vec::new()), self.token.as_ref());
        within(timeout, AgentsClient::new(connection.channel.clone()).read_records(request)).await
    }
}

fn request<M: Clone>(message: &M, authorization: Option<&HeaderValue>) -> tonic::Request<M> {
    let mut request = tonic::Request::new(message.clone());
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

fn cause<E: std::error::Error + 'static>(status: &Status) -> Option<&E> {
    let mut causes = std::iter::successors(std::error::Error::source(status), |it| it.source());
    causes.find_map(|cause| cause.downcast_ref())
}

/// Whether a call never left, or HTTP/2 reports it as unprocessed (RFC 9113 §8.7).
fn is_unprocessed(status: &Status) -> bool {
    // GOAWAY is the error only of the streams above its last one.
    let is_refused = |error: &h2::Error| {
        error.is_remote()
            && (error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM))
    };
    cause::<tonic::ConnectError>(status).is_some()
        || cause(status).is_some_and(hyper::Error::is_canceled)
        || cause(status).is_some_and(is_refused)
}

/// Why a call got no response from a node's decider.
pub(crate) fn transport_error(status: &Status) -> DecideError {
    match status.code() {
        _ if is_unprocessed(status) => DecideError::NoNode,
        Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented => DecideError::NoNode,
        // Never `on_unavailable`: a caller could bring it about.
        Code::InvalidArgument | Code::OutOfRange => DecideError::Internal,
        _ => DecideError::TimedOut,
    }
}

/// The error in a node's response.
fn node_error(DecideResponse { error: reason, permission, .. }: &DecideResponse) -> DecideError {
    use DecideError::{DiskFault, FeatureLevel, NeedsReservation, ReservationsFull};
    use DecideError::{LedgerFull, NoLeader, NotLoaded, NotSent, Overloaded, Removed, TimedOut};
    let known = [
        DiskFault,
        FeatureLevel,
        NeedsReservation,
        ReservationsFull,
        LedgerFull,
        NotLoaded,
        Overloaded,
        NoLeader,
        NotSent,
        Removed,
        TimedOut,
    ];
    let permission = Permission::ALL.into_iter().find(|one| one.name() == permission);
    let access = permission.into_iter().flat_map(|permission| -> [AccessError; 3] {
        let (missing, stale) = (AuthnError::MissingFor(permission), AuthnError::Stale);
        [missing.into(), stale.into(), ForbiddenError::Permission(permission).into()]
    });
    let access = access.map(DecideError::Access);
    match known.into_iter().chain(access).find(|error| error.reason() == reason) {
        // The cluster goes on without that node.
        Some(Removed) => DecideError::NoNode,
        error => error.unwrap_or(DecideError::Internal),
    }
}
