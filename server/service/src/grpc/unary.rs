//! HOT PATH: answers Envoy's two calls and `Authorize` from their bytes, without `tonic`.
//!
//! It takes only what is ordinary: one small, uncompressed, valid message that has arrived with its
//! head. It declines everything else before anything is counted, and `tonic` then answers, so every
//! protocol error has one source.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, Method};
use tollgate_proto::grpc;
use tollgate_proto::ratelimit::quota_mode_of;
use tollgate_proto::v1::AuthorizeView;
use tollgate_runtime::time_slice;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tollgate_telemetry::statistics::{CallTimer, Stopwatch};
use tollgate_telemetry::trace::{ContextSource, Tracer};
use tonic::Status;

use super::authorization::PANIC_DENIAL;
use super::fail_closed::{SHOULD_RATE_LIMIT, denial_frame};
use super::frame::{self, FrameBuffer};
use super::{ExtAuthz, RateLimit, deadline};
use crate::authorize_api::{AuthorizeApi, Caller};
use crate::call_info::CallInfo;
use crate::decide::DecideError;
use crate::decision_api::DecisionApiError;
use crate::error::CallError;

/// The one call of Envoy's authorization service.
pub(super) const CHECK: &str = "/envoy.service.auth.v3.Authorization/Check";

/// The call that a protected service makes for each request.
const AUTHORIZE: &str = "/tollgate.v1.Authorization/Authorize";

/// Room for most responses of each call.
const RATE_LIMIT_BYTES: usize = 128;
const AUTHORIZE_BYTES: usize = 1_000;
const AUTHORIZATION_BYTES: usize = 2_048;

/// Bytes of the names and values of a call's headers. A waiting call's share of the memory budget
/// covers that many.
pub(super) const HEAD_BYTES_MAX: usize = 16 * 1_024;

/// A call that can be answered here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnaryMethod {
    ShouldRateLimit,
    Check,
    Authorize,
}

impl UnaryMethod {
    /// The method of a call whose head needs nothing of `tonic`.
    pub(super) fn for_head(head: &Parts) -> Option<Self> {
        let method = match head.uri.path() {
            SHOULD_RATE_LIMIT => Self::ShouldRateLimit,
            CHECK => Self::Check,
            AUTHORIZE => Self::Authorize,
            _ => return None,
        };
        let mut is_grpc = false;
        let mut bytes = 0;
        // A call has few headers, so one scan costs less than hashing two names.
        for (name, value) in &head.headers {
            if name == CONTENT_TYPE {
                is_grpc = grpc::is_content_type(value);
                bytes += value.len();
                continue;
            }
            let name = name.as_str();
            if name == "grpc-encoding" && value != "identity" {
                return None;
            }
            bytes += name.len() + value.len();
        }
        (is_grpc && head.method == Method::POST && bytes <= HEAD_BYTES_MAX).then_some(method)
    }
}

/// One core's services for these calls.
#[derive(Clone)]
pub(super) struct UnaryServices {
    pub(super) rate_limit: RateLimit,
    pub(super) rate_limit_stopwatch: Stopwatch,
    pub(super) authorization: ExtAuthz,
    pub(super) authorization_stopwatch: Stopwatch,
    pub(super) authorize_api: AuthorizeApi,
    pub(super) authorize_api_stopwatch: Stopwatch,
    pub(super) message_bytes_max: usize,
}

impl UnaryServices {
    /// Answers `ShouldRateLimit` with a frame or a status; `None`, at once, declines the call.
    pub(super) async fn should_rate_limit(
        &self,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Option<Result<Bytes, Status>> {
        let message = self.message(body)?;
        let (timer, call) = start(&self.rate_limit_stopwatch, self.rate_limit.tracer(), headers);
        let answer = async {
            let mut frame = FrameBuffer::with_capacity(RATE_LIMIT_BYTES);
            let result =
                self.rate_limit.answer_encoded(message, call, headers, frame.buffer()).await?;
            Some(match result {
                Ok(()) => Ok(frame.finish()),
                Err(error) => self.deny_unless_outage(error, message),
            })
        };
        let panicked = || Some(self.deny_unless_outage(DecideError::Internal.into(), message));
        finish(timer, catch_panic_async(answer, panicked).await)
    }

    #[cold]
    fn deny_unless_outage(&self, error: CallError, message: &[u8]) -> Result<Bytes, Status> {
        Ok(frame::encode(&self.rate_limit.deny_unless_outage(error, quota_mode_of(message))?))
    }

    /// The same for `Check`, which never fails with a status.
    pub(super) async fn check(
        &self,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Option<Result<Bytes, Status>> {
        self.check_message(headers, self.message(body)?).await.map(Ok)
    }

    /// Answers a `CheckRequest` of an allowed size with a frame; `None`, at once, declines it.
    pub(super) async fn check_message(&self, headers: &HeaderMap, message: &[u8]) -> Option<Bytes> {
        let (timer, call) =
            start(&self.authorization_stopwatch, self.authorization.tracer(), headers);
        let call = call.with_envoy_metadata(headers);
        let answer = async {
            let mut frame = FrameBuffer::with_capacity(AUTHORIZATION_BYTES);
            self.authorization.answer_encoded(message, call, frame.buffer()).await?;
            Some(frame.finish())
        };
        let panicked = || Some(denial_frame(&PANIC_DENIAL));
        finish(timer, catch_panic_async(answer, panicked).await)
    }

    /// The same for `Authorize`, whose caller's permission a gate may have found already.
    pub(super) async fn authorize<const IS_PERMITTED: bool>(
        &self,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Option<Result<Bytes, Status>> {
        let (api, message) = (&self.authorize_api, AuthorizeView::decode(self.message(body)?)?);
        let (timer, call) = start(&self.authorize_api_stopwatch, api.tracer(), headers);
        let answer = std::pin::pin!(async {
            let caller =
                if IS_PERMITTED { Caller::permitted(headers) } else { api.admit(headers)? };
            let response = api.decide(&message, caller, call).await?;
            let mut frame = FrameBuffer::with_capacity(AUTHORIZE_BYTES);
            response.write_to(frame.buffer());
            Ok(frame.finish())
        });
        let result = catch_panic_async(answer, || Err(DecisionApiError::Internal)).await;
        finish(timer, Some(result.map_err(Status::from)))
    }

    /// The message of a body, if it is allowed and needs no time slice.
    fn message<'a>(&self, body: &'a [u8]) -> Option<&'a [u8]> {
        let message = frame::single_message(body)?;
        (message.len() <= self.message_bytes_max && body.len() < time_slice::SLICE_BYTES)
            .then_some(message)
    }
}

fn start(stopwatch: &Stopwatch, tracer: &Tracer, headers: &HeaderMap) -> (CallTimer, CallInfo) {
    let timer = stopwatch.start(deadline::from_headers(headers));
    let parent = tracer.parent(headers, ContextSource::Caller);
    let call = CallInfo { deadline: timer.deadline(), parent, ..CallInfo::default() };
    (timer, call)
}

fn finish<T>(mut timer: CallTimer, response: Option<T>) -> Option<T> {
    match response {
        Some(_) => timer.finish(),
        // The router times it again.
        None => timer.discard(),
    }
    response
}
