//! Serves HTTP/1 connections.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Version};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tollgate_runtime::boxed::{out_of_line, pin_in_place};
use tollgate_runtime::drain::DrainSignal;

use crate::client_body::ClientBody;
use crate::connection_context::ConnectionContext;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::framing::{FramingState, ReadTimer, Recipient, ValidatingStream};
use crate::parking::ParkingConnection;

/// How long an idle HTTP/1 connection stays open during a drain.
pub(crate) const DRAIN_GRACE: Duration = Duration::from_secs(1);

/// Serves a connection until it closes or is upgraded. An `async fn` would keep room for its
/// arguments in every idle connection.
pub(crate) fn serve<D: Decide>(
    edge: Rc<Edge<D>>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    conn: &Rc<ConnectionContext>,
    timer: ReadTimer,
    draining: &DrainSignal,
) -> impl Future<Output = hyper::Result<()>> {
    let framing = Arc::new(FramingState::new(conn.client.handle.clone(), conn.peer));
    let head_bytes_max = conn.head_bytes_max;
    let stream = ValidatingStream::new(stream, Arc::clone(&framing), timer, head_bytes_max);
    let (conn, pending) = (Rc::clone(conn), Rc::new(PendingResponse::default()));
    let (tracker, state, slots) = (Rc::clone(&pending), Arc::clone(&framing), edge.warm.clone());
    let service = service_fn(move |request: Request<Incoming>| {
        let (edge, conn, active) = (Rc::clone(&edge), Rc::clone(&conn), framing.begin());
        let tracker = Rc::clone(&tracker);
        let is_http11 = request.version() == Version::HTTP_11;
        conn.interim.set_recipient(if is_http11 { Recipient::Http11 } else { Recipient::Http10 });
        // Boxed, because hyper otherwise reserves the future's size for the connection's lifetime.
        pin_in_place(|| async move {
            tracker.begin();
            let watch = conn.watches.acquire(&edge.watches, &conn.client.handle);
            let (head, body) = request.into_parts();
            let response =
                edge.handle(head, ClientBody::Http1(body), &conn, Some(active), watch, None).await;
            tracker.finish();
            if conn.interim.is_pending() {
                return Ok(out_of_line(|| conn.interim.after_flush(response)).await);
            }
            Ok::<_, Infallible>(response)
        })
    });
    let mut connection =
        ParkingConnection::new(TokioIo::new(stream), service, state, head_bytes_max, slots);
    async move {
        tokio::select! {
            biased;
            result = poll_fn(|cx| connection.poll(cx)) => return result,
            () = pending.ready_to_close(draining) => {}
        }
        connection.graceful_shutdown();
        poll_fn(|cx| connection.poll(cx)).await
    }
}

/// Tracks whether the client awaits a response head, which can announce the close.
#[derive(Debug, Default)]
struct PendingResponse {
    is_open: Cell<bool>,
    started: Notify,
}

impl PendingResponse {
    fn begin(&self) {
        self.is_open.set(true);
        self.started.notify_waiters();
    }

    fn finish(&self) {
        self.is_open.set(false);
    }

    /// Completes during a drain, once a response can announce the close or the client has stayed
    /// idle. Closing at once would race with a request about to be sent.
    async fn ready_to_close(&self, draining: &DrainSignal) {
        draining.started().await;
        if !self.is_open.get() {
            // Boxed, so that an idle connection has no room for it.
            let idle = async {
                tokio::select! {
                    () = self.started.notified() => {}
                    () = draining.grace_period(DRAIN_GRACE) => {}
                }
            };
            Box::pin(idle).await;
        }
    }
}
