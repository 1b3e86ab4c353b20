//! Which service a call is for, by the path's first segment.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::{Request, Response};
use http_body::Body as HttpBody;
use tollgate_proto::authorization::authorization_server::AuthorizationServer;
use tollgate_proto::edge::edges_server::EdgesServer;
use tollgate_proto::rls::rate_limit_service_server::RateLimitServiceServer;
use tollgate_proto::v1::decisions_server::DecisionsServer;
use tollgate_runtime::cores::BoxServe;
use tollgate_runtime::drain::Draining;
use tollgate_telemetry::statistics::{Measured, Stopwatch};
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::HealthService;
use tower::Service;

use super::arriving::Arriving;
use super::denying::{AUTHORIZATION, or_denied};
use super::watch::UntilDrained;
use super::{ExtAuthz, RateLimit, ServeGrpc, deadline};
use crate::edges;
use crate::native::{self, Deadline, Native};

const HEALTH: &str = "/grpc.health.v1.Health/";

/// The one call of Envoy's service, which is measured.
const SHOULD_RATE_LIMIT: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

/// Edges that stand apart.
const EDGES: &str = "/tollgate.edge.v1.Edges/";

/// Bytes of what one of them reports at once: a hundred rollouts.
const EDGE_MESSAGE_BYTES_MAX: usize = 128 << 10;

/// The native API.
const NATIVE: &str = "/tollgate.v1.Decisions/";

/// The one call of it that has no end of its own.
const CHECK_STREAM: &str = "/tollgate.v1.Decisions/CheckStream";

/// The services of the decide listener.
#[derive(Clone)]
pub struct Router {
    rate_limit: RateLimitServiceServer<RateLimit>,
    authorization: AuthorizationServer<ExtAuthz>,
    native: DecisionsServer<native::Service>,
    edges: EdgesServer<edges::Service>,
    health: HealthServer<HealthService>,
    draining: Draining,
    stopwatches: Stopwatches,
    /// Whether answers of Envoy's rate limits may have to wait, and so need to know until when.
    waits: bool,
}

/// What measures the calls of one core.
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
    pub native: Native,
    /// Edges that stand apart.
    pub edges: edges::Service,
    /// Health.
    pub health: HealthServer<HealthService>,
}

impl Router {
    /// A router of one core, whose services take messages of at most `message_bytes_max`, and whose
    /// streams end with the drain.
    pub fn new(
        services: Services,
        message_bytes_max: usize,
        draining: Draining,
        stopwatches: Stopwatches,
    ) -> Self {
        let Services { rate_limit, authorization, native, edges, health } = services;
        let waits = rate_limit.waits();
        let authorization =
            AuthorizationServer::new(authorization).max_decoding_message_size(message_bytes_max);
        let rate_limit =
            RateLimitServiceServer::new(rate_limit).max_decoding_message_size(message_bytes_max);
        let native = DecisionsServer::new(native::Service::new(native, draining.clone()))
            .max_decoding_message_size(message_bytes_max);
        let edges = EdgesServer::new(edges).max_decoding_message_size(EDGE_MESSAGE_BYTES_MAX);
        let health = health.max_decoding_message_size(message_bytes_max);
        Self { rate_limit, authorization, native, edges, health, draining, stopwatches, waits }
    }

    fn call_native<B>(&mut self, mut request: Request<B>) -> Answering
    where
        B: HttpBody + Send + Unpin + 'static,
        B::Error: Into<StdError> + Send,
    {
        if request.uri().path() == CHECK_STREAM {
            return Answering { call: self.native.call(request), measured: None };
        }
        let deadline = deadline::of(request.headers());
        let measured = self.stopwatches.native.start(deadline);
        if let Some(end) = measured.deadline() {
            request.extensions_mut().insert(Deadline(end));
        }
        let call = self.native.call(request.map(Arriving::new));
        Answering { call, measured: Some(measured) }
    }
}

impl<B> Service<Request<B>> for Router
where
    B: HttpBody + Send + Unpin + 'static,
    B::Error: Into<StdError> + Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answering;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if request.uri().path().starts_with(HEALTH) {
            // A watch of health lives as long as its connection, at most until the drain.
            let (call, draining) = (self.health.call(request), self.draining.clone());
            let call = async move {
                let answer = call.await?;
                Ok(answer.map(|body| Body::new(UntilDrained::new(body, &draining))))
            };
            return Answering { call: Box::pin(call), measured: None };
        }
        if request.uri().path().starts_with(NATIVE) {
            return self.call_native(request);
        }
        if request.uri().path().starts_with(EDGES) {
            return Answering { call: self.edges.call(request), measured: None };
        }
        if request.uri().path().starts_with(AUTHORIZATION) {
            let measured = self.stopwatches.authorization.start(deadline::of(request.headers()));
            // Also without a cluster: whoever guesses keys is answered late, and in time.
            if let Some(end) = measured.deadline() {
                request.extensions_mut().insert(Deadline(end));
            }
            let call = self.authorization.call(request.map(Arriving::new));
            let call = async move { Ok(or_denied(call.await?)) };
            return Answering { call: Box::pin(call), measured: Some(measured) };
        }
        let is_measured = request.uri().path() == SHOULD_RATE_LIMIT;
        let measured =
            is_measured.then(|| self.stopwatches.rls.start(deadline::of(request.headers())));
        if let Some(end) = measured.as_ref().and_then(Measured::deadline).filter(|_| self.waits) {
            request.extensions_mut().insert(Deadline(end));
        }
        // A path of no service is answered UNIMPLEMENTED by the generated code.
        let call = self.rate_limit.call(request.map(Arriving::new));
        Answering { call, measured }
    }
}

type Call = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

/// A call that is being answered.
pub struct Answering {
    call: Call,
    measured: Option<Measured>,
}

impl Future for Answering {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let answer = ready!(this.call.as_mut().poll(cx));
        if let Some(measured) = &mut this.measured {
            measured.answered();
        }
        Poll::Ready(answer)
    }
}

impl ServeGrpc<Router> {
    /// Boxes the server here, so that this crate compiles it: see [`BoxServe`].
    #[inline(never)]
    pub fn boxed(self) -> BoxServe {
        BoxServe::new(self)
    }
}

#[cfg(test)]
#[path = "router_tests.rs"]
mod tests;
