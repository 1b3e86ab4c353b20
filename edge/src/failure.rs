//! Error responses that the edge generates itself, as JSON or as a gRPC status.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use tollgate_core::error_code::ErrorCode;
use tollgate_runtime::share::ShortageError;

use crate::codes;
use crate::error_form::ErrorForm;
use crate::grpc::{GRPC, GRPC_MESSAGE, GRPC_STATUS};

/// An error that the edge answers with a local reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeError {
    pub(crate) status: StatusCode,
    /// A word for programs.
    pub(crate) reason: &'static str,
    /// The human-readable description. It must need no escaping in JSON.
    pub(crate) message: &'static str,
    /// Further headers of the response.
    pub(crate) headers: Option<Box<HeaderMap>>,
    /// Seconds after which it may be sent again.
    pub(crate) retry_after: Option<u64>,
    /// The form that the client's SDK reads, if that is not Tollgate's own.
    pub(crate) form: Option<ErrorForm>,
}

impl EdgeError {
    pub(crate) const fn new(code: ErrorCode, message: &'static str) -> Self {
        Self {
            status: status(code),
            reason: code.name(),
            message,
            headers: None,
            retry_after: None,
            form: None,
        }
    }

    /// The error for a request that the framing layer refuses.
    #[cold]
    pub(crate) fn framing(code: ErrorCode) -> Self {
        Self::new(code, framing_message(code))
    }

    /// The error for a request that cannot finish within the drain time.
    pub fn shutting_down() -> Self {
        let message = "the gateway is shutting down; retry later";
        Self { retry_after: Some(1), ..Self::new(codes::SHUTTING_DOWN, message) }
    }

    /// The error for a request whose body has not arrived in time.
    pub fn request_timeout() -> Self {
        Self::framing(codes::REQUEST_TIMEOUT)
    }

    /// The error for a body that its proxy cannot forward once it is read.
    pub const fn unreadable_trailers() -> Self {
        Self::new(codes::BODY, "this route cannot read a body with trailers")
    }

    /// The reason code.
    pub const fn reason(&self) -> &'static str {
        self.reason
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

    /// The response for a client of HTTP.
    pub fn to_response(&self) -> Response<Bytes> {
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
        if let Some(form) = self.form {
            form.apply(&mut response);
        }
        response
    }

    /// The gRPC error response: a 200 with the status in headers.
    pub(crate) fn to_grpc_response(&self) -> Response<Bytes> {
        let mut response = self.response(Bytes::new());
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        headers.extend(self.grpc_trailers());
        response
    }

    pub(crate) fn grpc_trailers(&self) -> HeaderMap {
        HeaderMap::from_iter([
            (GRPC_STATUS, codes::grpc_code(self.status.as_u16()).into()),
            (GRPC_MESSAGE, HeaderValue::from_static(self.reason)),
        ])
    }
}

impl From<ShortageError> for EdgeError {
    #[cold]
    fn from(_: ShortageError) -> Self {
        let message = "the gateway is short of memory or connections, and this caller has its share \
                       of them; send fewer requests at once, and retry";
        Self { retry_after: Some(1), ..Self::new(codes::SHORTAGE, message) }
    }
}

pub(crate) const INVALID_HOST: &str =
    "the Host header is missing, invalid or repeated, or does not match the request URL";

fn framing_message(code: ErrorCode) -> &'static str {
    match code {
        codes::CHUNK => "the request body has invalid chunked encoding",
        codes::CONTENT_LENGTH => "the Content-Length header is invalid or repeated",
        codes::EXPECTATION => "the Expect header must be 100-continue",
        codes::HEADER => "a request header line has no colon",
        codes::HEADER_NAME => "a request header name is empty or contains an invalid character",
        codes::HEADER_VALUE => "a request header value contains a control character",
        codes::HEADERS_TOO_LARGE => "the request headers are too large or too many",
        codes::LINE_END => "the request line and headers must end with CRLF",
        codes::MALFORMED_HEAD => "the HTTP/2 request headers are malformed",
        codes::REQUEST_LINE => "the request line is malformed",
        codes::REQUEST_TIMEOUT => "timed out waiting for the client to send the request",
        codes::TARGET_TOO_LONG => "the request URL is too long",
        codes::TRANSFER_ENCODING => "Transfer-Encoding requires HTTP version 1.1",
        codes::TWO_LENGTHS => "the request has both Content-Length and Transfer-Encoding",
        codes::UNDERSCORE => {
            "a request header name differs only in `_` and `-` from one that the gateway uses"
        }
        codes::UNFINISHED_HEAD => "the connection closed before the request headers were complete",
        codes::UNSUPPORTED_CODING => "Transfer-Encoding must be chunked",
        codes::VERSION => "the HTTP version is not supported",
        codes::HOST => INVALID_HOST,
        _ => "the request is not valid HTTP",
    }
}

pub(crate) const fn status(code: ErrorCode) -> StatusCode {
    match StatusCode::from_u16(code.status()) {
        Ok(status) => status,
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

pub(crate) const BODY_TOO_LONG: EdgeError =
    EdgeError::new(codes::BODY_TOO_LONG, "the request body is too large");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn framing_messages_need_no_json_escaping() {
        for &code in codes::ALL {
            assert!(!framing_message(code).contains(['"', '\\']), "{code}");
        }
    }
}
