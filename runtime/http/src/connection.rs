//! One connection, for sequential requests. It sends each once, as given, and sets no timeout.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Collected, Full, Limited};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio_util::task::AbortOnDropHandle;
use tollgate_runtime::connect::BoxIo;

use crate::error::FetchError;

/// The unread body of a response.
pub type Body = UnsyncBoxBody<Bytes, hyper::Error>;

/// A connection. It closes when this and the bodies of its responses are dropped.
pub struct Connection {
    sender: Sender,
    is_used: bool,
    /// The connection's task. Its error also reaches the request that it fails.
    driver: Arc<AbortOnDropHandle<hyper::Result<()>>>,
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl Connection {
    /// Starts HTTP/1.1 or HTTP/2 on a stream, with hyper's bounds for the heads of responses.
    pub fn open(stream: BoxIo, is_http2: bool) -> BoxFuture<'static, hyper::Result<Self>> {
        Box::pin(async move {
            if !is_http2 {
                return Self::http1(stream, &http1::Builder::new()).await;
            }
            let stream = TokioIo::new(stream);
            let (sender, driver) = http2::handshake(TokioExecutor::new(), stream).await?;
            Ok(Self::spawn(Sender::Http2(sender), Box::pin(driver)))
        })
    }

    pub(crate) async fn http1(stream: BoxIo, settings: &http1::Builder) -> hyper::Result<Self> {
        let (sender, driver) = settings.handshake(TokioIo::new(stream)).await?;
        Ok(Self::spawn(Sender::Http1(sender), Box::pin(driver)))
    }

    fn spawn(sender: Sender, driver: BoxFuture<'static, hyper::Result<()>>) -> Self {
        let driver = Arc::new(AbortOnDropHandle::new(tokio::spawn(driver)));
        Self { sender, is_used: false, driver }
    }

    /// Sends a request, and waits for the response's head. An error leaves the connection unusable.
    pub fn send(
        &mut self,
        request: Request<Bytes>,
    ) -> BoxFuture<'_, hyper::Result<Response<Body>>> {
        Box::pin(async move {
            let request = request.map(Full::new);
            let response = match &mut self.sender {
                Sender::Http1(sender) => {
                    // The first request is queued at once, or it would miss the connection's
                    // error, such as a TLS alert.
                    if std::mem::replace(&mut self.is_used, true) {
                        sender.ready().await?;
                    }
                    sender.send_request(request).await?
                }
                Sender::Http2(sender) => sender.send_request(request).await?,
            };
            let driver = Arc::clone(&self.driver);
            let keep_open = move |frame| {
                let _owned = &driver;
                frame
            };
            Ok(response.map(|body| body.map_frame(keep_open).boxed_unsync()))
        })
    }

    /// Whether the server has closed the connection.
    pub fn is_closed(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) => sender.is_closed(),
            Sender::Http2(sender) => sender.is_closed(),
        }
    }
}

/// Reads a whole body of at most `bytes_max`, with its trailers.
pub fn read_body(
    body: Body,
    bytes_max: usize,
) -> BoxFuture<'static, Result<Collected<Bytes>, FetchError>> {
    let whole = Limited::new(body, bytes_max).collect();
    Box::pin(whole.map_err(move |error| match error.downcast() {
        Ok(error) => FetchError::Http(*error),
        Err(_) => FetchError::TooLarge(bytes_max),
    }))
}
