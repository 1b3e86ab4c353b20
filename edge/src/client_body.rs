//! The body of a client's request, in either protocol, and the ways in which it fails.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use crate::framing::Http2Body;
use crate::framing::PollFrame;

/// A request's body, as it arrives.
#[derive(Debug)]
pub(crate) enum ClientBody {
    Http1(Incoming),
    Http2(Http2Body),
    /// A body that came over no connection.
    Whole(Box<Bytes>),
    Empty,
}

/// Why a client's body was cut short. No upstream is to blame for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UploadError {
    #[error("the request body exceeds `max_body_size`")]
    TooLong,
    #[error("the client sent an incomplete request body")]
    Aborted,
    #[error("timed out waiting for the client to send the request body")]
    Timeout,
    /// Also ends a response.
    #[error("the gateway's buffers are short, and this caller has its share of them")]
    Shortage,
}

impl Body for ClientBody {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<UploadError> {
        match self.get_mut() {
            Self::Http1(body) => Pin::new(body).poll_frame(cx).map_err(|_| UploadError::Aborted),
            Self::Http2(body) => Pin::new(&mut *body).poll_frame(cx).map_err(|_| {
                if body.is_dropped() { UploadError::Shortage } else { UploadError::Aborted }
            }),
            Self::Whole(body) if !body.is_empty() => {
                Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut **body)))))
            }
            Self::Whole(_) | Self::Empty => Poll::Ready(None),
        }
    }

    #[inline]
    fn is_end_stream(&self) -> bool {
        match self {
            Self::Http1(body) => body.is_end_stream(),
            Self::Http2(body) => body.is_end_stream(),
            Self::Whole(body) => body.is_empty(),
            Self::Empty => true,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Http1(body) => body.size_hint(),
            Self::Http2(body) => body.size_hint(),
            Self::Whole(body) => SizeHint::with_exact(body.len() as u64),
            Self::Empty => SizeHint::with_exact(0),
        }
    }
}
