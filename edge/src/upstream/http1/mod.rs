//! HOT PATH: an upstream HTTP/1.1 connection, driven by its holder.
//!
//! It keeps its buffers from one request to the next, and has no task or channel. hyper's client
//! has both between a request and its socket, which took a fifth of a forwarded request. Only an
//! upload that outlasts the response's head gets a task, in `duplex`.

mod decoder;
mod duplex;
mod encoder;
mod head;
mod repair;

use std::future::poll_fn;
use std::io;
use std::mem;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::BytesMut;
use http::header::UPGRADE;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use tokio::io::{AsyncRead as _, ReadBuf};
use tokio_util::io::poll_read_buf;
use tollgate_core::time::Monotonic;
use tollgate_runtime::io_timeout::{IoTimeouts, TimeoutStream};
use tollgate_runtime::share::Permit;

pub use self::decoder::{Decoded, ResponseDecoder};
pub(super) use self::decoder::{INTERIM_MAX, MANY_INTERIM};
use self::encoder::RequestEncoder;
pub use self::head::ResponseError;
use super::attempt_error::{AttemptError, Delivery, cause};
use super::pool::{NEVER, Pool};
use super::response_body::UpstreamBody;
use super::transport::{Socket, Transport};
use super::tunnel::{UpgradeResponse, UpgradedStream};
use super::{ReplayBody, RequestHead, UpstreamError};
use crate::client_body::UploadError;
use crate::framing::InterimSender;
use crate::framing::PollFrame;

/// I/O timeouts during a request; reads allow longer than any response timeout.
pub(super) const REQUEST_TIMEOUTS: IoTimeouts =
    IoTimeouts { read: Duration::from_secs(11 * 60), write: Duration::from_secs(30) };

/// I/O timeouts of a tunnel, which may be idle for long.
const TUNNEL_TIMEOUTS: IoTimeouts =
    IoTimeouts { read: Duration::from_secs(60 * 60), write: Duration::from_secs(30) };

/// The read buffer's size. It grows to a body's length or while reads fill it, up to the maximum.
const READ_BYTES_MIN: usize = 8 * 1024;
const READ_BYTES_MAX: usize = 64 * 1024;

/// A larger map is not recycled, because idle connections would keep it.
const RECYCLED_HEADERS_MAX: usize = 24;

/// Why a request or its response ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum Http1Error {
    #[error("connection error")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Response(#[from] ResponseError),
    #[error(transparent)]
    Upload(#[from] UploadError),
    #[error("the request body's length does not match its Content-Length")]
    BodyLength,
}

/// A connection for one request at a time. Boxed, because it is large and moves often.
pub(super) struct Http1Connection {
    stream: TimeoutStream<Transport>,
    descriptor: Permit,
    encoder: RequestEncoder,
    /// Why the request cannot be completed. What the server has sent until then still counts.
    request_error: Option<Http1Error>,
    /// Why the response's body has ended early, until the next poll reports it.
    body_error: Option<Http1Error>,
    decoder: ResponseDecoder,
    /// Read and not decoded yet. Headers and body share its memory, which is reused after them.
    buffer: BytesMut,
    read_bytes: usize,
    /// Whether read timeouts are ignored for this request.
    pub(super) no_timeout: bool,
    was_reused: bool,
    /// When its last response finished.
    pub(super) last_used: Monotonic,
    /// When it stops taking requests.
    pub(super) expires_at: Monotonic,
}

impl Http1Connection {
    /// A connection for normal requests, or for an upgrade.
    pub(super) fn new(socket: Socket, is_upgrade: bool) -> Box<Self> {
        let timeouts = if is_upgrade { TUNNEL_TIMEOUTS } else { REQUEST_TIMEOUTS };
        Box::new(Self {
            stream: TimeoutStream::new(socket.transport, timeouts),
            descriptor: socket.descriptor,
            encoder: RequestEncoder::default(),
            request_error: None,
            body_error: None,
            decoder: ResponseDecoder::new(false),
            buffer: BytesMut::new(),
            read_bytes: READ_BYTES_MIN,
            no_timeout: false,
            was_reused: false,
            last_used: Monotonic::from_nanos(0),
            expires_at: NEVER,
        })
    }

    /// Whether the connection has served a request before.
    pub(super) const fn was_reused(&self) -> bool {
        self.was_reused
    }

    /// Whether the server of an idle connection has neither closed it nor sent anything. Registers
    /// no waker.
    pub(super) fn is_ready(&mut self) -> bool {
        let (cx, mut byte) = (&mut Context::from_waker(Waker::noop()), [0]);
        Pin::new(self.stream.get_mut()).poll_read(cx, &mut ReadBuf::new(&mut byte)).is_pending()
    }

    /// Whether the idle timeout that the server has announced, if any, is still far enough away.
    pub(super) fn is_within_keep_alive(&self, now: Monotonic) -> bool {
        self.decoder.idle_max().is_none_or(|max| now.since(self.last_used) < max)
    }

    /// Returns it to its pool, if the next request can tell its response from what came before.
    pub(super) fn release(mut self: Box<Self>, pool: &Pool) {
        let is_clean = self.encoder.is_complete() && self.request_error.is_none();
        if is_clean && self.decoder.is_reusable() && self.buffer.is_empty() {
            if mem::replace(&mut self.read_bytes, READ_BYTES_MIN) > READ_BYTES_MIN {
                self.buffer = BytesMut::new();
            }
            self.was_reused = true;
            pool.put(self);
        }
    }

    /// Keeps the memory of a request's headers for the next response. hyper reads the client's next
    /// request into that response's map, so no map is allocated or grown.
    pub(super) fn recycle(&mut self, mut headers: HeaderMap) {
        if headers.capacity() <= RECYCLED_HEADERS_MAX {
            headers.clear();
            self.decoder.spare = headers;
        }
    }

    /// Sends a request and returns the response head. The body returns the connection to the pool.
    pub(super) async fn send(
        mut self: Box<Self>,
        head: &RequestHead,
        body: ReplayBody,
        pool: Rc<Pool>,
        interim: Option<&InterimSender<'_>>,
    ) -> Result<Response<UpstreamBody>, AttemptError> {
        let has_body = !body.is_end_stream();
        self.start(head, body);
        let response = poll_fn(|cx| self.poll_response(cx, interim)).await?;
        match response.status() {
            // What follows is no HTTP.
            StatusCode::SWITCHING_PROTOCOLS => Err(AttemptError::broken(
                "the endpoint responded with status 101, but no upgrade was requested",
            )),
            // The server's notice that it closes an idle connection has crossed the request,
            // which may be repeated (RFC 9110 §15.5.9).
            StatusCode::REQUEST_TIMEOUT
                if self.was_reused
                    && !self.decoder.is_keep_alive()
                    && !has_body
                    && head.is_idempotent() =>
            {
                let cause = "the endpoint closed an idle connection with status 408";
                Err(AttemptError { delivery: Delivery::Unwritten, ..AttemptError::broken(cause) })
            }
            status if self.encoder.is_active() => {
                Ok(response.map(|()| duplex::split(self, pool, status)))
            }
            _ => Ok(response.map(|()| UpstreamBody::http1(self, pool))),
        }
    }

    /// Sends an upgrade request.
    pub(super) async fn upgrade(
        mut self: Box<Self>,
        head: &RequestHead,
        body: ReplayBody,
        pool: Rc<Pool>,
        interim: Option<&InterimSender<'_>>,
    ) -> Result<UpgradeResponse, AttemptError> {
        if !body.is_end_stream() {
            // The request has asked the server to close the connection.
            self.expires_at = Monotonic::from_nanos(0);
        }
        self.start(head, body);
        let response = poll_fn(|cx| self.poll_response(cx, interim)).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(UpgradeResponse::Declined(
                response.map(|()| UpstreamBody::http1(self, pool)),
            ));
        }
        // RFC 9110 §7.8: a server may switch only to a protocol that the request offered.
        let offered = head.headers.get(UPGRADE).map(HeaderValue::as_bytes).unwrap_or_default();
        let mut protocols = response.headers().get_all(UPGRADE).iter();
        if protocols.any(|protocol| !protocol.as_bytes().eq_ignore_ascii_case(offered)) {
            return Err(AttemptError::broken(
                "the response's Upgrade header names another protocol",
            ));
        }
        if !self.encoder.is_complete() {
            return Err(AttemptError::broken("the endpoint switched protocols during the request"));
        }
        let Self { stream, buffer, descriptor, .. } = *self;
        let upgraded = UpgradedStream { stream, buffered: buffer.freeze(), descriptor };
        Ok(UpgradeResponse::Accepted(response, upgraded))
    }

    /// The next part of the response's body.
    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> PollFrame<Http1Error> {
        if self.body_error.is_some() {
            return Poll::Ready(self.body_error.take().map(Err));
        }
        Poll::Ready(match ready!(self.poll_decoded(cx)) {
            Ok(Decoded::Data(data)) => Some(Ok(Frame::data(data))),
            Ok(Decoded::Trailers(trailers)) => Some(Ok(Frame::trailers(trailers))),
            Ok(Decoded::Interim(_) | Decoded::Head(_) | Decoded::End) => None,
            Err(error) => {
                // hyper discards unwritten bytes at an error. A client that gets no head at all
                // takes the close for an idle timeout, and may repeat even a `POST`.
                self.body_error = Some(error);
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        })
    }

    /// Whether the response is complete.
    pub(super) const fn is_end_stream(&self) -> bool {
        self.decoder.is_done()
    }

    /// The remaining size of the response's body.
    pub(super) fn size_hint(&self) -> SizeHint {
        self.decoder.remaining().map_or_else(SizeHint::default, SizeHint::with_exact)
    }

    fn start(&mut self, head: &RequestHead, body: ReplayBody) {
        let spare = mem::take(&mut self.decoder.spare);
        self.decoder = ResponseDecoder::new(head.method == http::Method::HEAD);
        self.decoder.spare = spare;
        self.encoder.start(head, body);
    }

    /// Writes what can be written, and reads until the final head is there.
    fn poll_response(
        &mut self,
        cx: &mut Context<'_>,
        interim: Option<&InterimSender<'_>>,
    ) -> Poll<Result<Response<()>, AttemptError>> {
        if let Poll::Ready(Err(error)) = self.encoder.poll_write(cx, &mut self.stream) {
            self.request_error = Some(error);
        }
        let error = loop {
            match ready!(self.poll_decoded(cx)) {
                Ok(Decoded::Head(response)) => return Poll::Ready(Ok(response)),
                Ok(Decoded::Interim(response)) => {
                    if let Some(interim) = interim {
                        interim.send(response);
                    }
                }
                Ok(_) => break ResponseError::Incomplete.into(),
                Err(error) => break error,
            }
        };
        let is_late = matches!(&error, Http1Error::Io(io) if io.kind() == io::ErrorKind::TimedOut);
        Poll::Ready(Err(AttemptError {
            failed: if is_late { UpstreamError::Timeout } else { UpstreamError::Broken },
            delivery: if self.encoder.has_written() {
                Delivery::Unknown
            } else {
                Delivery::Unwritten
            },
            is_reset: false,
            cause: cause(&error),
        }))
    }

    /// Reads until the next part of the response is there.
    fn poll_decoded(&mut self, cx: &mut Context<'_>) -> Poll<Result<Decoded, Http1Error>> {
        loop {
            if let Some(decoded) = self.decoder.decode(&mut self.buffer)? {
                return Poll::Ready(Ok(decoded));
            }
            match self.poll_read(cx) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Ok(self.decoder.decode_eof()?)),
                Poll::Ready(Ok(_)) => {}
                // The socket wakes the waiting task, as before.
                Poll::Ready(Err(error))
                    if error.kind() == io::ErrorKind::TimedOut && self.no_timeout =>
                {
                    break;
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error.into())),
                Poll::Pending => break,
            }
        }
        self.request_error.take().map_or(Poll::Pending, |error| Poll::Ready(Err(error)))
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if let Some(remaining) = self.decoder.remaining() {
            self.read_bytes = self.read_bytes.max(remaining.min(READ_BYTES_MAX as u64) as usize);
        }
        if self.buffer.capacity() - self.buffer.len() < self.read_bytes / 2 {
            self.buffer.reserve(self.read_bytes);
        }
        let count = ready!(poll_read_buf(Pin::new(&mut self.stream), cx, &mut self.buffer))?;
        if self.buffer.len() == self.buffer.capacity() {
            self.read_bytes = (2 * self.read_bytes).min(READ_BYTES_MAX);
        }
        Poll::Ready(Ok(count))
    }
}

tollgate_core::partial_debug!(Http1Connection { was_reused, .. });
