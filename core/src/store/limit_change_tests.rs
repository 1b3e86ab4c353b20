//! Tests of limit changes on live buckets.

use std::time::Duration;

use proptest::prelude::*;

use super::Shard;
use super::fixtures::{BOUNDS, LENGTH, at, operation, quota};
use crate::descriptor::Charge;
use crate::limit::{Algorithm, LegacyRules, Penalty, Quota};
use crate::time::Now;

/// One quota per algorithm; the bucket is the same for any limit.
fn quotas(limit: u64) -> [Quota; 3] {
    let bucket = Algorithm::TokenBucket { burst: limit };
    [Algorithm::FixedWindow, Algorithm::SlidingWindow, bucket].map(|one| quota(limit, one))
}

fn passes(shard: &mut Shard, quota: Quota, hits: u64, now: Now) -> bool {
    let operation = operation(("a", quota), Charge::Hits(hits));
    !shard.charge(&operation, &[], now).unwrap().over
}

#[test]
fn raised_rate_applies_since_last_request() {
    let mut shard = Shard::new(BOUNDS);
    let bucket = |limit| quota(limit, Algorithm::TokenBucket { burst: 2 });
    for expected in [true, true, false] {
        assert_eq!(passes(&mut shard, bucket(2), 1, at(LENGTH)), expected);
    }
    let refilled = LENGTH + LENGTH / 30;
    for (nanos, expected) in [(refilled - 1, false), (refilled, true), (refilled, false)] {
        assert_eq!(passes(&mut shard, bucket(30), 1, at(nanos)), expected, "{nanos}");
    }
}

#[test]
fn raised_limit_ends_the_penalty() {
    let with_penalty = |limit| {
        quotas(limit).map(|quota| Quota {
            penalty: Some(Penalty::back_off(Duration::from_secs(60))),
            ..quota
        })
    };
    for (few, more) in with_penalty(1).into_iter().zip(with_penalty(3)) {
        let mut shard = Shard::new(BOUNDS);
        for expected in [true, false, false] {
            assert_eq!(passes(&mut shard, few, 1, at(LENGTH)), expected);
        }
        for expected in [true, true, false] {
            assert_eq!(passes(&mut shard, more, 1, at(LENGTH)), expected, "{more:?}");
        }
        assert!(!passes(&mut shard, few, 1, at(LENGTH)));
    }
}

proptest! {
    /// Between any two requests, no more is admitted than the largest limit used in that span
    /// allows.
    #[test]
    fn changing_limits_never_exceed_the_largest(
        which in 0..3_usize,
        shares_by_domain in any::<bool>(),
        penalty in prop_oneof![Just(None), Just(Some(Penalty::back_off(Duration::from_nanos(LENGTH / 2))))],
        steps in proptest::collection::vec((0..LENGTH / 3, 1..40_u64, 0..9_u64), 1..60),
    ) {
        let mut shard = Shard::new(BOUNDS);
        let mut history = Vec::new();
        let mut now = LENGTH;
        for (pause, limit, hits) in steps {
            now += pause;
            let legacy = LegacyRules { shares_by_domain, ..LegacyRules::default() };
            let quota = Quota { penalty, legacy, ..quotas(limit)[which] };
            let admitted = if passes(&mut shard, quota, hits, at(now)) { hits } else { 0 };
            history.push((now, limit, admitted));
            let (mut max, mut sum) = (0, 0);
            for (then, limit, admitted) in history.iter().rev() {
                (max, sum) = (max.max(*limit), sum + admitted);
                let allowed = match quota.algorithm {
                    Algorithm::FixedWindow if then / LENGTH < now / LENGTH => break,
                    Algorithm::SlidingWindow if now - then >= LENGTH => break,
                    Algorithm::TokenBucket { .. } => max + (now - then) * max / LENGTH,
                    Algorithm::Concurrent => unreachable!("slots are never spent"),
                    Algorithm::FixedWindow | Algorithm::SlidingWindow => max,
                };
                prop_assert!(sum <= allowed, "{sum} of {allowed} since {then}");
            }
        }
    }
}
