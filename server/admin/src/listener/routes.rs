//! The admin listeners. Probes, metrics and limits are public; everything under `/v1/` and every
//! gRPC method needs a role.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_api::openapi;
use tollgate_listen::budget::{MemoryBudget, MeteredBody};
use tollgate_listen::call_peer;
use tollgate_registry::access::{AccessControl, AccessError, Actor, AuthnError, Caller};
use tollgate_service::http::connection::{Body, BodyError, Http1Bounds};
use tollgate_service::respond::{self, FullResponse};
use tollgate_telemetry::catch_panic::catch_panic_async;

use super::connection_auth::ConnectionAuth;
use crate::listener::grpc;
use crate::{Api, Endpoint, EndpointMatch, MatchError};

const PATHS: &str = "/livez, /readyz, /metrics, /stats, /rlconfig and /openapi.yaml, and with credentials what is below /v1/";

/// Answers operators and their probes.
#[derive(Clone)]
pub struct Admin {
    /// Everything below `/v1/`, and the stats.
    pub api: Arc<Api>,
    /// Renders the metrics.
    pub metrics: PrometheusHandle,
    /// Access control.
    pub access: Arc<AccessControl>,
}

/// Limits on request bodies.
#[derive(Clone, Copy, Debug)]
pub(super) struct BodyLimits {
    pub(super) bounds: Http1Bounds,
    pub(super) budget: MemoryBudget,
}

impl Admin {
    /// Handles a request on a connection with the given credentials.
    pub(super) async fn call(
        &self,
        request: Request<Incoming>,
        auth: &Arc<ConnectionAuth>,
        limits: BodyLimits,
    ) -> Response<tonic::body::Body> {
        if is_grpc(&request) {
            let request = request.map(|body| MeteredBody::grpc(body, limits.budget));
            let caller = match auth.caller(request.headers()) {
                Ok(caller) => caller,
                Err(refused) => return grpc::refuse(refused),
            };
            let (who, verb) = (caller.actor.clone(), crate::find_rpc(request.uri().path()));
            let response = grpc::call(&self.api, request, caller, auth).await;
            return self.log_denied(response, &who, verb, auth);
        }
        let response = if request.headers().len() > limits.bounds.headers_max {
            let message = format!("more than {} header fields", limits.bounds.headers_max);
            respond::error(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "bad_request", &message)
        } else {
            self.handle(request, auth, limits).await
        };
        response.map(tonic::body::Body::new)
    }

    async fn handle(
        &self,
        request: Request<Incoming>,
        auth: &ConnectionAuth,
        limits: BodyLimits,
    ) -> FullResponse {
        let path = request.uri().path();
        if path == "/v1" || path.starts_with("/v1/") {
            // Reveal nothing about a path, and read no body, before authentication.
            return match auth.caller(request.headers()) {
                Ok(caller) => {
                    let (method, path) = (request.method().as_str(), request.uri().path());
                    let verb = crate::find(method, path).ok().map(|route| route.endpoint);
                    let response = self.handle_api(request, &caller, auth, limits).await;
                    self.log_denied(response, &caller.actor, verb, auth)
                }
                Err(refused) => refuse(&refused),
            };
        }
        let is_public = matches!(
            path,
            "/" | "/livez" | "/readyz" | "/metrics" | "/stats" | "/rlconfig" | openapi::PATH
        );
        if is_public && !matches!(*request.method(), Method::GET | Method::HEAD) {
            return respond::method_not_allowed("GET, HEAD");
        }
        match path {
            "/" => respond::text(StatusCode::OK, format!("{PATHS}\n")),
            // Alive as long as it can say so; never a matter of quorum or configuration.
            "/livez" => respond::text(StatusCode::OK, "OK\n"),
            "/readyz" => self.readyz(),
            "/metrics" => respond::text(StatusCode::OK, self.render_metrics()),
            "/stats" => respond::text(StatusCode::OK, self.api.stats(&self.render_metrics())),
            "/rlconfig" => respond::text(StatusCode::OK, self.api.rlconfig()),
            openapi::PATH => respond::openapi(),
            _ => respond::not_found(PATHS),
        }
    }

    /// Logs an answer that denies permission, whichever layer has decided so.
    fn log_denied<B>(
        &self,
        response: Response<B>,
        who: &Actor,
        verb: Option<&Endpoint>,
        auth: &ConnectionAuth,
    ) -> Response<B> {
        let grpc_status = response.headers().get("grpc-status").map(HeaderValue::as_bytes);
        if response.status() == StatusCode::FORBIDDEN || grpc_status == Some(PERMISSION_DENIED) {
            // The request's path may hold anything; that of the table does not.
            let (method, path) = verb.map_or(("", "this"), |verb| (verb.method, verb.path));
            let reason = format!("a call that its caller may not make: {method} {path}");
            self.access.log_forbidden(Some(who), auth.listener(), &reason);
        }
        response
    }

    async fn handle_api(
        &self,
        request: Request<Incoming>,
        caller: &Caller,
        auth: &ConnectionAuth,
        limits: BodyLimits,
    ) -> FullResponse {
        let (head, incoming) = request.into_parts();
        let route = match crate::find(head.method.as_str(), head.uri.path()) {
            Ok(route) => route,
            Err(MatchError::Method(methods)) => return respond::method_not_allowed(&methods),
            Err(MatchError::Path(paths)) => {
                let message = format!("no {}; there are {paths}", head.uri.path());
                return respond::error(StatusCode::NOT_FOUND, "not_found", &message);
            }
        };
        if let Err(forbidden) = caller.require_role(route.endpoint.role) {
            return refuse(&forbidden.into());
        }
        // Bodies of other methods are not read.
        let body = if matches!(head.method, Method::POST | Method::PATCH) {
            Body::new(incoming, limits.budget, limits.bounds).read().await
        } else {
            Ok(Bytes::new())
        };
        match body {
            // The caller may have lost its role while the body came.
            Ok(body) => match auth.caller_as(route.endpoint.role, &head.headers) {
                Ok(caller) => self.run(route, &head, body, caller).await,
                Err(refused) => refuse(&refused),
            },
            Err(error @ BodyError::OverBudget(_)) => {
                let message = error.to_string();
                respond::error(StatusCode::SERVICE_UNAVAILABLE, "no_room", &message)
            }
            Err(error) => {
                respond::error(StatusCode::BAD_REQUEST, "bad_request", &error.to_string())
            }
        }
    }

    async fn run(
        &self,
        route: EndpointMatch,
        head: &Parts,
        body: Bytes,
        caller: Caller,
    ) -> FullResponse {
        let query = head.uri.query().unwrap_or_default().to_owned();
        let (waits, api) = (route.endpoint.is_blocking, Arc::clone(&self.api));
        let response = async move { api.handle(&route, &query, &body, &caller).await };
        let response = catch_panic_async(response, respond::internal);
        if !waits {
            return response.await;
        }
        // A disk that hangs holds up this call, not the probes beside it. It continues if the
        // caller disconnects: the audit log and the other members get what was changed.
        let (runtime, peer) = (tokio::runtime::Handle::current(), call_peer::current());
        let on_disk = move || call_peer::sync_scope(peer, || runtime.block_on(response));
        tokio::task::spawn_blocking(on_disk).await.unwrap_or_else(|_| respond::internal())
    }

    fn readyz(&self) -> FullResponse {
        let state = self.api.state();
        if state.is_draining() {
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, "draining\n");
        }
        if !state.is_ready() {
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, "starting\n");
        }
        if state.is_removed() {
            let reason = self.api.problems().join("\n");
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"));
        }
        if !self.api.decider().active().is_loaded() {
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, "no configuration\n");
        }
        respond::text(StatusCode::OK, "OK\n")
    }

    fn render_metrics(&self) -> String {
        self.api.refresh_cluster_metrics();
        let decider = self.api.decider();
        decider.statistics().render(&self.metrics, &decider.totals())
    }
}

/// Without credentials it is the same for every path and method, so that nothing can be learned.
fn refuse(refusal: &AccessError) -> FullResponse {
    let message = refusal.to_string();
    match refusal {
        // Other credentials would not help.
        AccessError::Unauthenticated(AuthnError::Stale) => {
            respond::error(StatusCode::SERVICE_UNAVAILABLE, "stale_tokens", &message)
        }
        AccessError::Unauthenticated(_) => {
            let mut response =
                respond::error(StatusCode::UNAUTHORIZED, "unauthenticated", &message);
            response.headers_mut().insert(WWW_AUTHENTICATE, BEARER);
            response
        }
        AccessError::Forbidden(_) => {
            respond::error(StatusCode::FORBIDDEN, "permission_denied", &message)
        }
    }
}

/// [`tonic::Code::PermissionDenied`] on the wire.
const PERMISSION_DENIED: &[u8] = b"7";

/// The only supported authentication scheme (RFC 6750 §3).
const BEARER: HeaderValue = HeaderValue::from_static("Bearer");

/// Whether a call is of gRPC, which is HTTP/2 only.
fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    request.version() == Version::HTTP_2
        && kind.is_some_and(|kind| kind.starts_with(b"application/grpc"))
}
