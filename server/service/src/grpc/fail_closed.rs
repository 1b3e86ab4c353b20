//! Denies ext_authz and ext_proc calls that fail before evaluation: too long, malformed, truncated or over
//! budget.
//!
//! With `failure_mode_allow`, Envoy allows a request whose check ends in an error. A client that
//! can make its own check fail could then do anything, so such a check gets a denial.

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body_util::{BodyExt as _, Full};
use tollgate_auth::Denial;
use tollgate_auth::reasons;
use tollgate_proto::Encoder;
use tollgate_proto::ext_proc::PROCESS;
use tollgate_registry::access::AccessError;
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::metrics;
use tonic::body::Body;
use tonic::{Code, Status};

use super::frame::{self, FrameBuffer, STATUS};
use crate::authorize::envoy_denial;
use crate::decision_api::DecisionApiError;

/// Envoy's external authorization.
pub(super) const AUTHORIZATION: &str = "/envoy.service.auth.v3.Authorization/";

/// Builds the response for a refused call.
pub(super) type RefuseFn = fn(Status) -> Response<Body>;

/// How to refuse calls to a path before they reach a service.
pub(super) fn refuser_for(path: &str) -> RefuseFn {
    if path.starts_with(AUTHORIZATION) {
        |status| deny_on_error(status.into_http())
    } else if path == PROCESS {
        |_| deny_stream(&Denial::new(reasons::NO_ROOM))
    } else {
        Status::into_http
    }
}

/// The response to a caller that a closed listener does not admit.
pub(super) fn refuse_caller(path: &str, error: AccessError) -> Response<Body> {
    if path.starts_with(AUTHORIZATION) {
        deny(&Denial::new(reasons::PROXY_REFUSED))
    } else if path == PROCESS {
        deny_stream(&Denial::new(reasons::PROXY_REFUSED))
    } else {
        Status::from(DecisionApiError::from(error)).into_http()
    }
}

/// Passes an ext_authz response through, replacing an error with a denial.
pub(super) fn deny_on_error(response: Response<Body>) -> Response<Body> {
    let status = response.headers().get(STATUS).map(|status| Code::from_bytes(status.as_bytes()));
    let denied = match status {
        None | Some(Code::Ok) => return response,
        // The node is at fault: the same request may succeed later.
        Some(Code::ResourceExhausted | Code::Unavailable) => Denial::new(reasons::NO_ROOM),
        Some(Code::OutOfRange) => Denial::with_message(
            reasons::BODY_TOO_LARGE,
            "the request is too large to check; the bound is `bounds.max_message_size`",
        ),
        Some(_) => Denial::new(reasons::UNREADABLE_REQUEST),
    };
    deny(&denied)
}

fn deny(denied: &Denial) -> Response<Body> {
    metrics::count_unevaluated(Api::ExtAuthz.name(), denied.kind);
    respond(denial_frame(denied))
}

fn deny_stream(denied: &Denial) -> Response<Body> {
    metrics::count_unevaluated(Api::ExtProc.name(), denied.kind);
    respond(super::ext_proc::denial_frame(denied))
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
