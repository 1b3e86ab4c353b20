//! A response body that holds its request's slots.
//!
//! The last frame waits for the settlement, so the client's next request finds its slots free at
//! every instance of the service.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http_body::{Body, Frame, SizeHint};

use crate::auth::{End, Permit, Receipt};
use crate::layer::{AnyBody, LimitedBody, ResponseBody as _};

/// The body of a response of [`AuthorizeLayer`](super::AuthorizeLayer).
pub struct AuthorizedBody<B> {
    inner: LimitedBody<B>,
    permit: Option<Permit>,
    /// An HTTP/1 server stops polling once it has the announced length.
    bytes_left: Option<u64>,
    /// Whether a cost reads a trailer, which in HTTP/2 may follow the announced length.
    awaits_trailers: bool,
    ending: Option<Ending>,
}

struct Ending {
    receipt: Receipt,
    last_frame: Option<Frame<Bytes>>,
}

impl<B: Body<Data = Bytes>> AuthorizedBody<B> {
    pub(super) async fn attach(
        response: Response<B>,
        mut permit: Permit,
        has_no_content: bool,
    ) -> Response<Self> {
        let (head, body) = response.into_parts();
        let mut body = Self::forwarded(body);
        permit.is_grpc_error = head.headers.get("grpc-status").is_some_and(|code| code != "0");
        if !permit.has_holds() {
            permit.complete(head.status).await;
            return Response::from_parts(head, body);
        }
        permit.status = Some(head.status);
        permit.report_fields("header:", &head.headers);
        let length = head.headers.get(http::header::CONTENT_LENGTH);
        let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
        body.bytes_left = length.or(body.size_hint().exact());
        body.awaits_trailers = permit.reads().iter().any(|name| name.starts_with("trailer:"));
        // A server never polls these bodies (RFC 9110, 6.4.1).
        let has_no_content = has_no_content || matches!(head.status.as_u16(), 100..200 | 204 | 304);
        if has_no_content || body.is_exhausted() {
            // A gRPC response without messages has its trailers among its headers.
            permit.report_fields("trailer:", &head.headers);
            permit.complete(head.status).await;
        } else {
            permit.end_on_drop = end_on_drop(body.bytes_left);
            body.permit = Some(permit);
        }
        Response::from_parts(head, body)
    }

    pub(super) fn forwarded(body: B) -> Self {
        Self::new(AnyBody::forwarded(body))
    }

    fn is_exhausted(&self) -> bool {
        self.inner.is_end_stream() || (self.bytes_left == Some(0) && !self.awaits_trailers)
    }

    /// Records a frame or the body's end, and starts the settlement if nothing follows.
    fn observe(&mut self, frame: Option<&Frame<Bytes>>) -> Option<Receipt> {
        let data = frame.and_then(Frame::data_ref);
        if let (Some(left), Some(data)) = (&mut self.bytes_left, data) {
            *left = left.saturating_sub(data.len() as u64);
        }
        self.permit.as_mut()?.has_output |= data.is_some_and(|data| !data.is_empty());
        if data.is_some() && !self.is_exhausted() {
            self.set_end_on_drop(end_on_drop(self.bytes_left));
            return None;
        }
        let mut permit = self.permit.take()?;
        if let Some(trailers) = frame.and_then(Frame::trailers_ref) {
            permit.report_fields("trailer:", trailers);
        }
        permit.settle(End::Complete)
    }
}

impl<B> AuthorizedBody<B> {
    fn new(inner: LimitedBody<B>) -> Self {
        Self { inner, permit: None, bytes_left: None, awaits_trailers: false, ending: None }
    }

    fn set_end_on_drop(&mut self, end: End) {
        if let Some(permit) = &mut self.permit {
            permit.end_on_drop = end;
        }
    }
}

impl<B: Body<Data = Bytes>> Body for AuthorizedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        loop {
            if let Some(ending) = &mut this.ending {
                ready!(ending.receipt.as_mut().poll(context));
                return Poll::Ready(this.ending.take().and_then(|it| it.last_frame).map(Ok));
            }
            // A body that panics may be dropped only after the panic was caught.
            this.set_end_on_drop(End::Failed);
            let Poll::Ready(frame) = Pin::new(&mut this.inner).poll_frame(context) else {
                this.set_end_on_drop(end_on_drop(this.bytes_left));
                return Poll::Pending;
            };
            let frame = frame.transpose().inspect_err(|_| this.permit = None)?;
            match this.observe(frame.as_ref()) {
                Some(receipt) => this.ending = Some(Ending { receipt, last_frame: frame }),
                None => return Poll::Ready(frame.map(Ok)),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.permit.is_none() && self.ending.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let Some(ending) = &self.ending else { return self.inner.size_hint() };
        let data = ending.last_frame.as_ref().and_then(Frame::data_ref);
        SizeHint::with_exact(data.map_or(0, |data| data.len() as u64))
    }
}

impl<B> From<Bytes> for AuthorizedBody<B> {
    fn from(bytes: Bytes) -> Self {
        Self::new(bytes.into())
    }
}

/// An empty body, for outer layers that create their own responses.
impl<B> Default for AuthorizedBody<B> {
    fn default() -> Self {
        Self::new(LimitedBody::default())
    }
}

impl<B> fmt::Debug for AuthorizedBody<B> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("AuthorizedBody").finish_non_exhaustive()
    }
}

fn end_on_drop(bytes_left: Option<u64>) -> End {
    if bytes_left == Some(0) { End::Complete } else { End::Cancelled }
}
