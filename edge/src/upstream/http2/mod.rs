//! Connections over HTTP/2: each carries many requests at once, and is a task of its core.
//!
//! They use `h2` directly: hyper's client cannot ping on demand, drops interim responses, and
//! cannot stop an upload once its response has begun.

mod keepalive;
mod stream;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use http::{Request, Response};
use tokio::sync::Mutex;
use tokio_util::task::TaskTracker;
use tollgate_core::time::Monotonic;
use tollgate_runtime::io_timeout::TimeoutStream;
use tollgate_runtime::share::Permit;

use self::keepalive::Keepalive;
use self::stream::StreamError;
use super::attempt_error::{AttemptError, Delivery, cause};
use super::http1::REQUEST_TIMEOUTS;
use super::pool::{Reuse, SharedClock};
use super::response_body::UpstreamBody;
use super::transport::Socket;
use super::{ReplayBody, UpstreamError};
use crate::events::{self, log};
use crate::framing::{DATA_FRAME_BUDGET, InterimSender, MergingStream, OpenBodies};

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

/// Streams that may be opened before the server's settings arrive (RFC 9113 §6.5.2).
const INITIAL_STREAMS_MAX: usize = 100;

/// Bytes of one request's body that wait for the socket.
const SEND_BUFFER_BYTES: usize = 1 << 20;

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
    sender: SendRequest<Bytes>,
    peer: Rc<PeerState>,
    /// The connection's sequence number on this core.
    number: u64,
    has_request: Cell<bool>,
    /// When the last request on it was over.
    last_used: Cell<Monotonic>,
    /// When it stops taking requests.
    expires_at: Monotonic,
    clock: SharedClock,
}

/// The state that a connection's task shares with its requests.
#[derive(Debug)]
struct PeerState {
    /// Requests in flight.
    streams: Cell<u32>,
    /// Requests at once: as many as the server takes, and [`STREAMS_MAX`] at most.
    streams_max: Cell<u32>,
    /// Whether the connection takes no more requests.
    is_closed: Cell<bool>,
    keepalive: Keepalive,
    bodies: Rc<OpenBodies>,
}

/// One request's stream on a shared connection.
#[derive(Debug)]
pub(super) struct StreamGuard(Rc<Http2Connection>);

impl StreamGuard {
    fn new(conn: &Rc<Http2Connection>) -> Self {
        conn.peer.streams.set(conn.streams() + 1);
        Self(Rc::clone(conn))
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let left = self.0.streams() - 1;
        self.0.peer.streams.set(left);
        if left == 0 {
            self.0.last_used.set(self.0.clock.now());
        }
    }
}

impl Http2Connection {
    fn streams(&self) -> u32 {
        self.peer.streams.get()
    }

    /// Whether it may take another request before a further connection is opened.
    fn has_capacity(&self) -> bool {
        self.streams() < self.peer.streams_max.get()
    }

    /// Whether the connection takes no more requests. A GOAWAY is noticed only with the next request.
    fn is_closed(&self) -> bool {
        self.peer.is_closed.get() || self.peer.keepalive.is_retired()
    }

    /// A sender for one request, or the error that has closed the connection to new requests.
    fn sender(&self) -> Result<SendRequest<Bytes>, h2::Error> {
        // A new clone is never pending: `h2` queues a stream that exceeds the server's limit.
        let mut sender = self.sender.clone();
        if let Poll::Ready(Err(error)) = sender.poll_ready(&mut Context::from_waker(Waker::noop()))
        {
            self.peer.is_closed.set(true);
            return Err(error);
        }
        Ok(sender)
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
            Reuse::Any => one.streams() > 0 || is_fresh(one.last_used.get()),
            Reuse::NewerThan(number) => one.number > number,
        };
        let responsive = open.iter().filter(|one| !one.peer.keepalive.is_suspect());
        let least = responsive.filter(eligible).min_by_key(|one| one.streams())?;
        (least.has_capacity() || open.len() >= CONNECTIONS_MAX).then(|| StreamGuard::new(least))
    }

    /// Reserves a stream, calling `open` if a new connection is needed.
    pub(super) async fn take<O: Future<Output = Result<Socket, AttemptError>>>(
        &self,
        reuse: Reuse,
        is_fresh: impl Fn(Monotonic) -> bool,
        expiry: impl FnOnce(Monotonic) -> Monotonic,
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
            // Another waiter may have a share left.
            if failure.failed != UpstreamError::Shortage {
                let mut failures = self.failures.borrow_mut();
                *failures = (failures.0 + 1, Some(failure.clone()));
            }
        })?;
        let number = self.opened.get() + 1;
        self.opened.set(number);
        let clock = self.clock.clone();
        let last_used = Cell::new(clock.now());
        let conn = Rc::new(Http2Connection {
            sender,
            peer,
            number,
            has_request: Cell::default(),
            last_used,
            expires_at: expiry(clock.now()),
            clock,
        });
        let stream = StreamGuard::new(&conn);
        self.open.borrow_mut().push(conn);
        Ok(stream)
    }

    /// Drops closed, idle and aged connections. Requests in flight keep theirs open.
    pub(super) fn sweep(&self, now: Monotonic, is_fresh: impl Fn(Monotonic) -> bool) {
        let is_live =
            |one: &Rc<Http2Connection>| one.streams() > 0 || is_fresh(one.last_used.get());
        self.open
            .borrow_mut()
            .retain(|one| !one.is_closed() && now < one.expires_at && is_live(one));
    }
}

impl StreamGuard {
    /// Sends a request. On failure, the flag tells whether the server closed a previously used
    /// connection. `unread` counts the response's data while it waits for the client.
    pub(super) async fn send(
        self,
        request: Request<ReplayBody>,
        interim: Option<&InterimSender<'_>>,
        unread: Permit,
    ) -> (Result<Response<UpstreamBody>, AttemptError>, bool) {
        let conn = Rc::clone(&self.0);
        let is_first = !conn.has_request.replace(true);
        let (error, mut delivery) = match conn.sender() {
            Err(error) => (error.into(), Delivery::Unwritten),
            Ok(sender) => match stream::send(sender, request, self, interim, unread).await {
                Ok(response) => return (Ok(response), true),
                Err(error) => {
                    let delivery = error.h2().map_or(Delivery::Unknown, delivery);
                    (error, delivery)
                }
            },
        };
        let is_closing = conn.sender().is_err_and(|error| is_graceful_goaway(&error));
        // GOAWAY may come before any response, so only the connection's first request shows
        // whether the server accepts any.
        if delivery == Delivery::Unwritten && is_closing && is_first {
            delivery = Delivery::EarlyGoaway;
        }
        let was_used = conn.peer.keepalive.has_responses() || is_closing;
        let is_connection_error = error.h2().is_some_and(|error| !error.is_reset());
        let is_reset = error.h2().is_some_and(h2::Error::is_reset);
        let error = AttemptError {
            failed: classify_error(&error),
            delivery,
            is_reset,
            cause: cause(&error),
        };
        (Err(error), was_used && is_connection_error)
    }
}

/// Whether the server may have processed a written request.
fn delivery(error: &h2::Error) -> Delivery {
    if error.reason() == Some(h2::Reason::REFUSED_STREAM) {
        Delivery::Refused
    } else if error.is_go_away() && error.is_remote() {
        // The stream's own error is that of the connection only where GOAWAY has named a lower
        // stream.
        Delivery::Unwritten
    } else {
        Delivery::Unknown
    }
}

fn is_graceful_goaway(error: &h2::Error) -> bool {
    error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
}

/// Distinguishes an I/O timeout from a closed connection.
fn classify_error(error: &StreamError) -> UpstreamError {
    match error.h2().and_then(h2::Error::get_io).map(io::Error::kind) {
        Some(io::ErrorKind::TimedOut) => UpstreamError::Timeout,
        _ => UpstreamError::Broken,
    }
}

/// Performs the HTTP/2 handshake and starts the connection's task.
async fn handshake(socket: Socket) -> io::Result<(SendRequest<Bytes>, Rc<PeerState>)> {
    let Socket { transport, descriptor } = socket;
    keepalive::set_user_timeout(&transport)?;
    let bodies = Rc::default();
    let stream = TimeoutStream::new(transport, REQUEST_TIMEOUTS);
    let handshake = Builder::new()
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .initial_max_send_streams(INITIAL_STREAMS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .enable_push(false)
        .data_frame_budget(DATA_FRAME_BUDGET)
        .handshake(MergingStream::from_server(stream, Rc::clone(&bodies)));
    let (sender, mut connection) = handshake.await.map_err(io::Error::other)?;
    let mut pings = connection.ping_pong().ok_or(io::ErrorKind::Unsupported)?;
    let (streams, is_closed, keepalive) = Default::default();
    let streams_max = Cell::new(STREAMS_MAX);
    let peer = Rc::new(PeerState { streams, streams_max, is_closed, keepalive, bodies });
    let state = Rc::clone(&peer);
    // The task ends when the last sender and the last stream are dropped.
    TaskTracker::new().spawn_local(async move {
        let _descriptor = descriptor;
        let closed = poll_fn(|cx| {
            let polled = Pin::new(&mut connection).poll(cx);
            state.bodies.count_unread();
            let allowed = u32::try_from(connection.max_concurrent_send_streams());
            state.streams_max.set(allowed.unwrap_or(STREAMS_MAX).min(STREAMS_MAX));
            polled
        });
        let ping = async || pings.ping(h2::Ping::opaque()).await.is_ok();
        let error = tokio::select! {
            biased;
            closed = closed => closed.err().map(|error| error.to_string()),
            () = state.keepalive.run(&state.streams, ping) => {
                Some("the endpoint did not acknowledge an HTTP/2 ping".to_owned())
            }
        };
        state.is_closed.set(true);
        if let Some(error) = error {
            log!(
                events::UPSTREAM_CONNECTION_FAILED,
                %error,
                "HTTP/2 connection to an upstream endpoint failed"
            );
        }
    });
    Ok((sender, peer))
}
