//! HTTP/2 connections that carry gRPC, within bounds that hold against hostile peers.
//!
//! The same stack serves Tollgate and the no-op service that the benchmark measures beside it.

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use tollgate_listen::budget::{MemoryBudget, MeteredBody};
use tollgate_listen::drain::{CloseTriggers, ConnectionAge, unless_drained, until_drained};
use tollgate_listen::tls::TlsAcceptor;
use tollgate_runtime::connections::Connection;
use tollgate_runtime::cores::Serve;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::io_timeout::{IoTimeouts, TimeoutStream};
use tollgate_runtime::stream::{Peer, Stream};
use tower::Service;

use super::executor::CallExecutor;
use crate::origin::Origin;

/// What one HTTP/2 connection may use.
#[derive(Clone, Copy, Debug)]
pub struct Http2Bounds {
    /// Calls in flight on one connection.
    pub streams_max: u32,
    /// Bytes of all headers of a call.
    pub header_bytes_max: u32,
    /// Streams that the peer opened and reset before they were served; more end the connection. At
    /// least `streams_max`: a peer may have to give up all of its calls at once.
    pub resets_max: usize,
    /// A silent connection is pinged after this long…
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
            streams_max: 256,
            header_bytes_max: 16 * 1_024,
            resets_max: 256,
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

/// Serves gRPC connections with clones of one service, which must always be ready, as those that
/// `tonic` generates are.
#[derive(Clone, Debug)]
pub struct GrpcServer<S> {
    /// The service.
    pub service: S,
    /// The bounds of each connection.
    pub bounds: Http2Bounds,
    /// The process-wide memory budget for pending calls.
    pub budget: MemoryBudget,
    /// Performs the TLS handshake, if any.
    pub acceptor: TlsAcceptor,
    /// Maximum connection age.
    pub age: ConnectionAge,
    /// Ends connections once their calls are answered.
    pub draining: DrainSignal,
}

impl<S> Serve for GrpcServer<S>
where
    S: Service<
            Request<MeteredBody<Incoming>>,
            Response = Response<tonic::body::Body>,
            Error = Infallible,
        > + Clone
        + 'static,
    S::Future: Unpin + 'static,
{
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        handle: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let (service, bounds, acceptor) =
            (self.service.clone(), self.bounds, self.acceptor.clone());
        let shutdown = CloseTriggers::new(handle.draining(&self.draining), self.age);
        let calls = CallExecutor::new(self.budget, bounds.wait_max).with_connection(peer, handle);
        async move {
            let accepted = unless_drained(acceptor.accept(stream, peer), &shutdown.draining).await;
            let Some(io) = accepted else { return };
            let origin = io.anonymous_address(peer).map(Origin::from);
            let connection = bounds.builder(&calls).serve_connection(
                TokioIo::new(TimeoutStream::new(io, bounds.io_timeouts)),
                calls.wrap(service, origin),
            );
            until_drained(
                connection,
                |one| one.graceful_shutdown(),
                || !calls.has_pending(),
                shutdown,
                "decide",
                peer,
            )
            .await;
        }
    }
}

impl Http2Bounds {
    fn builder(&self, calls: &CallExecutor) -> http2::Builder<CallExecutor> {
        let mut builder = http2::Builder::new(calls.clone());
        builder
            .timer(TokioTimer::new())
            .auto_date_header(false)
            .max_concurrent_streams(self.streams_max)
            .max_header_list_size(self.header_bytes_max)
            .max_pending_accept_reset_streams(self.resets_max)
            .max_local_error_reset_streams(self.resets_max)
            .keep_alive_interval(self.ping_after)
            .keep_alive_timeout(self.ping_timeout);
        builder
    }
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
