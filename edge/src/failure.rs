//! Error responses that the edge generates itself, as JSON or as a gRPC status.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use tollgate_core::error_code::ErrorCode;

use crate::codes;
use crate::grpc::{GRPC, GRPC_MESSAGE, GRPC_STATUS};

/// An error that the edge answers with a local reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EdgeError {
    pub(crate) status: StatusCode,
    /// A word for programs.
    pub(crate) reason: &'static str,
    /// The human-readable description.
    pub(crate) message: &'static str,
    /// Further headers of the response.
    pub(crate) headers: Option<Box<HeaderMap>>,
    /// Seconds after which it may be sent again.
    pub(crate) retry_after: Option<u64>,
}

impl EdgeError {
    pub(crate) const fn new(code: ErrorCode, message: &'static str) -> Self {
        Self {
            status: status(code),
            reason: code.name(),
            message,
            headers: None,
            retry_after: None,
        }
    }

    /// The error for a request that the framing layer refuses.
    pub(crate) const fn framing(code: ErrorCode) -> Self {
        Self::new(code, "the request is not valid HTTP, or exceeds a bound")
    }

    pub(crate) fn headers_mut(&mut self) -> &mut HeaderMap {
        self.headers.get_or_insert_default()
    }

    /// A response with the further headers and `Retry-After`.
    fn response(&self, body: Bytes) -> Response<Bytes> {
        let mut response = Response::new(body);
        *response.headers_mut() = self.headers.as_deref().cloned().unwrap_or_default();
        if let Some(seconds) = self.retry_after {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        response
    }

    pub(crate) fn to_response(&self) -> Response<Bytes> {
        self.to_leg_response(None)
    }

    /// The error response for a leg of a composed route.
    pub(crate) fn to_leg_response(&self, leg: Option<&str>) -> Response<Bytes> {
        let Self { reason, message, .. } = self;
        let leg = leg.map(|leg| format!(r#","leg":"{leg}""#)).unwrap_or_default();
        let body = format!(r#"{{"error":"{reason}","message":"{message}"{leg}}}"#);
        let mut response = self.response(Bytes::from(body));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        response
    }

    /// The gRPC error response: a 200 with the status in headers.
    pub(crate) fn to_grpc_response(&self) -> Response<Bytes> {
        let mut response = self.response(Bytes::new());
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        headers.insert(GRPC_STATUS, codes::grpc_code(self.status.as_u16()).into());
        headers.insert(GRPC_MESSAGE, HeaderValue::from_static(self.reason));
        response
    }
}

pub(crate) const fn status(code: ErrorCode) -> StatusCode {
    match StatusCode::from_u16(code.status()) {
        Ok(status) => status,
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

pub(crate) const BODY_TOO_LONG: EdgeError =
    EdgeError::new(codes::BODY_TOO_LONG, "the body is longer than its route allows");
