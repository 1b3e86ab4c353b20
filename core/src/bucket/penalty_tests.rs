//! Tests of penalties for early retries.

use super::*;
use crate::bucket::Bucket;
use crate::limit::{Algorithm, Unit};
use crate::time::{NANOS_PER_SECOND, Wall};

const MAX: Duration = Duration::from_secs(300);

fn quota() -> Quota {
    Quota {
        algorithm: Algorithm::SlidingWindow,
        penalty: Some(Penalty::back_off(MAX)),
        ..Quota::per_unit(1, Unit::Minute)
    }
}

fn second(second: u64) -> Now {
    let nanos = second * NANOS_PER_SECOND;
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn bucket() -> PenaltyBucket {
    PenaltyBucket::new(PlainBucket::new(&quota(), second(0)), &quota(), second(0))
}

/// Charges one hit; the seconds to wait if it is refused.
fn wait(bucket: &mut PenaltyBucket, at: u64) -> Option<u64> {
    let outcome = bucket.charge(&quota(), Penalty::back_off(MAX), Charge::Hits(1), second(at));
    assert_eq!(outcome.over, outcome.retry_after.is_some());
    outcome.retry_after.map(|wait| wait.as_secs())
}

#[test]
fn early_retries_double_wait_until_cap() {
    let mut bucket = bucket();
    assert_eq!(wait(&mut bucket, 0), None);
    let waits: Vec<_> = (0..6).map(|_| wait(&mut bucket, 0).unwrap()).collect();
    assert_eq!(waits, [60, 120, 240, 300, 300, 300]);
    // The wait applies even once the algorithm would admit the hit.
    assert_eq!(wait(&mut bucket, 61), Some(300));
    assert_eq!(wait(&mut bucket, 361), None);
}

#[test]
fn zero_wait_preserves_remaining_hits() {
    let mut bucket = bucket();
    let outcome = bucket.charge(&quota(), Penalty::back_off(MAX), Charge::Hits(2), second(0));
    assert_eq!((outcome.over, outcome.remaining), (true, 1));
    assert_eq!(wait(&mut bucket, 0), None);
}

#[test]
fn respecting_retry_after_avoids_penalty() {
    let mut bucket = bucket();
    let mut now = 0;
    for _ in 0..50 {
        assert_eq!(wait(&mut bucket, now), None);
        let retry_after = wait(&mut bucket, now).unwrap();
        assert_eq!(retry_after, 60);
        now += retry_after;
    }
}

#[test]
fn each_idle_window_undoes_one_doubling() {
    let mut bucket = bucket();
    wait(&mut bucket, 0);
    for expected in [60, 120, 240] {
        assert_eq!(wait(&mut bucket, 0), Some(expected));
    }
    // Two doublings; quiet from 0 to 240 is four windows.
    assert_eq!(wait(&mut bucket, 240), None);
    assert_eq!(wait(&mut bucket, 240), Some(60));

    for expected in [120, 240, 300, 300] {
        assert_eq!(wait(&mut bucket, 240), Some(expected));
    }
    // Four doublings; five quiet windows until 540.
    assert_eq!(wait(&mut bucket, 540), None);
    assert_eq!(wait(&mut bucket, 540), Some(60));
}

#[test]
fn peeks_are_not_penalised() {
    let mut bucket = bucket();
    wait(&mut bucket, 0);
    assert_eq!(wait(&mut bucket, 0), Some(60));
    for _ in 0..10 {
        let peek = bucket.charge(&quota(), Penalty::back_off(MAX), Charge::Hits(0), second(20));
        assert_eq!((peek.over, peek.retry_after), (true, Some(Duration::from_secs(40))));
    }
    assert_eq!(wait(&mut bucket, 60), None);
}

#[test]
fn short_cap_bounds_the_extra_wait() {
    let mut bucket = bucket();
    wait(&mut bucket, 0);
    let hit = |bucket: &mut PenaltyBucket, at| {
        let max = Duration::from_secs(5);
        bucket.charge(&quota(), Penalty::back_off(max), Charge::Hits(1), second(at)).retry_after
    };
    assert_eq!(hit(&mut bucket, 0), Some(Duration::from_secs(60)));
    assert_eq!(hit(&mut bucket, 1), Some(Duration::from_secs(59)));
    assert_eq!(hit(&mut bucket, 58), Some(Duration::from_secs(5)));
    assert_eq!(hit(&mut bucket, 63), None);
}

#[test]
fn override_preserves_penalty_state() {
    let mut shared = Bucket::new(&quota(), second(0));
    let custom = Quota { penalty: None, ..quota() };
    for _ in 0..4 {
        shared.charge(&quota(), Charge::Hits(1), second(0));
    }
    shared.charge(&custom, Charge::Hits(0), second(0));
    assert!(shared.charge(&quota(), Charge::Hits(1), second(61)).over, "it came back too early");
}

#[test]
fn bucket_lives_until_penalty_decays() {
    let mut bucket = bucket();
    wait(&mut bucket, 0);
    for _ in 0..4 {
        wait(&mut bucket, 0);
    }
    assert!(!bucket.is_expired(second(299)));
    assert!(bucket.is_expired(second(300)));
}
