//! Exponential backoff, the delay that a server asks for, and jitter that spreads out tasks that
//! fail or start together.
//!
//! [`Backoff`] is deterministic, so the cluster simulation may use it. Jitter has no seed.

use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use http::header::{DATE, HeaderMap, RETRY_AFTER};
use tollgate_core::time::Wall;

/// A delay that doubles with each retry.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The delay before the first retry.
    pub first: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// The delay after this many earlier retries.
    pub fn delay(self, retries: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retries)).min(self.max)
    }
}

/// Parses `Retry-After` (RFC 9110 §10.2.3). A date is relative to the server's own `Date`, since its
/// clock may differ from ours, or else to `now`.
pub fn retry_after(headers: &HeaderMap, now: Option<Wall>) -> Option<Duration> {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim()).filter(|it| !it.is_empty());
    let date = |name| httpdate::parse_http_date(text(name)?).ok()?.duration_since(UNIX_EPOCH).ok();
    let value = text(RETRY_AFTER)?;
    if value.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(Duration::from_secs(value.parse().unwrap_or(u64::MAX)));
    }
    let sent = date(DATE).or(now.map(|now| Duration::from_nanos(now.as_nanos())))?;
    Some(date(RETRY_AFTER)?.saturating_sub(sent))
}

/// Multiplies `delay` by a random one of `factors`.
pub fn jitter(delay: Duration, factors: Range<f64>) -> Duration {
    delay.mul_f64(factors.start + (factors.end - factors.start) * random_fraction())
}

/// Adds ±10% jitter.
pub fn around(interval: Duration) -> Duration {
    jitter(interval, 0.9..1.1)
}

/// A random number from 0 to 1. Not for secrets.
pub fn random_fraction() -> f64 {
    // Each `RandomState` has other keys, and each thread's first keys are random.
    RandomState::new().hash_one(()) as f64 / u64::MAX as f64
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let seconds = |retry: &str, date: &str, now| {
            let headers = [(RETRY_AFTER, retry), (DATE, date)];
            let headers = headers.map(|(name, value)| (name, value.parse().unwrap()));
            retry_after(&headers.into_iter().collect(), now).map(|it| it.as_secs())
        };
        let (sent, later) = ("Thu, 01 Jan 1970 00:00:10 GMT", "Thu, 01 Jan 1970 00:01:40 GMT");
        let now = Some(Wall::from_nanos(40_000_000_000));
        assert_eq!(seconds("120", sent, now), Some(120));
        assert_eq!(seconds("99999999999999999999", sent, now), Some(u64::MAX));
        assert_eq!(seconds(later, sent, now), Some(90));
        assert_eq!(seconds(later, "", now), Some(60));
        assert_eq!(seconds(sent, later, now), Some(0));
        for (retry, date) in [(later, ""), ("soon", sent), ("-1", sent), ("", sent)] {
            assert_eq!(seconds(retry, date, None), None, "{retry}, {date}");
        }
    }

    #[test]
    fn delay_doubles_up_to_maximum() {
        let backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(5) };
        let delays = [0, 1, 2, 3, 32, u32::MAX].map(|retries| backoff.delay(retries).as_secs());
        assert_eq!(delays, [1, 2, 4, 5, 5, 5]);
    }

    #[test]
    fn intervals_vary_by_a_tenth() {
        let millis = (0..10_000).map(|_| around(Duration::from_secs(1)).as_millis());
        assert_eq!(millis.collect::<HashSet<_>>(), (900..1_100).collect());
    }
}
