//! HTTP/1.1 connections within bounds.

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use http::Request;
use http_body_util::BodyExt as _;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tollgate_listen::budget::{BudgetError, MemoryBudget, MeteredBody, MeteredError};
use tollgate_listen::drain::{CloseTriggers, ConnectionAge, unless_drained, until_drained};
use tollgate_listen::tls::{MaybeTlsStream, TlsAcceptor};
use tollgate_runtime::connections::Connection;
use tollgate_runtime::cores::Serve;
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::io_timeout::{IoTimeouts, TimeoutStream};
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_runtime::time_slice;

use super::FullResponse;
use super::http1_only::Http1Only;
use crate::origin::Origin;

/// The only paths that need the caller's origin; others skip that cost.
const NEED_ORIGIN: [&str; 2] = ["/v1/reserve", "/v1/extend"];

/// The resource limits of one HTTP/1.1 connection.
#[derive(Clone, Copy, Debug)]
pub struct Http1Bounds {
    /// Headers of a request.
    pub headers_max: usize,
    /// Bytes of a request's head.
    pub head_bytes_max: usize,
    /// Time for the head to arrive; also how long a connection may be idle.
    pub head_timeout: Duration,
    /// Bytes of a request's body.
    pub body_bytes_max: usize,
    /// Time for the body to arrive.
    pub body_timeout: Duration,
    /// Read and write timeouts.
    pub io_timeouts: IoTimeouts,
}

impl Default for Http1Bounds {
    fn default() -> Self {
        Self {
            headers_max: 64,
            head_bytes_max: 16 * 1_024,
            head_timeout: Duration::from_secs(30),
            body_bytes_max: 1_024 * 1_024,
            body_timeout: Duration::from_secs(10),
            io_timeouts: IoTimeouts {
                read: Duration::from_secs(60),
                write: Duration::from_secs(30),
            },
        }
    }
}

impl Http1Bounds {
    /// Larger bounds for forward-auth requests, which carry the original request's headers plus
    /// their own.
    pub const fn for_forward_auth(self) -> Self {
        Self { headers_max: 128, head_bytes_max: 64 * 1_024, ..self }
    }
}

/// Answers whole requests.
pub trait Handler: Clone + 'static {
    /// Prepares a connection's copy of the handler, before its first request.
    fn connect(&mut self, _tls: &TlsAcceptor, _io: &MaybeTlsStream, _peer: Peer) {}

    /// Answers a request whose head is given and whose body can be read within bounds.
    fn handle(&self, head: http::request::Parts, body: Body) -> impl Future<Output = FullResponse>;
}

/// A body that has not been read yet.
#[derive(Debug)]
pub struct Body {
    incoming: MeteredBody<Incoming>,
    bounds: Http1Bounds,
}

/// Why a body was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body is longer than the bound, or ended early.
    #[error("the request body is incomplete or larger than {0} bytes")]
    Unreadable(usize),
    /// The in-flight memory budget is exhausted.
    #[error(transparent)]
    OverBudget(BudgetError),
    /// The body did not arrive in time.
    #[error("timed out after {}s waiting for the request body", .0.as_secs())]
    TooSlow(Duration),
}

impl Body {
    /// The body of a request, within `bounds`, counted against `budget`.
    pub fn new(incoming: Incoming, budget: MemoryBudget, bounds: Http1Bounds) -> Self {
        Self { incoming: MeteredBody::new(incoming, budget), bounds }
    }

    /// Reads the whole body. After a large one it waits for a time slice, in which the caller can
    /// process it.
    ///
    /// # Errors
    /// [`BodyError`] if it is too long, too slow or broken.
    pub async fn read(self) -> Result<Bytes, BodyError> {
        let limited = http_body_util::Limited::new(self.incoming, self.bounds.body_bytes_max);
        let read = tokio::time::timeout(self.bounds.body_timeout, limited.collect()).await;
        match read {
            Ok(Ok(body)) => {
                let body = body.to_bytes();
                if body.len() >= time_slice::SLICE_BYTES {
                    time_slice::next().await;
                }
                Ok(body)
            }
            Ok(Err(error)) if is_over_budget(&*error) => Err(BodyError::OverBudget(BudgetError)),
            Ok(Err(_)) => Err(BodyError::Unreadable(self.bounds.body_bytes_max)),
            Err(_) => Err(BodyError::TooSlow(self.bounds.body_timeout)),
        }
    }
}

fn is_over_budget(error: &(dyn std::error::Error + Send + Sync + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(MeteredError::<hyper::Error>::Exhausted(_)))
}

/// Serves HTTP/1.1 connections with one handler. It finds the `Peer` among a head's extensions, and
/// for `/v1/reserve` also the `Origin`, unless the peer has presented a certificate.
#[derive(Clone, Debug)]
pub struct HttpServer<H> {
    /// The handler.
    pub handler: H,
    /// The bounds of each connection.
    pub bounds: Http1Bounds,
    /// The process-wide memory budget for arriving bodies.
    pub budget: MemoryBudget,
    /// Performs the TLS handshake, if any.
    pub acceptor: TlsAcceptor,
    /// Ends connections once their requests are answered.
    pub draining: DrainSignal,
}

impl<H: Handler> Serve for HttpServer<H> {
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        handle: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let (mut handler, acceptor) = (self.handler.clone(), self.acceptor.clone());
        let bounds = self.bounds;
        let budget = self.budget.for_peer(peer);
        let shutdown =
            CloseTriggers::new(handle.draining(&self.draining), ConnectionAge::UNBOUNDED);
        async move {
            let accepted =
                unless_drained(acceptor.clone().accept(stream, peer), &shutdown.draining).await;
            let Some(io) = accepted else { return };
            handler.connect(&acceptor, &io, peer);
            let origin = io.anonymous_address(peer).map(Origin::from);
            let service = service_fn(move |request: Request<Incoming>| {
                let (handler, in_use) = (handler.clone(), handle.start_request());
                async move {
                    let (mut head, incoming) = request.into_parts();
                    head.extensions.insert(peer);
                    if let Some(origin) = origin.filter(|_| NEED_ORIGIN.contains(&head.uri.path()))
                    {
                        head.extensions.insert(origin);
                    }
                    let body = Body::new(incoming, budget, bounds);
                    let response = handler.handle(head, body).await;
                    drop(in_use);
                    Ok::<_, Infallible>(response)
                }
            });
            let stream = Http1Only::new(TimeoutStream::new(io, bounds.io_timeouts));
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(bounds.head_timeout)
                .max_headers(bounds.headers_max)
                .max_buf_size(bounds.head_bytes_max)
                .serve_connection(TokioIo::new(stream), service);
            until_drained(
                connection,
                |one| one.graceful_shutdown(),
                || false,
                shutdown,
                "http",
                peer,
            )
            .await;
        }
    }
}
