//! Classifies upstream responses as successes, errors or failures.

use std::time::Duration;

use http::header::{DATE, RETRY_AFTER};
use http::{HeaderMap, StatusCode};
use tollgate_core::traffic::{Outcome, StatusSet};

use crate::grpc::grpc_status;

/// Statuses of gRPC that are errors of a server: UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE,
/// DATA_LOSS. The others concern the request or the caller.
const GRPC_ERRORS: [u16; 5] = [2, 4, 13, 14, 15];

/// gRPC's DEADLINE_EXCEEDED.
pub(super) const GRPC_DEADLINE_EXCEEDED: u16 = 4;

/// gRPC's UNAVAILABLE, with which a server ends its calls when it shuts down.
pub(super) const GRPC_UNAVAILABLE: u16 = 14;

/// Statuses that mean unsupported rather than broken.
const UNSUPPORTED: [StatusCode; 2] =
    [StatusCode::NOT_IMPLEMENTED, StatusCode::HTTP_VERSION_NOT_SUPPORTED];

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
        return Outcome::Failure { retry_after: retry_after(headers) };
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
        Outcome::Failure { retry_after: retry_after(headers) }
    } else {
        Outcome::Success
    }
}

/// Parses `Retry-After`: seconds, or a date relative to the server's clock (RFC 9110 §10.2.3).
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let value = text(RETRY_AFTER)?;
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let until = httpdate::parse_http_date(value).ok()?;
    until.duration_since(httpdate::parse_http_date(text(DATE)?).ok()?).ok()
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
    use http::HeaderValue;

    use super::*;

    #[test]
    fn retry_after_parses_seconds_and_dates() {
        let run = |retry: &'static str, date: &'static str| {
            let headers = [(RETRY_AFTER, retry), (DATE, date)];
            let values = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
            retry_after(&values.into_iter().collect())
        };
        let (now, later) = ("Tue, 22 Dec 2026 14:00:00 GMT", "Tue, 22 Dec 2026 14:01:30 GMT");
        assert_eq!(run("120", now), Some(Duration::from_secs(120)));
        assert_eq!(run(later, now), Some(Duration::from_secs(90)));
        for (retry, date) in [(now, later), (later, ""), ("soon", now), ("-1", now), ("", now)] {
            assert_eq!(run(retry, date), None, "{retry}, {date}");
        }
    }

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
