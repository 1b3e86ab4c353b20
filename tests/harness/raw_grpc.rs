//! gRPC calls made of bare bytes, for what a real client would never send.
//!
//! It frames a message and reads the status, but neither encodes nor decodes: a body may be
//! anything, and may arrive in pieces. Every call is bounded.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use bytes::{BufMut as _, Bytes, BytesMut};
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The timeout for one call. An answer to hostile input that takes longer counts as a hang.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The largest response accepted.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Pieces of a body that may wait for the connection.
const CHUNKS_MAX: usize = 16;

/// A gRPC message with its five-byte prefix.
#[must_use]
pub fn framed(message: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(message.len() + 5);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    frame.put_slice(message);
    frame.freeze()
}

/// A well-formed response.
#[derive(Debug, Clone)]
pub struct RawResponse {
    /// The number in `grpc-status`.
    pub code: tonic::Code,
    /// The text in `grpc-message`, as sent.
    pub message: String,
    /// The message bytes with their prefix; empty if there were none.
    pub body: Bytes,
}

impl RawResponse {
    /// Whether it denies a rate-limit call without deciding it: `OVER_LIMIT`, and no statuses.
    #[must_use]
    pub fn is_undecided_denial(&self) -> bool {
        self.code == tonic::Code::Ok && self.body == framed(&[0x08, 0x02])
    }
}

/// One HTTP/2 connection; it ends when it is dropped.
#[derive(Debug)]
pub struct RawGrpc {
    authority: String,
    sender: http2::SendRequest<ChannelBody>,
    _connection: JoinSet<()>,
}

impl RawGrpc {
    /// Connects.
    ///
    /// # Errors
    /// When the connection or the handshake fails.
    pub async fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let connected = async {
            let stream = TcpStream::connect(address).await?;
            // Head and body are written apart: without this each call waits for a late ACK.
            stream.set_nodelay(true)?;
            anyhow::Ok(stream)
        };
        let connected = tokio::time::timeout(CALL_TIMEOUT, connected).await;
        Self::from_stream(connected.context("no connection in time")??, address).await
    }

    /// Uses an existing connection to `address`.
    ///
    /// # Errors
    /// When the handshake fails.
    pub async fn from_stream(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: SocketAddr,
    ) -> anyhow::Result<Self> {
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let handshake = tokio::time::timeout(CALL_TIMEOUT, handshake).await;
        let (sender, connection) = handshake.context("no handshake in time")??;
        let mut driving = JoinSet::new();
        driving.spawn(async move {
            // How it ended shows in the calls.
            let _ = connection.await;
        });
        Ok(Self { authority: address.to_string(), sender, _connection: driving })
    }

    /// Makes a call with one framed message.
    ///
    /// # Errors
    /// When there is no well-formed answer in time.
    pub async fn call(&mut self, method: &str, message: &[u8]) -> anyhow::Result<RawResponse> {
        self.call_unframed(method, framed(message)).await
    }

    /// Makes a call whose whole body is `bytes`, prefix and all.
    ///
    /// # Errors
    /// When there is no well-formed answer in time.
    pub async fn call_unframed(
        &mut self,
        method: &str,
        bytes: Bytes,
    ) -> anyhow::Result<RawResponse> {
        let mut call = self.open(method)?;
        call.send(bytes).await?;
        call.finish().await
    }

    /// Opens a call and sends its head only.
    ///
    /// # Errors
    /// When the call cannot be written as a request.
    pub fn open(&mut self, method: &str) -> anyhow::Result<OpenCall> {
        self.open_with(method, &[])
    }

    /// Opens a call with more headers.
    ///
    /// # Errors
    /// When the call cannot be written as a request.
    pub fn open_with(
        &mut self,
        method: &str,
        headers: &[(&str, &str)],
    ) -> anyhow::Result<OpenCall> {
        let (chunks, body) = mpsc::channel(CHUNKS_MAX);
        let request = Request::post(format!("http://{}{method}", self.authority))
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers");
        let more = headers.iter();
        let request = more.fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.body(ChannelBody { receiver: body })?;
        let response = Box::pin(self.sender.send_request(request));
        Ok(OpenCall { chunks, response })
    }
}

/// A call whose body is still being sent.
pub struct OpenCall {
    chunks: mpsc::Sender<Bytes>,
    response: Pin<Box<dyn Future<Output = hyper::Result<Response<Incoming>>> + Send>>,
}

impl OpenCall {
    /// Sends a piece of the body.
    ///
    /// # Errors
    /// When the piece is not taken in time.
    pub async fn send(&mut self, chunk: Bytes) -> anyhow::Result<()> {
        let sent = tokio::time::timeout(CALL_TIMEOUT, self.chunks.send(chunk)).await;
        // A server may answer and close before it has read all: then the answer says why.
        let _closed_early = sent.context("the connection takes no more")?;
        Ok(())
    }

    /// Ends the body and reads the answer.
    ///
    /// # Errors
    /// When there is no well-formed answer in time.
    pub async fn finish(self) -> anyhow::Result<RawResponse> {
        let Self { chunks, response } = self;
        drop(chunks);
        let read = async {
            let response = response.await.context("no answer")?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
            let body = body.map_err(|error| anyhow!("body: {error}"))?;
            let trailers = body.trailers().cloned().unwrap_or_default();
            let headers = if trailers.is_empty() { &head.headers } else { &trailers };
            read_status(head.status, headers, body.to_bytes())
        };
        let read = tokio::time::timeout(CALL_TIMEOUT, read).await;
        read.with_context(|| format!("no answer in {CALL_TIMEOUT:?}"))?
    }
}

fn read_status(http: StatusCode, headers: &HeaderMap, body: Bytes) -> anyhow::Result<RawResponse> {
    ensure!(http == StatusCode::OK, "gRPC answered with HTTP status {http}");
    let field = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let status = field("grpc-status").with_context(|| format!("no grpc-status: {headers:?}"))?;
    let number: i32 = status.parse().with_context(|| format!("grpc-status {status:?}"))?;
    ensure!((0..=16).contains(&number), "grpc-status {number} does not exist");
    let message = field("grpc-message").unwrap_or_default().to_owned();
    Ok(RawResponse { code: tonic::Code::from(number), message, body })
}

/// A request body whose pieces come through a channel; it ends when the sender is dropped.
#[derive(Debug)]
struct ChannelBody {
    receiver: mpsc::Receiver<Bytes>,
}

impl Body for ChannelBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.receiver.poll_recv(context).map(|chunk| chunk.map(|bytes| Ok(Frame::data(bytes))))
    }
}
