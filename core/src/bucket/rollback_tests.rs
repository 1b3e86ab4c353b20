//! Tests of rollback, compared with a bucket that never saw the charge.

use proptest::prelude::*;

use super::*;
use crate::limit::{Penalty, Unit, Window};
use crate::time::{LogTime, Wall};

/// A window's length.
const LENGTH: u64 = 64_000_000;

fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn quota(limit: u64, algorithm: Algorithm) -> Quota {
    let window = Window::from_duration(Duration::from_nanos(LENGTH)).unwrap();
    Quota { window, algorithm, counts_refused: false, ..Quota::per_unit(limit, Unit::Second) }
}

fn remaining(bucket: &Bucket, quota: &Quota, now: Now) -> u64 {
    let no_penalty = Quota { penalty: None, ..*quota };
    bucket.clone().charge(&no_penalty, Charge::Hits(0), now).remaining
}

#[test]
fn immediate_rollback_restores_all_hits() {
    let burst = Algorithm::TokenBucket { burst: 10 };
    for algorithm in [Algorithm::FixedWindow, Algorithm::SlidingWindow, burst] {
        for penalty in [None, Some(Penalty::back_off(Duration::from_secs(1)))] {
            let quota = Quota { penalty, ..quota(10, algorithm) };
            let mut bucket = Bucket::new(&quota, at(LENGTH));
            bucket.charge(&quota, Charge::Hits(3), at(LENGTH));
            bucket.charge(&quota, Charge::Hits(6), at(LENGTH));
            assert_eq!(remaining(&bucket, &quota, at(LENGTH)), 1);
            bucket.roll_back(&quota, 6, at(LENGTH), at(LENGTH));
            assert_eq!(remaining(&bucket, &quota, at(LENGTH)), 7, "{algorithm:?}");
            bucket.roll_back(&quota, 0, at(LENGTH), at(LENGTH));
            assert_eq!(remaining(&bucket, &quota, at(LENGTH)), 7, "{algorithm:?}");
        }
    }
}

#[test]
fn rollback_never_credits_the_next_window() {
    let quota = quota(10, Algorithm::FixedWindow);
    let mut bucket = Bucket::new(&quota, at(0));
    bucket.charge(&quota, Charge::Hits(6), at(LENGTH - 1));
    bucket.charge(&quota, Charge::Hits(5), at(LENGTH));
    bucket.roll_back(&quota, 6, at(LENGTH - 1), at(LENGTH));
    assert_eq!(remaining(&bucket, &quota, at(LENGTH)), 5);
}

#[test]
fn sliding_rollback_removes_the_original_hits() {
    let quota = quota(10, Algorithm::SlidingWindow);
    let mut bucket = Bucket::new(&quota, at(0));
    bucket.charge(&quota, Charge::Hits(4), at(1));
    bucket.charge(&quota, Charge::Hits(4), at(9));
    bucket.roll_back(&quota, 4, at(1), at(10));
    assert_eq!(remaining(&bucket, &quota, at(10)), 6);
    // The remaining hits still expire at their own time.
    assert_eq!(remaining(&bucket, &quota, at(LENGTH + 8)), 6);
    assert_eq!(remaining(&bucket, &quota, at(LENGTH + 9)), 10);
}

#[test]
fn token_bucket_rollback_excludes_refill() {
    // One hit per million nanoseconds.
    let quota = quota(64, Algorithm::TokenBucket { burst: 10 });
    let mut bucket = Bucket::new(&quota, at(0));
    bucket.charge(&quota, Charge::Hits(8), at(0));
    bucket.roll_back(&quota, 6, at(0), at(2_000_000));
    // Eight spent, two refilled, four of the six given back.
    assert_eq!(remaining(&bucket, &quota, at(2_000_000)), 8);
    bucket.roll_back(&quota, 6, at(0), at(6_000_000));
    assert_eq!(remaining(&bucket, &quota, at(6_000_000)), 10);
}

#[test]
fn rate_change_disables_rollback() {
    let burst = Algorithm::TokenBucket { burst: 10 };
    let (then, now) = (quota(64, burst), quota(32, burst));
    let mut bucket = Bucket::new(&then, at(0));
    bucket.charge(&then, Charge::Hits(4), at(0));
    bucket.charge(&now, Charge::Hits(4), at(0));
    bucket.roll_back(&then, 4, at(0), at(0));
    assert_eq!(remaining(&bucket, &now, at(0)), 2);
}

#[test]
fn saturated_count_disables_rollback() {
    let quota =
        Quota { counts_refused: true, ..quota(u64::from(u32::MAX) - 5, Algorithm::FixedWindow) };
    let mut bucket = Bucket::new(&quota, at(0));
    bucket.charge(&quota, Charge::Hits(1_000_000_000), at(0));
    for _ in 0..8 {
        bucket.charge(&quota, Charge::Hits(1_000_000_000), at(0));
    }
    bucket.roll_back(&quota, 1_000_000_000, at(0), at(0));
    assert_eq!(remaining(&bucket, &quota, at(0)), 0);
}

#[derive(Clone, Copy, Debug)]
struct Step {
    pause: u64,
    hits: u64,
    /// Rolled back this many steps later.
    roll_back_after: Option<usize>,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let pause = prop_oneof![Just(0), 0..2_000_000_u64, 0..LENGTH];
    let after = proptest::option::of(0..6_usize);
    let step = (pause, 1..8_u64, after).prop_map(|(pause, hits, roll_back_after)| Step {
        pause,
        hits,
        roll_back_after,
    });
    proptest::collection::vec(step, 1..80)
}

fn quotas() -> impl Strategy<Value = Quota> {
    let algorithm = prop_oneof![
        Just(Algorithm::FixedWindow),
        Just(Algorithm::SlidingWindow),
        (1..40_u64).prop_map(|burst| Algorithm::TokenBucket { burst }),
    ];
    let limit = prop_oneof![1..30_u64, 130..200_u64];
    (limit, algorithm, any::<bool>(), any::<bool>()).prop_map(
        |(limit, algorithm, counts, grows)| {
            let penalty = grows.then_some(Penalty::back_off(Duration::from_nanos(LENGTH)));
            Quota { counts_refused: counts, penalty, ..quota(limit, algorithm) }
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// One bucket has some charges rolled back. The other gets only the admitted charges that never
    /// are. The first never has more capacity.
    #[test]
    fn rollback_never_creates_extra_capacity(
        quota in quotas(),
        steps in steps(),
        later in proptest::collection::vec(0..2 * LENGTH, 4),
    ) {
        let no_penalty = Quota { penalty: None, ..quota };
        let (mut real, mut model) =
            (Bucket::new(&quota, at(LENGTH)), Bucket::new(&no_penalty, at(LENGTH)));
        let mut due: Vec<(usize, u64, Now)> = Vec::new();
        let mut nanos = LENGTH;
        for (index, step) in steps.iter().enumerate() {
            nanos += step.pause;
            let now = at(nanos);
            for (_, hits, charged_at) in due.extract_if(.., |(when, ..)| *when <= index) {
                real.roll_back(&quota, hits, charged_at, now);
            }
            let outcome = real.charge(&quota, Charge::Hits(step.hits), now);
            match step.roll_back_after {
                Some(after) if !outcome.over => due.push((index + after, step.hits, now)),
                // Refused hits stay counted where the quota says so.
                _ if outcome.after > outcome.before => {
                    model.charge(&no_penalty, Charge::Hits(step.hits), now);
                }
                _ => {}
            }
            for wait in later.iter().chain([&0]) {
                let then = at(nanos + wait);
                let (left, max) = (remaining(&real, &quota, then), remaining(&model, &quota, then));
                prop_assert!(left <= max, "{left} of {max} at {then:?}: {real:?} {model:?}");
            }
        }
    }

    /// A snapshot captures the whole bucket.
    #[test]
    fn bucket_snapshot_round_trips(quota in quotas(), steps in steps()) {
        let mut bucket = Bucket::new(&quota, at(LENGTH));
        let mut nanos = LENGTH;
        for step in steps {
            nanos += step.pause;
            bucket.charge(&quota, Charge::Hits(step.hits), at(nanos));
            let restored = Bucket::from_snapshot(bucket.snapshot());
            prop_assert_eq!(restored.as_ref(), Ok(&bucket));
            prop_assert_eq!(restored.map(|restored| restored.heap_bytes()), Ok(bucket.heap_bytes()));
        }
    }
}

#[test]
fn invalid_bucket_snapshot_is_refused() {
    let window = |runs: Vec<(u64, u64)>| {
        let runs = runs.into_iter().map(|(at, hits)| (LogTime::from_nanos(at), hits)).collect();
        BucketSnapshot {
            plain: PlainSnapshot::SlidingWindow { length_nanos: LENGTH, runs },
            penalty: None,
        }
    };
    let refused = |snapshot| Bucket::from_snapshot(snapshot).unwrap_err();
    assert!(Bucket::from_snapshot(window(vec![(1, 1), (2, 1)])).is_ok());
    assert_eq!(refused(window(vec![(2, 1), (2, 1)])), InvalidBucketError::Order);
    assert_eq!(refused(window(vec![(1, 1), (2, 0)])), InvalidBucketError::Order);
    let many = (0..=RUNS_MAX as u64).map(|at| (at, 1)).collect();
    assert_eq!(refused(window(many)), InvalidBucketError::Runs(RUNS_MAX + 1));
    let quota = Quota {
        penalty: Some(Penalty::back_off(Duration::ZERO)),
        ..quota(1, Algorithm::FixedWindow)
    };
    let mut snapshot = Bucket::new(&quota, at(0)).snapshot();
    if let Some(penalty) = &mut snapshot.penalty {
        penalty.steps = 33;
    }
    assert_eq!(refused(snapshot), InvalidBucketError::Steps(33));
}
