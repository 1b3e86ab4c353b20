//! Tests of the rate-limit headers, as read by a client that obeys them.

use super::*;

fn limit(name: &str, remaining: u64, reset_millis: u64) -> LimitState<'_> {
    let (window, reset_after) = (Duration::from_secs(60), Duration::from_millis(reset_millis));
    LimitState { name, limit: 5, burst: 5, window, remaining, reset_after, ..Default::default() }
}

/// The values of the headers, at 1000.9 s after the epoch.
fn values(limits: &[LimitState<'_>], style: HeaderStyle) -> Vec<String> {
    let (mut all, now) = (Vec::new(), Wall::from_nanos(1_000_900_000_000));
    write(limits, style, DEFAULT_NAMES, now, |_, value| all.push(value));
    all
}

#[test]
fn last_reset_wins_among_equal_limits() {
    let (short, long) = (limit("short", 0, 10_000), limit("long", 0, 3_600_000));
    let over = |one| LimitState { is_over: true, ..one };
    for limits in [[short, long], [long, short], [over(long), over(short)], [over(short), long]] {
        assert_eq!(values(&limits, HeaderStyle::XRateLimit), ["5", "0", "3600"]);
        assert_eq!(values(&limits, HeaderStyle::RateLimit), ["5", "0", "3600"]);
    }
    assert_eq!(values(&[short, limit("long", 1, 9_000_000)], HeaderStyle::XRateLimit)[2], "10");
}

#[test]
fn list_names_each_policy_once() {
    let limits = [
        limit("plan", 3, 1_000),
        limit("PLAN", 1, 2_000),
        limit("é", 2, 1_000),
        limit("ü", 2, 1_000),
    ];
    let policies = r#""PLAN";q=5;w=60, "_";q=5;w=60"#;
    let left = r#""PLAN";r=1;t=2;a=1;w=2, "_";r=2;t=1;a=2;w=1"#;
    assert_eq!(values(&limits, HeaderStyle::Draft11), [policies, left]);
}

#[test]
fn limit_that_cannot_deny_comes_last() {
    let (enforced, spent) = (limit("a", 3, 1_000), limit("b", 0, 9_000));
    let shadow = LimitState { is_shadow: true, ..spent };
    assert_eq!(values(&[shadow, enforced], HeaderStyle::XRateLimit), ["5", "3", "1"]);
    assert_eq!(values(&[shadow], HeaderStyle::XRateLimit), ["5", "0", "9"]);
    let quota = LimitState { quota_mode: true, is_over: true, ..spent };
    let other = LimitState { quota_mode: true, ..enforced };
    assert_eq!(values(&[quota, other], HeaderStyle::XRateLimit), ["5", "3", "1"]);
    assert_eq!(values(&[quota, enforced], HeaderStyle::XRateLimit), ["5", "0", "9"]);
    let sooner = LimitState { reset_after: Duration::from_secs(2), ..quota };
    assert_eq!(values(&[quota, sooner], HeaderStyle::XRateLimit), ["5", "0", "2"]);
}

#[test]
fn times_are_rounded_against_the_client() {
    let one = LimitState { window: Duration::from_millis(1_500), ..limit("a", 0, 200) };
    assert_eq!(values(&[one], HeaderStyle::XRateLimitEpoch)[2], "1002");
    assert_eq!(values(&[one], HeaderStyle::Draft11), ["\"a\";q=5;w=2", "\"a\";r=0;t=1;a=0;w=1"]);
}

#[test]
fn limit_of_zero_names_no_wait() {
    let none = LimitState { limit: 0, is_over: true, ..limit("a", 0, 9_000) };
    let limits = [none, limit("b", 0, 20_000)];
    assert_eq!(values(&limits, HeaderStyle::XRateLimitEpoch), ["0", "0"]);
    assert_eq!(values(&limits, HeaderStyle::Draft11)[1], "\"a\";r=0;a=0, \"b\";r=0;t=20;a=0;w=20");
    assert_eq!(values(&[limit("held", 0, 0)], HeaderStyle::Draft11)[1], "\"held\";r=0;a=0");
}

#[test]
fn structured_integers_stop_at_fifteen_digits() {
    let large = LimitState { limit: 1 << 53, ..limit("a", 1 << 53, 0) };
    let expected =
        ["\"a\";q=999999999999999;w=60", "\"a\";r=999999999999999;t=0;a=999999999999999;w=0"];
    assert_eq!(values(&[large], HeaderStyle::Draft11), expected);
}

#[test]
fn long_list_keeps_the_tightest_limit() {
    let mut limits: Vec<_> =
        (0..40).map(|index| LimitState { index, ..limit("", 4, 1_000) }).collect();
    limits[30].remaining = 0;
    let list = values(&limits, HeaderStyle::Draft11).pop().unwrap();
    assert_eq!(list.split(", ").count(), ITEMS_MAX + 1);
    assert!(list.ends_with("\"limit-30\";r=0;t=1;a=0;w=1"), "{list}");
}

#[test]
fn long_wait_stops_automatic_retries() {
    let lines = |retry: Retry| {
        let mut all = Vec::new();
        retry.write(|name, value| all.push(format!("{name}: {value}")));
        all
    };
    let after = |millis| lines(Retry::After(Duration::from_millis(millis)));
    assert_eq!(after(0), ["Retry-After: 1"]);
    assert_eq!(after(60_000), ["Retry-After: 60"]);
    assert_eq!(after(60_001), ["Retry-After: 61", "x-should-retry: false"]);
    assert_eq!(lines(Retry::Never), ["x-should-retry: false"]);
}
