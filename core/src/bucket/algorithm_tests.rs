//! Each algorithm's buckets behave as the methods of [`Algorithm`] declare.

use super::*;
use crate::time::{LogTime, Wall};

const ALL: [Algorithm; 3] =
    [Algorithm::FixedWindow, Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: 10 }];

fn second(second: u64) -> Now {
    let nanos = second * 1_000_000_000;
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

/// A bucket of ten hits a minute, all spent in the middle of the first minute.
fn exhausted(algorithm: Algorithm) -> (Bucket, Quota) {
    let quota = Quota { algorithm, ..Quota::per_unit(10, Unit::Minute) };
    let mut bucket = Bucket::new(&quota, second(30));
    assert!(!bucket.charge(&quota, Charge::Hits(10), second(30)).over);
    (bucket, quota)
}

#[test]
fn buckets_follow_the_declared_rules() {
    for algorithm in ALL {
        let (mut bucket, quota) = exhausted(algorithm);
        let mut peek = |at| bucket.charge(&quota, Charge::Hits(0), second(at));
        assert_eq!(peek(30).over, algorithm.peek_needs_capacity(), "{algorithm:?}");
        assert_eq!(peek(42).remaining == 2, algorithm.refills_steadily(), "{algorithm:?}");
        assert_eq!(peek(60).remaining == 10, algorithm.resets_at_once(), "{algorithm:?}");
    }
}

#[test]
fn unbounded_quota_counts_beyond_the_limit() {
    for algorithm in ALL {
        let (mut bucket, quota) = exhausted(algorithm);
        let outcome = bucket.charge(&quota.unbounded(), Charge::Hits(5), second(30));
        assert_eq!((outcome.over, outcome.after), (false, 15), "{algorithm:?}");
    }
}

#[test]
fn only_fixed_windows_count_without_quota() {
    let hits = ALL.map(|algorithm| exhausted(algorithm).0.hits_without_quota(second(30)));
    assert_eq!(hits, [Some(10), None, None]);
}

#[test]
fn every_algorithm_is_found_by_name() {
    for name in ALL.map(Algorithm::name) {
        assert_eq!(Algorithm::from_name(name).map(Algorithm::name), Some(name));
    }
    assert_eq!(Algorithm::from_name("unknown"), None);
}
