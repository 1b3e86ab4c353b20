//! Serves the calls of `ShouldRateLimit` that `unary.rs` declines.
//!
//! The generated server would fail a call whose values are not UTF-8, and could not tell the errors
//! of `tonic`, which become denials, from those of an outage.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use prost::Message as _;
use tollgate_proto::ratelimit::{RawCodec, RawRequest, quota_mode_of};
use tollgate_proto::rls::{RateLimitRequest, RateLimitResponse};
use tollgate_runtime::time_slice;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tonic::Status;
use tonic::body::Body;
use tonic::server::{Grpc, UnaryService};

use super::RateLimit;
use super::fail_closed::{Protocol, Refusal, deny_rate_limit};
use crate::call_info::CallInfo;
use crate::decide::DecideError;

/// The longest message that is received only to be denied. Envoy takes a denial for an error unless
/// it repeats the call's mode, which is at the message's end. This is enough for 64 descriptors that
/// each copy all headers of a client.
const DENIED_BYTES_MAX: usize = 4 << 20;

/// Answers one call, whose message may have `bytes_max`.
pub(super) async fn serve(
    service: Arc<RateLimit>,
    bytes_max: usize,
    request: Request<Body>,
) -> Response<Body> {
    let mut is_received = false;
    let handler = Handler { service: &service, bytes_max, is_received: &mut is_received };
    let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(bytes_max.max(DENIED_BYTES_MAX));
    let response = grpc.unary(handler, request).await;
    if is_received { response } else { Protocol::RateLimit.deny_on_error(&service, response) }
}

struct Handler<'a> {
    service: &'a RateLimit,
    bytes_max: usize,
    is_received: &'a mut bool,
}

impl<'a> UnaryService<Bytes> for Handler<'a> {
    type Response = RateLimitResponse;
    type Future = BoxFuture<'a, Result<tonic::Response<RateLimitResponse>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        *self.is_received = true;
        match decode(&request, self.bytes_max) {
            Ok(message) => Box::pin(answer(self.service, request.map(|_| message))),
            Err(status) => {
                let denial =
                    deny_rate_limit(self.service, &status, quota_mode_of(request.get_ref()));
                Box::pin(std::future::ready(Ok(tonic::Response::new(denial))))
            }
        }
    }
}

fn decode(request: &tonic::Request<Bytes>, bytes_max: usize) -> Result<RateLimitRequest, Status> {
    if let Some(Refusal(status)) = request.extensions().get() {
        return Err(status.clone());
    }
    let message = &request.get_ref()[..];
    if message.len() > bytes_max {
        return Err(Status::out_of_range(format!("the message exceeds {bytes_max} bytes")));
    }
    match RawRequest::decode(message) {
        Ok(raw) => Ok(raw.into()),
        Err(error) => Err(Status::internal(error.to_string())),
    }
}

async fn answer(
    service: &RateLimit,
    request: tonic::Request<RateLimitRequest>,
) -> Result<tonic::Response<RateLimitResponse>, Status> {
    let quota_mode = request.get_ref().quota_mode;
    time_slice::wait_if_large(request.get_ref().descriptors.len()).await;
    let call = CallInfo::from_grpc(&request, service.tracer());
    let answer = service.answer_caller(request.get_ref(), call, request.metadata().as_ref());
    let response = match catch_panic_async(answer, || Err(DecideError::Internal.into())).await {
        Ok(response) => response,
        Err(error) => service.deny_unless_outage(error, quota_mode)?,
    };
    Ok(tonic::Response::new(response))
}
