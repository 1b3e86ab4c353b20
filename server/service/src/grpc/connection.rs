//! HTTP/2 connections that carry gRPC, within bounds that hold against hostile peers.
//!
//! They are served by `h2` directly: hyper would make a task for every call.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use h2::Reason;
use tokio::io::{AsyncRead, AsyncWrite};
use tollgate_edge::MergingStream;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::drain::{CloseTriggers, ConnectionAge, unless_drained, until_drained};
use tollgate_listen::tls::{SecretTls, TlsAcceptor};
use tollgate_registry::access::Gate;
use tollgate_runtime::connections::Connection;
use tollgate_runtime::cores::{BoxServe, Serve};
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::io_timeout::{IoTimeouts, TimeoutStream};
use tollgate_runtime::stream::{Peer, Stream};

use super::Router;
use super::calls::Calls;
use super::cork::Cork;
use super::executor::CallExecutor;
use super::keepalive::Keepalive;
use crate::origin::Origin;

/// The flow-control window of a connection and of each stream, as in hyper.
const WINDOW_BYTES: u32 = 1 << 20;

/// The memory of `h2` for the small frames that arrive between two merges.
const SMALL_FRAME_BYTES: usize = 4 << 20;

/// More frames of a few bytes in a row are a flood: no gRPC library cuts messages so finely.
const FRAGMENTS_MAX: usize = 2_048;

/// Bytes that a stream may have waiting for the socket, as in hyper.
const SEND_BUFFER_BYTES: usize = 400 << 10;

/// Calls that are accepted before the first of them is answered. Doing one step for many calls keeps
/// its code in the cache.
const BATCH_MAX: usize = 64;

/// Heads up to this size are decoded, so that an oversized call gets a denial and not the error of
/// `h2`. Envoy takes 60 KiB of headers by default, and copies a client's `tracestate` to its calls.
const DECODED_HEAD_BYTES_MAX: u32 = 64 << 10;

/// The resource limits of one HTTP/2 connection.
#[derive(Clone, Copy, Debug)]
pub struct Http2Bounds {
    /// Calls in flight on one connection. Envoy sends up to 1,024 before it has read this bound, and
    /// fails those that are refused.
    pub streams_max: u32,
    /// Bytes of all headers of a call.
    pub header_bytes_max: u32,
    /// Streams that the peer opened and reset before they were served; more end the connection, and
    /// each call that is served takes one off. At least `streams_max`: a peer may have to give up all
    /// of its calls at once.
    pub resets_max: usize,
    /// A connection is pinged after this long without a new call…
    pub ping_after: Duration,
    /// …and closed when the ping is not answered in this time.
    pub ping_timeout: Duration,
    /// Read and write timeouts.
    pub io_timeouts: IoTimeouts,
    /// How long a call may wait for its message and for its response to be read; health watches are
    /// exempt.
    pub wait_max: Duration,
}

impl Default for Http2Bounds {
    fn default() -> Self {
        Self {
            streams_max: 1_024,
            header_bytes_max: 16 * 1_024,
            resets_max: 1_024,
            ping_after: Duration::from_secs(60),
            ping_timeout: Duration::from_secs(20),
            io_timeouts: IoTimeouts {
                read: Duration::from_secs(90),
                write: Duration::from_secs(30),
            },
            wait_max: Duration::from_secs(40),
        }
    }
}

/// Serves one core's gRPC connections.
pub struct GrpcServer {
    /// The services.
    pub router: Router,
    /// Absent if anonymous callers are always served.
    pub gate: Option<Arc<Gate>>,
    /// The bounds of each connection.
    pub bounds: Http2Bounds,
    /// The process-wide memory budget for pending calls.
    pub budget: MemoryBudget,
    /// Performs the TLS handshake, if any.
    pub acceptor: TlsAcceptor,
    /// Encrypts the calls of processes that have the cluster's secret, if `acceptor` has no certificate.
    pub secret: Option<SecretTls>,
    /// Maximum connection age.
    pub age: ConnectionAge,
    /// Ends connections once their calls are answered.
    pub draining: DrainSignal,
}

impl GrpcServer {
    /// Boxes the server here, so that this crate compiles it: see [`BoxServe`].
    #[inline(never)]
    pub fn boxed(self) -> BoxServe {
        BoxServe::new(self)
    }
}

impl Serve for GrpcServer {
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        handle: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let (router, bounds, acceptor) = (self.router.clone(), self.bounds, self.acceptor.clone());
        let shutdown = CloseTriggers::new(handle.draining(&self.draining), self.age);
        let budget = self.budget.for_peer(peer);
        let executor = CallExecutor::for_connection(budget, bounds.wait_max, Some(peer), handle);
        let gate = self.gate.clone();
        let secret = self.secret.clone();
        async move {
            let handshake = async {
                match secret {
                    Some(secret) => secret.accept_beside_plaintext(stream, budget).await,
                    None => acceptor.clone().accept(stream, peer).await,
                }
            };
            let Some(io) = unless_drained(handshake, &shutdown.draining).await else { return };
            let origin = io.anonymous_address(peer).map(Origin::from);
            let gate = gate.map(|gate| gate.for_connection(&acceptor, &io, peer));
            let calls = Calls::new(router, executor.clone(), origin, gate);
            let is_closing = Cell::new(false);
            until_drained(
                serve(TimeoutStream::new(io, bounds.io_timeouts), &bounds, calls, &is_closing),
                |_| is_closing.set(true),
                || !executor.has_pending(),
                shutdown,
                "decide",
                peer,
            )
            .await;
        }
    }
}

/// Serves calls until the connection ends. Setting `is_closing` starts a graceful shutdown.
async fn serve(
    io: impl AsyncRead + AsyncWrite + Unpin,
    bounds: &Http2Bounds,
    mut calls: Calls,
    is_closing: &Cell<bool>,
) -> io::Result<()> {
    let bodies = calls.bodies();
    let io = Cork::new(MergingStream::from_client(io, Rc::clone(&bodies)));
    let handshake = bounds.builder().handshake::<_, Bytes>(&io);
    let mut connection = handshake.await.map_err(io::Error::other)?;
    let pings = connection.ping_pong().ok_or(io::ErrorKind::Unsupported)?;
    let mut keepalive = Keepalive::new(pings, bounds.ping_after, bounds.ping_timeout);
    // `h2` counts only the resets that one poll has read, and a flood takes many polls.
    let mut early_resets: usize = 0;
    poll_fn(|cx| {
        if is_closing.take() {
            connection.graceful_shutdown();
        }
        if keepalive.poll_timed_out(cx) {
            connection.abrupt_shutdown(Reason::NO_ERROR);
        }
        if bodies.fragments.get() > FRAGMENTS_MAX || early_resets > bounds.resets_max {
            bodies.fragments.set(0);
            early_resets = 0;
            connection.abrupt_shutdown(Reason::ENHANCE_YOUR_CALM);
        }
        io.cork();
        // Accepting also sends what is answered. The cork bounds what is read, so this ends.
        loop {
            calls.poll(cx);
            let mut accepted = 0;
            while accepted < BATCH_MAX
                && let Poll::Ready(call) = connection.poll_accept(cx)
            {
                // Ending has flushed.
                let Some(call) = call else { return Poll::Ready(Ok(())) };
                let (request, mut response) = call.map_err(io::Error::other)?;
                if response.poll_reset(&mut Context::from_waker(Waker::noop())).is_ready() {
                    early_resets += 1;
                } else {
                    early_resets = early_resets.saturating_sub(1);
                }
                calls.start(request, response);
                accepted += 1;
            }
            if accepted == 0 {
                io.uncork(cx)?;
                return Poll::Pending;
            }
            keepalive.record_activity();
        }
    })
    .await
}

impl Http2Bounds {
    fn builder(&self) -> h2::server::Builder {
        let mut builder = h2::server::Builder::new();
        builder
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .data_frame_budget(SMALL_FRAME_BYTES)
            .max_send_buffer_size(SEND_BUFFER_BYTES)
            .max_concurrent_streams(self.streams_max)
            .max_header_list_size(self.header_bytes_max.max(DECODED_HEAD_BYTES_MAX))
            .max_pending_accept_reset_streams(self.resets_max)
            .max_local_error_reset_streams(Some(self.resets_max));
        builder
    }
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
