//! A fake upstream that counts requests and records the last one.
//!
//! Only this count proves that a denied request was stopped: a status shows just what the client
//! got.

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
    received: Arc<AtomicU64>,
    last_request: LastRequest,
    in_flight: Arc<()>,
    behaviour: watch::Sender<Behaviour>,
    _accepting: JoinSet<()>,
}

/// The request that arrived last; its body, once that is there.
type LastRequest = Arc<Mutex<Option<(Parts, Bytes)>>>;

/// How requests are answered.
#[derive(Debug, Default)]
struct Behaviour {
    headers: HeaderMap,
    /// In place of [`BODY`].
    body: Option<Bytes>,
    is_held: bool,
    /// Of a hundred requests in a row, how many fail, and with which status.
    failing: (u64, StatusCode),
}

/// The sections without `direct_response`, for a process that only other proxies ask. It would deny
/// the requests of a route that forwards none.
#[must_use]
pub fn without_responses(sections: &str) -> String {
    replace_responses(sections, "")
}

fn replace_responses(sections: &str, replacement: &str) -> String {
    let mut parts = sections.split(", direct_response: {");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        text.push_str(replacement);
        text.push_str(part.split_once('}').map_or(part, |(_, rest)| rest));
    }
    text
}

impl Upstream {
    /// Starts it in a task of the current runtime.
    ///
    /// # Errors
    /// When no port can be had.
    pub async fn start() -> anyhow::Result<Self> {
        // Tokio's backlog of 128 overflows in a burst, and the edge then times out connecting.
        let listener = tollgate_runtime::listen::tcp(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let listener = TcpListener::from_std(listener)?;
        let address = listener.local_addr()?;
        let received = Arc::new(AtomicU64::new(0));
        let mut accepting = JoinSet::new();
        let last_request = LastRequest::default();
        let (behaviour, updates) = watch::channel(Behaviour::default());
        let in_flight = Arc::new(());
        let recorder = RequestLog {
            arrived: Arc::clone(&received),
            newest: Arc::clone(&last_request),
            under_way: Arc::clone(&in_flight),
        };
        accepting.spawn(accept(listener, recorder, updates));
        Ok(Self { address, received, last_request, in_flight, behaviour, _accepting: accepting })
    }

    /// The sections with this upstream in place of each `direct_response`, for a node whose routes
    /// must let requests pass both at its edge and through another proxy.
    #[must_use]
    pub fn serving(&self, sections: &str) -> String {
        let sections = replace_responses(sections, ", upstream: origin");
        let origin = format!("upstreams:\n  origin: {{endpoints: ['{}']}}\n", self.address);
        if sections.contains("upstreams:\n") {
            sections.replace("upstreams:\n", &origin)
        } else {
            format!("{sections}\n{origin}")
        }
    }

    /// The upstream's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// How many requests arrived so far.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::SeqCst)
    }

    /// Unanswered requests on open connections.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        // This one's own, and the one that connections are made with.
        Arc::strong_count(&self.in_flight).saturating_sub(2)
    }

    /// Takes the head of the last request.
    ///
    /// # Errors
    /// When none has arrived since.
    pub fn take_last(&self) -> anyhow::Result<Parts> {
        self.take_last_with_body().map(|(head, _)| head)
    }

    /// Takes the last request with its body.
    ///
    /// # Errors
    /// When none has arrived since.
    pub fn take_last_with_body(&self) -> anyhow::Result<(Parts, Bytes)> {
        self.last_request.lock().take().context("nothing has reached the upstream")
    }

    /// Sets the headers of every response.
    pub fn set_headers(&self, headers: HeaderMap) {
        self.behaviour.send_modify(|behaviour| behaviour.headers = headers);
    }

    /// Sets the response body.
    pub fn set_body(&self, body: impl Into<Bytes>) {
        let body = body.into();
        self.behaviour.send_modify(|behaviour| behaviour.body = Some(body));
    }

    /// Fails this percentage of requests with this status.
    pub fn fail(&self, percent: u64, status: u16) {
        let status = StatusCode::from_u16(status).unwrap_or_default();
        self.behaviour.send_modify(|behaviour| behaviour.failing = (percent, status));
    }

    /// Holds or releases all responses.
    pub fn hold(&self, is_held: bool) {
        self.behaviour.send_modify(|behaviour| behaviour.is_held = is_held);
    }
}

/// The record of received requests.
#[derive(Clone)]
struct RequestLog {
    arrived: Arc<AtomicU64>,
    newest: LastRequest,
    under_way: Arc<()>,
}

async fn accept(
    listener: TcpListener,
    recorder: RequestLog,
    behaviour: watch::Receiver<Behaviour>,
) {
    // Owned by this task, so the connections end with it.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, _peer)) = accepted else { return };
                connections.spawn(serve(stream, recorder.clone(), behaviour.clone()));
            }
            Some(_ended) = connections.join_next() => {}
        }
    }
}

async fn serve(stream: TcpStream, recorder: RequestLog, behaviour: watch::Receiver<Behaviour>) {
    let RequestLog { arrived: received, newest: last_request, under_way: in_flight } = recorder;
    // Between requests, a connection has none.
    let counted = Arc::downgrade(&in_flight);
    drop(in_flight);
    let service = service_fn(|request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        *last_request.lock() = Some((head, Bytes::new()));
        let last_request = Arc::clone(&last_request);
        // Spread over the hundred, so that no hundred requests differ much from the others.
        let percentile = received.fetch_add(1, Ordering::SeqCst) * 37 % 100;
        let (mut behaviour, in_flight) = (behaviour.clone(), counted.upgrade());
        async move {
            // An answer before the end of its request confuses some clients.
            let body = body.collect().await.map(http_body_util::Collected::to_bytes);
            last_request
                .lock()
                .iter_mut()
                .for_each(|(_, last)| *last = body.as_ref().cloned().unwrap_or_default());
            let mut response = Response::new(Full::new(Bytes::from_static(BODY.as_bytes())));
            // It fails only when the upstream is gone, and this task with it.
            if let Ok(behaviour) = behaviour.wait_for(|behaviour| !behaviour.is_held).await {
                response.headers_mut().clone_from(&behaviour.headers);
                let (percent, status) = behaviour.failing;
                if percentile < percent {
                    *response.status_mut() = status;
                }
                behaviour
                    .body
                    .iter()
                    .for_each(|body| *response.body_mut() = Full::new(body.clone()));
            }
            drop(in_flight);
            Ok::<_, Infallible>(response)
        }
    });
    // A connection that breaks is the proxy's business; what arrived is counted.
    let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http;

    #[tokio::test]
    async fn counts_every_received_request() {
        let upstream = Upstream::start().await.unwrap();
        for _ in 0..3 {
            let response = http::get(upstream.address(), "/any", &[]).await.unwrap();
            assert_eq!((response.status.as_u16(), &*response.text()), (200, BODY));
        }
        assert_eq!(upstream.received(), 3);
    }
}
