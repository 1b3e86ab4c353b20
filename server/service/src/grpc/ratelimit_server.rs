//! Serves the calls of `ShouldRateLimit` that `unary.rs` declines.
//!
//! The generated server would fail a call whose values are not UTF-8, and could not tell the errors
//! of `tonic`, which become denials, from those of an outage.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use http::{Request, Response};
use tollgate_proto::ratelimit::{RawCodec, RawRequest};
use tollgate_proto::rls::{RateLimitRequest, RateLimitResponse};
use tollgate_runtime::time_slice;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tonic::Status;
use tonic::body::Body;
use tonic::server::{Grpc, UnaryService};

use super::RateLimit;
use super::fail_closed::Protocol;
use crate::call_info::CallInfo;
use crate::decide::DecideError;

/// Answers one call, whose message may have `bytes_max`.
pub(super) async fn serve(
    service: Arc<RateLimit>,
    bytes_max: usize,
    request: Request<Body>,
) -> Response<Body> {
    let mut is_decoded = false;
    let handler = Handler { service: &service, is_decoded: &mut is_decoded };
    let mut grpc = Grpc::new(RawCodec::default()).max_decoding_message_size(bytes_max);
    let response = grpc.unary(handler, request).await;
    if is_decoded { response } else { Protocol::RateLimit.deny_on_error(&service, response) }
}

struct Handler<'a> {
    service: &'a RateLimit,
    is_decoded: &'a mut bool,
}

impl<'a> UnaryService<RawRequest> for Handler<'a> {
    type Response = RateLimitResponse;
    type Future = BoxFuture<'a, Result<tonic::Response<RateLimitResponse>, Status>>;

    fn call(&mut self, request: tonic::Request<RawRequest>) -> Self::Future {
        *self.is_decoded = true;
        Box::pin(answer(self.service, request.map(Into::into)))
    }
}

async fn answer(
    service: &RateLimit,
    request: tonic::Request<RateLimitRequest>,
) -> Result<tonic::Response<RateLimitResponse>, Status> {
    time_slice::wait_if_large(request.get_ref().descriptors.len()).await;
    let call = CallInfo::from_grpc(&request, service.tracer());
    let answer = service.answer_caller(request.get_ref(), call, request.metadata().as_ref());
    let response = match catch_panic_async(answer, || Err(DecideError::Internal.into())).await {
        Ok(response) => response,
        Err(error) => service.deny_unless_outage(error)?,
    };
    Ok(tonic::Response::new(response))
}
