//! Connections that speak HTTP/1.

use std::cell::Cell;
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tollgate_runtime::drain::Draining;

use crate::connection_context::Line;
use crate::decide::Decide;
use crate::exchange::Edge;
use crate::framing::{HEADERS_MAX, Scanned, Seen, Waiting};

/// Bytes that hyper keeps of a connection beside a head: what follows it.
const BUFFER_BYTES: usize = 32 * 1024;

/// How long a client of HTTP/1 that asks nothing is waited for once the drain has started.
pub(crate) const LAST_WORD: Duration = Duration::from_secs(1);

/// Serves a connection, until another protocol is spoken on it.
pub(crate) async fn serve<D: Decide>(
    edge: Rc<Edge<D>>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    line: &Rc<Line>,
    waiting: Waiting,
    draining: &Draining,
) -> hyper::Result<()> {
    let seen = Arc::new(Seen::of(line.client.own.clone()));
    let head_bytes_max = line.head_bytes_max;
    let stream = Scanned::new(stream, Arc::clone(&seen), waiting, head_bytes_max);
    let (line, asking) = (Rc::clone(line), Rc::new(Asking::default()));
    let asked = Rc::clone(&asking);
    let service = service_fn(move |request: Request<Incoming>| {
        let (edge, line, answering) = (Rc::clone(&edge), Rc::clone(&line), seen.begin());
        let asked = Rc::clone(&asked);
        // Hyper keeps room for it as long as the connection lasts: in a box, it is there only while it is needed.
        Box::pin(async move {
            asked.begin();
            let answer = edge.answer(request, &line, Some(answering)).await;
            asked.is_answered();
            Ok::<_, Infallible>(answer)
        })
    });
    let mut builder = Builder::new();
    builder.max_headers(HEADERS_MAX).max_buf_size(head_bytes_max + BUFFER_BYTES);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection.with_upgrades());
    tokio::select! {
        ended = connection.as_mut() => ended,
        () = asking.last(draining) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    }
}

/// Whether a client of HTTP/1 waits for the head of an answer: that is where it is told that no other one follows.
#[derive(Debug, Default)]
struct Asking {
    is_open: Cell<bool>,
    begun: Notify,
}

impl Asking {
    fn begin(&self) {
        self.is_open.set(true);
        self.begun.notify_waiters();
    }

    fn is_answered(&self) {
        self.is_open.set(false);
    }

    /// Ends when the drain has started and the client can be told with its answer, or has not asked for long.
    /// Whoever is about to ask at that moment would else find the connection closed, and no answer.
    async fn last(&self, draining: &Draining) {
        draining.started().await;
        if !self.is_open.get() {
            tokio::select! {
                () = self.begun.notified() => {}
                () = draining.courtesy(LAST_WORD) => {}
            }
        }
    }
}
