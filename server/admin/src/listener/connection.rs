//! Serves admin connections within bounds, detecting HTTP/1.1 or HTTP/2 from the first bytes.

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::call_peer;
use tollgate_listen::drain::{CloseTriggers, ConnectionAge, unless_drained, until_drained};
use tollgate_listen::tls::TlsAcceptor;
use tollgate_registry::access::PeerIdentity;
use tollgate_runtime::connections::Connection;
use tollgate_runtime::cores::{BoxServe, Serve};
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::io_timeout::TimeoutStream;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_service::grpc::{CallExecutor, Http2Bounds};
use tollgate_service::http::connection::Http1Bounds;
use tollgate_service::http::detect_timeout::DetectTimeout;

use super::connection_auth::ConnectionAuth;
use crate::backup::Download;
use crate::events::{self, log};
use crate::listener::routes::{Admin, BodyLimits};

/// Calls in flight on one HTTP/2 connection: operators and their dashboards have a few.
const STREAMS_MAX: u32 = 32;

/// Streams that either side of a connection may reset before it is closed.
const RESETS_MAX: usize = 256;

/// No maximum age. A connection that loses its certificate or role gets this grace period for calls
/// in flight, as in a drain.
const AGE: ConnectionAge = ConnectionAge { max: None, grace: Some(Duration::from_secs(10)) };

/// A connection of any kind, so that hyper is compiled once for all of them.
trait Io: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Io for T {}

/// Serves operators.
#[derive(Clone)]
pub struct AdminConnections {
    /// The request handler.
    pub handler: Admin,
    /// The bounds of an HTTP/1.1 connection, and of every body.
    pub http1: Http1Bounds,
    /// The process-wide memory budget for bodies and pending calls.
    pub budget: MemoryBudget,
    /// Performs the TLS handshake, if any.
    pub acceptor: TlsAcceptor,
    /// Ends connections once their requests are answered.
    pub draining: DrainSignal,
}

impl Serve for AdminConnections {
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        handle: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let this = Self { draining: handle.draining(&self.draining), ..self.clone() };
        let acceptor = self.acceptor.clone();
        async move {
            let accepted = unless_drained(acceptor.accept(stream, peer), &this.draining).await;
            if let Some(io) = accepted {
                let access = Arc::clone(&this.handler.access);
                let certificate = this.acceptor.peer_certificate(&io, access.now());
                let auth =
                    ConnectionAuth::new(access, PeerIdentity::Names(io.peer_sans()), certificate);
                this.serve_authorized(Box::new(io), peer, auth, handle).await;
            }
        }
    }
}

impl AdminConnections {
    /// Serves an accepted connection with the given identity until it closes; `peer` is for the
    /// log.
    pub(crate) fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        peer: Peer,
        identity: PeerIdentity,
    ) -> impl Future<Output = ()> + 'static {
        let auth = ConnectionAuth::new(Arc::clone(&self.handler.access), identity, None);
        self.serve_authorized(Box::new(stream), peer, auth, Connection::default())
    }

    /// Serves a connection until it closes or loses its certificate or role.
    fn serve_authorized(
        &self,
        stream: Box<dyn Io>,
        peer: Peer,
        auth: ConnectionAuth,
        handle: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let (handler, auth) = (self.handler.clone(), Arc::new(auth));
        let watched = Arc::clone(&auth);
        let budget = self.budget.for_peer(peer);
        let limits =
            Arc::new(BodyLimits { bounds: self.http1, budget, draining: self.draining.clone() });
        let http2 = Http2Bounds {
            streams_max: STREAMS_MAX,
            resets_max: RESETS_MAX,
            ..Http2Bounds::default()
        };
        let calls = CallExecutor::new(budget, http2.wait_max);
        let builder = builder(self.http1, http2, calls.clone());
        let service = service_fn(move |request: Request<Incoming>| {
            let (handler, auth, limits) = (handler.clone(), Arc::clone(&auth), Arc::clone(&limits));
            let in_use = handle.start_request();
            let calls = calls.clone();
            let response = async move {
                let response = handler.call(request, &auth, &limits).await;
                drop(in_use);
                if response.extensions().get::<Download>().is_some() {
                    calls.allow_download();
                }
                response
            };
            async move { Ok::<_, Infallible>(call_peer::scope(peer, response).await) }
        });
        let stream = DetectTimeout::new(
            TimeoutStream::new(stream, http2.io_timeouts).allowing_downloads(),
            self.http1.head_timeout,
        );
        let stream = TokioIo::new(stream);
        let draining = self.draining.clone();
        async move {
            let revoked = async {
                let reason = watched.revoked().await;
                log!(
                    events::OPERATOR_DISCONNECTED,
                    %peer,
                    reason,
                    "closed an admin connection whose client certificate is no longer authorized"
                );
            };
            let shutdown = CloseTriggers { draining, age: AGE, revoked };
            let connection = builder.serve_connection(stream, service);
            until_drained(
                connection,
                |one| one.graceful_shutdown(),
                || false,
                shutdown,
                "admin",
                &peer,
            )
            .await;
        }
    }
}

fn builder(
    http1: Http1Bounds,
    http2: Http2Bounds,
    calls: CallExecutor,
) -> auto::Builder<CallExecutor> {
    let mut builder = auto::Builder::new(calls);
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(http1.head_timeout)
        .max_headers(http1.headers_max)
        .max_buf_size(http1.head_bytes_max);
    builder
        .http2()
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(http2.streams_max)
        .max_header_list_size(http2.header_bytes_max)
        .max_pending_accept_reset_streams(http2.resets_max)
        .max_local_error_reset_streams(http2.resets_max)
        .keep_alive_interval(http2.ping_after)
        .keep_alive_timeout(http2.ping_timeout);
    builder
}

impl AdminConnections {
    /// Boxes the server here, so that this crate compiles it: see [`BoxServe`].
    #[inline(never)]
    pub fn boxed(self) -> BoxServe {
        BoxServe::new(self)
    }
}
