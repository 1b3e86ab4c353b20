//! Denies Envoy's calls that fail before evaluation: too long, malformed, truncated, over budget or
//! without an accepted token.
//!
//! Envoy forwards a request whose call ends in an error: by default in its rate-limit filter, and
//! with `failure_mode_allow` in the others. A client that can make its own call fail could then do
//! anything, so such a call gets a denial.

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body_util::{BodyExt as _, Full};
use tollgate_auth::Denial;
use tollgate_auth::reasons;
use tollgate_core::error_code::ErrorCode;
use tollgate_proto::Encoder;
use tollgate_proto::ext_proc::PROCESS;
use tollgate_proto::ratelimit::quota_mode_of;
use tollgate_proto::rls::RateLimitResponse;
use tollgate_registry::access::{AccessError, AuthnError};
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::metrics;
use tonic::body::Body;
use tonic::{Code, Status};

use super::RateLimit;
use super::frame::{self, FrameBuffer};
use crate::authorize::envoy_denial;
use crate::decision_api::DecisionApiError;

/// The one call of Envoy's rate-limit service.
pub(super) const SHOULD_RATE_LIMIT: &str =
    "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

/// Envoy's external authorization.
pub(super) const AUTHORIZATION: &str = "/envoy.service.auth.v3.Authorization/";

const TOO_LARGE: &str = "the request is too large to check; the bound is `bounds.max_message_size`";

/// Marks a rate-limit call whose message is read only to learn the mode that its denial must repeat.
#[derive(Clone)]
pub(super) struct Refusal(pub(super) Status);

/// The protocol of a call, which determines the form of its refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    RateLimit,
    ExtAuthz,
    ExtProc,
    /// Tollgate's own, whose callers take no error for permission.
    Other,
}

impl Protocol {
    pub(super) fn of(path: &str) -> Self {
        match path {
            SHOULD_RATE_LIMIT => Self::RateLimit,
            PROCESS => Self::ExtProc,
            _ if path.starts_with(AUTHORIZATION) => Self::ExtAuthz,
            _ => Self::Other,
        }
    }

    /// The response to a call that fails before it reaches a service. `body` is present if all of it
    /// has arrived.
    #[cold]
    pub(super) fn refuse(
        self,
        service: &RateLimit,
        status: Status,
        body: Option<&[u8]>,
    ) -> Response<Body> {
        let (reason, error) = explain(&status);
        let mut denial = Denial::new(reason);
        if reason == reasons::BODY_TOO_LARGE {
            denial = Denial::with_message(reason, TOO_LARGE);
        }
        let record = |api: Api| {
            metrics::count_unevaluated(api.name(), denial.kind);
            service.decider.log_refusal(api, reason, &error);
        };
        match self {
            Self::RateLimit => {
                let quota_mode = body.and_then(frame::single_message).map_or(0, quota_mode_of);
                respond(frame::encode(&deny_rate_limit(service, &status, quota_mode)))
            }
            Self::ExtAuthz => {
                record(Api::ExtAuthz);
                respond(denial_frame(&denial))
            }
            Self::ExtProc => {
                record(Api::ExtProc);
                respond(super::ext_proc::denial_frame(&denial))
            }
            Self::Other => status.into_http(),
        }
    }

    /// The response to a caller that a closed listener does not admit.
    pub(super) fn refuse_caller(
        self,
        service: &RateLimit,
        error: AccessError,
        body: Option<&[u8]>,
    ) -> Response<Body> {
        let status = Status::from(DecisionApiError::from(error));
        // A node that cannot check tokens has an outage, for which the filter has a failure mode.
        let is_stale = error == AccessError::Unauthenticated(AuthnError::Stale);
        if self == Self::Other || self == Self::RateLimit && is_stale {
            return status.into_http();
        }
        self.refuse(service, Status::unauthenticated(status.message()), body)
    }

    /// Passes a response of `tonic` through, replacing an error with a denial.
    pub(super) fn deny_on_error(
        self,
        service: &RateLimit,
        response: Response<Body>,
    ) -> Response<Body> {
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != Code::Ok => self.refuse(service, status, None),
            _ => response,
        }
    }
}

/// The reason for a refusal with this status, and the message for the log.
fn explain(status: &Status) -> (ErrorCode, &str) {
    let reason = match status.code() {
        Code::Unauthenticated | Code::PermissionDenied => reasons::PROXY_REFUSED,
        // The node is at fault: the same request may succeed later.
        Code::ResourceExhausted | Code::Unavailable => reasons::NO_ROOM,
        Code::OutOfRange => return (reasons::BODY_TOO_LARGE, TOO_LARGE),
        _ => reasons::UNREADABLE_REQUEST,
    };
    (reason, status.message())
}

/// Counts and denies a rate-limit call that is refused with `status`.
pub(super) fn deny_rate_limit(
    service: &RateLimit,
    status: &Status,
    quota_mode: i32,
) -> RateLimitResponse {
    let (reason, error) = explain(status);
    service.count_failure(reason);
    service.deny(reason, &error, quota_mode)
}

fn respond(frame: Bytes) -> Response<Body> {
    let trailers = async { Some(Ok(frame::ok_trailers())) };
    let body = Full::new(frame).with_trailers(trailers);
    frame::response_head(HeaderMap::new()).map(|()| Body::new(body))
}

/// The frame of a denial without a verdict.
pub(super) fn denial_frame(denial: &Denial) -> Bytes {
    let mut frame = FrameBuffer::with_capacity(0);
    envoy_denial(denial).encode(&mut Encoder::new(frame.buffer()));
    frame.finish()
}
