//! The admin listeners: probes, figures and the limits for everybody who reaches them, everything
//! below `/v1/` and every gRPC method for whoever has a role.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use metrics_exporter_prometheus::PrometheusHandle;
use tollgate_api::openapi;
use tollgate_listen::budget::{Budget, Metered};
use tollgate_listen::source;
use tollgate_registry::access::{Access, Caller, Refusal, Rejected, Who};
use tollgate_service::http::answer::{self, Answer};
use tollgate_service::http::connection::{Body, BodyError, Http1Bounds};
use tollgate_telemetry::guard::guarded_future;
use tollgate_telemetry::metrics;

use super::standing::Standing;
use crate::listener::grpc;
use crate::{Api, Found, NotFound, Verb};

const PATHS: &str = "/livez, /readyz, /metrics, /stats, /rlconfig and /openapi.yaml, and with credentials what is below /v1/";

/// Answers operators and their probes.
#[derive(Clone)]
pub struct Admin {
    /// Everything below `/v1/`, and the figures.
    pub api: Arc<Api>,
    /// Renders the metrics.
    pub metrics: PrometheusHandle,
    /// Knows who may do what.
    pub access: Arc<Access>,
}

/// What bodies may take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) bounds: Http1Bounds,
    pub(super) budget: Budget,
}

impl Admin {
    /// Answers a call over a connection of this standing.
    pub(super) async fn call(
        &self,
        request: Request<Incoming>,
        standing: &Arc<Standing>,
        room: Room,
    ) -> Response<tonic::body::Body> {
        if is_grpc(&request) {
            let request = request.map(|body| Metered::grpc(body, room.budget));
            let caller = match standing.caller(request.headers()) {
                Ok(caller) => caller,
                Err(refused) => return grpc::refuse(refused),
            };
            let (who, verb) = (caller.who.clone(), crate::find_rpc(request.uri().path()));
            let answer = grpc::call(&self.api, request, caller, standing).await;
            return self.log_denied(answer, &who, verb, standing);
        }
        let answer = if request.headers().len() > room.bounds.headers_max {
            let message = format!("more than {} header fields", room.bounds.headers_max);
            answer::error(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "bad_request", &message)
        } else {
            self.handle(request, standing, room).await
        };
        answer.map(tonic::body::Body::new)
    }

    async fn handle(&self, request: Request<Incoming>, standing: &Standing, room: Room) -> Answer {
        let path = request.uri().path();
        if path == "/v1" || path.starts_with("/v1/") {
            // Nothing about a path is told, and no body taken, before it is known who asks.
            return match standing.caller(request.headers()) {
                Ok(caller) => {
                    let (method, path) = (request.method().as_str(), request.uri().path());
                    let verb = crate::find(method, path).ok().map(|found| found.verb);
                    let answer = self.operate(request, &caller, standing, room).await;
                    self.log_denied(answer, &caller.who, verb, standing)
                }
                Err(refused) => refuse(&refused),
            };
        }
        let known = matches!(
            path,
            "/" | "/livez" | "/readyz" | "/metrics" | "/stats" | "/rlconfig" | openapi::PATH
        );
        if known && !matches!(*request.method(), Method::GET | Method::HEAD) {
            return answer::method_not_allowed("GET, HEAD");
        }
        match path {
            "/" => answer::text(StatusCode::OK, format!("{PATHS}\n")),
            // Alive as long as it can say so; never a matter of quorum or configuration.
            "/livez" => answer::text(StatusCode::OK, "OK\n"),
            "/readyz" => self.readyz(),
            "/metrics" => answer::text(StatusCode::OK, self.rendered()),
            "/stats" => answer::text(StatusCode::OK, self.api.stats(&self.rendered())),
            "/rlconfig" => answer::text(StatusCode::OK, self.api.rlconfig()),
            openapi::PATH => answer::openapi(),
            _ => answer::not_found(PATHS),
        }
    }

    /// Logs an answer that denies permission, whichever layer has decided so.
    fn log_denied<B>(
        &self,
        answer: Response<B>,
        who: &Who,
        verb: Option<&Verb>,
        standing: &Standing,
    ) -> Response<B> {
        let of_grpc = answer.headers().get("grpc-status").map(HeaderValue::as_bytes);
        if answer.status() == StatusCode::FORBIDDEN || of_grpc == Some(PERMISSION_DENIED) {
            // The request's path may hold anything; that of the table does not.
            let (method, path) = verb.map_or(("", "this"), |verb| (verb.method, verb.path));
            let why = format!("a call that its caller may not make: {method} {path}");
            self.access.log_forbidden(Some(who), standing.listener(), &why);
        }
        answer
    }

    async fn operate(
        &self,
        request: Request<Incoming>,
        caller: &Caller,
        standing: &Standing,
        room: Room,
    ) -> Answer {
        let (head, incoming) = request.into_parts();
        let found = match crate::find(head.method.as_str(), head.uri.path()) {
            Ok(found) => found,
            Err(NotFound::Method(methods)) => return answer::method_not_allowed(&methods),
            Err(NotFound::Path(paths)) => {
                let message = format!("no {}; there are {paths}", head.uri.path());
                return answer::error(StatusCode::NOT_FOUND, "not_found", &message);
            }
        };
        if let Err(forbidden) = caller.expect_role(found.verb.role) {
            return refuse(&forbidden.into());
        }
        // What other methods bring is left to the connection.
        let body = if matches!(head.method, Method::POST | Method::PATCH) {
            Body::new(incoming, room.budget, room.bounds).read().await
        } else {
            Ok(Bytes::new())
        };
        match body {
            // The caller may have lost its role while the body came.
            Ok(body) => match standing.caller_as(found.verb.role, &head.headers) {
                Ok(caller) => self.run(found, &head, body, caller).await,
                Err(refused) => refuse(&refused),
            },
            Err(error @ BodyError::NoRoom(_)) => {
                let message = error.to_string();
                answer::error(StatusCode::SERVICE_UNAVAILABLE, "no_room", &message)
            }
            Err(error) => answer::error(StatusCode::BAD_REQUEST, "bad_request", &error.to_string()),
        }
    }

    async fn run(&self, found: Found, head: &Parts, body: Bytes, caller: Caller) -> Answer {
        let query = head.uri.query().unwrap_or_default().to_owned();
        let (waits, api) = (found.verb.waits, Arc::clone(&self.api));
        let answered = async move { api.answer(&found, &query, &body, &caller).await };
        let answered = guarded_future(answered, answer::internal);
        if !waits {
            return answered.await;
        }
        // A disk that hangs holds up this call, not the probes beside it. It goes on if its caller
        // leaves: the audit log and the other members get what was changed.
        let (runtime, peer) = (tokio::runtime::Handle::current(), source::current());
        let on_disk = move || source::within(peer, || runtime.block_on(answered));
        tokio::task::spawn_blocking(on_disk).await.unwrap_or_else(|_| answer::internal())
    }

    fn readyz(&self) -> Answer {
        let state = self.api.state();
        if state.is_draining() {
            return answer::text(StatusCode::SERVICE_UNAVAILABLE, "draining\n");
        }
        if !state.is_ready() {
            return answer::text(StatusCode::SERVICE_UNAVAILABLE, "starting\n");
        }
        if state.is_removed() {
            let why = self.api.troubles().join("\n");
            return answer::text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"));
        }
        if !self.api.decider().active().is_loaded() {
            return answer::text(StatusCode::SERVICE_UNAVAILABLE, "no configuration\n");
        }
        answer::text(StatusCode::OK, "OK\n")
    }

    fn rendered(&self) -> String {
        self.api.measure_cluster();
        let decider = self.api.decider();
        metrics::rendered(&self.metrics, &decider.totals(), decider.statistics())
    }
}

/// Without credentials it is the same for every path and method, so that nothing can be learned.
fn refuse(refusal: &Refusal) -> Answer {
    let message = refusal.to_string();
    match refusal {
        // To come with something else would help nobody.
        Refusal::Rejected(Rejected::Stale) => {
            answer::error(StatusCode::SERVICE_UNAVAILABLE, "stale_tokens", &message)
        }
        Refusal::Rejected(_) => {
            let mut answer = answer::error(StatusCode::UNAUTHORIZED, "unauthenticated", &message);
            answer.headers_mut().insert(WWW_AUTHENTICATE, BEARER);
            answer
        }
        Refusal::Forbidden(_) => {
            answer::error(StatusCode::FORBIDDEN, "permission_denied", &message)
        }
    }
}

/// [`tonic::Code::PermissionDenied`] on the wire.
const PERMISSION_DENIED: &[u8] = b"7";

/// The one way of showing credentials in a header (RFC 6750 §3).
const BEARER: HeaderValue = HeaderValue::from_static("Bearer");

/// Whether a call is of gRPC, which is HTTP/2 only.
fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    request.version() == Version::HTTP_2
        && kind.is_some_and(|kind| kind.starts_with(b"application/grpc"))
}
