//! Denies ext_authz calls that fail before evaluation: too long, malformed, truncated or over
//! budget.
//!
//! With `failure_mode_allow`, Envoy allows a request whose check ends in an error. A client that
//! can make its own check fail could then do anything, so such a check gets a denial.

use bytes::{BufMut as _, BytesMut};
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;
use tollgate_auth::{AuthRequest, Denial, DenialKind};
use tollgate_telemetry::metrics;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::authorize::envoy_denial;

/// Envoy's external authorization.
pub(super) const AUTHORIZATION: &str = "/envoy.service.auth.v3.Authorization/";

const STATUS: &str = "grpc-status";

/// Builds the response for a refused call.
pub(super) type RefuseFn = fn(Status) -> Response<Body>;

/// How to refuse calls to a path before they reach a service.
pub(super) fn refuser_for(path: &str) -> RefuseFn {
    if path.starts_with(AUTHORIZATION) {
        |status| deny_on_error(status.into_http())
    } else {
        Status::into_http
    }
}

/// Passes an ext_authz response through, replacing an error with a denial.
pub(super) fn deny_on_error(response: Response<Body>) -> Response<Body> {
    let status = response.headers().get(STATUS).map(|status| Code::from_bytes(status.as_bytes()));
    let denied = match status {
        None | Some(Code::Ok) => return response,
        // The node is at fault: the same request may succeed later.
        Some(Code::ResourceExhausted | Code::Unavailable) => {
            Denial::new(DenialKind::Unavailable, "no_room")
        }
        Some(_) => Denial::new(DenialKind::Invalid, "unreadable"),
    };
    metrics::count_unevaluated(denied.kind);
    let message = envoy_denial(&AuthRequest::default(), &denied);
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(5 + length);
    // Not compressed.
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    frame.put_slice(&message.encode_to_vec());
    let trailers = async { Some(Ok(HeaderMap::from_iter([ok_status()]))) };
    let body = Full::new(frame.freeze()).with_trailers(trailers);
    let mut denied = Response::new(Body::new(body));
    let kind = HeaderValue::from_static("application/grpc");
    denied.headers_mut().insert(http::header::CONTENT_TYPE, kind);
    denied
}

fn ok_status() -> (http::HeaderName, HeaderValue) {
    (http::HeaderName::from_static(STATUS), HeaderValue::from_static("0"))
}
