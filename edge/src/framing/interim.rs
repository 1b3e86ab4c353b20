//! Sends interim (1xx) responses to clients (RFC 9110 §15.2), for which hyper's server has no API.
//!
//! ```text
//! InterimSender ─▶ InterimQueue ─▶ InterimStream ─▶ socket
//!                        hyper ─────────┘
//! ```
//!
//! They enter the connection when hyper flushes it. hyper has then written all that it had, so no
//! HTTP/1 message is open. The final response waits until they have entered.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::{io, mem};

use bytes::{Buf as _, BytesMut};
use http::{HeaderMap, Response, StatusCode};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

/// Bytes that wait for a client that does not read, after which further responses are dropped.
const QUEUED_BYTES_MAX: usize = 64 * 1024;

/// Forwards the interim responses to one request.
pub(crate) struct InterimSender<'a> {
    pub(crate) writer: &'a InterimWriter,
    /// Edits the headers of each response.
    pub(crate) edit: &'a dyn Fn(&mut HeaderMap),
}

/// Encodes interim responses for one connection.
#[derive(Debug, Default)]
pub(crate) struct InterimWriter {
    queue: Arc<InterimQueue>,
    recipient: Cell<Recipient>,
    /// The responses that the task of an HTTP/2 request is about to send itself.
    http2: RefCell<Vec<Response<()>>>,
}

/// The protocol of the request whose handler is running.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Recipient {
    /// An HTTP/1.0 client, which must not get interim responses.
    #[default]
    Http10,
    Http11,
    Http2,
}

/// Encoded responses on their way to the stream. Only one thread uses it; hyper's upgrades require
/// `Send`.
#[derive(Debug, Default)]
struct InterimQueue {
    bytes: Mutex<BytesMut>,
    /// Whether there are bytes, for a check without the lock.
    is_pending: AtomicBool,
    taken: Notify,
}

/// A stream that inserts queued responses at each flush.
#[derive(Debug)]
pub(crate) struct InterimStream<S> {
    stream: S,
    queue: Arc<InterimQueue>,
    /// Taken from the queue and not yet written.
    injected: BytesMut,
}

impl InterimSender<'_> {
    /// Queues a response. Must be called from the task that handles the request.
    #[cold]
    pub(crate) fn send(&self, mut response: Response<()>) {
        let InterimWriter { queue, recipient, http2 } = self.writer;
        let mut bytes = queue.bytes.lock();
        // The edge answers `Expect` itself, and sends the body without waiting for the upstream.
        if response.status() == StatusCode::CONTINUE || bytes.len() > QUEUED_BYTES_MAX {
            return;
        }
        (self.edit)(response.headers_mut());
        match recipient.get() {
            Recipient::Http10 => {}
            Recipient::Http11 => {
                put_http1(&mut bytes, &response);
                queue.is_pending.store(true, Relaxed);
            }
            Recipient::Http2 => http2.borrow_mut().push(response),
        }
    }
}

tollgate_core::partial_debug!(InterimSender<'_> { .. });

impl InterimWriter {
    /// Wraps the connection's socket.
    pub(crate) fn stream<S>(&self, stream: S) -> InterimStream<S> {
        InterimStream { stream, queue: Arc::clone(&self.queue), injected: BytesMut::new() }
    }

    /// The responses to the HTTP/2 request that was just polled.
    pub(crate) fn take_http2(&self) -> Vec<Response<()>> {
        self.http2.take()
    }

    /// Names the protocol of the request that is about to be polled.
    #[inline]
    pub(crate) fn set_recipient(&self, recipient: Recipient) {
        self.recipient.set(recipient);
    }

    /// Whether a final response must wait for [`Self::after_flush`].
    #[inline]
    pub(crate) fn is_pending(&self) -> bool {
        self.queue.is_pending.load(Relaxed)
    }

    /// Returns a final response once the stream has taken the pending interim ones.
    pub(crate) async fn after_flush<T>(&self, response: T) -> T {
        self.queue.taken.notified().await;
        response
    }
}

fn put_http1(out: &mut BytesMut, response: &Response<()>) {
    let status = response.status();
    let reason = status.canonical_reason().unwrap_or_default();
    out.extend_from_slice(format!("HTTP/1.1 {} {reason}\r\n", status.as_str()).as_bytes());
    for (name, value) in response.headers() {
        for part in [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"] {
            out.extend_from_slice(part);
        }
    }
    out.extend_from_slice(b"\r\n");
}

/// Writes bytes that must precede anything else on the stream.
#[inline]
pub(super) fn poll_injected(
    stream: &mut (impl AsyncWrite + Unpin),
    cx: &mut Context<'_>,
    injected: &mut BytesMut,
) -> Poll<io::Result<()>> {
    while !injected.is_empty() {
        let written = ready!(Pin::new(&mut *stream).poll_write(cx, injected))?;
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        injected.advance(written);
        if injected.is_empty() {
            // Most connections are idle most of the time.
            *injected = BytesMut::new();
        }
    }
    Poll::Ready(Ok(()))
}

impl<S: AsyncRead + Unpin> AsyncRead for InterimStream<S> {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_read(cx, out)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for InterimStream<S> {
    #[inline]
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, injected, .. } = self.get_mut();
        ready!(poll_injected(stream, cx, injected))?;
        Pin::new(stream).poll_write(cx, bytes)
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, injected, .. } = self.get_mut();
        ready!(poll_injected(stream, cx, injected))?;
        Pin::new(stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, queue, injected } = self.get_mut();
        loop {
            ready!(poll_injected(stream, cx, injected))?;
            if !queue.is_pending.load(Relaxed) {
                return Pin::new(stream).poll_flush(cx);
            }
            *injected = mem::take(&mut *queue.bytes.lock());
            queue.is_pending.store(false, Relaxed);
            queue.taken.notify_waiters();
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
