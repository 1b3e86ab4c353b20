//! Routes a gRPC call to its service by the first path segment.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use http::{Request, Response};
use http_body::Body as HttpBody;
use tollgate_core::traffic::NodeCheck;
use tollgate_proto::agent::agents_server::AgentsServer;
use tollgate_proto::authorization::authorization_server::AuthorizationServer;
use tollgate_proto::edge::edges_server::EdgesServer;
use tollgate_proto::v1::decisions_server::DecisionsServer;
use tollgate_proto::v1::leases_server::LeasesServer;
use tollgate_registry::Registry;
use tollgate_runtime::drain::DrainSignal;
use tollgate_telemetry::statistics::{CallTimer, Stopwatch};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic::server::Grpc;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::HealthService;
use tonic_prost::ProstCodec;
use tower::Service;

use super::drain_body::DrainBody;
use super::fail_closed::{AUTHORIZATION, deny_on_error};
use super::timeout_body::TimeoutBody;
use super::unary::{SHOULD_RATE_LIMIT, UnaryServices};
use super::{ExtAuthz, RateLimit, deadline};
use crate::agent::AgentService;
use crate::call_info::Deadline;
use crate::decision_api::{self, DecisionApi, LeaseService};
use crate::edge_control;

/// The packages of Tollgate's own services.
const OWN: &str = "/tollgate.";
const HEALTH: &str = "/grpc.health.v1.Health/";

/// The control channel of standalone edges.
const EDGES: &str = "/tollgate.edge.v1.Edges/";

/// Maximum size of an edge's report: a hundred rollouts.
const EDGE_MESSAGE_BYTES_MAX: usize = 128 << 10;

const AGENTS: &str = "/tollgate.agent.v1.Agents/";

/// After this time without contact to its cluster, a member tells its callers to prefer others. It
/// is longer than an election among distant members.
const CUT_OFF_AFTER: Duration = Duration::from_secs(2);
/// The native API.
const NATIVE: &str = "/tollgate.v1.Decisions/";

/// Its only streaming call.
const CHECK_STREAM: &str = "/tollgate.v1.Decisions/CheckStream";

/// The services of the decide listener.
#[derive(Clone)]
pub struct Router {
    rate_limit: Arc<RateLimit>,
    authorization: AuthorizationServer<ExtAuthz>,
    unary: UnaryServices,
    native: DecisionsServer<decision_api::Service>,
    /// `None` in an agent, which relays checks as owned messages.
    check_stream: Option<decision_api::EncodedCheckStream>,
    leases: LeasesServer<LeaseService>,
    agents: AgentsServer<AgentService>,
    registry: Arc<Registry>,
    edges: EdgesServer<edge_control::ControlService>,
    health: HealthServer<HealthService>,
    draining: DrainSignal,
    stopwatches: Stopwatches,
    /// Whether rate-limit calls may have to wait, and so need their deadline.
    is_replicated: bool,
}

/// The latency timers of one core.
#[derive(Clone)]
pub struct Stopwatches {
    /// Those of Envoy's service.
    pub rls: Stopwatch,
    /// Those of Envoy's external authorization.
    pub authorization: Stopwatch,
    /// Those of the native API; streams excepted.
    pub native: Stopwatch,
}

/// What the decide listener answers.
#[derive(Clone)]
pub struct Services {
    /// Envoy's rate limits.
    pub rate_limit: RateLimit,
    /// Envoy's external authorization.
    pub authorization: ExtAuthz,
    /// The native API.
    pub native: DecisionApi,
    /// Leases for clients.
    pub leases: LeaseService,
    /// What sidecars call.
    pub agents: AgentService,
    /// The control channel of standalone edges.
    pub edges: edge_control::ControlService,
    /// Health.
    pub health: HealthServer<HealthService>,
}

impl Router {
    /// A router of one core, whose services take messages of at most `message_bytes_max`, and whose
    /// streams end with the drain.
    pub fn new(
        services: Services,
        message_bytes_max: usize,
        draining: DrainSignal,
        stopwatches: Stopwatches,
    ) -> Self {
        let Services { rate_limit, authorization, native, leases, agents, edges, health } =
            services;
        let is_replicated = rate_limit.waits();
        let unary = UnaryServices {
            rate_limit: rate_limit.clone(),
            rate_limit_stopwatch: stopwatches.rls.clone(),
            authorization: authorization.clone(),
            authorization_stopwatch: stopwatches.authorization.clone(),
            message_bytes_max,
        };
        let native = decision_api::Service::new(native, draining.clone());
        let check_stream = decision_api::EncodedCheckStream::new(&native, message_bytes_max);
        let authorization =
            AuthorizationServer::new(authorization).max_decoding_message_size(message_bytes_max);
        let rate_limit = Arc::new(rate_limit);
        let native = DecisionsServer::new(native).max_decoding_message_size(message_bytes_max);
        let leases = LeasesServer::new(leases).max_decoding_message_size(message_bytes_max);
        let registry = Arc::clone(&agents.registry);
        let agents = AgentsServer::new(agents).max_decoding_message_size(message_bytes_max);
        let edges = EdgesServer::new(edges).max_decoding_message_size(EDGE_MESSAGE_BYTES_MAX);
        let health = health.max_decoding_message_size(message_bytes_max);
        Self {
            rate_limit,
            authorization,
            unary,
            native,
            check_stream,
            leases,
            agents,
            registry,
            edges,
            health,
            draining,
            stopwatches,
            is_replicated,
        }
    }

    /// The services that answer Envoy's calls without `tonic`.
    pub(super) fn unary_services(&self) -> UnaryServices {
        self.unary.clone()
    }

    /// Leaves `CheckStream` to the generated service too.
    #[cfg(test)]
    pub(super) fn without_encoded_stream(self) -> Self {
        Self { check_stream: None, ..self }
    }

    /// The generated server cannot serve this call, because its messages lack `unit_multiplier`.
    fn call_rate_limit<B>(&self, mut request: Request<B>) -> RouterFuture
    where
        B: HttpBody + Send + Unpin + 'static,
        B::Error: Into<StdError> + Send,
    {
        let timer = self.stopwatches.rls.start(deadline::from_headers(request.headers()));
        if let Some(expires_at) = timer.deadline().filter(|_| self.is_replicated) {
            request.extensions_mut().insert(Deadline(expires_at));
        }
        let service = Arc::clone(&self.rate_limit);
        let method = tower::service_fn(move |call| Arc::clone(&service).should_rate_limit(call));
        let mut grpc = Grpc::new(ProstCodec::default())
            .max_decoding_message_size(self.unary.message_bytes_max);
        let call = async move { Ok(grpc.unary(method, request.map(TimeoutBody::new)).await) };
        RouterFuture { call: Box::pin(call), timer: Some(timer) }
    }

    fn call_own<B>(&mut self, request: Request<B>) -> RouterFuture
    where
        B: HttpBody + Send + Unpin + 'static,
        B::Error: Into<StdError> + Send,
    {
        let call = match request.uri().path() {
            path if path.starts_with(NATIVE) => return self.call_native(request),
            path if path.starts_with(EDGES) => self.edges.call(request),
            path if path.starts_with(AGENTS) => self.agents.call(request.map(TimeoutBody::new)),
            // A path of no service is answered UNIMPLEMENTED by the generated code.
            _ => self.leases.call(request.map(TimeoutBody::new)),
        };
        RouterFuture { call, timer: None }
    }

    fn call_native<B>(&mut self, mut request: Request<B>) -> RouterFuture
    where
        B: HttpBody + Send + Unpin + 'static,
        B::Error: Into<StdError> + Send,
    {
        if request.uri().path() == CHECK_STREAM {
            let call = match &self.check_stream {
                Some(check_stream) => Box::pin(check_stream.clone().call(request).map(Ok)),
                None => self.native.call(request),
            };
            return RouterFuture { call, timer: None };
        }
        let deadline = deadline::from_headers(request.headers());
        let timer = self.stopwatches.native.start(deadline);
        if let Some(expires_at) = timer.deadline() {
            request.extensions_mut().insert(Deadline(expires_at));
        }
        let call = self.native.call(request.map(TimeoutBody::new));
        RouterFuture { call, timer: Some(timer) }
    }
}

impl<B> Service<Request<B>> for Router
where
    B: HttpBody + Send + Unpin + 'static,
    B::Error: Into<StdError> + Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = RouterFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if request.uri().path().starts_with(HEALTH) {
            // A watch of health lives as long as its connection, at most until the drain.
            let (call, draining) = (self.health.call(request), self.draining.clone());
            let is_cut_off = self.registry.has_store() && self.registry.is_stale(CUT_OFF_AFTER);
            let call = async move {
                let mut response = call.await?;
                if is_cut_off {
                    response.headers_mut().insert(NodeCheck::CUT_OFF_HEADER, 1.into());
                }
                Ok(response.map(|body| Body::new(DrainBody::new(body, &draining))))
            };
            return RouterFuture { call: Box::pin(call), timer: None };
        }
        if request.uri().path().starts_with(OWN) {
            return self.call_own(request);
        }
        if request.uri().path().starts_with(AUTHORIZATION) {
            let timer =
                self.stopwatches.authorization.start(deadline::from_headers(request.headers()));
            // Needed on a single node too: key guessers are delayed, but within the deadline.
            if let Some(expires_at) = timer.deadline() {
                request.extensions_mut().insert(Deadline(expires_at));
            }
            let call = self.authorization.call(request.map(TimeoutBody::new));
            let call = async move { Ok(deny_on_error(call.await?)) };
            return RouterFuture { call: Box::pin(call), timer: Some(timer) };
        }
        if request.uri().path() == SHOULD_RATE_LIMIT {
            return self.call_rate_limit(request);
        }
        let response = Status::unimplemented("").into_http();
        RouterFuture { call: Box::pin(std::future::ready(Ok(response))), timer: None }
    }
}

type Call = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

/// A call that is being answered.
pub struct RouterFuture {
    call: Call,
    timer: Option<CallTimer>,
}

impl Future for RouterFuture {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let response = ready!(this.call.as_mut().poll(cx));
        if let Some(timer) = &mut this.timer {
            timer.finish();
        }
        Poll::Ready(response)
    }
}

#[cfg(test)]
#[path = "router_tests.rs"]
mod tests;
