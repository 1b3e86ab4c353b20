//! An example trace, and GCRA checked against an exact-fraction model.

use proptest::prelude::*;

use super::*;
use crate::limit::{Algorithm, Unit, Window};
use crate::time::{NANOS_PER_SECOND, Wall};

fn quota(limit: u64, window: Window) -> Quota {
    Quota {
        window,
        algorithm: Algorithm::TokenBucket { burst: limit },
        ..Quota::per_unit(limit, Unit::Second)
    }
}

fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn seconds(second: u64) -> Now {
    at(second * NANOS_PER_SECOND)
}

#[test]
fn bucket_bursts_then_refills_steadily() {
    let quota = quota(1, Window::from_unit(Unit::Second));
    let mut bucket = TokenBucket::new(&quota, seconds(100));
    for left in (0..10).rev() {
        let outcome = bucket.charge(&quota, 10, Charge::Hits(1), seconds(100));
        assert_eq!((outcome.over, outcome.remaining), (false, left));
    }
    let eleventh = bucket.charge(&quota, 10, Charge::Hits(1), seconds(100));
    assert!(eleventh.over);
    assert_eq!(eleventh.retry_after, Some(Duration::from_secs(1)));
    assert_eq!(eleventh.reset_after, Duration::from_secs(10));
    assert!(!bucket.charge(&quota, 10, Charge::Hits(1), seconds(101)).over);
    assert!(bucket.charge(&quota, 10, Charge::Hits(1), seconds(101)).over);
}

proptest! {
    #[test]
    fn empty_bucket_is_full_after_one_window(
        limit in prop_oneof![1..400_u64, 1..=NANOS_PER_SECOND],
        start in 0..2_000_000_000 * NANOS_PER_SECOND,
        parts in 1..70_u64,
    ) {
        let quota = quota(limit, Window::from_unit(Unit::Second));
        let mut bucket = TokenBucket::new(&quota, at(start));
        for window in 0..3 {
            let now = at(start + window * NANOS_PER_SECOND);
            let mut left = limit;
            while left > 0 {
                let hits = limit.div_ceil(parts).min(left);
                left -= hits;
                let outcome = bucket.charge(&quota, limit, Charge::Hits(hits), now);
                prop_assert_eq!((outcome.over, outcome.remaining), (false, left));
            }
            let denied = bucket.charge(&quota, limit, Charge::Hits(limit), now);
            let wait = denied.retry_after.unwrap();
            prop_assert!(wait <= Duration::from_secs(1) && wait.as_nanos() >= 999_999_999);
            let too_early = now.plus(wait - Duration::from_nanos(1));
            prop_assert!(bucket.charge(&quota, limit, Charge::Hits(limit), too_early).over);
        }
    }
}

#[test]
fn idle_refill_is_capped_at_burst() {
    let quota = quota(10, Window::from_duration(Duration::from_secs(10)).unwrap());
    let mut bucket = TokenBucket::new(&quota, seconds(0));
    for _ in 0..10 {
        assert!(!bucket.charge(&quota, 10, Charge::Hits(1), seconds(0)).over);
    }
    let admitted =
        (0..30).filter(|_| !bucket.charge(&quota, 10, Charge::Hits(1), seconds(1_000)).over);
    assert_eq!(admitted.count(), 10);
}

#[test]
fn oversized_charge_fails_without_spending() {
    let quota = quota(10, Window::from_unit(Unit::Minute));
    let mut bucket = TokenBucket::new(&quota, seconds(0));
    assert!(bucket.charge(&quota, 10, Charge::Hits(11), seconds(0)).over);
    assert!(bucket.charge(&quota, 10, Charge::Hits(1_000_000_000), seconds(0)).over);
    assert!(!bucket.charge(&quota, 10, Charge::Hits(10), seconds(0)).over);
}

#[test]
fn refill_time_overflow_still_limits() {
    let quota = quota(1, Window::from_unit(Unit::Year));
    let mut bucket = TokenBucket::new(&quota, seconds(0));
    let admitted = (0..2_000).filter(|_| {
        !bucket.charge(&quota, u64::from(u32::MAX), Charge::Hits(1_000_000_000), seconds(0)).over
    });
    assert!(admitted.count() < 5);
}

#[test]
fn a_limit_of_zero_refuses_everything() {
    let quota = quota(0, Window::from_unit(Unit::Minute));
    let mut bucket = TokenBucket::new(&quota, seconds(0));
    assert!(bucket.charge(&quota, 5, Charge::Hits(1), seconds(0)).over);
    assert!(bucket.charge(&quota, 0, Charge::Hits(1), seconds(900)).over);
}

#[test]
fn refund_is_capped_at_burst() {
    let quota = quota(10, Window::from_unit(Unit::Minute));
    let mut bucket = TokenBucket::new(&quota, seconds(0));
    bucket.charge(&quota, 10, Charge::Hits(8), seconds(0));
    let outcome = bucket.charge(&quota, 10, Charge::Refund(3), seconds(0));
    assert_eq!((outcome.after, outcome.remaining), (5, 5));
    assert_eq!(bucket.charge(&quota, 10, Charge::Refund(99), seconds(0)).remaining, 10);
    assert!(bucket.charge(&quota, 10, Charge::Hits(11), seconds(0)).over);
}

#[test]
fn peek_predicts_the_next_hit() {
    let quota = quota(1, Window::from_unit(Unit::Minute));
    let mut bucket = TokenBucket::new(&quota, seconds(0));
    assert!(!bucket.charge(&quota, 1, Charge::Hits(0), seconds(0)).over);
    assert!(!bucket.charge(&quota, 1, Charge::Hits(1), seconds(0)).over);
    assert!(bucket.charge(&quota, 1, Charge::Hits(0), seconds(0)).over);
}

#[test]
fn rate_and_burst_changes_keep_deficit() {
    let hour = Window::from_unit(Unit::Hour);
    let (fast, slow) = (quota(1_000, hour), quota(10, hour));
    let drain = |quota: &Quota| {
        let mut bucket = TokenBucket::new(quota, seconds(0));
        assert!(!bucket.charge(quota, 5, Charge::Hits(5), seconds(0)).over);
        bucket
    };
    // Lowered: what was handed out is not handed out again, and the first hit slows the refill
    // down.
    let mut lowered = drain(&fast);
    let outcome = lowered.charge(&slow, 5, Charge::Hits(1), seconds(0));
    assert_eq!((outcome.over, outcome.retry_after), (true, Some(Duration::from_millis(3_600))));
    assert!(!lowered.charge(&slow, 5, Charge::Hits(1), seconds(4)).over);
    let outcome = lowered.charge(&slow, 5, Charge::Hits(1), seconds(4));
    assert_eq!((outcome.over, outcome.retry_after), (true, Some(Duration::from_secs(320))));
    // Raised: the refill is the new one.
    let mut raised = drain(&slow);
    assert_eq!(raised.charge(&fast, 5, Charge::Hits(0), seconds(0)).remaining, 0);
    assert_eq!(raised.charge(&fast, 5, Charge::Hits(0), seconds(18)).remaining, 5);
    // With a smaller burst the missing hits are refilled first, a larger one has what is added.
    let mut smaller = drain(&slow);
    assert!(smaller.charge(&slow, 2, Charge::Hits(1), seconds(3 * 360)).over);
    assert!(!smaller.charge(&slow, 2, Charge::Hits(1), seconds(4 * 360)).over);
    let mut larger = drain(&slow);
    assert_eq!(larger.charge(&slow, 8, Charge::Hits(0), seconds(0)).remaining, 3);
}

#[test]
fn alternating_limits_recover_no_hits() {
    let minute = Window::from_unit(Unit::Minute);
    let (large, small) = (quota(10_000, minute), quota(100, minute));
    let mut bucket = TokenBucket::new(&large, seconds(0));
    assert!(!bucket.charge(&large, 10_000, Charge::Hits(10_000), seconds(0)).over);
    for hits in [0, 1, 100] {
        assert!(bucket.charge(&small, 100, Charge::Hits(hits), seconds(0)).over);
        assert!(bucket.charge(&large, 10_000, Charge::Hits(1), seconds(0)).over);
    }
    // Refused requests do not slow the refill for the other limit.
    assert_eq!(bucket.charge(&large, 10_000, Charge::Hits(0), seconds(30)).remaining, 5_000);
}

proptest! {
    /// With mixed limits, the bucket admits no more than the largest allows.
    #[test]
    fn mixed_limits_never_exceed_the_largest(
        limits in proptest::collection::vec(1..50_u64, 1..4),
        steps in proptest::collection::vec((0..400_000_u64, 0..4_usize, 0..6_u64), 1..150),
    ) {
        let length = 3_000_000_u64;
        let window = Window::from_duration(Duration::from_nanos(length)).unwrap();
        let max = limits.iter().copied().max().unwrap();
        let mut bucket = TokenBucket::new(&quota(limits[0], window), at(0));
        let (mut now, mut admitted) = (0, 0);
        for (pause, which, hits) in steps {
            now += pause;
            let limit = limits[which % limits.len()];
            if !bucket.charge(&quota(limit, window), limit, Charge::Hits(hits), at(now)).over {
                admitted += hits;
            }
            prop_assert!(admitted <= max + now * max / length);
        }
    }

    /// Against a bucket that counts in exact fractions: the same answers where a hit's share of
    /// the window is a whole number of nanoseconds, and never more where it is not.
    #[test]
    fn gcra_agrees_with_exact_model(
        limit in 1..12_u64,
        burst in 0..20_u64,
        steps in proptest::collection::vec((0..4_000_000_u64, 0..6_u64, any::<bool>()), 1..120),
    ) {
        let length = 3_000_000_u64;
        let exact = length.is_multiple_of(limit);
        let window = Window::from_duration(Duration::from_nanos(length)).unwrap();
        let quota = quota(limit, window);
        let mut bucket = TokenBucket::new(&quota, at(0));
        // Tokens in units of 1/length, so that a nanosecond adds `limit` of them.
        let size = burst * length;
        let (mut tokens, mut now, mut admitted, mut allowance) = (size, 0, 0_u64, 0_u64);
        for (pause, hits, refund) in steps {
            now += pause;
            tokens = size.min(tokens + pause * limit);
            allowance = now * limit / length + burst;
            let charge = if refund { Charge::Refund(hits) } else { Charge::Hits(hits) };
            let outcome = bucket.charge(&quota, burst, charge, at(now));
            if !refund && !outcome.over {
                admitted += hits;
            }
            if refund {
                // A refund allows that much more.
                admitted = admitted.saturating_sub(hits);
                tokens = size.min(tokens + hits * length);
                continue;
            }
            let over = tokens < hits.max(1) * length;
            if exact {
                prop_assert_eq!(outcome.over, over);
            } else if over {
                prop_assert!(outcome.over, "admitted what the exact bucket refuses");
            }
            if !outcome.over {
                tokens -= hits * length;
            }
        }
        prop_assert!(admitted <= allowance);
    }

    /// A refused charge passes exactly at its retry-after time.
    #[test]
    fn retry_after_is_exact(
        limit in 1..1_000_u64, burst in 1..50_u64, spent in 1..50_u64, hits in 1..50_u64,
    ) {
        let quota = quota(limit, Window::from_unit(Unit::Second));
        let mut bucket = TokenBucket::new(&quota, at(5));
        bucket.charge(&quota, burst, Charge::Hits(spent), at(5));
        let outcome = bucket.charge(&quota, burst, Charge::Hits(hits), at(5));
        let Some(retry) = outcome.retry_after.filter(|_| hits <= burst) else {
            return Ok(());
        };
        let then = 5 + u64::try_from(retry.as_nanos()).unwrap();
        let mut later = bucket;
        prop_assert!(later.charge(&quota, burst, Charge::Hits(hits), at(then - 1)).over);
        prop_assert!(!bucket.charge(&quota, burst, Charge::Hits(hits), at(then)).over);
    }

    /// Decisions of several threads may be applied a little out of order: what is admitted up to
    /// any moment never exceeds the burst and the refill until the latest time seen.
    #[test]
    fn reordered_times_admit_no_extra_hits(
        limit in 1..50_u64,
        burst in 1..20_u64,
        steps in proptest::collection::vec((0..400_000_u64, 0..300_000_u64, 1..6_u64), 1..150),
    ) {
        let length = 3_000_000_u64;
        let window = Window::from_duration(Duration::from_nanos(length)).unwrap();
        let quota = quota(limit, window);
        let start = 1_000_000;
        let mut bucket = TokenBucket::new(&quota, at(start));
        let (mut clock, mut latest, mut admitted) = (start, start, 0);
        for (pause, lag, hits) in steps {
            clock += pause;
            let now = clock.saturating_sub(lag).max(start);
            latest = latest.max(now);
            if !bucket.charge(&quota, burst, Charge::Hits(hits), at(now)).over {
                admitted += hits;
            }
            prop_assert!(admitted <= burst + (latest - start) * limit / length);
        }
    }
}
