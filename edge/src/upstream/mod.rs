//! Forwards requests over connections that are kept.
//!
//! A connection that speaks HTTP/1.1 is no task of its own: whoever has it drives it, so that a proxied request
//! wakes one task and crosses no channel between threads. Kept connections are driven by nobody, and looked at
//! when they are taken: one that its server has closed meanwhile says so then.

mod budget;
mod call;
mod endpoint;
mod gate;
mod health;
mod judged;
mod lenient;
mod link;
mod maglev;
mod names;
mod outliers;
mod passage;
mod pool;
mod relayed;
mod room;
mod route_breaker;
mod sent;
mod service;
mod streams;
mod times;
mod tries;
mod tunnel;
mod unanswered;
mod wire;

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, HOST, TE, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri};
use http_body::Body as _;
use tokio::time::timeout;
use tollgate_core::time::{Clock, Monotonic};

pub use self::call::{CallFailed, Caller};
use self::endpoint::Endpoint;
pub(crate) use self::health::monitor;
pub use self::health::{Check, CheckBy};
pub(crate) use self::judged::{is_error_of_grpc, outcome};
use self::link::Link;
pub(crate) use self::passage::Passage;
use self::pool::{Pools, Reuse};
pub(crate) use self::relayed::Relayed;
pub(crate) use self::route_breaker::OnWay;
pub use self::route_breaker::RouteBreaker;
pub(crate) use self::sent::{Sent, Upload};
pub use self::service::{Balance, Server, Service, Tls};
pub(crate) use self::tries::{Call, Tried};
pub(crate) use self::tunnel::{Answered, Tunnel};
use self::unanswered::Unanswered;
use crate::protocol::Protocol;

/// Connections of one core to all upstreams.
pub(crate) struct Upstreams {
    pools: Rc<Pools>,
    /// Counts requests, for balancing.
    turn: Cell<u64>,
    clock: Arc<dyn Clock>,
}

/// What an upstream is asked.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
}

/// Why nothing came back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failed {
    /// Every endpoint has failed too often lately; when one gets a request again.
    Open(Duration),
    /// As many requests are under way as may be.
    Busy,
    /// No endpoint takes connections.
    Unreachable,
    /// The connection ended, or what came is no HTTP.
    Broken,
    /// It did not come in time.
    Late,
    /// It did not come in the time that the client had set.
    Deadline,
    /// The client's own body is longer than it may be.
    TooLong,
    /// The client's own body did not come, or is not as HTTP has it.
    Unread,
    /// The client has sent nothing of its own body for too long.
    Slow,
}

impl Failed {
    /// Whether the upstream is to blame, and not the client.
    pub(crate) const fn is_of_upstream(self) -> bool {
        matches!(self, Self::Open(_) | Self::Busy | Self::Unreachable | Self::Broken | Self::Late)
    }
}

impl Head {
    fn request(&self, body: Sent, call: &Call<'_>) -> Request<Sent> {
        let Self { method, mut uri, mut headers } = self.clone();
        let service = call.service;
        if call.trailers && service.protocol != Protocol::Http1 {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }
        // What its client said of the body's end was for the client's own connection.
        headers.remove(CONTENT_LENGTH);
        if body.size_hint().exact().is_none() && service.protocol == Protocol::Http1 {
            // Without it, hyper takes it for granted that whoever asks with `GET` has nothing to say.
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        } else if body.is_end_stream()
            && [Method::POST, Method::PUT, Method::PATCH].contains(&method)
        {
            headers.insert(CONTENT_LENGTH, 0.into());
        }
        let mut request = Request::new(body);
        if service.protocol == Protocol::Http2 {
            // There the host is a part of the target.
            let host = headers.remove(HOST).unwrap_or_else(|| HeaderValue::from_static(""));
            let mut parts = uri.clone().into_parts();
            parts.authority = host.to_str().ok().and_then(|host| host.parse().ok());
            parts.scheme = Some(service.scheme());
            uri = Uri::from_parts(parts).unwrap_or(uri);
        }
        *request.method_mut() = method;
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        request
    }

    /// Whether a server may get it twice (RFC 9110 §9.2.2).
    fn is_idempotent(&self) -> bool {
        matches!(
            self.method,
            Method::GET | Method::HEAD | Method::OPTIONS | Method::PUT | Method::DELETE
        )
    }
}

/// A try at one server.
#[derive(Clone, Copy)]
struct Try<'a> {
    service: &'a Service,
    endpoint: &'a Arc<Endpoint>,
    /// Which connections it may go over.
    reuse: Reuse,
    /// Whether the server may be silent for as long as it likes.
    is_endless: bool,
    began: Monotonic,
}

impl Upstreams {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { pools: Rc::new(Pools::new(Arc::clone(&clock))), turn: Cell::default(), clock }
    }

    /// Sends a request to one endpoint, on a connection that is kept, if it may be, or a new one; whether that
    /// had answered others before.
    async fn send(
        &self,
        one: Try<'_>,
        request: Request<Sent>,
    ) -> (Result<Response<Relayed>, Unanswered>, bool) {
        let Try { service, endpoint, reuse, .. } = one;
        let pool = self.pools.of(endpoint, service.idle_max);
        if service.protocol == Protocol::Http2 {
            let is_fresh = |used| pool.is_fresh(used, one.began);
            let open = || connect(service, endpoint);
            return match pool.streams.take(reuse, is_fresh, open).await {
                Ok(stream) => stream.send(request).await,
                Err(unanswered) => (Err(unanswered), false),
            };
        }
        // A new one is seldom made, and long: in a box, what waits for answers stays short.
        let link = match (reuse == Reuse::Any).then(|| pool.take(one.began)).flatten() {
            Some(link) => link,
            None => match Box::pin(link(service, endpoint, false)).await {
                Ok(link) => link,
                Err(unanswered) => return (Err(unanswered), false),
            },
        };
        link.wait_endlessly(one.is_endless);
        let was_kept = link.was_kept();
        (link.send(request, pool).await, was_kept)
    }
}

async fn connect(service: &Service, endpoint: &Endpoint) -> Result<wire::Wire, Unanswered> {
    let open = wire::open(&endpoint.place, service.tls.as_ref());
    match timeout(service.connect_max, open).await {
        Ok(Ok(wire)) => Ok(wire),
        Ok(Err(error)) => Err(Unanswered::unconnected(Failed::Unreachable, &error)),
        Err(_) => {
            let error = io::Error::new(io::ErrorKind::TimedOut, "no connection in time");
            Err(Unanswered::unconnected(Failed::Late, &error))
        }
    }
}

async fn link(
    service: &Service,
    endpoint: &Endpoint,
    is_to_switch: bool,
) -> Result<Box<Link>, Unanswered> {
    let wire = connect(service, endpoint).await?;
    let opened = Link::over(wire, is_to_switch).await;
    opened.map_err(|error| Unanswered::unconnected(Failed::Unreachable, &error))
}
