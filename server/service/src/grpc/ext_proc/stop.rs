//! The ways in which a stream ends, and the responses that Envoy sends in Tollgate's name.

use bytes::Bytes;
use http::Response;
use http::header::RETRY_AFTER;
use tollgate_auth::{AuthRequest, Denial};
use tollgate_edge::{BufferError, EdgeError, RetryAdvice, codes};
use tollgate_proto::authorization::{CheckResponseView, HttpResponseView, TextPair};
use tollgate_proto::ext_proc::{HeaderEdits, Reply};

use super::super::frame::FrameBuffer;
use crate::authorize::{Authorization, envoy_denial, refusal};
use crate::codes::{DISK_FAULT, TIMED_OUT};
use crate::holds::{ONLY_BILL, PENDING_KEY};

/// The reasons of denials whose charges may have been stored.
const IN_DOUBT: [&str; 2] = [TIMED_OUT.name(), DISK_FAULT.name()];

/// Why a stream ends.
#[derive(Debug)]
pub(super) enum Stop {
    /// Envoy has ended it, or does not read it.
    Closed,
    /// The admitted request needs nothing more, and may go on alone.
    Done,
    /// The node's drain time is over.
    Drained,
    /// A message is malformed, oversized, late or out of order.
    Unreadable,
    /// The client gets this response, or loses the one that has begun.
    Respond(Box<Reply>),
    /// Likewise for a denial without a verdict, which can still get its route's format.
    Deny(Box<Denial>),
    /// Likewise for an error of the edge's parts.
    Fail(Box<EdgeError>),
}

impl Stop {
    /// A denial without a verdict.
    pub(super) fn deny(denial: &Denial) -> Self {
        Self::Deny(Box::new(denial.clone()))
    }

    /// Gives a refusal the format that a denial of this request would have.
    pub(super) fn formatted(
        self,
        authorization: &Authorization,
        request: &AuthRequest<'_>,
    ) -> Self {
        match self {
            Self::Deny(denial) => refusal(authorization, request, &denial, Self::denied),
            Self::Fail(error) => {
                let mut response = error.to_response();
                let after = response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok());
                let retry = RetryAdvice { after, is_lasting: false };
                let status = response.status().as_u16();
                if let Some(formatted) =
                    authorization.format_refusal(request, status, response.body(), retry)
                {
                    response.headers_mut().extend(formatted.headers);
                    *response.body_mut() = formatted.body.into();
                }
                Self::Respond(Box::new(response_reply(&response, error.reason())))
            }
            other => other,
        }
    }

    /// The denial that ext_authz would send.
    pub(super) fn denied(view: &CheckResponseView<'_>) -> Self {
        Self::Respond(Box::new(denial_reply(view.clone())))
    }

    /// The response of a route that shows the caller's quotas.
    pub(super) fn quotas(json: &str, mut headers: HeaderEdits) -> Self {
        headers.set("content-type", b"application/json");
        headers.set("cache-control", b"no-store");
        let reply = Reply::immediate(200, None, headers, json.as_bytes());
        Self::Respond(Box::new(reply.with_metadata(last_metadata(&[]))))
    }
}

impl From<EdgeError> for Stop {
    fn from(error: EdgeError) -> Self {
        Self::Fail(Box::new(error))
    }
}

impl From<BufferError> for Stop {
    fn from(error: BufferError) -> Self {
        EdgeError::from(error).into()
    }
}

/// The frame that denies a request whose stream is not served.
pub(crate) fn denial_frame(denial: &Denial) -> Bytes {
    frame(&denial_reply(envoy_denial(denial)))
}

pub(super) fn frame(reply: &Reply) -> Bytes {
    let mut frame = FrameBuffer::with_capacity(0);
    reply.encode(frame.buffer());
    frame.finish()
}

pub(super) fn error_reply(error: &EdgeError) -> Reply {
    response_reply(&error.to_response(), error.reason())
}

fn response_reply(response: &Response<Bytes>, reason: &'static str) -> Reply {
    let mut headers = HeaderEdits::default();
    for (name, value) in response.headers() {
        headers.set(name.as_str(), value.as_bytes());
    }
    let status = response.status().as_u16();
    let grpc_code = u8::try_from(codes::grpc_code(status)).ok();
    let metadata = last_metadata(&[("reason", reason.into())]);
    Reply::immediate(status, grpc_code, headers, response.body()).with_metadata(metadata)
}

pub(super) fn denial_reply(view: CheckResponseView<'_>) -> Reply {
    let mut edits = HeaderEdits::default();
    let reply = match view.http {
        HttpResponseView::Denied { code, status, headers, body, .. } => {
            for (at, (name, value)) in headers.iter().enumerate() {
                let is_repeated = headers[..at].iter().any(|(earlier, _)| earlier == name);
                edits.add(name, value.as_bytes(), is_repeated);
            }
            Reply::immediate(status, Some(code), edits, body.as_bytes())
        }
        HttpResponseView::Ok { .. } => Reply::immediate(500, None, edits, b""),
    };
    reply.with_metadata(last_metadata(&view.metadata))
}

/// These entries, and one that spares Envoy its report, unless the ledger may have charged the request.
fn last_metadata(entries: &[TextPair<'_>]) -> Vec<(String, String)> {
    let is_in_doubt =
        entries.iter().any(|(name, value)| *name == "reason" && IN_DOUBT.contains(&&**value));
    let mut metadata = owned(entries);
    metadata.push((PENDING_KEY.to_owned(), if is_in_doubt { ONLY_BILL } else { "" }.to_owned()));
    metadata
}

pub(super) fn owned(entries: &[TextPair<'_>]) -> Vec<(String, String)> {
    entries.iter().map(|(name, value)| ((*name).to_owned(), value.to_string())).collect()
}
