//! The gRPC methods that the driver calls, and their response codes.

use envoy_types::pb::envoy::service::ratelimit::v3::RateLimitResponse;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use prost::{DecodeError, Message};
use tollgate_proto::authorization::{CheckResponse, HttpResponse};
use tollgate_proto::v1::{AuthorizeResponse, AuthorizeVerdict};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Method {
    pub(crate) path: &'static str,
    /// Reads an answer's message.
    pub(crate) code: fn(&[u8]) -> Result<Code, DecodeError>,
}

/// Envoy's rate-limit call.
pub(crate) const RLS: Method = Method {
    path: "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit",
    code: |message| Ok(RateLimitResponse::decode(message)?.overall_code()),
};

/// Envoy's external authorization.
pub(crate) const CHECK: Method = Method {
    path: "/envoy.service.auth.v3.Authorization/Check",
    code: |message| Ok(code_of(&CheckResponse::decode(message)?)),
};

/// Authorization from a service's own code.
pub(crate) const AUTHORIZE: Method = Method {
    path: "/tollgate.v1.Authorization/Authorize",
    code: |message| {
        Ok(match AuthorizeResponse::decode(message)?.verdict() {
            AuthorizeVerdict::Allowed => Code::Ok,
            AuthorizeVerdict::Denied => Code::OverLimit,
            _ => Code::Unknown,
        })
    },
};

/// Classifies a response as Envoy would: an allow is OK, a denial is over the limit, and an
/// inconsistent one is unknown.
pub(crate) fn code_of(response: &CheckResponse) -> Code {
    let is_ok = response.status.as_ref().is_some_and(|status| status.code == 0);
    match &response.http_response {
        Some(HttpResponse::OkResponse(_)) if is_ok => Code::Ok,
        Some(HttpResponse::DeniedResponse(_)) if !is_ok => Code::OverLimit,
        _ => Code::Unknown,
    }
}
