//! Adds a decision's rate-limit headers to a response.

use std::cmp::Reverse;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use tollgate_core::limit::HeaderStyle as CoreStyle;
use tollgate_core::limit::headers::{X_LIMIT, X_REMAINING, X_RESET};
use tollgate_core::time::Wall;
use tollgate_proto::limit_headers::{self, DEFAULT_NAMES, LimitState, Retry};

use crate::{Decision, Status};

/// The rate-limit headers of a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum HeaderStyle {
    /// `RateLimit-Policy` and `RateLimit` as structured fields, an item for each limit
    /// (draft-ietf-httpapi-ratelimit-headers-11).
    #[default]
    RateLimit,
    /// `X-RateLimit-Limit`, `-Remaining` and `-Reset` (seconds from now) of the tightest limit.
    XRateLimit,
    /// No rate-limit headers. Denials still have `Retry-After`.
    Off,
}

/// Adds the headers of `style`; none where no limit matched. The inner service's own list items
/// stay, and so do its `X-RateLimit-*` headers if they are tighter.
pub(crate) fn add(headers: &mut HeaderMap, decision: &Decision, style: HeaderStyle) {
    let write = |headers: &mut HeaderMap, style| {
        let statuses = decision.statuses().iter().enumerate();
        let limits: Vec<_> = statuses.filter_map(|(index, status)| state(index, status)).collect();
        let add = |name, value| append(headers, name, value);
        limit_headers::write(&limits, style, DEFAULT_NAMES, Wall::default(), add);
    };
    match style {
        HeaderStyle::Off => {}
        HeaderStyle::RateLimit => write(headers, CoreStyle::Draft11),
        HeaderStyle::XRateLimit => {
            let mut own = HeaderMap::new();
            write(&mut own, CoreStyle::XRateLimit);
            if !own.is_empty() && slack(headers).is_none_or(|inner| Some(inner) > slack(&own)) {
                headers.remove(X_LIMIT);
                headers.remove(X_RESET);
                headers.extend(own);
            }
        }
    }
}

/// Adds the headers that say when to retry.
pub(crate) fn add_retry(headers: &mut HeaderMap, retry: Retry) {
    retry.write(|name, value| append(headers, name, value));
}

/// When a denied request would pass.
pub(crate) fn retry(decision: &Decision) -> Retry {
    let denying = decision.statuses().iter().filter(|status| !status.allowed);
    let wait = decision.retry_after().or_else(|| denying.map(|status| status.reset_after).max());
    Retry::new(decision.exceeds_limit(), wait)
}

fn append(headers: &mut HeaderMap, name: &str, value: String) {
    if let (Ok(name), Ok(value)) =
        (HeaderName::try_from(name), HeaderValue::try_from(value.into_bytes()))
    {
        headers.append(name, value);
    }
}

/// Orders `X-RateLimit-*` headers from the tightest: the least left, then the last to reset.
fn slack(headers: &HeaderMap) -> Option<(u64, Reverse<Option<u64>>)> {
    let number = |name| headers.get(name)?.to_str().ok()?.parse().ok();
    Some((number(X_REMAINING)?, Reverse(number(X_RESET))))
}

fn state(index: usize, status: &Status) -> Option<LimitState<'_>> {
    let limit = status.limit.as_ref().filter(|limit| !limit.is_hidden)?;
    Some(LimitState {
        name: &limit.name,
        index,
        limit: limit.limit,
        burst: limit.burst,
        window: limit.window,
        remaining: status.remaining,
        reset_after: status.reset_after,
        is_over: !status.allowed,
        // The decision API does not say.
        is_shadow: false,
        quota_mode: status.quota_mode,
        is_spare: false,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::CountedLimit;

    fn status(name: &str, allowed: bool, remaining: u64) -> Status {
        let window = Duration::from_secs(60);
        let limit = CountedLimit {
            name: name.into(),
            limit: 5,
            window,
            algorithm: None,
            burst: 7,
            is_hidden: false,
        };
        let reset_after = Duration::from_millis(1500);
        Status { allowed, limit: Some(limit), remaining, reset_after, quota_mode: false }
    }

    fn decision(statuses: Vec<Status>) -> Decision {
        let allowed = statuses.iter().all(|status| status.allowed);
        Decision {
            allowed,
            statuses: statuses.into(),
            retry_after: None,
            shadowed: false,
            exceeds_limit: false,
            delay: Duration::ZERO,
            local: None,
        }
    }

    fn headers(decision: &Decision, style: HeaderStyle) -> Vec<(String, String)> {
        let mut headers = HeaderMap::new();
        add(&mut headers, decision, style);
        let text = |(name, value): (&HeaderName, &HeaderValue)| {
            (name.to_string(), value.to_str().unwrap().to_owned())
        };
        headers.iter().map(text).collect()
    }

    #[test]
    fn structured_fields_list_every_limit() {
        let unnamed = Status { limit: None, ..status("", true, 0) };
        let decision = decision(vec![unnamed, status("", true, 3), status("a\"b", true, 4)]);
        let expected = [
            ("ratelimit-policy", "\"limit-1\";q=5;w=60, \"a_b\";q=5;w=60"),
            ("ratelimit", "\"limit-1\";r=3;t=2;a=3;w=2, \"a_b\";r=4;t=2;a=4;w=2"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(headers(&decision, HeaderStyle::RateLimit), expected);
    }

    #[test]
    fn x_ratelimit_reports_tightest_limit() {
        let both = decision(vec![status("a", true, 3), status("b", true, 2)]);
        let actual = headers(&both, HeaderStyle::XRateLimit);
        assert_eq!(actual[0], ("x-ratelimit-limit".into(), "7".into()));
        assert_eq!(actual[1], ("x-ratelimit-remaining".into(), "2".into()));
        assert_eq!(actual[2], ("x-ratelimit-reset".into(), "2".into()));
        let denied = decision(vec![status("a", true, 1), status("b", false, 2)]);
        assert_eq!(headers(&denied, HeaderStyle::XRateLimit)[1].1, "2");
    }

    #[test]
    fn no_limit_adds_no_headers() {
        let nothing = decision(vec![]);
        for style in [HeaderStyle::RateLimit, HeaderStyle::XRateLimit, HeaderStyle::Off] {
            assert!(headers(&nothing, style).is_empty());
        }
    }

    #[test]
    fn inner_headers_stay_if_tighter() {
        let allowed = decision(vec![status("a", true, 3)]);
        for (inner, expected) in [("0", "0"), ("9", "3"), ("many", "3")] {
            let mut headers = HeaderMap::new();
            append(&mut headers, X_REMAINING, inner.to_owned());
            append(&mut headers, "ratelimit", "\"inner\";r=0".to_owned());
            add(&mut headers, &allowed, HeaderStyle::XRateLimit);
            add(&mut headers, &allowed, HeaderStyle::RateLimit);
            assert!(headers.get_all(X_REMAINING).iter().eq([expected]), "{headers:?}");
            assert!(
                headers.get_all("ratelimit").iter().eq(["\"inner\";r=0", "\"a\";r=3;t=2;a=3;w=2"])
            );
        }
    }

    #[test]
    fn retry_falls_back_to_the_reset() {
        let denied = decision(vec![status("a", false, 0)]);
        assert_eq!(retry(&denied), Retry::After(Duration::from_millis(1500)));
    }
}
