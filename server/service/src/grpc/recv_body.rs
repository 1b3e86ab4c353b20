//! The receiving half of a call's HTTP/2 stream.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use http_body::{Body, Frame};
use tonic::Status;

/// A request body. It returns flow-control capacity as it is read.
#[derive(Debug)]
pub(super) struct RecvBody {
    stream: RecvStream,
    /// Data that [`Self::peek_complete`] has read, in order.
    peeked: [Option<Result<Bytes, h2::Error>>; 2],
}

impl RecvBody {
    pub(super) const fn new(stream: RecvStream) -> Self {
        Self { stream, peeked: [None, None] }
    }

    /// The whole body, if it has arrived in one DATA frame, which an empty one may follow. The body
    /// still yields it. Call this once, before anything is read.
    pub(super) fn peek_complete(&mut self) -> Option<&[u8]> {
        let cx = &mut Context::from_waker(Waker::noop());
        for at in 0..self.peeked.len() {
            let Poll::Ready(data @ Some(_)) = self.poll_data(cx) else { return None };
            self.peeked[at] = data;
            if self.stream.is_end_stream() {
                return self.complete();
            }
        }
        None
    }

    /// The body that [`Self::peek_complete`] has found.
    pub(super) fn complete(&self) -> Option<&[u8]> {
        match &self.peeked {
            [Some(Ok(data)), None] => Some(data),
            [Some(Ok(data)), Some(Ok(end))] if end.is_empty() => Some(data),
            _ => None,
        }
    }

    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        let data = ready!(self.stream.poll_data(cx));
        if let Some(Ok(data)) = &data {
            // It fails only for a stream that is gone, which needs no capacity.
            let _ = self.stream.flow_control().release_capacity(data.len());
        }
        Poll::Ready(data)
    }
}

impl Body for RecvBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let data = match this.peeked.iter_mut().find_map(Option::take) {
            None => ready!(this.poll_data(cx)),
            peeked => peeked,
        };
        let frame = match data {
            Some(data) => Some(data.map(Frame::data)),
            None => ready!(this.stream.poll_trailers(cx))
                .transpose()
                .map(|trailers| trailers.map(Frame::trailers)),
        };
        Poll::Ready(match frame {
            // RFC 9113 §8.1: the peer needs no more of this stream, which is no failure.
            Some(Err(error)) if error.reason() == Some(Reason::NO_ERROR) => None,
            frame => frame.map(|frame| frame.map_err(Status::from)),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.peeked.iter().all(Option::is_none) && self.stream.is_end_stream()
    }
}
