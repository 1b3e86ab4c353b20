//! The rate-limit headers of a decision over HTTP.

use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_core::limit::HeaderStyle;
use tollgate_core::time::Wall;
use tollgate_proto::large::join;
use tollgate_proto::limit_headers::{self, DEFAULT_NAMES, LimitState, Retry};
use tollgate_proto::v1::{CheckResponse, LimitStatus, Verdict, duration};

/// Adds `RateLimit-Policy` and `RateLimit`, and for a denial the headers of its [`Retry`].
pub(super) fn add(headers: &mut HeaderMap, response: &CheckResponse) {
    let mut add = |name: &str, value: String| {
        if let (Ok(name), Ok(value)) =
            (HeaderName::try_from(name), HeaderValue::try_from(value.into_bytes()))
        {
            headers.insert(name, value);
        }
    };
    let statuses = response.statuses.iter().enumerate();
    let limits: Vec<_> = statuses.filter_map(|(index, status)| state(index, status)).collect();
    limit_headers::write(&limits, HeaderStyle::Draft11, DEFAULT_NAMES, Wall::default(), &mut add);
    if response.verdict() == Verdict::Denied {
        let wait = response.retry_after.as_ref().and_then(|wait| duration(wait).ok());
        Retry::new(response.exceeds_limit, wait).write(add);
    }
}

fn state(index: usize, status: &LimitStatus) -> Option<LimitState<'_>> {
    let limit = status.limit.as_ref().filter(|limit| !limit.hidden)?;
    let read = |time: Option<_>| time.and_then(|time| duration(&time).ok()).unwrap_or_default();
    Some(LimitState {
        name: &limit.name,
        index,
        limit: join(limit.limit, limit.limit_64),
        burst: join(limit.burst, limit.burst_64),
        window: read(limit.window),
        remaining: join(status.remaining, status.remaining_64),
        reset_after: read(status.reset_after),
        is_over: status.verdict() == Verdict::Denied,
        // The response does not say.
        is_shadow: false,
        quota_mode: status.quota_mode,
        is_spare: false,
    })
}
