//! The admin listeners. Probes, metrics, limits and the dashboard's files are public; everything
//! under `/v1/` and every gRPC method needs a role.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_admin_api::endpoint::{Endpoint, EndpointOption};
use tollgate_admin_api::{op, openapi};
use tollgate_listen::budget::{MemoryBudget, MeteredBody};
use tollgate_listen::call_peer;
use tollgate_proto::grpc::reject_non_grpc;
use tollgate_registry::access::{AccessControl, Actor, Caller, SESSION_HEADER};
use tollgate_runtime::drain::DrainSignal;
use tollgate_service::http::connection::{Body, BodyError, Http1Bounds};
use tollgate_service::http::web_page;
use tollgate_service::respond::{self, FullResponse};
use tollgate_telemetry::catch_panic::catch_panic_async;

use super::browser::{self, BrowserError};
use super::connection_auth::ConnectionAuth;
use super::dashboard;
use super::refusal::refuse;
use crate::api::Api;
use crate::api::json::JsonRequest;
use crate::endpoints::{self, EndpointMatch, MatchError};
use crate::listener::grpc;
use crate::request::Call;
use crate::{activity, backup, codes, limits};

const PATHS: &str = "/dashboard/, /livez, /readyz, /metrics, /stats, /rlconfig, /openapi.yaml and \
    /v1/ (requires a credential)";

/// Answers operators and their probes.
#[derive(Clone)]
pub struct Admin {
    /// Everything below `/v1/`, and the stats.
    pub api: Arc<Api>,
    /// Renders the metrics.
    pub metrics: PrometheusHandle,
    /// Access control.
    pub access: Arc<AccessControl>,
    /// Host names under which the dashboard is served.
    pub hosts: Arc<[String]>,
}

/// Any response, also a stream.
type AdminResponse = Response<tonic::body::Body>;

/// Limits on the bodies of requests and of streamed responses.
#[derive(Debug)]
pub(super) struct BodyLimits {
    pub(super) bounds: Http1Bounds,
    pub(super) budget: MemoryBudget,
    pub(super) draining: DrainSignal,
}

impl BodyLimits {
    /// Reads the body of a method that has one.
    async fn read(&self, head: &Parts, incoming: Incoming) -> Result<Bytes, Box<FullResponse>> {
        if !matches!(head.method, Method::POST | Method::PUT | Method::PATCH) {
            return Ok(Bytes::new());
        }
        Body::new(incoming, self.budget, self.bounds).read().await.map_err(|error| {
            let code = match error {
                BodyError::OverBudget(_) => codes::NO_ROOM,
                _ => codes::BAD_REQUEST,
            };
            Box::new(respond::error(code, &error.to_string()))
        })
    }
}

impl Admin {
    /// Handles a request on a connection with the given credentials.
    pub(super) async fn call(
        &self,
        request: Request<Incoming>,
        auth: &Arc<ConnectionAuth>,
        limits: &BodyLimits,
    ) -> AdminResponse {
        if is_grpc(&request) {
            if let Some(response) = reject_non_grpc(request.method(), request.headers()) {
                return response;
            }
            let request = request.map(|body| MeteredBody::grpc(body, limits.budget));
            let caller = match auth.caller(request.headers()) {
                Ok(caller) => caller,
                Err(refused) => return grpc::refuse(refused),
            };
            let (who, endpoint) = (caller.actor.clone(), endpoints::find_rpc(request.uri().path()));
            let response = grpc::call(&self.api, request, caller, auth).await;
            return self.log_denied(response, &who, endpoint, auth);
        }
        let (head, incoming) = request.into_parts();
        let path = head.uri.path();
        let response = if head.headers.len() > limits.bounds.headers_max {
            let message =
                format!("the request has more than {} headers", limits.bounds.headers_max);
            respond::error(codes::TOO_MANY_HEADERS, &message)
        } else if path == "/v1" || path.starts_with("/v1/") {
            return self.authenticate(head, incoming, auth, limits).await;
        } else if path.starts_with(dashboard::ROOT) {
            self.handle_dashboard(&head, incoming, auth, limits).await
        } else if matches!(path, "/metrics" | "/stats" | "/rlconfig")
            && web_page::is_rebound(&head, call_peer::current(), &self.hosts)
        {
            self.refuse_browser(BrowserError::Host, None, auth)
        } else {
            self.handle_public(&head)
        };
        response.map(tonic::body::Body::new)
    }

    /// Reveals nothing about a path below `/v1/`, and reads no body, before authentication.
    async fn authenticate(
        &self,
        head: Parts,
        incoming: Incoming,
        auth: &Arc<ConnectionAuth>,
        limits: &BodyLimits,
    ) -> AdminResponse {
        let refusal = match (auth.caller(&head.headers), self.check_browser(&head)) {
            (Err(refused), _) => refuse(&refused),
            (Ok(caller), Err(error)) => self.refuse_browser(error, Some(&caller.actor), auth),
            (Ok(caller), Ok(())) => {
                let endpoint = endpoints::find(head.method.as_str(), head.uri.path());
                let endpoint = endpoint.ok().map(|route| route.endpoint);
                let response = self.handle_api(head, incoming, &caller, auth, limits).await;
                let response =
                    response.unwrap_or_else(|error| (*error).map(tonic::body::Body::new));
                return self.log_denied(response, &caller.actor, endpoint, auth);
            }
        };
        refusal.map(tonic::body::Body::new)
    }

    /// Checks a call whose credentials a browser may have added by itself.
    fn check_browser(&self, head: &Parts) -> Result<(), BrowserError> {
        if head.headers.contains_key(AUTHORIZATION) {
            return Ok(());
        }
        if head.headers.contains_key(SESSION_HEADER) {
            browser::check_host(head, &self.hosts)?;
        }
        browser::check_origin(head)
    }

    fn refuse_browser(
        &self,
        error: BrowserError,
        who: Option<&Actor>,
        auth: &ConnectionAuth,
    ) -> FullResponse {
        self.access.log_forbidden(who, auth.listener(), &error);
        respond::error(codes::PERMISSION_DENIED, &error.to_string())
    }

    async fn handle_dashboard(
        &self,
        head: &Parts,
        incoming: Incoming,
        auth: &ConnectionAuth,
        limits: &BodyLimits,
    ) -> FullResponse {
        if let Err(error) = browser::check_host(head, &self.hosts).and(browser::check_origin(head))
        {
            return self.refuse_browser(error, None, auth);
        }
        match head.method {
            _ if head.uri.path() != dashboard::SESSION => dashboard::file(head),
            Method::GET => dashboard::session(auth.identify(&head.headers).as_ref()),
            Method::POST => match limits.read(head, incoming).await {
                Ok(body) => dashboard::sign_in(&self.access, head, &body),
                Err(refusal) => *refusal,
            },
            Method::DELETE => dashboard::sign_out(&self.access, head),
            _ => respond::method_not_allowed("GET, POST, DELETE"),
        }
    }

    fn handle_public(&self, head: &Parts) -> FullResponse {
        let path = head.uri.path();
        let is_public = matches!(
            path,
            "/" | "/livez" | "/readyz" | "/metrics" | "/stats" | "/rlconfig" | openapi::PATH
        );
        if is_public && !matches!(head.method, Method::GET | Method::HEAD) {
            return respond::method_not_allowed("GET, HEAD");
        }
        let kinds = head.headers.get(ACCEPT).map(HeaderValue::as_bytes);
        match path {
            "/dashboard" => dashboard::redirect(),
            "/" if kinds.is_some_and(|kinds| kinds.starts_with(b"text/html")) => {
                dashboard::redirect()
            }
            "/" => respond::text(StatusCode::OK, format!("{PATHS}\n")),
            // Alive as long as it can say so; never a matter of quorum or configuration.
            "/livez" => respond::text(StatusCode::OK, "OK\n"),
            "/readyz" => self.readyz(),
            "/metrics" => respond::text(StatusCode::OK, self.render_metrics()),
            "/stats" => respond::text(StatusCode::OK, self.api.node.stats(&self.render_metrics())),
            "/rlconfig" => {
                let (active, status) =
                    (self.api.node.decider.active(), self.api.node.config.snapshot());
                respond::text(StatusCode::OK, limits::rlconfig(&active.limits, &status))
            }
            openapi::PATH => respond::openapi(),
            _ => respond::not_found(PATHS),
        }
    }

    /// Logs an answer that denies permission, whichever layer has decided so.
    fn log_denied<B>(
        &self,
        response: Response<B>,
        who: &Actor,
        endpoint: Option<&Endpoint>,
        auth: &ConnectionAuth,
    ) -> Response<B> {
        let grpc_status = response.headers().get("grpc-status").map(HeaderValue::as_bytes);
        if response.status() == StatusCode::FORBIDDEN || grpc_status == Some(PERMISSION_DENIED) {
            // The request's path may hold anything; that of the table does not.
            let (method, path) = endpoint
                .map_or(("to", "an unknown path"), |endpoint| (endpoint.method, endpoint.path));
            let reason = format!("permission denied for the admin request {method} {path}");
            self.access.log_forbidden(Some(who), auth.listener(), &reason);
        }
        response
    }

    async fn handle_api(
        &self,
        head: Parts,
        incoming: Incoming,
        caller: &Caller,
        auth: &Arc<ConnectionAuth>,
        limits: &BodyLimits,
    ) -> Result<AdminResponse, Box<FullResponse>> {
        let route =
            endpoints::find(head.method.as_str(), head.uri.path()).map_err(
                |error| match error {
                    MatchError::Method(methods) => respond::method_not_allowed(&methods),
                    MatchError::Path(paths) => {
                        let message =
                            format!("unknown path `{}`; available paths: {paths}", head.uri.path());
                        respond::error(codes::NOT_FOUND, &message)
                    }
                },
            )?;
        endpoints::authorize(route.endpoint, caller)
            .map_err(|forbidden| refuse(&forbidden.into()))?;
        if route.endpoint.is::<op::Activity>() && activity::is_requested(&head.headers) {
            let (auth, headers) = (Arc::clone(auth), head.headers.clone());
            let is_authorized = Box::new(move || auth.identify(&headers).is_some());
            let stream = self.api.feed.stream(&head, is_authorized, &limits.draining);
            return stream.map_err(|error| error.to_response().into());
        }
        let body = limits.read(&head, incoming).await?;
        // The caller may have lost its role while the body came.
        let caller =
            auth.caller_of(route.endpoint, &head.headers).map_err(|refused| refuse(&refused))?;
        if route.endpoint.is::<op::Backup>() {
            self.api.refuse_at_agent(route.endpoint).map_err(|error| error.to_response())?;
            let query = head.uri.query().unwrap_or_default();
            let stream =
                backup::stream(&self.api.node, &self.api.backup_turn, &caller.actor, query);
            return stream.await.map_err(|error| error.to_response().into());
        }
        Ok(self.run(route, head, body, caller).await.map(tonic::body::Body::new))
    }

    async fn run(
        &self,
        route: EndpointMatch,
        head: Parts,
        body: Bytes,
        caller: Caller,
    ) -> FullResponse {
        let call = Call { caller, headers: head.headers };
        let (waits, api) = (route.endpoint.has(EndpointOption::Blocking), Arc::clone(&self.api));
        let response = async move {
            let query = head.uri.query().unwrap_or_default();
            JsonRequest { route: &route, query, body: &body, call: &call }.respond(&api).await
        };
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
        let state = &self.api.node.state;
        if state.is_draining() {
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, "draining\n");
        }
        if !state.is_ready() {
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, "starting\n");
        }
        if state.is_removed() || state.is_out_of_sync() {
            let reason = self.api.node.problems().join("\n");
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"));
        }
        if !self.api.node.decider.active().is_loaded() {
            return respond::text(StatusCode::SERVICE_UNAVAILABLE, "no configuration\n");
        }
        respond::text(StatusCode::OK, "OK\n")
    }

    fn render_metrics(&self) -> String {
        // Refreshed at scrape time, so that alerts see current values.
        self.api.node.cluster.iter().for_each(|cluster| cluster.refresh_metrics());
        self.api.node.decider.render_metrics(&self.metrics)
    }
}

/// [`tonic::Code::PermissionDenied`] on the wire.
const PERMISSION_DENIED: &[u8] = b"7";

/// Whether a request is meant for gRPC, by its content type or its path. gRPC is HTTP/2 only.
fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    request.version() == Version::HTTP_2
        && (kind.is_some_and(|kind| kind.starts_with(b"application/grpc"))
            || request.uri().path().starts_with("/tollgate.v1.Admin/"))
}
