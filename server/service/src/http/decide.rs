//! The `http` listener: `/json` for rate limits, `/auth/` for forward auth, and `/healthcheck`.

use std::sync::Arc;

use http::header::{CACHE_CONTROL, CONNECTION, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use ipnet::IpNet;
use tollgate_admin_api::openapi;
use tollgate_auth::reasons;
use tollgate_auth::{Denial, network_contains};
use tollgate_listen::call_peer;
use tollgate_listen::state::HealthState;
use tollgate_listen::tls::{MaybeTlsStream, TlsAcceptor};
use tollgate_proto::json;
use tollgate_proto::ratelimit::escape_invalid;
use tollgate_proto::rls::RateLimitResponse;
use tollgate_proto::rls::rate_limit_response::Code;
use tollgate_registry::access::{Gate, TOKEN_HEADER};
use tollgate_runtime::cores::BoxServe;
use tollgate_runtime::stream::Peer;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tollgate_telemetry::statistics::Stopwatch;
use tollgate_telemetry::trace::ContextSource;

use super::connection::{Body, BodyError, Handler, HttpServer};
use super::{DecisionApiHttp, web_page};
use crate::authorize::{HttpAuthz, ProxyKind};
use crate::call_info::CallInfo;
use crate::codes;
use crate::decision_api;
use crate::error::CallError;
use crate::grpc::RateLimit;
use crate::respond::{self, FullResponse};

/// Answers callers.
#[derive(Clone)]
pub struct DecideHttp {
    /// Decides, as it does for gRPC.
    pub rate_limit: RateLimit,
    /// Measures decisions.
    pub stopwatch: Stopwatch,
    /// Everything below `/v1/`.
    pub decision_api: DecisionApiHttp,
    /// The state reported to health checks.
    pub state: HealthState,
    /// Authorizes requests for proxies.
    pub authorize: HttpAuthz,
    /// The proxies allowed to use forward auth.
    pub proxies: Arc<[IpNet]>,
    /// Admits callers while the listener is closed.
    pub gate: Arc<Gate>,
}

impl Handler for DecideHttp {
    fn connect(&mut self, tls: &TlsAcceptor, io: &MaybeTlsStream, peer: Peer) {
        self.gate = self.gate.for_connection(tls, io, peer);
    }

    async fn handle(&self, mut head: Parts, body: Body) -> FullResponse {
        if let Some(mut response) = self.refuse_web_page(&head) {
            forbid_storing(&mut response);
            return response;
        }
        if self.gate.is_closed()
            && let Some(mut response) = refusal(&self.gate, &mut head)
        {
            forbid_storing(&mut response);
            return response;
        }
        let mut response = match (head.uri.path(), &head.method) {
            // Any method, as the reference service takes it.
            ("/json", _) => with_peer(&head, self.decide(&head, body)).await,
            ("/healthcheck" | "/ready", &Method::GET | &Method::HEAD) => self.healthcheck(),
            (openapi::PATH, &Method::GET | &Method::HEAD) => respond::openapi(),
            ("/healthcheck" | "/ready" | openapi::PATH, _) => {
                respond::method_not_allowed("GET, HEAD")
            }
            (path, _) if self.decision_api.is_for_proxies(path) && !self.is_proxy(&head) => {
                self.refuse_peer(&head)
            }
            (path, _) if path.starts_with("/v1/") => {
                with_peer(&head, self.decision_api.handle(&head, body)).await
            }
            // Any method: Envoy asks with that of the request.
            (path, _) if let Some(form) = ProxyKind::from_path(path) => {
                self.authorize(form, &head).await
            }
            _ => respond::not_found("/json, /healthcheck, /openapi.yaml, /v1/* and /auth/*"),
        };
        forbid_storing(&mut response);
        // Callers move to another node now. Closing an idle connection later races with its next
        // request, which a caller cannot safely repeat.
        if self.state.is_draining() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

impl DecideHttp {
    /// HTTP has no deadline.
    fn call_info(&self, head: &Parts, source: ContextSource) -> CallInfo {
        let parent = self.rate_limit.tracer().parent(&head.headers, source);
        CallInfo { parent, ..CallInfo::default() }
    }

    async fn decide(&self, head: &Parts, body: Body) -> FullResponse {
        let mut timer = self.stopwatch.start(None);
        let response = self.decide_json(head, body).await;
        timer.finish();
        response
    }

    async fn decide_json(&self, head: &Parts, body: Body) -> FullResponse {
        let call = self.call_info(head, ContextSource::Caller);
        let body = match body.read().await {
            Ok(body) => body,
            Err(BodyError::OverBudget(error)) => return refuse(&self.count_error(error.into())),
            Err(error @ BodyError::Unreadable(_)) => {
                return self.deny(&self.count_error(CallError::Malformed(error.to_string())), 0);
            }
            Err(error) => {
                return refuse(&self.count_error(CallError::Malformed(error.to_string())));
            }
        };
        let response = async {
            let message = match json::parse_request(escape_invalid(&body).as_bytes()) {
                Ok(message) => message,
                Err(error) => return refuse(&self.count_error(CallError::Malformed(error))),
            };
            match self.rate_limit.answer_caller(&message, call, &head.headers).await {
                Ok(response) => respond_json(&response),
                Err(error @ CallError::Refused(_)) if error.is_denial() => {
                    self.deny(&error, message.quota_mode)
                }
                Err(error) => refuse(&error),
            }
        };
        catch_panic_async(response, respond::internal).await
    }

    /// Denies a call that a client's values can have spoiled. Many callers look only for 429.
    fn deny(&self, error: &CallError, quota_mode: i32) -> FullResponse {
        respond_json(&self.rate_limit.deny(error.error_code(), error, quota_mode))
    }

    /// Counts an error for a message that never reached the adapter.
    fn count_error(&self, error: CallError) -> CallError {
        self.rate_limit.count_error(&error);
        error
    }

    fn is_proxy(&self, head: &Parts) -> bool {
        let Some(Peer::Address(address)) = head.extensions.get() else { return false };
        self.proxies.iter().any(|proxy| network_contains(proxy, address.ip()))
    }

    /// Refuses a call that a web page has made a browser send. The browser's address and client
    /// certificate say nothing about the page, so only a token admits it.
    fn refuse_web_page(&self, head: &Parts) -> Option<FullResponse> {
        let path = head.uri.path();
        let is_from_page = match ProxyKind::from_path(path) {
            // Other peers are refused anyway.
            Some(_) => web_page::is_posing_as_proxy(head) && self.is_proxy(head),
            None if web_page::has_browser_headers(head) => {
                let is_passed_on = self.is_proxy(head) && web_page::is_passed_on(head);
                !is_passed_on && !matches!(path, "/healthcheck" | "/ready" | openapi::PATH)
            }
            None => false,
        };
        if !is_from_page
            || Gate::token(&head.headers).is_some_and(|it| self.gate.is_valid_token(it))
        {
            return None;
        }
        let message = "a web page cannot call this listener without an admin token";
        let log = || self.decision_api.access().log_forbidden(None, "http", &message);
        call_peer::sync_scope(head.extensions.get().copied(), log);
        Some(respond::error(codes::PERMISSION_DENIED, message))
    }

    fn refuse_peer(&self, head: &Parts) -> FullResponse {
        let message = "the caller's address is not in `listeners.http.forward_auth.proxies` \
                       (on an agent: `agent.http.forward_auth.proxies`)";
        let log = || self.decision_api.access().log_forbidden(None, "http", &message);
        call_peer::sync_scope(head.extensions.get().copied(), log);
        respond::error(codes::NOT_A_PROXY, message)
    }

    /// Authorizes a request for a trusted proxy; no other peer may describe one.
    async fn authorize(&self, form: ProxyKind, head: &Parts) -> FullResponse {
        if !self.is_proxy(head) {
            return self.refuse_peer(head);
        }
        let authorize = self.authorize.for_proxy(form);
        let response = async {
            match form.parse_request(head) {
                Ok(mut request) => {
                    authorize.find_client(&mut request);
                    request.certificate = self.authorize.certificate(&request);
                    let call = self.call_info(head, ContextSource::Proxy);
                    authorize.check(&request, call, |result| form.respond(&request, &result)).await
                }
                Err(denial) => form.refuse(&authorize.deny_malformed(denial)),
            }
        };
        catch_panic_async(response, || form.refuse(&Denial::new(reasons::PANIC))).await
    }

    fn healthcheck(&self) -> FullResponse {
        if self.state.is_draining() {
            return respond::text(StatusCode::INTERNAL_SERVER_ERROR, "draining\n");
        }
        if self.state.is_removed() {
            return respond::text(StatusCode::INTERNAL_SERVER_ERROR, "removed\n");
        }
        if self.state.is_out_of_sync() {
            return respond::text(
                StatusCode::INTERNAL_SERVER_ERROR,
                "out of sync with the cluster\n",
            );
        }
        if self.state.is_forced_unhealthy() {
            return respond::text(StatusCode::INTERNAL_SERVER_ERROR, "no configuration\n");
        }
        respond::text(StatusCode::OK, "OK")
    }
}

/// The response to a request that the gate refuses.
fn refusal(gate: &Gate, head: &mut Parts) -> Option<FullResponse> {
    let path = head.uri.path();
    if matches!(path, "/healthcheck" | "/ready" | openapi::PATH) {
        return None;
    }
    let Some(form) = ProxyKind::from_path(path) else {
        let error = gate.admit(Gate::token(&head.headers)).err()?;
        return Some(decision_api::json::refuse(&error.into()));
    };
    // The other headers are the client's, and no policy or limit must read this one.
    gate.admit(head.headers.remove(TOKEN_HEADER).as_ref()).err()?;
    // The client gets this response, and a 401 would blame its credential.
    Some(form.refuse(&Denial::new(reasons::PROXY_REFUSED)))
}

/// Keeps a decision out of caches. nginx stores the response to its subrequest under the client's
/// URL, and would let every later caller pass with the first one's identity.
fn forbid_storing(response: &mut FullResponse) {
    response.headers_mut().insert(CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
}

fn respond_json(response: &RateLimitResponse) -> FullResponse {
    let status = match response.overall_code() {
        Code::Ok => StatusCode::OK,
        Code::OverLimit => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    match json::write_response(response) {
        Ok(body) => respond::json(status, body),
        Err(error) => refuse(&CallError::Malformed(error.to_string())),
    }
}

/// Lets the logs of a call name its peer.
async fn with_peer(head: &Parts, response: impl Future<Output = FullResponse>) -> FullResponse {
    match head.extensions.get() {
        Some(peer) => call_peer::scope(*peer, response).await,
        None => response.await,
    }
}

fn refuse(error: &CallError) -> FullResponse {
    let mut response = respond::error(error.error_code(), &error.to_string());
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

impl HttpServer<DecideHttp> {
    /// Boxes the server here, so that this crate compiles it: see [`BoxServe`].
    #[inline(never)]
    pub fn boxed(self) -> BoxServe {
        BoxServe::new(self)
    }
}
