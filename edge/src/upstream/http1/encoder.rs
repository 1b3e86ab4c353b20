//! HOT PATH: writes a request to an HTTP/1.1 upstream.
//!
//! A server may respond early and close, and further writes then fail. The rest of the body is
//! discarded, so that the response can still be read.

use std::io::{self, IoSlice, Write as _};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::uri::PathAndQuery;
use http_body::Body as _;
use tokio::io::AsyncWrite;

use super::Http1Error;
use crate::upstream::{ReplayBody, RequestHead, Upload};

/// Capacity that is kept for the next request; most heads need less.
const KEPT_BYTES_MAX: usize = 8 * 1024;

const CRLF: &[u8] = b"\r\n";
const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// The request that a connection is sending.
#[derive(Debug, Default)]
pub(super) struct RequestEncoder {
    /// The head or a chunk's size, then `data`, then `suffix` leave in one vectored write.
    prefix: Vec<u8>,
    /// The prefix's part that is written.
    prefix_written: usize,
    data: Bytes,
    suffix: &'static [u8],
    /// `None` once all of it is taken.
    body: Option<ReplayBody>,
    /// Bytes of the body still to take; `None` if it is sent in chunks.
    remaining: Option<u64>,
    /// Whether anything is left to write or flush.
    is_active: bool,
    has_written: bool,
    is_write_closed: bool,
}

impl RequestEncoder {
    /// Encodes the head. The body is framed anew: the client's framing was for its own connection.
    pub(super) fn start(&mut self, head: &RequestHead, body: ReplayBody) {
        let out = &mut self.prefix;
        let target = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        for part in [head.method.as_str(), " ", target] {
            out.extend_from_slice(part.as_bytes());
        }
        out.extend_from_slice(b" HTTP/1.1\r\n");
        for (name, value) in &head.headers {
            if name != CONTENT_LENGTH && name != TRANSFER_ENCODING {
                push_header(out, name.as_str(), value.as_bytes());
            }
        }
        self.body = (!body.is_end_stream()).then_some(body);
        self.remaining = self.body.as_ref().map_or(Some(0), |body| body.size_hint().exact());
        match self.remaining {
            None => push_header(out, "transfer-encoding", b"chunked"),
            Some(0) if self.body.is_none() && !head.expects_body() => {}
            Some(length) => {
                push_header(out, "content-length", itoa::Buffer::new().format(length).as_bytes());
            }
        }
        out.extend_from_slice(CRLF);
        (self.is_active, self.has_written) = (true, false);
    }

    /// Whether any byte of the request was written. If none was, any method can be retried.
    pub(super) const fn has_written(&self) -> bool {
        self.has_written
    }

    /// Whether a part of the request is still to be written.
    pub(super) const fn is_active(&self) -> bool {
        self.is_active
    }

    /// The upload of which a part is still to be taken.
    pub(super) fn upload(&self) -> Upload {
        self.body.as_ref().map_or_else(Upload::empty, ReplayBody::upload)
    }

    /// Whether the whole request was written.
    pub(super) const fn is_complete(&self) -> bool {
        !self.is_active && !self.is_write_closed
    }

    /// Writes until the request is complete. It fails once, and then does nothing more.
    #[inline]
    pub(super) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<Result<(), Http1Error>> {
        if !self.is_active {
            return Poll::Ready(Ok(()));
        }
        let result = ready!(self.poll_request(cx, Pin::new(stream)));
        (self.is_active, self.body) = (false, None);
        self.is_write_closed |= result.is_err();
        self.prefix.shrink_to(KEPT_BYTES_MAX);
        Poll::Ready(result)
    }

    fn poll_request(
        &mut self,
        cx: &mut Context<'_>,
        mut stream: Pin<&mut impl AsyncWrite>,
    ) -> Poll<Result<(), Http1Error>> {
        loop {
            let is_body_pending =
                self.data.is_empty() && self.suffix.is_empty() && self.poll_body(cx)?.is_pending();
            if self.prefix.is_empty() && self.data.is_empty() && self.suffix.is_empty() {
                if self.body.is_some() && !is_body_pending {
                    continue;
                }
                if !self.is_write_closed {
                    ready!(stream.as_mut().poll_flush(cx)).or_else(|error| self.close(error))?;
                }
                return if is_body_pending { Poll::Pending } else { Poll::Ready(Ok(())) };
            }
            let parts =
                [&self.prefix[self.prefix_written..], &self.data, self.suffix].map(IoSlice::new);
            let written = match self.is_write_closed {
                true => Ok(usize::MAX),
                // The kernel takes longer for a vectored write.
                false if self.data.is_empty() && self.suffix.is_empty() => {
                    ready!(stream.as_mut().poll_write(cx, &parts[0]))
                }
                false => ready!(stream.as_mut().poll_write_vectored(cx, &parts)),
            };
            match written {
                Ok(0) => self.close(io::ErrorKind::WriteZero.into())?,
                Ok(count) => self.advance(count),
                Err(error) => self.close(error)?,
            }
        }
    }

    /// Frames the body's next part.
    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Http1Error>> {
        let Some(body) = &mut self.body else { return Poll::Ready(Ok(())) };
        let frame = ready!(Pin::new(&mut *body).poll_frame(cx)).transpose()?;
        let is_last = frame.is_none() || body.is_end_stream();
        let data = frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default();
        match &mut self.remaining {
            // Bytes beyond the length would be another request.
            Some(remaining) => {
                let rest = remaining.checked_sub(data.len() as u64);
                *remaining =
                    rest.filter(|rest| *rest == 0 || !is_last).ok_or(Http1Error::BodyLength)?;
            }
            None if data.is_empty() => self.suffix = if is_last { LAST_CHUNK } else { b"" },
            None => {
                write!(self.prefix, "{:X}\r\n", data.len())?;
                self.suffix = if is_last { b"\r\n0\r\n\r\n" } else { CRLF };
            }
        }
        self.data = data;
        if is_last {
            self.body = None;
        }
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, mut count: usize) {
        let mut take = |available: usize| {
            let taken = available.min(count);
            count -= taken;
            taken
        };
        self.prefix_written += take(self.prefix.len() - self.prefix_written);
        self.data.advance(take(self.data.len()));
        self.suffix.advance(take(self.suffix.len()));
        if self.prefix_written == self.prefix.len() {
            self.prefix.clear();
            self.prefix_written = 0;
        }
        if self.data.is_empty() {
            // It shares the client's read buffer.
            self.data = Bytes::new();
        }
        self.has_written = true;
    }

    /// Ignores a failed write if the server may have responded. One that has stopped reading for
    /// too long has not.
    fn close(&mut self, error: io::Error) -> io::Result<()> {
        self.is_write_closed = true;
        if self.has_written && error.kind() != io::ErrorKind::TimedOut {
            Ok(())
        } else {
            Err(error)
        }
    }
}

#[inline(always)] // A call would cost a fifth as much as its work.
fn push_header(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b": ");
    out.extend_from_slice(value);
    out.extend_from_slice(CRLF);
}

#[cfg(test)]
#[path = "encoder_tests.rs"]
mod tests;
