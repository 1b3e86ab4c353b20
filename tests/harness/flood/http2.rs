//! Floods of HTTP/2 streams, which never read a response's body.

use std::convert::Infallible;
use std::future::pending;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Method, Request, header};
use hyper::body::{Body, Frame};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{Flood, Progress, RETRY_INTERVAL, connect};

/// As many as the edge allows on a connection.
const STREAMS: usize = 100;

/// Short responses fit, and long ones wait at the edge.
const WINDOW_BYTES: u32 = 1_024;

static PIECE: [u8; 16_384] = [b' '; 16_384];

/// The streams of one flood.
#[derive(Debug)]
pub(super) struct Streams {
    pub(super) path: String,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) connections: usize,
    pub(super) upload: Upload,
}

/// A request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upload {
    None,
    /// It is announced, and never begins.
    Stalled,
    Endless,
}

impl Streams {
    pub(super) fn start(self, edge: SocketAddr) -> anyhow::Result<Flood> {
        let progress = Arc::<Progress>::default();
        let streams = Arc::new(self);
        let mut tasks = Vec::new();
        for _ in 0..streams.connections {
            tasks.push(Arc::clone(&streams).keep_connected(edge, Arc::clone(&progress)));
        }
        Flood::run(tasks, progress, streams.connections * STREAMS)
    }

    async fn keep_connected(self: Arc<Self>, edge: SocketAddr, progress: Arc<Progress>) {
        let mut retries = interval(RETRY_INTERVAL);
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            retries.tick().await;
            let Ok(stream) = connect(edge).await else { continue };
            let mut builder = Builder::new(TokioExecutor::new());
            builder.initial_stream_window_size(WINDOW_BYTES);
            let Ok((sender, connection)) = builder.handshake(TokioIo::new(stream)).await else {
                continue;
            };
            let mut tasks = JoinSet::new();
            for _ in 0..STREAMS {
                tasks.spawn(Arc::clone(&self).keep_open(sender.clone(), Arc::clone(&progress)));
            }
            // However it ends, a new one follows.
            let _ = connection.await;
        }
    }

    /// Sends a request again until the edge keeps it.
    async fn keep_open(self: Arc<Self>, mut sender: SendRequest<Upload>, progress: Arc<Progress>) {
        let mut retries = interval(RETRY_INTERVAL);
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut begun = Some(&progress.begun);
        loop {
            retries.tick().await;
            let Ok(request) = self.request() else { return };
            let mut response = pin!(sender.send_request(request));
            let early = timeout(RETRY_INTERVAL, &mut response).await;
            if let Some(begun) = begun.take() {
                begun.fetch_add(1, Ordering::Relaxed);
            }
            let response = match early {
                Ok(response) => response,
                Err(_) => response.await,
            };
            let Ok(response) = response else { continue };
            progress.answered.fetch_add(1, Ordering::Relaxed);
            if response.body().size_hint().lower() > u64::from(WINDOW_BYTES) {
                pending::<()>().await;
            }
        }
    }

    fn request(&self) -> http::Result<Request<Upload>> {
        let mut request = Request::builder().uri(format!("http://api{}", self.path));
        if self.upload != Upload::None {
            request = request.method(Method::POST).header(header::CONTENT_TYPE, "text/plain");
        }
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        request.body(self.upload)
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match *self {
            Self::None => Poll::Ready(None),
            Self::Stalled => Poll::Pending,
            Self::Endless => Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(&PIECE))))),
        }
    }

    fn is_end_stream(&self) -> bool {
        *self == Self::None
    }
}
