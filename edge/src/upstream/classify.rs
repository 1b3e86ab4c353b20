//! Classifies upstream responses as successes, errors or failures.

use http::{HeaderMap, StatusCode};
use tollgate_core::traffic::{Outcome, StatusSet};
use tollgate_runtime::backoff::retry_after;

use crate::grpc::grpc_status;

/// Statuses of gRPC that are errors of a server: UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE,
/// DATA_LOSS. The others concern the request or the caller.
const GRPC_ERRORS: [u16; 5] = [2, 4, 13, 14, 15];

/// gRPC's DEADLINE_EXCEEDED.
pub(super) const GRPC_DEADLINE_EXCEEDED: u16 = 4;

/// gRPC's UNAVAILABLE, with which a server ends its calls when it shuts down.
pub(super) const GRPC_UNAVAILABLE: u16 = 14;

/// Statuses that mean unsupported rather than broken. A client can provoke each of them.
const UNSUPPORTED: [StatusCode; 3] = [
    StatusCode::NOT_IMPLEMENTED,
    StatusCode::HTTP_VERSION_NOT_SUPPORTED,
    StatusCode::LOOP_DETECTED,
];

/// Marks an error response that the request itself may have caused. No breaker counts it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NotCounted;

/// Whether the status means that the server is unavailable.
pub(super) fn is_unavailable(status: StatusCode) -> bool {
    [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT]
        .contains(&status)
}

/// Classifies a response head.
pub(crate) fn outcome(status: StatusCode, headers: &HeaderMap) -> Outcome {
    if is_unavailable(status) {
        return Outcome::Failure { retry_after: retry_after(headers, None) };
    }
    // A status above 599 is treated as 5xx (RFC 9110 §15).
    let is_error = status.as_u16() >= 500 && !UNSUPPORTED.contains(&status);
    if is_error || is_grpc_error(headers) { Outcome::Error } else { Outcome::Success }
}

/// Like [`outcome`], for a breaker that counts only the listed responses.
pub(super) fn listed_outcome(list: &StatusSet, status: StatusCode, headers: &HeaderMap) -> Outcome {
    let is_listed = list.has_status(status.as_u16())
        || grpc_status(headers).is_some_and(|code| list.has_grpc_code(code));
    if is_listed {
        Outcome::Failure { retry_after: retry_after(headers, None) }
    } else {
        Outcome::Success
    }
}

/// Whether gRPC says in these headers or trailers that a server failed.
fn is_grpc_error(headers: &HeaderMap) -> bool {
    grpc_status(headers).is_some_and(is_grpc_server_error)
}

/// Whether a status of gRPC is an error of a server.
pub(crate) fn is_grpc_server_error(status: u16) -> bool {
    GRPC_ERRORS.contains(&status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_server_faults_are_errors() {
        let run = |status: u16, grpc: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-status", grpc.parse().unwrap());
            outcome(StatusCode::from_u16(status).unwrap(), &headers)
        };
        for status in [200, 204, 304, 400, 401, 404, 429, 499, 501, 505] {
            assert_eq!(run(status, "0"), Outcome::Success, "{status}");
        }
        for status in [500, 507, 520, 999] {
            assert_eq!(run(status, "0"), Outcome::Error, "{status}");
        }
        for status in [502, 503, 504] {
            assert_eq!(run(status, "0"), Outcome::Failure { retry_after: None }, "{status}");
        }
        for (status, expected) in
            [("5", Outcome::Success), ("8", Outcome::Success), ("14", Outcome::Error)]
        {
            assert_eq!(run(200, status), expected, "{status}");
        }
    }
}
