//! Helpers for responses with small in-memory bodies.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::Full;
use tollgate_admin_api::openapi;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::escape;

use crate::codes;

/// A response whose body is in memory.
pub type FullResponse = Response<Full<Bytes>>;

/// Plain text.
pub fn text(status: StatusCode, body: impl Into<Bytes>) -> FullResponse {
    with_type(status, "text/plain; charset=utf-8", body)
}

/// The OpenAPI document (`tollgate openapi`).
pub fn openapi() -> FullResponse {
    // The type that browsers show.
    with_type(StatusCode::OK, "text/yaml; charset=utf-8", openapi::COMMITTED)
}

/// JSON that is already written.
pub fn json(status: StatusCode, body: impl Into<Bytes>) -> FullResponse {
    with_type(status, "application/json", body)
}

/// The body of every error: a code that programs may match on, and a sentence for people.
pub fn error(code: ErrorCode, message: &str) -> FullResponse {
    let body = serde_json::json!({ "error": code.name(), "message": message });
    // The message may quote the request.
    json(codes::http_status(code), escape::serialized(body.to_string().as_bytes()).into_owned())
}

/// The call panicked.
pub fn internal() -> FullResponse {
    error(codes::PANIC, "internal error")
}

/// No such path.
pub fn not_found(paths: &str) -> FullResponse {
    error(codes::NOT_FOUND, &format!("path not found; this listener serves {paths}"))
}

/// The path exists, the method does not.
pub fn method_not_allowed(allowed: &str) -> FullResponse {
    let message = format!("method not allowed; this path accepts {allowed}");
    let mut response = error(codes::METHOD_NOT_ALLOWED, &message);
    response
        .headers_mut()
        .extend(HeaderValue::from_bytes(allowed.as_bytes()).ok().map(|all| (ALLOW, all)));
    response
}

fn with_type(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> FullResponse {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
