//! Error responses that the edge generates itself, as JSON or as a gRPC status.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};

use crate::framing::Refused;
use crate::grpc::{GRPC, GRPC_MESSAGE, GRPC_STATUS};
use crate::header_value::value;

/// Why a request is answered here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    /// A word for programs.
    pub(crate) word: &'static str,
    /// For people.
    pub(crate) message: &'static str,
    /// Methods that there are instead.
    pub(crate) allow: Option<String>,
    /// Seconds after which it may be sent again.
    pub(crate) retry_after: Option<u64>,
}

impl Failure {
    pub(crate) const fn new(status: StatusCode, word: &'static str, message: &'static str) -> Self {
        Self { status, word, message, allow: None, retry_after: None }
    }

    pub(crate) fn answer(&self) -> Response<Bytes> {
        self.answer_of(None)
    }

    /// The same, about a leg of a composed answer.
    pub(crate) fn answer_of(&self, leg: Option<&str>) -> Response<Bytes> {
        let Self { word, message, .. } = self;
        let leg = leg.map(|leg| format!(r#","leg":"{leg}""#)).unwrap_or_default();
        let body = format!(r#"{{"error":"{word}","message":"{message}"{leg}}}"#);
        let mut response = Response::new(Bytes::from(body));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.extend(self.allow.as_ref().map(|allow| (ALLOW, value(allow))));
        headers.extend(self.retry_after.map(|seconds| (RETRY_AFTER, seconds.into())));
        response
    }

    /// The same for whoever speaks gRPC: its status stands in headers, behind a 200.
    pub(crate) fn grpc_answer(&self) -> Response<Bytes> {
        let mut response = Response::new(Bytes::new());
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        headers.insert(GRPC_STATUS, self.grpc_status().into());
        headers.insert(GRPC_MESSAGE, HeaderValue::from_static(self.word));
        headers.extend(self.retry_after.map(|seconds| (RETRY_AFTER, seconds.into())));
        response
    }

    /// As gRPC's own mapping of HTTP statuses has it, where that says something.
    fn grpc_status(&self) -> u16 {
        match self.status.as_u16() {
            404 | 405 => 12,
            413 | 414 | 431 => 8,
            502 | 503 => 14,
            504 => 4,
            _ => 13,
        }
    }
}

impl From<Refused> for Failure {
    fn from(Refused { status, reason }: Refused) -> Self {
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
        Self::new(status, reason, "the request is not valid HTTP, or exceeds a bound")
    }
}

pub(crate) const TOO_LONG: Failure = Failure::new(
    StatusCode::PAYLOAD_TOO_LARGE,
    "body_too_long",
    "the body is longer than its route allows",
);
