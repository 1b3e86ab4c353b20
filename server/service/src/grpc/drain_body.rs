//! Ends streaming responses on drain. A health watch would otherwise keep the node up until the
//! drain times out.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use http_body::{Frame, SizeHint};
use tollgate_runtime::drain::DrainSignal;
use tonic::body::Body;
use tonic::{Code, Status};

/// A body that ends with UNAVAILABLE once the drain has started and no frame is ready.
pub(super) struct DrainBody {
    body: Body,
    draining: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl DrainBody {
    pub(super) fn new(body: Body, draining: &DrainSignal) -> Self {
        Self { body, draining: Some(Box::pin(draining.started())) }
    }
}

impl http_body::Body for DrainBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(draining) = &mut this.draining else { return Poll::Ready(None) };
        // Send pending frames first: they report that the node is no longer serving.
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        draining.as_mut().poll(cx).map(|()| {
            this.draining = None;
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", HeaderValue::from(Code::Unavailable as i32));
            Some(Ok(Frame::trailers(trailers)))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.draining.is_none() || self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
