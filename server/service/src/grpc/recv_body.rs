//! The receiving half of a call's HTTP/2 stream.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use http::HeaderMap;
use http_body::{Body, Frame};
use tollgate_edge::{Http2Body, OpenBodies};
use tonic::Status;

/// Data that [`RecvBody::peek_complete`] has read, in order.
type Peeked = [Option<Result<Bytes, h2::Error>>; 2];

/// The body of a call that has just arrived.
#[derive(Debug)]
pub(super) struct RecvBody {
    stream: RecvStream,
    peeked: Peeked,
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

    /// The body of a call that is being refused, if it has arrived.
    pub(super) fn arrived(&mut self) -> Option<&[u8]> {
        if self.complete().is_some() { self.complete() } else { self.peek_complete() }
    }

    /// The body for `tonic`. Its connection merges the small frames that wait.
    pub(super) fn into_streamed(self, bodies: &OpenBodies, headers: &HeaderMap) -> StreamedBody {
        StreamedBody { peeked: self.peeked, rest: bodies.open(self.stream, headers, None) }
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

/// A request body that returns flow-control capacity as it is read.
#[derive(Debug)]
pub(super) struct StreamedBody {
    peeked: Peeked,
    rest: Http2Body,
}

impl Body for StreamedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let frame = match this.peeked.iter_mut().find_map(Option::take) {
            Some(data) => Some(data.map(Frame::data)),
            None => ready!(Pin::new(&mut this.rest).poll_frame(cx)),
        };
        Poll::Ready(match frame {
            // RFC 9113 §8.1: the peer needs no more of this stream, which is no failure.
            Some(Err(error)) if error.reason() == Some(Reason::NO_ERROR) => None,
            frame => frame.map(|frame| frame.map_err(Status::from)),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.peeked.iter().all(Option::is_none) && self.rest.is_end_stream()
    }
}
