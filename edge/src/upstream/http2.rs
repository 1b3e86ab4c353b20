//! Connections over HTTP/2: each carries many requests at once, and is a task of its core.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use http::{Request, Response};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::rt::Executor;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::Mutex;
use tokio_util::task::TaskTracker;
use tollgate_core::time::Monotonic;
use tollgate_runtime::io_timeout::TimeoutStream;

use super::attempt_error::{AttemptError, Delivery, cause};
use super::http1::REQUEST_TIMEOUTS;
use super::pool::{Reuse, SharedClock};
use super::response_body::UpstreamBody;
use super::transport::Transport;
use super::{ReplayBody, UpstreamError};

/// Requests on one connection before another one is opened: most servers take a hundred.
const STREAMS_MAX: u32 = 80;

/// Connections to one endpoint that one core opens; then each gets more.
const CONNECTIONS_MAX: usize = 64;

/// Maximum size of response headers.
const HEADER_BYTES_MAX: u32 = 64 * 1024;

/// The per-stream receive window, which bounds buffering for a slow client.
const STREAM_WINDOW: u32 = 256 * 1024;

/// The connection window: HTTP/2's maximum, so that slow readers block no other stream. Stream
/// windows bound the buffering.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;

/// Connections to one endpoint.
#[derive(Debug)]
pub(super) struct Http2Pool {
    open: RefCell<Vec<Rc<Http2Connection>>>,
    /// Serializes connecting; waiters can usually share the new connection.
    opening: Mutex<()>,
    /// The connect failure count and last error, which all waiters share.
    failures: RefCell<(u64, Option<AttemptError>)>,
    /// Connections of this core that were opened so far: the number of the newest one.
    opened: Rc<Cell<u64>>,
    clock: SharedClock,
}

#[derive(Debug)]
struct Http2Connection {
    sender: SendRequest<ReplayBody>,
    streams: Cell<u32>,
    peer: Rc<PeerState>,
    /// Its sequence number on this core.
    number: u64,
    has_request: Cell<bool>,
    has_responded: Cell<bool>,
    /// When the last request on it was over.
    last_used: Cell<Monotonic>,
    clock: SharedClock,
}

/// Connection state announced by the server.
#[derive(Debug)]
struct PeerState {
    /// Requests at once: as many as it takes, and [`STREAMS_MAX`] at most.
    streams_max: Cell<u32>,
    /// Whether it is closing the connection without an error.
    is_closing: Cell<bool>,
}

/// One request's stream on a shared connection.
#[derive(Debug)]
pub(super) struct StreamGuard(Rc<Http2Connection>);

impl StreamGuard {
    fn new(conn: &Rc<Http2Connection>) -> Self {
        conn.streams.set(conn.streams.get() + 1);
        Self(Rc::clone(conn))
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let left = self.0.streams.get() - 1;
        self.0.streams.set(left);
        if left == 0 {
            self.0.last_used.set(self.0.clock.now());
        }
    }
}

impl Http2Connection {
    /// Whether it may take another request before a further connection is opened.
    fn has_capacity(&self) -> bool {
        self.streams.get() < self.peer.streams_max.get()
    }

    /// Whether it takes no more requests. hyper notices a GOAWAY only with the next request.
    fn is_closed(&self) -> bool {
        self.sender.is_closed() || self.peer.is_closing.get()
    }
}

impl Http2Pool {
    pub(super) fn new(opened: Rc<Cell<u64>>, clock: SharedClock) -> Self {
        let (open, opening, failures) = Default::default();
        Self { open, opening, failures, opened, clock }
    }

    fn try_take(&self, reuse: Reuse, is_fresh: impl Fn(Monotonic) -> bool) -> Option<StreamGuard> {
        let mut open = self.open.borrow_mut();
        open.retain(|one| !one.is_closed());
        let eligible = |one: &&Rc<Http2Connection>| match reuse {
            Reuse::Any => one.streams.get() > 0 || is_fresh(one.last_used.get()),
            Reuse::NewerThan(number) => one.number > number,
        };
        let least = open.iter().filter(eligible).min_by_key(|one| one.streams.get())?;
        (least.has_capacity() || open.len() >= CONNECTIONS_MAX).then(|| StreamGuard::new(least))
    }

    /// Reserves a stream, calling `open` if a new connection is needed.
    pub(super) async fn take<O: Future<Output = Result<Transport, AttemptError>>>(
        &self,
        reuse: Reuse,
        is_fresh: impl Fn(Monotonic) -> bool,
        open: impl FnOnce() -> O,
    ) -> Result<StreamGuard, AttemptError> {
        if let Some(stream) = self.try_take(reuse, &is_fresh) {
            return Ok(stream);
        }
        let before = self.failures.borrow().0;
        let _opening = self.opening.lock().await;
        if let Some(stream) = self.try_take(reuse, is_fresh) {
            return Ok(stream);
        }
        if let (count, Some(failure)) = &*self.failures.borrow()
            && *count > before
        {
            return Err(failure.clone());
        }
        // Rare and large: boxed to keep the common future small.
        let opened = Box::pin(async {
            let opened = handshake(open().await?).await;
            opened.map_err(|error| AttemptError::unconnected(UpstreamError::Unreachable, &error))
        });
        let (sender, peer) = opened.await.inspect_err(|failure| {
            let mut failures = self.failures.borrow_mut();
            *failures = (failures.0 + 1, Some(failure.clone()));
        })?;
        let number = self.opened.get() + 1;
        self.opened.set(number);
        let (streams, clock) = (Cell::default(), self.clock.clone());
        let last_used = Cell::new(clock.now());
        let conn = Rc::new(Http2Connection {
            sender,
            streams,
            peer,
            number,
            has_request: Cell::default(),
            has_responded: Cell::default(),
            last_used,
            clock,
        });
        let stream = StreamGuard::new(&conn);
        self.open.borrow_mut().push(conn);
        Ok(stream)
    }

    /// Drops closed and idle connections.
    pub(super) fn sweep(&self, is_fresh: impl Fn(Monotonic) -> bool) {
        let is_live =
            |one: &Rc<Http2Connection>| one.streams.get() > 0 || is_fresh(one.last_used.get());
        self.open.borrow_mut().retain(|one| !one.is_closed() && is_live(one));
    }
}

impl StreamGuard {
    /// Sends a request. On failure, the flag tells whether the server closed a previously used
    /// connection.
    pub(super) async fn send(
        self,
        request: Request<ReplayBody>,
    ) -> (Result<Response<UpstreamBody>, AttemptError>, bool) {
        let is_first = !self.0.has_request.replace(true);
        let mut sender = self.0.sender.clone();
        match sender.try_send_request(request).await {
            Ok(response) => {
                self.0.has_responded.set(true);
                (Ok(response.map(|body| UpstreamBody::http2(body, self))), true)
            }
            Err(error) => {
                let was_written = error.message().is_none();
                let error = error.into_error();
                if h2_error(&error).is_some_and(is_graceful_goaway) {
                    self.0.peer.is_closing.set(true);
                }
                let is_closing = self.0.peer.is_closing.get();
                let mut delivery = if was_written { delivery(&error) } else { Delivery::Unwritten };
                // GOAWAY may come before any response, so only the connection's first request
                // shows whether the server accepts any.
                if delivery == Delivery::Unwritten && is_closing && is_first {
                    delivery = Delivery::EarlyGoaway;
                }
                let was_used = self.0.has_responded.get() || is_closing;
                let is_connection_error = !h2_error(&error).is_some_and(h2::Error::is_reset);
                let cause = cause(&error);
                let error = AttemptError { failed: classify_error(&error), delivery, cause };
                (Err(error), was_used && is_connection_error)
            }
        }
    }
}

/// Whether the server may have processed a written request.
fn delivery(error: &hyper::Error) -> Delivery {
    match h2_error(error) {
        Some(error) if error.reason() == Some(h2::Reason::REFUSED_STREAM) => Delivery::Refused,
        // The stream's own error is that of the connection only where GOAWAY has named a lower
        // stream.
        Some(error) if error.is_go_away() && error.is_remote() => Delivery::Unwritten,
        _ => Delivery::Unknown,
    }
}

fn is_graceful_goaway(error: &h2::Error) -> bool {
    error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
}

/// Distinguishes an I/O timeout from a closed connection.
fn classify_error(error: &hyper::Error) -> UpstreamError {
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        let io = cause.downcast_ref::<std::io::Error>();
        if io.is_some_and(|error| error.kind() == std::io::ErrorKind::TimedOut) {
            return UpstreamError::Late;
        }
        source = cause.source();
    }
    UpstreamError::Broken
}

fn h2_error(error: &hyper::Error) -> Option<&h2::Error> {
    std::error::Error::source(error)?.downcast_ref()
}

/// Performs the HTTP/2 handshake; also returns the live peer state.
async fn handshake(transport: Transport) -> io::Result<(SendRequest<ReplayBody>, Rc<PeerState>)> {
    let stream = TokioIo::new(TimeoutStream::new(transport, REQUEST_TIMEOUTS));
    let local = LocalExecutor(TaskTracker::new());
    let mut builder = Builder::new(local.clone());
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(HEADER_BYTES_MAX)
        .keep_alive_interval(Duration::from_secs(30))
        .keep_alive_timeout(Duration::from_secs(20));
    let (sender, mut connection) = builder.handshake(stream).await.map_err(io::Error::other)?;
    let (streams_max, is_closing) = (Cell::new(STREAMS_MAX), Cell::default());
    let peer = Rc::new(PeerState { streams_max, is_closing });
    let state = Rc::clone(&peer);
    // The task ends when the last sender is dropped.
    local.execute(async move {
        let closed = poll_fn(|cx| {
            let polled = Pin::new(&mut connection).poll(cx);
            let allowed = u32::try_from(connection.current_max_send_streams());
            state.streams_max.set(allowed.unwrap_or(STREAMS_MAX).min(STREAMS_MAX));
            // Set before queued requests are returned to their senders.
            if matches!(polled, Poll::Ready(Ok(()))) {
                state.is_closing.set(true);
            }
            polled
        });
        if let Err(error) = closed.await {
            // Event: An HTTP/2 connection to an endpoint ended with an error.
            tracing::debug!(event = "upstream_connection_failed", %error);
        }
    });
    Ok((sender, peer))
}

/// Tasks of this core.
#[derive(Clone, Debug)]
struct LocalExecutor(TaskTracker);

impl<F: Future<Output: 'static> + 'static> Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        self.0.spawn_local(future);
    }
}
