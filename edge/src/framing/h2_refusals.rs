//! Intercepts requests that the HTTP/2 library refuses itself, which would get no body and no log
//! line.
//!
//! ```text
//! socket ◀─▶ RefusalStream ◀─▶ h2 ─▶ the exchange, which starts every valid request
//! ```
//!
//! A malformed head resets its stream (RFC 9113 §8.1.1); a response is injected before the reset.
//! The only other change is that part of the client's window is reserved for those response bodies.

use std::cell::Cell;
use std::io;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::Response;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tollgate_core::error_code::ErrorCode;

use super::h2_frames::{
    CONTINUATION, DATA, END_STREAM, FrameCursor, HEAD_BYTES, HEADERS, RESET, WINDOW, put_frame,
    put_head,
};
use super::interim::poll_injected;
use crate::codes;

/// The error code for a malformed request (RFC 9113 §7).
const PROTOCOL_ERROR: [u8; 4] = [0, 0, 0, 1];

/// Window bytes reserved for injected responses; enough for a few dozen.
const RESERVE_BYTES: u32 = 4 * 1024;

/// A stream that reports the library's refusals to `refuse` and sends the response that it returns.
pub(crate) struct RefusalStream<S, F> {
    stream: S,
    seen: Rc<Inbound>,
    refuse: F,
    /// The last stream of which it has recorded a refusal.
    refused: u32,
    inbound: FrameCursor,
    outbound: FrameCursor,
    /// Injected bytes not yet written.
    injected: BytesMut,
    reserve: u32,
}

/// The state of the client's frames that the connection shares with its stream.
#[derive(Debug, Default)]
pub(crate) struct Inbound {
    /// The last stream that the client has opened.
    last: Cell<u32>,
    /// The last stream that the library has validated.
    validated: Cell<u32>,
    /// The last header block, if it has several frames.
    block: Cell<HeaderBlock>,
    /// Set by every read.
    pub(crate) has_read: Cell<bool>,
}

/// The state of a header block of several frames, which the library decodes as they arrive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum HeaderBlock {
    #[default]
    Complete,
    Open,
    InLastFrame,
}

impl Inbound {
    /// Whether the library holds the fields of a head whose end has not arrived.
    pub(crate) fn has_partial_head(&self) -> bool {
        self.block.get() != HeaderBlock::Complete
    }

    /// Called when a request is accepted: the library has validated all streams so far.
    pub(crate) fn begin(&self) {
        self.validated.set(self.last.get());
    }

    /// The streams that may have a request that the exchange does not get.
    fn unvalidated(&self) -> RangeInclusive<u32> {
        self.validated.get() + 1..=self.last.get()
    }
}

impl<S, F: FnMut(ErrorCode) -> Response<Bytes>> RefusalStream<S, F> {
    pub(crate) fn new(stream: S, seen: Rc<Inbound>, refuse: F) -> Self {
        let inbound = FrameCursor::before_preface();
        let (outbound, injected) = (FrameCursor::default(), BytesMut::new());
        Self { stream, seen, refuse, refused: 0, inbound, outbound, injected, reserve: 0 }
    }

    /// Tracks new streams and withholds part of the client's window updates.
    fn inspect(&mut self, inbound: &mut [u8]) {
        let mut at = 0;
        while let Some((kind, stream)) = self.inbound.next(inbound, &mut at) {
            if kind == HEADERS {
                self.seen.last.update(|last| last.max(stream));
            }
            self.seen.block.set(match kind {
                HEADERS | CONTINUATION if !self.inbound.ends_headers() => HeaderBlock::Open,
                CONTINUATION => HeaderBlock::InLastFrame,
                _ => HeaderBlock::Complete,
            });
            if kind == WINDOW
                && stream == 0
                && self.inbound.left == 4
                && self.reserve < RESERVE_BYTES
                && let Some(bytes) = inbound[at..].first_chunk_mut::<4>()
            {
                let increment = u32::from_be_bytes(*bytes);
                // A zero increment is an error.
                let withheld = (RESERVE_BYTES - self.reserve).min(increment.saturating_sub(1));
                *bytes = (increment - withheld).to_be_bytes();
                self.reserve += withheld;
            }
        }
        if self.seen.block.get() == HeaderBlock::InLastFrame && self.inbound.left == 0 {
            self.seen.block.set(HeaderBlock::Complete);
        }
    }

    /// Whether there may be a request that the exchange does not get.
    fn has_unvalidated(&self) -> bool {
        !self.seen.unvalidated().is_empty()
    }

    /// The offset in `bytes` and the ID of a reset for a stream that never reached the service.
    fn find_refusal(&mut self, bytes: &[u8]) -> Option<(usize, u32)> {
        let (mut outbound, mut at) = (self.outbound, 0);
        let pending = self.seen.unvalidated();
        while let Some((kind, stream)) = outbound.next(bytes, &mut at) {
            if !pending.contains(&stream) || stream == self.refused {
                continue;
            }
            if kind == HEADERS {
                // The one answer that the library gives itself: headers far beyond their bound.
                self.refused = stream;
                (self.refuse)(codes::HEADERS_TOO_LARGE);
            } else if kind == RESET && bytes[at..].starts_with(&PROTOCOL_ERROR) {
                return Some((at.checked_sub(HEAD_BYTES)?, stream));
            }
        }
        None
    }

    /// Injects the response to a malformed request.
    fn respond(&mut self, stream: u32) {
        let response = (self.refuse)(codes::MALFORMED_HEAD);
        self.refused = stream;
        let body = response.body();
        let fits = body.len() <= self.reserve as usize;
        put_head(&mut self.injected, stream, response.status(), response.headers(), !fits);
        if fits {
            self.reserve -= body.len() as u32;
            put_frame(&mut self.injected, DATA, END_STREAM, stream, body);
        }
    }
}

impl<S: AsyncWrite + Unpin, F> RefusalStream<S, F> {
    fn poll_injected(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        poll_injected(&mut self.stream, cx, &mut self.injected)
    }
}

impl<S, F> AsyncRead for RefusalStream<S, F>
where
    S: AsyncRead + Unpin,
    F: FnMut(ErrorCode) -> Response<Bytes> + Unpin,
{
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = out.filled().len();
        ready!(Pin::new(&mut this.stream).poll_read(cx, out))?;
        this.seen.has_read.set(true);
        this.inspect(&mut out.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<S, F> AsyncWrite for RefusalStream<S, F>
where
    S: AsyncWrite + Unpin,
    F: FnMut(ErrorCode) -> Response<Bytes> + Unpin,
{
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let mut max = bytes.len();
        loop {
            ready!(this.poll_injected(cx))?;
            match this.has_unvalidated().then(|| this.find_refusal(bytes)).flatten() {
                Some((0, stream)) => this.respond(stream),
                Some((before, _)) => break max = before,
                None => break,
            }
        }
        let written = ready!(Pin::new(&mut this.stream).poll_write(cx, &bytes[..max]))?;
        this.outbound.advance(&bytes[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.has_unvalidated() {
            let first = parts.iter().find(|part| !part.is_empty());
            return self.poll_write(cx, first.map_or(&[], |part| part));
        }
        ready!(self.poll_injected(cx))?;
        let this = self.get_mut();
        let written = ready!(Pin::new(&mut this.stream).poll_write_vectored(cx, parts))?;
        let mut left = written;
        for part in parts {
            let taken = left.min(part.len());
            this.outbound.advance(&part[..taken]);
            left -= taken;
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_injected(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_injected(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
