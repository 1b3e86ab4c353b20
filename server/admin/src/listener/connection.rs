//! Connections of operators: HTTP/1.1 or HTTP/2, as their first bytes say, within bounds.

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
use tollgate_listen::budget::Budget;
use tollgate_listen::drained::{Age, Ends, in_time, until_drained};
use tollgate_listen::source;
use tollgate_listen::tls::Door;
use tollgate_registry::access::Shown;
use tollgate_runtime::connections::Connection;
use tollgate_runtime::cores::{BoxServe, Serve};
use tollgate_runtime::drain::Draining;
use tollgate_runtime::patience::Patient;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_service::grpc::{Calls, Http2Bounds};
use tollgate_service::http::beginning::Beginning;
use tollgate_service::http::connection::Http1Bounds;

use super::standing::Standing;
use crate::listener::routes::{Admin, Room};

/// Calls in flight on one HTTP/2 connection: operators and their dashboards have a few.
const STREAMS_MAX: u32 = 32;

/// Connections may become as old as they like. One whose certificate or role has ended has this
/// grace period for calls in flight, as in a drain.
const AGE: Age = Age { max: None, grace: Some(Duration::from_secs(10)) };

/// Serves operators.
#[derive(Clone)]
pub struct ServeAdmin {
    /// What answers.
    pub handler: Admin,
    /// The bounds of an HTTP/1.1 connection, and of every body.
    pub http1: Http1Bounds,
    /// What bodies and waiting calls hold of the process.
    pub budget: Budget,
    /// How connections come in.
    pub door: Door,
    /// Ends connections once their requests are answered.
    pub draining: Draining,
}

impl Serve for ServeAdmin {
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        own: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let this = Self { draining: own.draining(&self.draining), ..self.clone() };
        let door = self.door.clone();
        async move {
            let entered = in_time(door.enter(stream, peer), &this.draining).await;
            if let Some(wire) = entered {
                let access = Arc::clone(&this.handler.access);
                let certificate = this.door.certificate_on(&wire, access.now());
                let standing = Standing::new(access, Shown::Names(wire.names()), certificate);
                this.serve_while(wire, peer, standing, own).await;
            }
        }
    }
}

impl ServeAdmin {
    /// Serves one connection that has come in, to its end; `peer` is for the log, `shown` what the
    /// connection tells of it.
    pub(crate) fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        peer: Peer,
        shown: Shown,
    ) -> impl Future<Output = ()> + 'static {
        let standing = Standing::new(Arc::clone(&self.handler.access), shown, None);
        self.serve_while(stream, peer, standing, Connection::default())
    }

    /// The same until the peer's certificate or its role ends.
    fn serve_while(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        peer: Peer,
        standing: Standing,
        own: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let (handler, standing) = (self.handler.clone(), Arc::new(standing));
        let watched = Arc::clone(&standing);
        let room = Room { bounds: self.http1, budget: self.budget };
        let service = service_fn(move |request: Request<Incoming>| {
            let (handler, standing) = (handler.clone(), Arc::clone(&standing));
            let in_use = own.begin();
            let answer = async move {
                let answer = handler.call(request, &standing, room).await;
                drop(in_use);
                answer
            };
            async move { Ok::<_, Infallible>(source::answering(peer, answer).await) }
        });
        let http2 = Http2Bounds { streams_max: STREAMS_MAX, ..Http2Bounds::default() };
        let builder = builder(self.http1, http2, self.budget);
        let stream = Beginning::new(Patient::new(stream, http2.patience), self.http1.head_timeout);
        let stream = TokioIo::new(stream);
        let draining = self.draining.clone();
        async move {
            let lost = async {
                let reason = watched.lost().await;
                tracing::info!(event = "operator_disconnected", %peer, reason);
            };
            let ends = Ends { draining, age: AGE, lost };
            let connection = builder.serve_connection(stream, service);
            until_drained(
                connection,
                |one| one.graceful_shutdown(),
                || false,
                ends,
                "admin",
                &peer,
            )
            .await;
        }
    }
}

fn builder(http1: Http1Bounds, http2: Http2Bounds, budget: Budget) -> auto::Builder<Calls> {
    let mut builder = auto::Builder::new(Calls::new(budget, http2.wait_max));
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

impl ServeAdmin {
    /// Boxes the server here, so that this crate compiles it: see [`BoxServe`].
    #[inline(never)]
    pub fn boxed(self) -> BoxServe {
        BoxServe::new(self)
    }
}
