//! How long a fetched document stays fresh (RFC 9111 §4.2).
//!
//! Fetching early is always permitted, so wherever headers conflict or are invalid, the shortest
//! lifetime counts. The use of stale keys during an outage is a setting and is not decided here.

use std::time::{Duration, SystemTime};

use http::header::{AGE, CACHE_CONTROL, DATE, EXPIRES};
use http::{HeaderMap, HeaderName};

/// The headers of a response that determine its freshness.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Freshness {
    /// All lines of `Cache-Control` as one list (RFC 9110 §5.3).
    cache_control: Option<String>,
    expires: Option<SystemTime>,
    date: Option<SystemTime>,
    age: Duration,
}

impl Freshness {
    /// Reads the headers of a response.
    pub fn from_headers(headers: &HeaderMap) -> Self {
        let lines = |name: HeaderName| {
            headers.get_all(name).into_iter().map(|line| String::from_utf8_lossy(line.as_bytes()))
        };
        let parse_date = |text: &str| httpdate::parse_http_date(text).ok();
        // An invalid date, such as `0`, is in the past (§5.3).
        let expires =
            lines(EXPIRES).map(|line| parse_date(&line).unwrap_or(SystemTime::UNIX_EPOCH));
        // The first member counts, and an invalid one is ignored (§5.1).
        let age = lines(AGE).next().and_then(|line| parse_seconds(line.split(',').next()?));
        Self {
            cache_control: lines(CACHE_CONTROL)
                .map(String::from)
                .reduce(|all, line| all + "," + &line),
            expires: expires.min(),
            date: lines(DATE).next().and_then(|line| parse_date(&line)),
            age: age.unwrap_or_default(),
        }
    }

    /// The freshness after a 304 response, which keeps the headers that it does not repeat
    /// (§4.3.4).
    pub(crate) fn revalidated(self, response: Self) -> Self {
        Self {
            cache_control: response.cache_control.or(self.cache_control),
            expires: response.expires.or(self.expires),
            ..response
        }
    }

    /// The same as [`Self::remaining`] for a response that has just been made, by its server's clock.
    pub(crate) fn stated(&self) -> Option<Duration> {
        self.remaining(self.date.unwrap_or(SystemTime::UNIX_EPOCH))
    }

    /// How long a response that arrived at `received` stays fresh; `None` if it does not say.
    pub(crate) fn remaining(&self, received: SystemTime) -> Option<Duration> {
        let date = self.date.unwrap_or(received);
        let until_expiry = || Some(self.expires?.duration_since(date).unwrap_or_default());
        let lifetime = self.cache_control.as_deref().and_then(lifetime).or_else(until_expiry)?;
        let apparent_age = received.duration_since(date).unwrap_or_default();
        Some(lifetime.saturating_sub(self.age.max(apparent_age)))
    }
}

/// The shortest lifetime that a directive of `Cache-Control` sets (§5.2.2).
fn lifetime(cache_control: &str) -> Option<Duration> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let directives = cache_control.split(|letter| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = is_quoted && letter == '\\' && !is_escaped;
        letter == ',' && !is_quoted
    });
    let lifetimes = directives.filter_map(|directive| {
        let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
        match &*name.trim().to_ascii_lowercase() {
            "max-age" | "s-maxage" => Some(parse_seconds(value).unwrap_or_default()),
            "no-store" => Some(Duration::ZERO),
            // With an argument, it applies only to the headers that it names.
            "no-cache" if value.is_empty() => Some(Duration::ZERO),
            _ => None,
        }
    });
    lifetimes.min()
}

/// Parses `delta-seconds`, which saturate (§1.2.2) and may be quoted (§5.2).
fn parse_seconds(text: &str) -> Option<Duration> {
    let digits = text.trim().trim_matches('"');
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| Duration::from_secs(digits.parse().unwrap_or(u32::MAX).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: &str = "Sun, 06 Nov 1994 12:00:00 GMT";

    fn freshness(head: &str) -> Freshness {
        let head = head.replace("CC:", "cache-control:");
        let lines = head.lines().map(|line| line.split_once(": ").unwrap());
        let headers = lines.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        Freshness::from_headers(&headers.collect())
    }

    fn seconds_at_noon(freshness: &Freshness) -> Option<u64> {
        freshness.remaining(httpdate::parse_http_date(NOON).unwrap()).map(|time| time.as_secs())
    }

    #[test]
    fn freshness_follows_rfc_9111() {
        for (head, expected) in [
            ("", None),
            ("CC: public\nage: 7", None),
            ("CC: public, Max-Age=60", Some(60)),
            ("CC: max-age=\"60\"", Some(60)),
            ("CC: public\nCC: max-age=60", Some(60)),
            ("CC: max-age=60\nCC: max-age=20", Some(20)),
            ("CC: max-age=60\nCC: No-Cache", Some(0)),
            ("CC: no-store, max-age=60", Some(0)),
            ("CC: no-cache=\"set-cookie, no-store\", max-age=60", Some(60)),
            ("CC: x=\"a\\\", max-age=1\", max-age=60", Some(60)),
            ("CC: s-maxage=20, max-age=60", Some(20)),
            ("CC: s-maxage=60, max-age=20", Some(20)),
            ("CC: max-age=-1", Some(0)),
            ("CC: max-age", Some(0)),
            ("CC: max-age=99999999999999999999999", Some(u32::MAX.into())),
            ("CC: max-age=60\nage: 45", Some(15)),
            ("CC: max-age=60\nage: 45, 1\nage: 2", Some(15)),
            ("CC: max-age=60\nage: 99999999999999999999999", Some(0)),
            ("CC: max-age=60\nage: -5", Some(60)),
            ("CC: max-age=60\ndate: Sun, 06 Nov 1994 11:59:20 GMT\nage: 5", Some(20)),
            ("CC: max-age=60\nexpires: 0", Some(60)),
            ("expires: 0", Some(0)),
            ("expires: Sun, 06 Nov 1994 12:01:00 GMT", Some(60)),
            ("expires: Sunday, 06-Nov-94 12:01:00 GMT\nage: 10", Some(50)),
            ("expires: Sun Nov  6 13:01:00 1994\ndate: Sun, 06 Nov 1994 13:00:00 GMT", Some(60)),
        ] {
            assert_eq!(seconds_at_noon(&freshness(head)), expected, "{head}");
        }
    }

    #[test]
    fn not_modified_keeps_omitted_headers() {
        for (stored, response, expected) in [
            ("CC: max-age=60\nage: 50", "", Some(60)),
            ("CC: max-age=60", "age: 50", Some(10)),
            ("CC: max-age=60", "expires: 0", Some(60)),
            ("CC: no-cache", "CC: max-age=30", Some(30)),
            ("CC: no-cache", "CC: public", None),
            ("expires: Sun, 06 Nov 1994 12:00:20 GMT", "", Some(20)),
        ] {
            let merged = freshness(stored).revalidated(freshness(response));
            assert_eq!(seconds_at_noon(&merged), expected, "{stored} and then {response}");
        }
    }
}
