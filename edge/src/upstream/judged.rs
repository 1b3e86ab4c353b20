//! What an answer says of the server that gave it.

use std::time::Duration;

use http::header::{DATE, RETRY_AFTER};
use http::{HeaderMap, StatusCode};
use tollgate_core::traffic::Outcome;

use crate::grpc::grpc_status;

/// Statuses of gRPC that are errors of a server: UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE, DATA_LOSS. The
/// others are about what was asked, or about who did.
const GRPC_ERRORS: [u16; 5] = [2, 4, 13, 14, 15];

/// Statuses that say that there is no such thing, not that something is broken.
const NOT_THERE: [StatusCode; 2] =
    [StatusCode::NOT_IMPLEMENTED, StatusCode::HTTP_VERSION_NOT_SUPPORTED];

/// Whether an answer says that its server could not answer.
pub(super) fn is_unavailable(status: StatusCode) -> bool {
    [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT]
        .contains(&status)
}

/// What the head of an answer says.
pub(crate) fn outcome(status: StatusCode, headers: &HeaderMap) -> Outcome {
    if is_unavailable(status) {
        return Outcome::Failure { retry_after: retry_after(headers) };
    }
    let is_error = status.is_server_error() && !NOT_THERE.contains(&status);
    if is_error || is_grpc_error(headers) { Outcome::Error } else { Outcome::Answered }
}

/// How long a server wants to be left alone: seconds, or until a time of its own clock (RFC 9110 §10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let wanted = text(RETRY_AFTER)?;
    if let Ok(seconds) = wanted.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let until = httpdate::parse_http_date(wanted).ok()?;
    until.duration_since(httpdate::parse_http_date(text(DATE)?).ok()?).ok()
}

/// Whether gRPC says in these headers or trailers that a server failed.
pub(super) fn is_grpc_error(headers: &HeaderMap) -> bool {
    grpc_status(headers).is_some_and(is_error_of_grpc)
}

/// Whether a status of gRPC is an error of a server.
pub(crate) fn is_error_of_grpc(status: u16) -> bool {
    GRPC_ERRORS.contains(&status)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let of = |retry: &'static str, date: &'static str| {
            let headers = [(RETRY_AFTER, retry), (DATE, date)];
            let values = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
            retry_after(&values.into_iter().collect())
        };
        let (now, later) = ("Tue, 22 Dec 2026 14:00:00 GMT", "Tue, 22 Dec 2026 14:01:30 GMT");
        assert_eq!(of("120", now), Some(Duration::from_secs(120)));
        assert_eq!(of(later, now), Some(Duration::from_secs(90)));
        for (retry, date) in [(now, later), (later, ""), ("soon", now), ("-1", now), ("", now)] {
            assert_eq!(of(retry, date), None, "{retry}, {date}");
        }
    }

    #[test]
    fn only_a_servers_own_faults_are_errors() {
        let of = |status: u16, grpc: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-status", grpc.parse().unwrap());
            outcome(StatusCode::from_u16(status).unwrap(), &headers)
        };
        for status in [200, 204, 304, 400, 401, 404, 429, 499, 501, 505] {
            assert_eq!(of(status, "0"), Outcome::Answered, "{status}");
        }
        for status in [500, 507, 520] {
            assert_eq!(of(status, "0"), Outcome::Error, "{status}");
        }
        for status in [502, 503, 504] {
            assert_eq!(of(status, "0"), Outcome::Failure { retry_after: None }, "{status}");
        }
        for (status, expected) in
            [("5", Outcome::Answered), ("8", Outcome::Answered), ("14", Outcome::Error)]
        {
            assert_eq!(of(200, status), expected, "{status}");
        }
    }
}
