//! Calls of ext_authz that fail before anybody has judged them: too long, malformed, cut off, or without
//! room to wait.
//!
//! Envoy lets a request pass whose question ended in an error, if its operator wants that
//! (`failure_mode_allow`). A client that can make its own question fail would have leave to do anything,
//! so such a question is answered: no.

use bytes::{BufMut as _, BytesMut};
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;
use tollgate_auth::{Asked, Denied, Kind};
use tollgate_telemetry::metrics;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::authorize::envoy_denial;

/// Envoy's external authorization.
pub(super) const AUTHORIZATION: &str = "/envoy.service.auth.v3.Authorization/";

const STATUS: &str = "grpc-status";

/// Writes down why a call is refused.
pub(super) type Refuse = fn(Status) -> Response<Body>;

/// How calls of a path are refused that come to no service.
pub(super) fn refusing(path: &str) -> Refuse {
    if path.starts_with(AUTHORIZATION) {
        |status| or_denied(status.into_http())
    } else {
        Status::into_http
    }
}

/// The answer to a call of ext_authz, or a denial in the place of an error.
pub(super) fn or_denied(answer: Response<Body>) -> Response<Body> {
    let status = answer.headers().get(STATUS).map(|status| Code::from_bytes(status.as_bytes()));
    let denied = match status {
        None | Some(Code::Ok) => return answer,
        // That is the node's trouble: the same question may be answered later.
        Some(Code::ResourceExhausted | Code::Unavailable) => {
            Denied::new(Kind::Unavailable, "no_room")
        }
        Some(_) => Denied::new(Kind::Invalid, "unreadable"),
    };
    metrics::count_unjudged(denied.kind);
    let message = envoy_denial(&Asked::default(), &denied);
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(5 + length);
    // Not compressed.
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    frame.put_slice(&message.encode_to_vec());
    let trailers = async { Some(Ok(HeaderMap::from_iter([status_of_success()]))) };
    let body = Full::new(frame.freeze()).with_trailers(trailers);
    let mut denied = Response::new(Body::new(body));
    let kind = HeaderValue::from_static("application/grpc");
    denied.headers_mut().insert(http::header::CONTENT_TYPE, kind);
    denied
}

fn status_of_success() -> (http::HeaderName, HeaderValue) {
    (http::HeaderName::from_static(STATUS), HeaderValue::from_static("0"))
}
