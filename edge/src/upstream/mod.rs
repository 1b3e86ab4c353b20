//! Forwards requests over pooled connections.
//!
//! An HTTP/1.1 connection has no task: its holder drives it, so a proxied request wakes one task
//! and crosses no channel between threads. Idle connections are not driven; a close by the server
//! is detected at checkout.

mod attempt_error;
mod attempt_log;
mod blame;
mod breaker_permit;
mod call;
mod circuit_breaker;
mod classify;
mod discovery;
mod dns;
mod early_response;
mod endpoint;
mod endpoint_handle;
mod health_check;
mod http1;
mod http2;
mod idle_timer;
mod in_flight;
mod latency;
mod load_balancer;
mod logins;
mod maglev;
mod outlier_detection;
mod pool;
mod reload;
mod request_body;
mod request_kind;
mod response_body;
mod retry;
mod retry_budget;
mod retry_on;
mod route_breaker;
mod service;
#[cfg(test)]
mod simulation_tests;
mod size_limit;
mod slow_start;
mod stand_in;
mod timeouts;
mod track_record;
mod transport;
mod tunnel;

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, HOST, TE};
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri};
use http_body::Body as _;
use tokio::time::timeout;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_runtime::boxed::out_of_line;
use tollgate_runtime::share;

use self::attempt_error::AttemptError;
pub(crate) use self::attempt_error::cause;
pub(crate) use self::attempt_log::AttemptLog;
pub(crate) use self::breaker_permit::{BreakerPermit, HasBreaker};
pub(crate) use self::call::{Call, Caller, TimeoutSource, is_much_shorter};
pub(crate) use self::circuit_breaker::CircuitBreaker;
pub(crate) use self::classify::{NotCounted, is_grpc_server_error};
pub(crate) use self::discovery::refresh as refresh_addresses;
use self::endpoint::Endpoint;
pub use self::endpoint_handle::EndpointHandle;
pub(crate) use self::health_check::monitor;
pub use self::health_check::{HealthCheck, HealthCheckKind};
use self::http1::Http1Connection;
pub use self::http1::{Decoded, ResponseDecoder, ResponseError};
pub use self::load_balancer::Balance;
pub(crate) use self::logins::Logins;
pub(crate) use self::pool::SharedClock;
use self::pool::{NEVER, Pool, Pools, Reuse};
pub(crate) use self::request_body::{ReplayBody, Upload};
pub(crate) use self::response_body::{BodyError, StreamBody, UpstreamBody};
pub use self::retry_on::RetryOn;
pub use self::route_breaker::RouteBreaker;
pub(crate) use self::route_breaker::RouteCircuit;
pub use self::service::{EndpointStatus, Service, UpstreamTls};
pub use self::stand_in::{NoResponse, StandIn};
use self::transport::Socket;
pub(crate) use self::tunnel::{Tunnel, UpgradeResponse};
use crate::pools::EdgePools;
use crate::protocol::Protocol;

/// Connections of one core to all upstreams.
pub(crate) struct Upstreams {
    pools: Rc<Pools>,
    /// The descriptors of all cores' connections.
    descriptors: share::Pool,
    /// The memory of responses that wait for their clients.
    buffers: share::Pool,
    /// The state of `next_random`.
    counter: Cell<u64>,
    clock: Arc<dyn Clock>,
    /// Present if nothing is to be sent.
    pub(crate) stand_in: Option<Rc<dyn StandIn>>,
}

/// The head of an upstream request.
#[derive(Clone, Debug)]
pub(crate) struct RequestHead {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
}

/// Why there is no upstream response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UpstreamError {
    /// The circuit breaker is open, for this much longer.
    BreakerOpen(Duration),
    /// The concurrency limit is reached.
    Overflow,
    /// The edge itself is short of descriptors or memory. Another endpoint would not help.
    Shortage,
    /// DNS says that none of the service's names has an address.
    NoAddress,
    /// No endpoint takes connections.
    Unreachable,
    /// The connection closed, or the response is not HTTP.
    Broken,
    /// The endpoint gave no response to a request in a protocol that it may not speak.
    Rejected,
    /// The response timed out.
    Timeout,
    /// The client's deadline expired.
    Deadline,
    /// The client's own body is longer than it may be.
    BodyTooLong,
    /// The client's body was aborted or malformed.
    BodyAborted,
    /// The client's body timed out.
    BodyTimeout,
}

impl UpstreamError {
    /// Whether the upstream is to blame, and not the client.
    pub(crate) const fn is_upstream_fault(self) -> bool {
        matches!(
            self,
            Self::BreakerOpen(_)
                | Self::Overflow
                | Self::NoAddress
                | Self::Unreachable
                | Self::Broken
                | Self::Timeout
        )
    }
}

impl RequestHead {
    /// The request for an HTTP/2 upstream.
    fn to_http2(&self, body: ReplayBody, attempt: &Attempt<'_>) -> Request<ReplayBody> {
        let Self { method, uri, mut headers } = self.clone();
        if attempt.call.trailers {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }
        // The client's framing applied only to its own connection.
        headers.remove(CONTENT_LENGTH);
        let length = if body.is_end_stream() { Some(0) } else { body.size_hint().exact() };
        if let Some(length) = length.filter(|length| *length > 0 || self.expects_body()) {
            headers.insert(CONTENT_LENGTH, length.into());
        }
        // There the host is a part of the target.
        let host = headers.remove(HOST).unwrap_or_else(|| HeaderValue::from_static(""));
        let mut parts = uri.clone().into_parts();
        parts.authority = host.to_str().ok().and_then(|host| host.parse().ok());
        parts.scheme = Some(attempt.call.service.scheme());
        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.uri_mut() = Uri::from_parts(parts).unwrap_or(uri);
        *request.headers_mut() = headers;
        request
    }

    /// Whether servers want a length even if there is no body (RFC 9110 §8.6). A client that sent
    /// one may have signed it.
    fn expects_body(&self) -> bool {
        matches!(self.method, Method::POST | Method::PUT | Method::PATCH)
            || self.headers.get(CONTENT_LENGTH).is_some_and(|length| length == "0")
    }

    /// Whether a server may get it twice (RFC 9110 §9.2.2).
    fn is_idempotent(&self) -> bool {
        matches!(
            self.method,
            Method::GET | Method::HEAD | Method::OPTIONS | Method::PUT | Method::DELETE
        )
    }
}

/// One attempt at one endpoint.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    call: &'a Call<'a>,
    endpoint: &'a Arc<Endpoint>,
    /// Which connections the attempt may go over.
    reuse: Reuse,
    /// Whether the response timeout is off.
    no_timeout: bool,
    started: Monotonic,
}

impl Upstreams {
    pub(crate) fn new(clock: Arc<dyn Clock>, shared: &EdgePools) -> Self {
        Self {
            pools: Rc::new(Pools::new(Arc::clone(&clock), shared.idle_max)),
            descriptors: shared.upstream_connections.clone(),
            buffers: shared.buffers.clone(),
            counter: Cell::default(),
            clock,
            stand_in: None,
        }
    }

    pub(crate) fn clock(&self) -> SharedClock {
        self.pools.clock().clone()
    }

    /// Another handle to the same connections, for a task of its own.
    pub(crate) fn fork(&self) -> Self {
        Self {
            pools: Rc::clone(&self.pools),
            descriptors: self.descriptors.clone(),
            buffers: self.buffers.clone(),
            counter: Cell::new(self.next_random()),
            clock: Arc::clone(&self.clock),
            stand_in: self.stand_in.clone(),
        }
    }

    /// Sends a request to one endpoint on a pooled or new connection; also returns whether it was
    /// reused.
    async fn send_once(
        &self,
        attempt: Attempt<'_>,
        head: &RequestHead,
        body: ReplayBody,
    ) -> (Result<Response<UpstreamBody>, AttemptError>, bool) {
        let Attempt { call, endpoint, reuse, .. } = attempt;
        if logins::logs_in(&head.headers) {
            return out_of_line(|| self.send_private(&attempt, head, body)).await;
        }
        let pool = self.pools.get(endpoint, call.service.idle_max);
        if call.service.protocol == Protocol::Http2 {
            return out_of_line(|| self.send_http2(&pool, &attempt, head, body)).await;
        }
        let mut conn = match (reuse == Reuse::Any).then(|| pool.take(attempt.started)).flatten() {
            Some(conn) => conn,
            None => match out_of_line(|| self.connect(call, endpoint)).await {
                Ok(socket) => {
                    let mut conn = Http1Connection::new(socket, false);
                    conn.expires_at = call.service.connection_expiry(attempt.started);
                    conn
                }
                Err(error) => return (Err(error), false),
            },
        };
        call.note_connected();
        conn.no_timeout = attempt.no_timeout;
        let was_reused = conn.was_reused();
        (conn.send(head, body, pool, call.interim).await, was_reused)
    }

    async fn send_http2(
        &self,
        pool: &Pool,
        attempt: &Attempt<'_>,
        head: &RequestHead,
        body: ReplayBody,
    ) -> (Result<Response<UpstreamBody>, AttemptError>, bool) {
        let Attempt { call, endpoint, reuse, .. } = *attempt;
        let is_fresh = |used| pool.is_fresh(used, attempt.started);
        let expiry = |now| {
            if logins::logs_in(&head.headers) { NEVER } else { call.service.connection_expiry(now) }
        };
        match pool.http2.take(reuse, is_fresh, expiry, || self.connect(call, endpoint)).await {
            Ok(stream) => {
                call.note_connected();
                let unread = self.buffers.permit(call.caller.id);
                stream.send(head.to_http2(body, attempt), call.interim, unread).await
            }
            Err(error) => (Err(error), false),
        }
    }

    async fn connect(&self, call: &Call<'_>, endpoint: &Endpoint) -> Result<Socket, AttemptError> {
        let descriptor = self.descriptors.take(call.caller.id, 1).map_err(|_| {
            let error = io::Error::other("the descriptors for upstream connections are short");
            AttemptError::unconnected(UpstreamError::Shortage, &error)
        })?;
        let open = transport::open(&endpoint.addr, call.service.tls.as_ref());
        match timeout(call.service.connect_timeout, open).await {
            Ok(Ok(transport)) => Ok(Socket { transport, descriptor }),
            Ok(Err(error)) if transport::is_own_shortage(&endpoint.addr, &error) => {
                Err(AttemptError::unconnected(UpstreamError::Shortage, &error))
            }
            Ok(Err(error)) => Err(AttemptError::unconnected(UpstreamError::Unreachable, &error)),
            Err(_) => {
                let error =
                    io::Error::new(io::ErrorKind::TimedOut, "timed out connecting to the endpoint");
                Err(AttemptError::unconnected(UpstreamError::Timeout, &error))
            }
        }
    }
}
