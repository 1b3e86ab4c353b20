//! A response body that is compressed as it streams.
//!
//! Decisions share the core, so the work is done in time slices. Whatever the upstream has sent is
//! flushed when it pauses, so that compression never holds a response back.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use tollgate_runtime::share::Permit;
use tollgate_runtime::time_slice::{NextSlice, SLICE_BYTES};

use super::encoder::{Coding, Encoder};
use crate::framing::PollFrame;
use crate::upstream::BodyError;

/// An encoder that counts against its caller's share.
pub(super) struct CountedEncoder {
    encoder: Encoder,
    _permit: Permit,
}

/// Compresses another body.
pub(super) struct CompressedBody<B> {
    inner: B,
    /// `None` once the compressed stream has ended.
    encoder: Option<CountedEncoder>,
    /// The rest of the last frame.
    input: Bytes,
    is_flushed: bool,
    /// Input bytes that the current time slice has left.
    slice_left: usize,
    next_slice: NextSlice,
    trailers: Option<HeaderMap>,
}

impl CountedEncoder {
    /// An encoder for a body of this length; `None` if `permit` cannot grow to one.
    pub(super) fn new(coding: Coding, length: Option<u64>, mut permit: Permit) -> Option<Self> {
        permit.resize(1).ok()?;
        Some(Self { encoder: Encoder::new(coding, length).ok()?, _permit: permit })
    }
}

impl<B: Body<Data = Bytes, Error = BodyError> + Unpin> CompressedBody<B> {
    pub(super) fn new(inner: B, encoder: CountedEncoder) -> Self {
        Self {
            inner,
            encoder: Some(encoder),
            input: Bytes::new(),
            is_flushed: true,
            slice_left: SLICE_BYTES,
            next_slice: NextSlice::default(),
            trailers: None,
        }
    }

    /// Takes one step, and returns its output, which may be empty.
    fn poll_step(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, BodyError>> {
        let Some(CountedEncoder { encoder, .. }) = &mut self.encoder else {
            return Poll::Ready(Ok(Bytes::new()));
        };
        if !self.input.is_empty() {
            if self.slice_left == 0 {
                ready!(self.next_slice.poll(cx));
                self.slice_left = SLICE_BYTES;
            }
            let piece = self.input.split_to(self.input.len().min(self.slice_left));
            (self.slice_left, self.is_flushed) = (self.slice_left - piece.len(), false);
            encoder.writer().write_all(&piece)?;
            return Poll::Ready(Ok(encoder.take_output()));
        }
        match Pin::new(&mut self.inner).poll_frame(cx) {
            Poll::Pending if self.is_flushed => Poll::Pending,
            Poll::Pending => {
                self.is_flushed = true;
                encoder.writer().flush()?;
                Poll::Ready(Ok(encoder.take_output()))
            }
            Poll::Ready(None) => Poll::Ready(Ok(self.finish()?)),
            // An error leaves the stream without its end, so the client notices it.
            Poll::Ready(Some(frame)) => match frame?.into_data() {
                Ok(data) => {
                    self.input = data;
                    Poll::Ready(Ok(Bytes::new()))
                }
                Err(frame) => {
                    self.trailers = frame.into_trailers().ok();
                    Poll::Ready(Ok(self.finish()?))
                }
            },
        }
    }

    fn finish(&mut self) -> io::Result<Bytes> {
        let Some(CountedEncoder { mut encoder, .. }) = self.encoder.take() else {
            return Ok(Bytes::new());
        };
        encoder.finish()?;
        Ok(encoder.take_output())
    }
}

impl<B: Body<Data = Bytes, Error = BodyError> + Unpin> Body for CompressedBody<B> {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<BodyError> {
        let this = self.get_mut();
        while this.encoder.is_some() {
            let output = ready!(this.poll_step(cx))?;
            if !output.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(output))));
            }
        }
        Poll::Ready(this.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.encoder.is_none() && self.trailers.is_none()
    }
}

impl<B> fmt::Debug for CompressedBody<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompressedBody").finish_non_exhaustive()
    }
}
