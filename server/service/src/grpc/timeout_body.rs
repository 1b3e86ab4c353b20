//! A request body that must arrive within a timeout.
//!
//! Only the request is bounded here, so that half-sent ones do not pile up; the handler bounds the
//! response. A large message is read in the connection's time slices.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf as _;
use http_body::{Body, Frame, SizeHint};
use tokio::time::Sleep;
use tollgate_runtime::time_slice::{self, NextSlice};
use tonic::Status;

/// How long a call may take to send its message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A body that fails with DEADLINE_EXCEEDED unless it is complete in time.
pub struct TimeoutBody<B> {
    body: B,
    /// Created on the first wait, which most messages never have.
    timer: Option<Pin<Box<Sleep>>>,
    /// Bytes received since the last time slice.
    bytes: usize,
    next_slice: NextSlice,
}

impl<B> TimeoutBody<B> {
    /// The message of a call that has just begun.
    pub fn new(body: B) -> Self {
        Self { body, timer: None, bytes: 0, next_slice: NextSlice::default() }
    }
}

impl<B> Body for TimeoutBody<B>
where
    B: Body + Unpin,
    B::Error: Into<tonic::codegen::StdError>,
{
    type Data = B::Data;
    type Error = tonic::codegen::StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, Self::Error>>> {
        let this = self.get_mut();
        if this.bytes >= time_slice::SLICE_BYTES {
            ready!(this.next_slice.poll(cx));
            this.bytes = 0;
        }
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            this.bytes += data.map_or(0, |data| data.remaining());
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        let timer = || Box::pin(tokio::time::sleep(MESSAGE_TIMEOUT));
        ready!(this.timer.get_or_insert_with(timer).as_mut().poll(cx));
        let late = Status::deadline_exceeded("timed out waiting for the request message");
        Poll::Ready(Some(Err(late.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::task::Waker;

    use bytes::Bytes;
    use futures_util::stream;
    use http_body_util::StreamBody;

    use super::*;

    /// How often the body yields while reading `frames` frames of `bytes` each.
    fn pauses(frames: usize, bytes: usize) -> usize {
        let frame = |_| Ok::<_, Infallible>(Frame::data(Bytes::from(vec![0; bytes])));
        let mut body = TimeoutBody::new(StreamBody::new(stream::iter((0..frames).map(frame))));
        let (mut cx, mut pauses) = (Context::from_waker(Waker::noop()), 0);
        loop {
            match Pin::new(&mut body).poll_frame(&mut cx) {
                Poll::Pending => pauses += 1,
                Poll::Ready(Some(frame)) => assert!(frame.is_ok()),
                Poll::Ready(None) => return pauses,
            }
        }
    }

    #[test]
    fn long_message_yields_between_slices() {
        assert_eq!(pauses(4, time_slice::SLICE_BYTES), 4);
        assert_eq!(pauses(2, time_slice::SLICE_BYTES / 4), 0);
    }
}
