//! An agent's connection to one node at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::{HeaderValue, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tollgate_api::role::Permission;
use tollgate_core::lease::Grant;
use tollgate_core::limit::Quota;
use tollgate_edge::Service;
use tollgate_proto::agent::agents_client::AgentsClient;
use tollgate_proto::agent::{
    DecideRequest, DecideResponse, DescriptorRenewal, ReadRecordsRequest, ReadRecordsResponse,
    RenewRequest, RenewResult,
};
use tollgate_registry::access::{AccessError, AuthnError, ForbiddenError};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::DecideError;

/// How long a call without a deadline waits: longer than a node waits for its cluster.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_millis(1_250);

/// Calls the nodes. A failed health check moves it to the next one.
pub struct NodeClient {
    nodes: Arc<Service>,
    token: Option<HeaderValue>,
    channel: ArcSwap<Channel>,
    /// Which node the next connection tries first.
    next: Arc<AtomicUsize>,
    problem: Mutex<Option<String>>,
}

impl NodeClient {
    /// A client that connects with its first call, starting at node `first`. Its connections live
    /// in the runtime that creates it.
    pub fn new(nodes: Arc<Service>, token: Option<HeaderValue>, first: usize) -> Self {
        let next = Arc::new(AtomicUsize::new(first));
        let channel = ArcSwap::from_pointee(connect(&nodes, &next));
        Self { nodes, token, channel, next, problem: Mutex::default() }
    }

    /// The nodes.
    pub fn service(&self) -> &Arc<Service> {
        &self.nodes
    }

    /// Why no node answers, and what follows or helps.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    pub(crate) fn set_problem(&self, problem: Option<String>) {
        *self.problem.lock() = problem;
    }

    /// Sends later calls over a new connection, to the next node.
    pub(crate) fn reconnect(&self) {
        self.channel.store(Arc::new(connect(&self.nodes, &self.next)));
    }

    /// Makes one call with these credentials. It is never repeated, because it may have counted.
    pub(crate) async fn call<M, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: M,
        authorization: Option<&HeaderValue>,
        timeout: Duration,
        send: impl FnOnce(Channel, tonic::Request<M>) -> F,
    ) -> Result<R, Status> {
        let mut request = tonic::Request::new(message);
        if let Some(value) = authorization {
            request.metadata_mut().as_mut().insert(http::header::AUTHORIZATION, value.clone());
        }
        let response = send(Channel::clone(&self.channel.load()), request);
        match tokio::time::timeout(timeout, response).await {
            Ok(response) => response.map(Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded("the node did not answer in time")),
        }
    }

    /// Has a node decide a request.
    pub(super) async fn decide(
        &self,
        message: DecideRequest,
        timeout: Duration,
    ) -> Result<DecideResponse, DecideError> {
        let send = async |channel, request| AgentsClient::new(channel).decide(request).await;
        let response = self.call(message, self.token.as_ref(), timeout, send).await;
        let response = response.map_err(|status| transport_error(&status))?;
        if response.error.is_empty() { Ok(response) } else { Err(node_error(&response)) }
    }

    /// Renews leases; empty if no node answered.
    pub(super) async fn renew(
        &self,
        holder: &str,
        leases: Vec<DescriptorRenewal>,
        timeout: Duration,
    ) -> Vec<Option<(Grant, Option<Quota>)>> {
        let message = RenewRequest { holder: holder.to_owned(), leases };
        let send = async |channel, request| AgentsClient::new(channel).renew(request).await;
        let response = self.call(message, self.token.as_ref(), timeout, send).await;
        let read = |RenewResult { grant, quota }| {
            Some((grant?.into(), quota.and_then(|quota| Quota::try_from(quota).ok())))
        };
        response.map_or_else(|_| Vec::new(), |it| it.results.into_iter().map(read).collect())
    }

    /// Reads records.
    pub(crate) async fn read_records(
        &self,
        message: &ReadRecordsRequest,
        timeout: Duration,
    ) -> Result<ReadRecordsResponse, Status> {
        let send = async |channel, request| AgentsClient::new(channel).read_records(request).await;
        self.call(message.clone(), self.token.as_ref(), timeout, send).await
    }
}

fn connect(nodes: &Arc<Service>, next: &Arc<AtomicUsize>) -> Channel {
    let (nodes, next) = (Arc::clone(nodes), Arc::clone(next));
    let dial = tower::service_fn(move |_: Uri| {
        let (nodes, first) = (Arc::clone(&nodes), next.fetch_add(1, Ordering::Relaxed));
        async move { nodes.dial_from(first).await.map(TokioIo::new) }
    });
    // The name means nothing: `dial` knows where to go.
    Endpoint::from_static("http://nodes").connect_with_connector_lazy(dial)
}

/// Why a call got no response from a node's decider.
pub(crate) fn transport_error(status: &Status) -> DecideError {
    let mut causes = std::iter::successors(std::error::Error::source(status), |it| it.source());
    let is_unsent = causes.any(|cause| cause.is::<tonic::ConnectError>());
    match status.code() {
        _ if is_unsent => DecideError::NoNode,
        Code::Unauthenticated | Code::PermissionDenied | Code::Unimplemented => DecideError::NoNode,
        // Never `on_unavailable`: a caller could bring it about.
        Code::InvalidArgument | Code::OutOfRange => DecideError::Internal,
        _ => DecideError::TimedOut,
    }
}

/// The error in a node's response.
fn node_error(DecideResponse { error: reason, permission, .. }: &DecideResponse) -> DecideError {
    use DecideError::{LedgerFull, NoLeader, NotLoaded, NotSent, Overloaded, Removed, TimedOut};
    let known = [LedgerFull, NotLoaded, Overloaded, NoLeader, NotSent, Removed, TimedOut];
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
