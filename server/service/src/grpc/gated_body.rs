//! Ends a stream whose caller is no longer admitted.
//!
//! A stream can outlive its token or certificate, so each frame is admitted like a call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::HeaderValue;
use http_body::{Body, Frame};
use tollgate_registry::access::Gate;
use tonic::Status;
use tonic::codegen::StdError;

use crate::decision_api::DecisionApiError;

/// The request body of a stream on a listener that is closed, or that a reload may close.
pub(super) struct GatedBody<B> {
    pub(super) body: B,
    pub(super) gate: Arc<Gate>,
    pub(super) token: Option<HeaderValue>,
}

impl<B: Body<Error: Into<StdError>> + Unpin> Body for GatedBody<B> {
    type Data = B::Data;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, StdError>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        if !this.gate.is_closed() {
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        Poll::Ready(frame.map(|frame| match this.gate.admit(this.token.as_ref()) {
            Ok(_) => frame.map_err(Into::into),
            Err(error) => Err(Status::from(DecisionApiError::from(error)).into()),
        }))
    }
}
