//! Rate limit response headers.

use std::time::Duration;

use http::header::{HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};

use crate::{CountedLimit, Decision, Status};

const POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
const RATELIMIT: HeaderName = HeaderName::from_static("ratelimit");
const X_LIMIT: HeaderName = HeaderName::from_static("x-ratelimit-limit");
const X_REMAINING: HeaderName = HeaderName::from_static("x-ratelimit-remaining");
const X_RESET: HeaderName = HeaderName::from_static("x-ratelimit-reset");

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

/// Adds the headers of `style`; none where no limit matched.
pub(super) fn add(headers: &mut HeaderMap, decision: &Decision, style: HeaderStyle) {
    match style {
        HeaderStyle::Off => {}
        HeaderStyle::RateLimit => {
            set(headers, POLICY, list(decision, policy_item));
            set(headers, RATELIMIT, list(decision, remaining_item));
        }
        HeaderStyle::XRateLimit => {
            let Some((status, limit)) = tightest(decision) else { return };
            set(headers, X_LIMIT, limit.burst.to_string());
            set(headers, X_REMAINING, status.remaining.to_string());
            set(headers, X_RESET, ceil_seconds(status.reset_after).to_string());
        }
    }
}

/// Sets `Retry-After` in whole seconds, at least one, and returns that value.
pub(super) fn add_retry_after(headers: &mut HeaderMap, wait: Option<Duration>) -> u64 {
    let seconds = wait.map_or(1, ceil_seconds).max(1);
    set(headers, RETRY_AFTER, seconds.to_string());
    seconds
}

/// When a denied request would pass.
pub(super) fn retry_delay(decision: &Decision) -> Option<Duration> {
    let denying = decision.statuses().iter().filter(|status| !status.allowed);
    decision.retry_after().or_else(|| denying.map(|status| status.reset_after).max())
}

fn set(headers: &mut HeaderMap, name: HeaderName, value: String) {
    // Skip invalid header values; limit names are already sanitized.
    if let Some(value) = Some(value).filter(|value| !value.is_empty())
        && let Ok(value) = HeaderValue::try_from(value)
    {
        headers.insert(name, value);
    }
}

/// The last status that denies by itself, else the one with the least left.
fn tightest(decision: &Decision) -> Option<(&Status, &CountedLimit)> {
    let counted = || {
        let statuses = decision.statuses().iter();
        statuses.filter_map(|status| Some((status, status.limit.as_ref()?)))
    };
    let denies = |(status, _): &(&Status, _)| !status.allowed && !status.quota_mode;
    counted().rfind(denies).or_else(|| counted().min_by_key(|(status, _)| status.remaining))
}

/// A structured-field list of one item for each status that matched a limit.
fn list(decision: &Decision, item: fn(&str, &Status, &CountedLimit) -> String) -> String {
    let mut list = Vec::new();
    for (index, status) in decision.statuses().iter().enumerate() {
        let Some(limit) = &status.limit else { continue };
        let name =
            if limit.name.is_empty() { format!("limit-{index}") } else { sanitize(&limit.name) };
        list.push(item(&name, status, limit));
    }
    list.join(", ")
}

fn policy_item(name: &str, _: &Status, limit: &CountedLimit) -> String {
    format!("\"{name}\";q={};w={}", limit.limit, limit.window.as_secs().max(1))
}

fn remaining_item(name: &str, status: &Status, _: &CountedLimit) -> String {
    format!("\"{name}\";r={};t={}", status.remaining, ceil_seconds(status.reset_after))
}

/// Restricts a name to what a structured-field string holds unescaped: printable ASCII without
/// quote and backslash.
fn sanitize(name: &str) -> String {
    let fits = |c: char| (' '..='~').contains(&c) && c != '"' && c != '\\';
    name.chars().map(|c| if fits(c) { c } else { '_' }).collect()
}

fn ceil_seconds(duration: Duration) -> u64 {
    duration.as_secs() + u64::from(duration.subsec_nanos() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(name: &str, allowed: bool, remaining: u32) -> Status {
        let window = Duration::from_secs(60);
        let limit = CountedLimit { name: name.into(), limit: 5, window, algorithm: None, burst: 7 };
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
            ("ratelimit", "\"limit-1\";r=3;t=2, \"a_b\";r=4;t=2"),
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
        let denied = decision(vec![status("a", true, 0), status("b", false, 1)]);
        assert_eq!(headers(&denied, HeaderStyle::XRateLimit)[1].1, "1");
    }

    #[test]
    fn no_limit_adds_no_headers() {
        let nothing = decision(vec![]);
        for style in [HeaderStyle::RateLimit, HeaderStyle::XRateLimit, HeaderStyle::Off] {
            assert!(headers(&nothing, style).is_empty());
        }
    }

    #[test]
    fn retry_after_rounds_up_from_one() {
        let mut headers = HeaderMap::new();
        assert_eq!(add_retry_after(&mut headers, None), 1);
        assert_eq!(add_retry_after(&mut headers, Some(Duration::ZERO)), 1);
        assert_eq!(add_retry_after(&mut headers, Some(Duration::from_millis(2001))), 3);
        assert_eq!(headers[RETRY_AFTER], "3");
        assert_eq!(
            retry_delay(&decision(vec![status("a", false, 0)])),
            Some(Duration::from_millis(1500))
        );
    }
}
