//! Which responses are retried.

use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};
use tollgate_core::traffic::StatusSet;
use tollgate_runtime::backoff::retry_after;

use super::classify::is_unavailable;
use crate::grpc::grpc_status;

/// The longest `Retry-After` that the edge waits for. The client can do better with a longer one.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The retry conditions that replace the default ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryOn {
    /// The statuses and gRPC codes to retry.
    pub statuses: StatusSet,
    /// Whether every method counts as idempotent.
    pub is_any_method: bool,
}

/// Whether a response is retried, and after what delay at least.
#[inline]
pub(super) fn delay(
    retry_on: Option<&RetryOn>,
    status: StatusCode,
    headers: &HeaderMap,
    is_idempotent: bool,
) -> Option<Duration> {
    let Some(RetryOn { statuses, .. }) = retry_on else {
        let retries = is_unavailable(status) && !headers.contains_key(RETRY_AFTER);
        return (retries && is_idempotent).then_some(Duration::ZERO);
    };
    // Each round of a loop would multiply the requests.
    if status == StatusCode::LOOP_DETECTED {
        return None;
    }
    // Every gRPC call is a `POST`, so listing a code allows the retry, as in gRPC's own policies.
    let is_listed = is_idempotent && statuses.has_status(status.as_u16())
        || grpc_status(headers).is_some_and(|code| statuses.has_grpc_code(code));
    match (is_listed, headers.contains_key(RETRY_AFTER)) {
        (false, _) => None,
        (true, false) => Some(Duration::ZERO),
        (true, true) => retry_after(headers, None).filter(|wait| *wait <= WAIT_MAX),
    }
}
