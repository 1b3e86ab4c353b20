//! An upstream HTTP/1.1 connection, driven by its holder.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, Connection, SendRequest};
use hyper_util::rt::TokioIo;
use tollgate_core::time::Monotonic;
use tollgate_runtime::io_timeout::{IoTimeouts, TimeoutStream};

use super::attempt_error::{AttemptError, Delivery, cause};
use super::lenient_stream::{IoState, LenientStream};
use super::pool::Pool;
use super::response_body::{BodyConnection, UpstreamBody};
use super::transport::Transport;
use super::tunnel::{UpgradeResponse, UpgradedStream};
use super::{ReplayBody, UpstreamError};

/// I/O timeouts during a request; reads allow longer than any response timeout.
pub(super) const REQUEST_TIMEOUTS: IoTimeouts =
    IoTimeouts { read: Duration::from_secs(11 * 60), write: Duration::from_secs(30) };

/// I/O timeouts of a tunnel, which may be idle for long.
const TUNNEL_TIMEOUTS: IoTimeouts =
    IoTimeouts { read: Duration::from_secs(60 * 60), write: Duration::from_secs(30) };

/// Maximum response headers: what hyper holds without allocating.
const HEADERS_MAX: usize = 100;

/// Maximum size of a response head.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// A connection for one request at a time. Boxed, because it is large and moves often.
pub(super) struct Http1Connection {
    sender: SendRequest<ReplayBody>,
    connection: Connection<TokioIo<LenientStream<TimeoutStream<Transport>>>, ReplayBody>,
    state: Rc<IoState>,
    is_closed: bool,
    was_reused: bool,
    /// When its last response finished.
    pub(super) last_used: Monotonic,
}

impl Http1Connection {
    /// Performs the HTTP/1.1 handshake, for a normal request or an upgrade.
    pub(super) async fn handshake(transport: Transport, is_upgrade: bool) -> io::Result<Box<Self>> {
        let timeouts = if is_upgrade { TUNNEL_TIMEOUTS } else { REQUEST_TIMEOUTS };
        let state = Rc::<IoState>::default();
        let stream = LenientStream::new(TimeoutStream::new(transport, timeouts), Rc::clone(&state));
        let mut builder = http1::Builder::new();
        builder.max_headers(HEADERS_MAX).max_buf_size(HEAD_BYTES_MAX);
        let opened = builder.handshake(TokioIo::new(stream)).await;
        let (sender, connection) = opened.map_err(io::Error::other)?;
        let (is_closed, was_reused, last_used) = (false, false, Monotonic::from_nanos(0));
        Ok(Box::new(Self { sender, connection, state, is_closed, was_reused, last_used }))
    }

    /// Whether it has served a request before.
    pub(super) const fn was_reused(&self) -> bool {
        self.was_reused
    }

    /// Reads and writes what there is to read and write.
    pub(super) fn drive(&mut self, cx: &mut Context<'_>) {
        if self.is_closed {
            return;
        }
        if let Poll::Ready(result) = Pin::new(&mut self.connection).poll(cx) {
            if let Err(error) = result {
                tracing::debug!(event = "upstream_connection_failed", %error);
            }
            self.is_closed = true;
        }
    }

    /// Whether it can take a request now. Registers no waker.
    pub(super) fn is_ready(&mut self) -> bool {
        self.drive(&mut Context::from_waker(Waker::noop()));
        !self.is_closed && self.sender.is_ready()
    }

    /// Returns it to its pool, if reusable.
    pub(super) fn release(mut self: Box<Self>, pool: &Pool) {
        if self.is_ready() && !self.state.is_write_closed.get() {
            self.was_reused = true;
            pool.put(self);
        }
    }

    /// Sends a request and returns the response head. The body returns the connection to the pool.
    pub(super) async fn send(
        mut self: Box<Self>,
        request: Request<ReplayBody>,
        pool: Rc<Pool>,
    ) -> Result<Response<UpstreamBody>, AttemptError> {
        let response = self.send_head(request).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            // What follows is no HTTP.
            return Err(AttemptError::broken("it changed the protocol without a request for that"));
        }
        Ok(response.map(|body| UpstreamBody::new(body, BodyConnection::Http1(self, pool))))
    }

    /// Sends an upgrade request.
    pub(super) async fn upgrade(
        mut self: Box<Self>,
        request: Request<ReplayBody>,
        pool: Rc<Pool>,
    ) -> Result<UpgradeResponse, AttemptError> {
        let response = self.send_head(request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let relayed =
                response.map(|body| UpstreamBody::new(body, BodyConnection::Http1(self, pool)));
            return Ok(UpgradeResponse::Declined(relayed));
        }
        // Hyper lets go of the connection, and of what it has read of it.
        poll_fn(|cx| {
            self.drive(cx);
            if self.is_closed { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let parts = self.connection.into_parts();
        let stream = parts.io.into_inner().into_inner();
        let upgraded = UpgradedStream { stream, buffered: parts.read_buf };
        Ok(UpgradeResponse::Accepted(response.map(drop), upgraded))
    }

    /// Sets whether read timeouts are ignored for this request.
    pub(super) fn set_no_timeout(&self, no_timeout: bool) {
        self.state.no_timeout.set(no_timeout);
    }

    async fn send_head(
        &mut self,
        request: Request<ReplayBody>,
    ) -> Result<Response<Incoming>, AttemptError> {
        self.state.has_written.set(false);
        // Only driving the connection makes this ready, so it needs no waker. It is unconstrained
        // because tokio's coop budget would return `Pending` and rely on that waker.
        let mut future = pin!(tokio::task::unconstrained(self.sender.try_send_request(request)));
        let result = poll_fn(|cx| {
            self.drive(cx);
            future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        });
        match result.await {
            Ok(response) if is_framed_twice(&response) => Err(AttemptError::broken(
                "its answer has both Content-Length and Transfer-Encoding",
            )),
            Ok(response) => Ok(response),
            Err(error) => {
                let has_written = self.state.has_written.get();
                let delivery = if has_written { Delivery::Unknown } else { Delivery::Unwritten };
                let error = error.into_error();
                Err(AttemptError { failed: classify_error(&error), delivery, cause: cause(&error) })
            }
        }
    }
}

/// Whether a response has two conflicting framings.
fn is_framed_twice<T>(response: &Response<T>) -> bool {
    let headers = response.headers();
    headers.contains_key(TRANSFER_ENCODING) && headers.contains_key(CONTENT_LENGTH)
}

/// Distinguishes an I/O timeout from a closed connection.
pub(super) fn classify_error(error: &hyper::Error) -> UpstreamError {
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        let io = cause.downcast_ref::<io::Error>();
        if io.is_some_and(|error| error.kind() == io::ErrorKind::TimedOut) {
            return UpstreamError::Late;
        }
        source = cause.source();
    }
    UpstreamError::Broken
}

impl fmt::Debug for Http1Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http1Connection")
            .field("was_kept", &self.was_reused)
            .finish_non_exhaustive()
    }
}
