//! Routes a gRPC call to its service through a table of path prefixes.
//!
//! Envoy's ordinary calls bypass the table: see `unary.rs`.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt as _, TryFutureExt as _};
use http::{Request, Response};
use http_body::Body as HttpBody;
use tollgate_core::traffic::NodeCheck;
use tollgate_nodes::{DEDUPLICATES_HEADER, StreamCall as _};
use tollgate_proto::agent::agents_server::AgentsServer;
use tollgate_proto::authorization::authorization_server::AuthorizationServer;
use tollgate_proto::edge::edges_server::EdgesServer;
use tollgate_proto::edge::holds_server::HoldsServer;
use tollgate_proto::v1::authorization_server::AuthorizationServer as AuthorizeServer;
use tollgate_proto::v1::decisions_server::DecisionsServer;
use tollgate_proto::v1::leases_server::LeasesServer;
use tollgate_registry::Registry;
use tollgate_runtime::drain::DrainSignal;
use tollgate_telemetry::statistics::{CallTimer, Stopwatch};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::HealthService;
use tower::Service;

use super::check_exchange::CheckExchange;
use super::drain_body::DrainBody;
use super::executor::{CHECK_STREAM, DECIDE_STREAM, EXCHANGE};
use super::ext_proc::{ExtProc, Processor};
use super::fail_closed::{AUTHORIZATION, Protocol, SHOULD_RATE_LIMIT};
use super::timeout_body::TimeoutBody;
use super::unary::UnaryServices;
use super::{ExtAuthz, RateLimit, deadline, ratelimit_server};
use crate::agent::AgentService;
use crate::authorize_api::AuthorizeApi;
use crate::call_info::Deadline;
use crate::decide::Decider;
use crate::decision_api::{self, DecisionApi, LeaseService};
use crate::edge_control;
use crate::holds::HoldService;
use tollgate_proto::edge::Check;
use tollgate_proto::edge::checks_server::ChecksServer;

/// The standard health service.
pub(super) const HEALTH: &str = "/grpc.health.v1.Health/";

/// Maximum size of an edge's report: a hundred rollouts, or a batch of settlements or rechecks.
const EDGE_MESSAGE_BYTES_MAX: usize = 128 << 10;

/// After this time without contact to its cluster, a member tells its callers to prefer others. It
/// is longer than an election among distant members.
const CUT_OFF_AFTER: Duration = Duration::from_secs(2);

/// One core's routes on the decide listener.
#[derive(Clone)]
pub struct Router {
    /// The first match wins.
    routes: Arc<[Route]>,
    unary: UnaryServices,
    pub(super) processor: Arc<Processor>,
}

/// The latency timers of one core.
#[derive(Clone)]
pub struct Stopwatches {
    /// Times Envoy's rate limit calls.
    pub rls: Stopwatch,
    /// Times Envoy's external authorization.
    pub authorization: Stopwatch,
    /// Times the decision API, except its streams.
    pub decision_api: Stopwatch,
}

/// The services of the decide listener.
#[derive(Clone)]
pub struct Services {
    /// Envoy's rate limits.
    pub rate_limit: RateLimit,
    /// Envoy's external authorization.
    pub authorization: ExtAuthz,
    /// Envoy's external processing.
    pub processor: ExtProc,
    /// The decision API.
    pub decision_api: DecisionApi,
    /// Authorization for services' own code.
    pub authorize_api: AuthorizeApi,
    /// Leases for clients.
    pub leases: LeaseService,
    /// The records that agents read.
    pub registry: Arc<Registry>,
    /// The control channel of standalone edges.
    pub edges: edge_control::ControlService,
    /// The standard health service.
    pub health: HealthServer<HealthService>,
}

impl Router {
    /// A router of one core, whose services take messages of at most `bytes_max`, and whose streams
    /// end with the drain.
    pub fn new(
        services: Services,
        bytes_max: usize,
        draining: DrainSignal,
        stopwatches: Stopwatches,
    ) -> Self {
        let unary = UnaryServices {
            rate_limit: services.rate_limit.clone(),
            rate_limit_stopwatch: stopwatches.rls.clone(),
            authorization: services.authorization.clone(),
            authorization_stopwatch: stopwatches.authorization.clone(),
            authorize_api: services.authorize_api.clone(),
            authorize_api_stopwatch: stopwatches.decision_api.clone(),
            message_bytes_max: bytes_max,
        };
        let processor = Arc::new(Processor::new(services.processor, draining.clone()));
        let decider = Arc::clone(&services.decision_api.shared.decider);
        let health = services.health.max_decoding_message_size(bytes_max);
        let holds = HoldsServer::new(HoldService(Arc::clone(&decider)))
            .max_decoding_message_size(EDGE_MESSAGE_BYTES_MAX);
        let decisions = decision_api::Service::new(services.decision_api, draining.clone());
        // Absent in an agent, which relays checks as owned messages.
        let encoded = decision_api::EncodedCheckStream::new(&decisions, bytes_max).map(|stream| {
            Route::new(CHECK_STREAM, move |call| Box::pin(stream.clone().call(call).map(Ok)))
                .streaming()
        });
        let checks =
            CheckExchange { streams: decisions.clone(), services: Arc::new(unary.clone()) };
        let unary_checks =
            ChecksServer::new(checks.clone()).max_decoding_message_size(EDGE_MESSAGE_BYTES_MAX);
        let checks = ChecksServer::new(checks).max_decoding_message_size(2 * Check::BYTES_MAX);
        let registry = services.registry;
        let agents = AgentService::new(decisions.clone(), Arc::clone(&registry));
        let decisions = DecisionsServer::new(decisions).max_decoding_message_size(bytes_max);
        let leases = LeasesServer::new(services.leases).max_decoding_message_size(bytes_max);
        let agents = AgentsServer::new(agents).max_decoding_message_size(bytes_max);
        let edges =
            EdgesServer::new(services.edges).max_decoding_message_size(EDGE_MESSAGE_BYTES_MAX);
        let authorize =
            AuthorizeServer::new(services.authorize_api).max_decoding_message_size(bytes_max);
        let routes = [
            generated(CHECK_STREAM, decisions.clone()).streaming(),
            generated("/tollgate.v1.Decisions/", decisions).timed(stopwatches.decision_api.clone()),
            generated("/tollgate.v1.Authorization/", authorize).timed(stopwatches.decision_api),
            generated("/tollgate.v1.Leases/", leases),
            generated(DECIDE_STREAM, agents.clone()).streaming(),
            generated("/tollgate.agent.v1.Agents/", agents),
            generated("/tollgate.edge.v1.Edges/", edges).streaming(),
            generated(EXCHANGE, checks).streaming(),
            generated("/tollgate.edge.v1.Checks/", unary_checks),
            generated("/tollgate.edge.v1.Holds/", holds),
            rate_limit_route(services.rate_limit.clone(), bytes_max).timed(stopwatches.rls),
            authorization_route(services.authorization, services.rate_limit, bytes_max)
                .timed(stopwatches.authorization),
            health_route(health, decider, registry, draining),
        ];
        Self { routes: encoded.into_iter().chain(routes).collect(), unary, processor }
    }

    /// The services that answer Envoy's calls without `tonic`.
    pub(super) fn unary_services(&self) -> UnaryServices {
        self.unary.clone()
    }

    /// Leaves a node's `CheckStream` to the generated service too.
    #[cfg(test)]
    pub(super) fn without_encoded_stream(self) -> Self {
        assert!(self.routes[..2].iter().all(|route| route.path == CHECK_STREAM));
        Self { routes: self.routes[1..].into(), ..self }
    }

    /// Starts a call.
    pub(super) fn call<B>(&self, mut request: Request<B>) -> RouterFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<StdError> + Send,
    {
        let path = request.uri().path();
        let Some(route) = self.routes.iter().find(|route| route.matches(path)) else {
            let response = Status::unimplemented("").into_http();
            return RouterFuture { call: Box::pin(std::future::ready(Ok(response))), timer: None };
        };
        let start = |watch: &Stopwatch| watch.start(deadline::from_headers(request.headers()));
        let timer = route.stopwatch.as_ref().map(start);
        if let Some(expires_at) = timer.as_ref().and_then(CallTimer::deadline) {
            request.extensions_mut().insert(Deadline(expires_at));
        }
        let request = match route.is_streaming {
            true => request.map(Body::new),
            false => request.map(|body| Body::new(TimeoutBody::new(body))),
        };
        RouterFuture { call: (route.handler)(request), timer }
    }
}

#[derive(Clone)]
struct Route {
    /// A service's prefix, which ends with a slash, or the path of one method.
    path: &'static str,
    handler: Arc<dyn Fn(Request<Body>) -> Call + Send + Sync>,
    /// Exempts the request from the timeout of [`TimeoutBody`].
    is_streaming: bool,
    stopwatch: Option<Stopwatch>,
}

impl Route {
    fn new(
        path: &'static str,
        handler: impl Fn(Request<Body>) -> Call + Send + Sync + 'static,
    ) -> Self {
        Self { path, handler: Arc::new(handler), is_streaming: false, stopwatch: None }
    }

    /// Measures the calls, and passes their deadline to the handler.
    fn timed(self, stopwatch: Stopwatch) -> Self {
        Self { stopwatch: Some(stopwatch), ..self }
    }

    fn streaming(self) -> Self {
        Self { is_streaming: true, ..self }
    }

    fn matches(&self, path: &str) -> bool {
        path.strip_prefix(self.path).is_some_and(|rest| rest.is_empty() || self.path.ends_with('/'))
    }
}

/// The route to a generated server, which is always ready.
fn generated<S>(path: &'static str, server: S) -> Route
where
    S: Service<Request<Body>, Future = Call> + Clone + Send + Sync + 'static,
{
    Route::new(path, move |request| server.clone().call(request))
}

fn rate_limit_route(service: RateLimit, bytes_max: usize) -> Route {
    let service = Arc::new(service);
    Route::new(SHOULD_RATE_LIMIT, move |call| {
        Box::pin(ratelimit_server::serve(Arc::clone(&service), bytes_max, call).map(Ok))
    })
}

fn authorization_route(service: ExtAuthz, rate_limit: RateLimit, bytes_max: usize) -> Route {
    let server = AuthorizationServer::new(service).max_decoding_message_size(bytes_max);
    let rate_limit = Arc::new(rate_limit);
    Route::new(AUTHORIZATION, move |call| {
        let rate_limit = Arc::clone(&rate_limit);
        let deny = move |response| Protocol::ExtAuthz.deny_on_error(&rate_limit, response);
        Box::pin(server.clone().call(call).map_ok(deny))
    })
}

/// A watch of health lives as long as its connection, at most until the drain.
fn health_route(
    server: HealthServer<HealthService>,
    decider: Arc<Decider>,
    registry: Arc<Registry>,
    draining: DrainSignal,
) -> Route {
    Route::new(HEALTH, move |request| {
        let (call, draining) = (server.clone().call(request), draining.clone());
        let is_cut_off = registry.has_store() && registry.is_stale(CUT_OFF_AFTER);
        let flags = [
            (DEDUPLICATES_HEADER, true),
            (NodeCheck::CUT_OFF_HEADER, is_cut_off),
            (NodeCheck::LEADER_HEADER, decider.invites_calls()),
        ];
        Box::pin(call.map_ok(move |mut response| {
            for (name, _) in flags.into_iter().filter(|(_, is_set)| *is_set) {
                response.headers_mut().insert(name, 1.into());
            }
            response.map(|body| Body::new(DrainBody::new(body, &draining)))
        }))
    })
    .streaming()
}

type Call = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

/// A call that is being answered.
pub(super) struct RouterFuture {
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
