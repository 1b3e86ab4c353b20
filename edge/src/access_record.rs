//! The record of a finished request, for access logs and metrics.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::header::{HOST, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, Version};
use tollgate_core::time::{Monotonic, Wall};
use tollgate_core::traffic::State;
use tollgate_runtime::share::CallerId;

use crate::client::Downstream;
use crate::framing::RefusedHead;
use crate::grpc::has_status_trailer;
use crate::request_trace::RequestTrace;
use crate::traffic_split::{Ending, Expected, VersionSample};
use crate::upstream::{AttemptLog, UpstreamError};

/// Observes every request once its response is sent or its client disconnects.
pub trait RequestObserver {
    /// Starts the trace of a request with these headers, if it is sampled. Otherwise the observer
    /// may clear the sampled flag in the headers.
    fn start_trace(
        &self,
        _headers: &mut HeaderMap,
        _is_trusted_proxy: bool,
    ) -> Option<Arc<RequestTrace>> {
        None
    }

    /// Called when a request finishes.
    fn on_complete(&self, record: &AccessRecord);

    /// Called when the edge ends a WebSocket. Its handshake was reported as a request.
    fn on_tunnel_cut_off(&self, _record: &AccessRecord) {}

    /// Called when the copy of a request finishes or is dropped.
    fn on_mirror(&self, _route: &str, _result: MirrorResult) {}
}

/// The result of a mirrored request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorResult {
    /// The mirror responded.
    Status(StatusCode),
    /// The mirror did not respond.
    Failed,
    /// Dropped, because too many copies are in flight.
    Overflow,
    /// Dropped, because the mirror has no healthy endpoint.
    Unhealthy,
    /// Dropped, because the body is too long, or was incomplete when the response began.
    Body,
}

/// The no-op observer.
impl RequestObserver for () {
    fn on_complete(&self, _record: &AccessRecord) {}
}

/// One request. Client input is stored raw; the logger must escape it.
#[derive(Clone, Debug)]
pub struct AccessRecord {
    /// When the request arrived.
    pub received_at: Wall,
    /// The request ID.
    pub id: HeaderValue,
    /// The request's method.
    pub method: Method,
    /// The request URI. Its query may contain credentials.
    pub uri: Uri,
    /// The HTTP version.
    pub version: Version,
    /// The readable part of a refused head. If set, `method` and `uri` are meaningless.
    pub refused_head: Option<Box<RefusedHead>>,
    /// The `Host` header, if any.
    pub host: Option<HeaderValue>,
    /// The `User-Agent` header.
    pub user_agent: Option<HeaderValue>,
    /// The other end of its connection.
    pub peer: Option<IpAddr>,
    /// The client address, resolved through trusted proxies.
    pub client: Option<IpAddr>,
    /// The authenticated user or client.
    pub subject: Option<Arc<str>>,
    /// The caller's account, if the access log is on.
    pub caller: Option<Box<LoggedCaller>>,
    /// Whether the decision denied the request, for [`Self::reason`].
    pub is_denied: bool,
    /// The matched route.
    pub route: Option<Arc<str>>,
    /// The values, conditions and costs of the route's limits, unless all are plain.
    pub limits: Option<Box<str>>,
    /// The costs that were settled when it ended.
    pub settled: Option<Box<str>>,
    /// The delay that a limit imposed.
    pub queued: Option<Duration>,
    /// The time that its decision took, on a route whose requests can wait for slots.
    pub slot_wait: Option<Duration>,
    /// The upstream service.
    pub service: Option<Arc<str>>,
    /// The last endpoint tried.
    pub endpoint: Option<Arc<str>>,
    /// The number of attempts.
    pub attempts: u32,
    /// Why the last failed attempt got no response, or why the response's body ended early.
    pub cause: Option<Box<str>>,
    /// Whether the response has started.
    pub(crate) has_response: bool,
    /// The response status.
    pub status: StatusCode,
    /// The gRPC status, for gRPC requests.
    pub grpc_status: Option<u16>,
    /// The reason of a local reply, or for which the edge ended the request; otherwise empty.
    pub reason: &'static str,
    /// Request body bytes received.
    pub received: u64,
    /// Response body bytes sent.
    pub sent: u64,
    /// From the request head to the response head.
    pub time_to_headers: Duration,
    /// From the request head to the end of the response.
    pub duration: Duration,
    /// Whether the whole response was sent.
    pub is_complete: bool,
    /// The circuit breaker's state, if it refused the request or used it as a probe.
    pub breaker: Option<State>,
    /// The results of its legs, in completion order.
    pub legs: Vec<LegRecord>,
    /// The request's trace, if it is sampled.
    pub trace: Option<Arc<RequestTrace>>,
    /// When the request arrived, on the clock of its attempts.
    pub started: Monotonic,
    /// Whether an endpoint may have processed it.
    pub(crate) reached_upstream: bool,
    /// Whether the upstream aborted its response.
    pub is_truncated: bool,
    /// The version of a rollout that got it.
    pub(crate) sample: Option<Box<VersionSample>>,
}

/// The account that a request counts for.
#[derive(Clone, Debug)]
pub struct LoggedCaller {
    /// The client that is billed.
    pub client_id: Option<Box<str>>,
    /// The ID of the API key.
    pub key_id: Option<Box<str>>,
    /// The tier that selects the quotas.
    pub tier: Option<Box<str>>,
}

impl AccessRecord {
    /// The request's client, or else its user or its address.
    pub fn caller_id(&self) -> CallerId {
        let client = self.caller.as_ref().and_then(|caller| caller.client_id.as_deref());
        let named = CallerId::from_names(client, self.subject.as_deref());
        named.unwrap_or_else(|| CallerId::from_address(self.client.or(self.peer)))
    }

    /// The rollout that it was a part of, and whether the new version got it.
    pub fn rollout(&self) -> Option<(&Arc<str>, bool)> {
        self.sample.as_ref().map(|sample| (&sample.rollout.name, sample.is_canary))
    }

    /// The version's own status, which differs from the client's after a fallback.
    pub fn version_status(&self) -> StatusCode {
        self.sample.as_ref().and_then(|sample| sample.status).unwrap_or(self.status)
    }

    /// Records the upstream attempts.
    pub(crate) fn log_attempts(&mut self, log_attempts: AttemptLog) {
        let AttemptLog { endpoint, count, cause, is_probe, reached_upstream, .. } = log_attempts;
        (self.endpoint, self.attempts, self.cause) = (endpoint, count, cause);
        self.reached_upstream = reached_upstream;
        if is_probe {
            self.breaker = Some(State::HalfOpen);
        }
    }

    /// Notes what the request needs from the version of a rollout, if one gets it.
    #[inline]
    pub(crate) fn expect_response(&mut self, headers: &HeaderMap, is_upgrade: bool) {
        let Some(sample) = &mut self.sample else { return };
        if is_upgrade {
            sample.expected = Expected::Upgrade;
        } else if self.version == Version::HTTP_2 && has_status_trailer(headers) {
            sample.expected = Expected::GrpcStatus;
        }
    }

    /// Records the outcome attributable to the upstream.
    pub(crate) fn record_outcome<T>(
        &mut self,
        result: &Result<Response<T>, UpstreamError>,
        deadline: Option<Duration>,
    ) {
        if let Err(UpstreamError::BreakerOpen(_)) = result {
            self.breaker = Some(State::Open);
        }
        self.sample.iter_mut().for_each(|sample| sample.classify(result, deadline));
    }

    /// Counts the request for its version. Runs at the end, since gRPC reports its status last.
    pub(crate) fn count_version(&self) {
        let Some(sample) = &self.sample else { return };
        sample.count(&Ending {
            time_to_headers: self.has_response.then_some(self.time_to_headers),
            duration: self.duration,
            // Over HTTP/1, the body of a response to HEAD is dropped unread.
            is_complete: self.is_complete || self.has_response && self.method == Method::HEAD,
            is_broken: self.is_truncated || self.reason.is_empty() && self.status.is_server_error(),
            grpc_status: self.grpc_status,
            attempts: self.attempts,
        });
    }

    pub(crate) fn new(
        head: &Parts,
        id: HeaderValue,
        downstream: &Downstream,
        received_at: Wall,
        started: Monotonic,
    ) -> Self {
        Self {
            received_at,
            id,
            method: head.method.clone(),
            uri: head.uri.clone(),
            version: head.version,
            refused_head: None,
            host: head.headers.get(HOST).cloned(),
            user_agent: head.headers.get(USER_AGENT).cloned(),
            peer: downstream.peer,
            client: downstream.peer,
            subject: None,
            caller: None,
            is_denied: false,
            route: None,
            limits: None,
            settled: None,
            queued: None,
            slot_wait: None,
            service: None,
            endpoint: None,
            attempts: 0,
            cause: None,
            has_response: false,
            status: StatusCode::OK,
            grpc_status: None,
            reason: "",
            received: 0,
            sent: 0,
            time_to_headers: Duration::ZERO,
            duration: Duration::ZERO,
            is_complete: false,
            breaker: None,
            legs: Vec::new(),
            trace: None,
            reached_upstream: false,
            is_truncated: false,
            sample: None,
            started,
        }
    }
}

/// The log record of a leg.
#[derive(Clone, Debug)]
pub struct LegRecord {
    /// The request ID.
    pub leg: Arc<str>,
    /// The upstream service.
    pub service: Arc<str>,
    /// The last endpoint tried.
    pub endpoint: Option<Arc<str>>,
    /// The number of attempts.
    pub attempts: u32,
    /// The response status, if any.
    pub status: Option<StatusCode>,
    /// Why the leg is missing from the response; otherwise empty.
    pub reason: &'static str,
    /// Why the last failed attempt got no response, in readable form.
    pub cause: Option<Box<str>>,
    /// Whether a circuit breaker kept it from the service, or had it be a probe.
    pub breaker: Option<State>,
    /// The rollout that it was a part of, and whether the new version got it.
    pub rollout: Option<(Arc<str>, bool)>,
    /// From its beginning to its end.
    pub duration: Duration,
}
