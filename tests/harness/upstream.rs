//! The service that proxies protect in these tests: it counts what arrives, and keeps the newest.
//!
//! What arrived is the one proof that a denied request was stopped: a status only says what the
//! proxy told the client.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context as _;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The body of every answer.
pub const BODY: &str = "upstream";

/// An HTTP/1.1 server on a port of its own; it ends when it is dropped.
#[derive(Debug)]
pub struct Upstream {
    address: SocketAddr,
    arrived: Arc<AtomicU64>,
    newest: Newest,
    under_way: Arc<()>,
    manner: watch::Sender<Manner>,
    _accepting: JoinSet<()>,
}

/// The request that arrived last; its body, once that is there.
type Newest = Arc<Mutex<Option<(Parts, Bytes)>>>;

/// How requests are answered.
#[derive(Debug, Default)]
struct Manner {
    headers: HeaderMap,
    /// In place of [`BODY`].
    body: Option<Bytes>,
    is_held: bool,
    /// Of a hundred requests in a row, how many fail, and with which status.
    failing: (u64, StatusCode),
}

impl Upstream {
    /// Starts it in a task of the current runtime.
    ///
    /// # Errors
    /// When no port can be had.
    pub async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("upstream")?;
        let address = listener.local_addr()?;
        let arrived = Arc::new(AtomicU64::new(0));
        let mut accepting = JoinSet::new();
        let newest = Newest::default();
        let (manner, known) = watch::channel(Manner::default());
        let under_way = Arc::new(());
        let seen = Seen {
            arrived: Arc::clone(&arrived),
            newest: Arc::clone(&newest),
            under_way: Arc::clone(&under_way),
        };
        accepting.spawn(accept(listener, seen, known));
        Ok(Self { address, arrived, newest, under_way, manner, _accepting: accepting })
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// How many requests arrived so far.
    #[must_use]
    pub fn arrived(&self) -> u64 {
        self.arrived.load(Ordering::SeqCst)
    }

    /// Requests that have no answer yet, and whose connection is still there.
    #[must_use]
    pub fn under_way(&self) -> usize {
        // This one's own, and the one that connections are made with.
        Arc::strong_count(&self.under_way).saturating_sub(2)
    }

    /// The head of the request that arrived last, which is forgotten.
    ///
    /// # Errors
    /// When none has arrived since.
    pub fn take_newest(&self) -> anyhow::Result<Parts> {
        self.take_newest_whole().map(|(head, _)| head)
    }

    /// The same with its body.
    ///
    /// # Errors
    /// When none has arrived since.
    pub fn take_newest_whole(&self) -> anyhow::Result<(Parts, Bytes)> {
        self.newest.lock().take().context("nothing has reached the upstream")
    }

    /// Puts these headers into every answer from now on.
    pub fn give(&self, headers: HeaderMap) {
        self.manner.send_modify(|manner| manner.headers = headers);
    }

    /// Answers with this body from now on.
    pub fn say(&self, body: impl Into<Bytes>) {
        let body = body.into();
        self.manner.send_modify(|manner| manner.body = Some(body));
    }

    /// Answers so many of a hundred requests with this status from now on.
    pub fn fail(&self, percent: u64, status: u16) {
        let status = StatusCode::from_u16(status).unwrap_or_default();
        self.manner.send_modify(|manner| manner.failing = (percent, status));
    }

    /// Holds back every answer, or lets them all go.
    pub fn hold(&self, is_held: bool) {
        self.manner.send_modify(|manner| manner.is_held = is_held);
    }
}

/// What a connection counts and notes.
#[derive(Clone)]
struct Seen {
    arrived: Arc<AtomicU64>,
    newest: Newest,
    under_way: Arc<()>,
}

async fn accept(listener: TcpListener, seen: Seen, manner: watch::Receiver<Manner>) {
    // Owned by this task, so the connections end with it.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, _peer)) = accepted else { return };
                connections.spawn(serve(stream, seen.clone(), manner.clone()));
            }
            Some(_ended) = connections.join_next() => {}
        }
    }
}

async fn serve(stream: TcpStream, seen: Seen, manner: watch::Receiver<Manner>) {
    let Seen { arrived, newest, under_way } = seen;
    // Between requests, a connection has none.
    let counted = Arc::downgrade(&under_way);
    drop(under_way);
    let answer = service_fn(|request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        *newest.lock() = Some((head, Bytes::new()));
        let newest = Arc::clone(&newest);
        // Spread over the hundred, so that no hundred requests differ much from the others.
        let turn = arrived.fetch_add(1, Ordering::SeqCst) * 37 % 100;
        let (mut manner, under_way) = (manner.clone(), counted.upgrade());
        async move {
            // An answer before the end of its request confuses some clients.
            let body = body.collect().await.map(http_body_util::Collected::to_bytes);
            newest
                .lock()
                .iter_mut()
                .for_each(|(_, last)| *last = body.as_ref().cloned().unwrap_or_default());
            let mut answer = Response::new(Full::new(Bytes::from_static(BODY.as_bytes())));
            // It fails only when the upstream is gone, and this task with it.
            if let Ok(manner) = manner.wait_for(|manner| !manner.is_held).await {
                answer.headers_mut().clone_from(&manner.headers);
                let (percent, status) = manner.failing;
                if turn < percent {
                    *answer.status_mut() = status;
                }
                manner.body.iter().for_each(|body| *answer.body_mut() = Full::new(body.clone()));
            }
            drop(under_way);
            Ok::<_, Infallible>(answer)
        }
    });
    // A connection that breaks is the proxy's business; what arrived is counted.
    let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), answer).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http;

    #[tokio::test]
    async fn counts_what_arrives() {
        let upstream = Upstream::start().await.unwrap();
        for _ in 0..3 {
            let answer = http::get(upstream.address(), "/any", &[]).await.unwrap();
            assert_eq!((answer.status.as_u16(), &*answer.text()), (200, BODY));
        }
        assert_eq!(upstream.arrived(), 3);
    }
}
