//! The three outcomes of `authorize`. An invalid response never counts as allowed.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use tollgate_proto::v1::{self, AuthorizeVerdict};
use tonic::Code;

use super::{Details, Identity, Permit};
use crate::{Error, Executed, Reason, Status, wire};

/// Whether a request may run.
#[derive(Debug)]
#[must_use = "the request is not protected unless you check this verdict"]
pub enum Verdict {
    /// Run the request.
    Allowed(Permit),
    /// Send the denial's response.
    Denied(Box<Denial>),
    /// Tollgate cannot decide, so the request must not run.
    Unavailable(Box<Outage>),
}

/// A request whose credential is invalid, or which a policy or a limit denies.
#[derive(Debug)]
#[non_exhaustive]
pub struct Denial {
    /// A code such as `unknown_key` or `limit`. It is for logs, not for the client.
    pub reason: String,
    /// The response to send.
    pub response: Response<Bytes>,
    /// The sender, if Tollgate reports one.
    pub identity: Option<Identity>,
    /// The limits that counted the request.
    pub statuses: Vec<Status>,
    /// The decision's ID in Tollgate's log; empty if it has none.
    pub decision_id: String,
}

/// A request that got no decision.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outage {
    /// The cause. It is for logs, not for the client.
    pub cause: Error,
    /// The response to send: 503, or `UNAVAILABLE` for a gRPC request.
    pub response: Response<Bytes>,
}

impl Verdict {
    /// Parses a response, except for its hold and its delay.
    pub(crate) fn from_wire(message: v1::AuthorizeResponse) -> Result<Self, Error> {
        let verdict = message.verdict();
        let v1::AuthorizeResponse { reason, route, decision_id, .. } = message;
        let identity = message.identity.map(Identity::from_wire);
        let statuses = wire::statuses(message.statuses)?;
        let response = message.response.unwrap_or_default();
        match verdict {
            AuthorizeVerdict::Allowed => {
                let what = "the allowed request has no `identity` field";
                let identity = identity.ok_or(Error::BadAnswer { what })?;
                let quotas_json = response.body;
                let details = Details { identity, route, decision_id, statuses, quotas_json };
                let mut permit = Permit::new(details, response.headers);
                permit.counted = message.counted;
                Ok(Self::Allowed(permit))
            }
            AuthorizeVerdict::Denied => {
                let response = http_response(response)?;
                let denial = Denial { reason, response, identity, statuses, decision_id };
                Ok(Self::Denied(Box::new(denial)))
            }
            AuthorizeVerdict::Unavailable => {
                let cause = Error::Refused {
                    reason: Reason::of_word(&reason),
                    message: "the node cannot decide the request".to_owned(),
                    executed: if message.in_doubt { Executed::Maybe } else { Executed::No },
                    retry_after: None,
                };
                let response = http_response(response)?;
                Ok(Self::Unavailable(Box::new(Outage { cause, response })))
            }
            AuthorizeVerdict::Unspecified => {
                Err(Error::BadAnswer { what: "the `verdict` field is missing or unknown" })
            }
        }
    }

    /// The result of a call that got no verdict from a node.
    pub(crate) fn from_error(error: Error, is_grpc: bool) -> Result<Self, Error> {
        if error.is_callers_mistake() {
            return Err(error);
        }
        Ok(Self::Unavailable(Box::new(Outage::new(error, is_grpc))))
    }
}

impl Outage {
    pub(crate) fn new(cause: Error, is_grpc: bool) -> Self {
        let mut response = error_response(StatusCode::SERVICE_UNAVAILABLE, is_grpc);
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        Self { cause, response }
    }
}

/// Whether the request's sender expects errors as `grpc-status`.
pub(crate) fn is_grpc(request: &v1::AuthorizeRequest) -> bool {
    request.headers.iter().any(|header| {
        header.name.eq_ignore_ascii_case("content-type")
            && header.value.starts_with(b"application/grpc")
    })
}

/// A response like a node's default for this status.
pub(crate) fn error_response(status: StatusCode, is_grpc: bool) -> Response<Bytes> {
    let (grpc_code, code, message) = match status.as_u16() {
        400 => (Code::InvalidArgument, "bad_request", "the request body cannot be read"),
        401 => (Code::Unauthenticated, "unauthenticated", "a valid credential is required"),
        403 => (Code::PermissionDenied, "forbidden", "access denied"),
        404 => (Code::NotFound, "no_route", "no route matches this request"),
        429 => (Code::ResourceExhausted, "rate_limited", "too many requests"),
        500 => (Code::Internal, "internal", "internal error"),
        _ => (Code::Unavailable, "unavailable", "authorization is unavailable"),
    };
    if is_grpc {
        return tonic::Status::new(grpc_code, message).into_http();
    }
    let json = format!(r#"{{"error":"{code}","message":"{message}"}}"#);
    let mut response = Response::new(Bytes::from(json));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn http_response(message: v1::HttpResponse) -> Result<Response<Bytes>, Error> {
    let status = u16::try_from(message.status).ok().and_then(|it| StatusCode::from_u16(it).ok());
    let what = "the `response.status` field is missing or invalid";
    let mut response = Response::new(Bytes::from(message.body));
    *response.status_mut() = status.ok_or(Error::BadAnswer { what })?;
    *response.headers_mut() = header_map(&message.headers);
    Ok(response)
}

/// Omits lines that HTTP cannot carry.
pub(super) fn header_map(lines: &[v1::Header]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for line in lines {
        if let Ok(name) = HeaderName::from_bytes(line.name.as_bytes())
            && let Ok(value) = HeaderValue::from_bytes(&line.value)
            && headers.try_append(name, value).is_err()
        {
            break;
        }
    }
    headers
}
