//! Tests of restarted ledgers that lost their counts.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::super::fixtures::{BOUNDS, LENGTH, at, key, operation, quota};
use super::*;
use crate::key::{HoldKey, KeySecret};
use crate::limit::Algorithm;

/// When a ledger began, somewhere inside a fixed window.
const START: u64 = 5 * LENGTH + LENGTH / 3;

/// So small that each hit's share of the window is a whole number of nanoseconds.
const FOUR: u64 = 4;

fn spent(limit: u64, algorithm: Algorithm) -> Quota {
    Quota { cold_start: ColdStartMode::Spent, ..quota(limit, algorithm) }
}

fn all() -> [Quota; 3] {
    let bucket = Algorithm::TokenBucket { burst: FOUR };
    [Algorithm::FixedWindow, Algorithm::SlidingWindow, bucket].map(|one| spent(FOUR, one))
}

fn charge(shard: &mut Shard, quota: Quota, charge: Charge, nanos: u64) -> Outcome {
    let operation = operation(("a", quota), charge);
    shard.charge(&operation, &[operation.key], at(nanos)).unwrap()
}

fn passes(shard: &mut Shard, quota: Quota, hits: u64, nanos: u64) -> bool {
    !charge(shard, quota, Charge::Hits(hits), nanos).over
}

fn cold() -> Shard {
    Shard::starting_at(at(START), BOUNDS)
}

fn sweep(shard: &mut Shard, nanos: u64) {
    for _ in 0..2 {
        shard.sweep(u16::MAX, at(nanos));
    }
}

fn quotas() -> impl Strategy<Value = Quota> {
    let algorithm = prop_oneof![
        Just(Algorithm::FixedWindow),
        Just(Algorithm::SlidingWindow),
        (1..40_u64).prop_map(|burst| Algorithm::TokenBucket { burst }),
    ];
    let limit = prop_oneof![1..30_u64, 130..200_u64];
    (limit, algorithm, any::<bool>()).prop_map(|(limit, algorithm, counts_refused)| Quota {
        counts_refused,
        ..spent(limit, algorithm)
    })
}

/// Nanoseconds of one hit.
fn interval(quota: &Quota) -> u64 {
    LENGTH.div_ceil(quota.limit)
}

/// The most hits that may pass from one time to another, if anything bounds them.
fn hits_max(quota: &Quota, from: u64, to: u64) -> Option<u64> {
    let limit = quota.limit;
    match quota.algorithm {
        Algorithm::Concurrent => unreachable!("slots are never spent"),
        Algorithm::FixedWindow => (from / LENGTH == to / LENGTH).then_some(limit),
        Algorithm::SlidingWindow => (to - from < LENGTH).then_some(limit),
        Algorithm::TokenBucket { burst } => Some(burst + (to - from) / interval(quota)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn restarts_never_exceed_the_limit(
        quota in quotas(),
        steps in vec(
            (
                prop_oneof![Just(0), 0..LENGTH / 50, 0..LENGTH],
                prop_oneof![1..4_u64, 1..60_u64],
                prop::bool::weighted(0.1),
            ),
            1..150,
        ),
    ) {
        let mut shard = Shard::new(BOUNDS);
        let (mut nanos, mut admitted) = (100 * LENGTH, Vec::new());
        for (pause, hits, is_lost) in steps {
            nanos += pause;
            if is_lost {
                shard = Shard::starting_at(at(nanos), BOUNDS);
            }
            if passes(&mut shard, quota, hits, nanos) {
                admitted.push((nanos, hits));
            }
        }
        for (first, (from, _)) in admitted.iter().enumerate() {
            let mut sum = 0;
            for (to, hits) in &admitted[first..] {
                sum += hits;
                let Some(max) = hits_max(&quota, *from, *to) else { break };
                prop_assert!(sum <= max, "{sum} of {max} from {from} to {to}");
            }
        }
    }

    #[test]
    fn cold_start_ends_after_one_window(
        quota in quotas(),
        started_at in START..START + 2 * LENGTH,
        later in 0..2 * LENGTH,
        hits in 1..60_u64,
    ) {
        let whole = match quota.algorithm {
            Algorithm::TokenBucket { burst } => interval(&quota) * burst,
            Algorithm::Concurrent => unreachable!("slots are never spent"),
            Algorithm::FixedWindow | Algorithm::SlidingWindow => LENGTH,
        };
        let (nanos, fresh) = (started_at + whole + later, Quota { cold_start: ColdStartMode::Fresh, ..quota });
        let mut shard = Shard::starting_at(at(started_at), BOUNDS);
        let outcome = charge(&mut shard, quota, Charge::Hits(hits), nanos);
        prop_assert_eq!(outcome, charge(&mut Shard::new(BOUNDS), fresh, Charge::Hits(hits), nanos));
        prop_assert_eq!(shard.cold_start.counts_until, LogTime::default());
    }
}

#[test]
fn cold_start_retry_after_is_exact() {
    for quota in all() {
        let mut shard = cold();
        let denied = charge(&mut shard, quota, Charge::Hits(1), START + 5);
        assert_eq!((denied.over, denied.before, denied.remaining), (true, FOUR, 0));
        let wait = u64::try_from(denied.retry_after.unwrap().as_nanos()).unwrap();
        for mut shard in [shard, cold()] {
            assert!(!passes(&mut shard, quota, 1, START + 5 + wait - 1), "{quota:?}");
            assert!(passes(&mut shard, quota, 1, START + 5 + wait), "{quota:?}");
        }
    }
}

#[test]
fn cold_start_refund_survives_sweeps() {
    for quota in all() {
        for (is_known, refund, left) in
            [(true, 2, 2), (false, 2, 2), (true, u64::MAX, 4), (false, 9, 4)]
        {
            let mut shard = cold();
            assert!(!is_known || !passes(&mut shard, quota, 1, START));
            let outcome = charge(&mut shard, quota, Charge::Refund(refund), START);
            assert_eq!(outcome.remaining, left);
            sweep(&mut shard, START);
            assert!(passes(&mut shard, quota, left, START), "{quota:?} {is_known} {refund}");
            assert!(!passes(&mut shard, quota, 1, START));
        }
    }
}

#[test]
fn reset_slot_lasts_through_cold_start() {
    for quota in all() {
        let mut shard = cold();
        assert!(!passes(&mut shard, quota, 1, START));
        assert!(shard.reset(key(("a", quota))));
        sweep(&mut shard, START + 1);
        assert!(passes(&mut shard, quota, 1, START + 1));
        // One emission interval later the bucket is full again, but must stay.
        sweep(&mut shard, START + 1 + LENGTH / 4);
        assert_eq!(shard.keys(), 1, "{quota:?}");
        let mut later = shard.clone();
        assert!(passes(&mut shard, quota, 3, START + 1 + LENGTH / 4), "{quota:?}");
        sweep(&mut later, START + 2 * LENGTH);
        assert_eq!((later.keys(), later.bytes()), (0, 0));
    }
}

#[test]
fn denied_key_flood_causes_no_refusals() {
    for quota in all() {
        let mut shard = Shard::starting_at(at(START), ShardBounds { keys_max: 20, ..BOUNDS });
        for number in 0..1_000 {
            let mut hit = operation(("a", quota), Charge::Hits(1));
            hit.key = Key::from_halves(0, number);
            assert!(shard.charge(&hit, &[hit.key], at(START)).unwrap().over);
        }
        let stats = shard.stats();
        assert_eq!((shard.keys(), stats.refused, stats.evicted_over_limit), (20, 0, 0));
    }
}

#[test]
fn spent_key_refuses_holds_until_refunded() {
    for quota in all() {
        let mut shard = cold();
        let hits = operation(("a", quota), Charge::Hits(2));
        let id = KeySecret::new([1; 16]).reservation_id(1);
        let hold = HoldKey { end: at(START).log.plus(Duration::from_secs(9)), id };
        assert!(shard.hold(&hits, hold, &[], at(START)).unwrap().over);
        assert_eq!(shard.held(hits.key, at(START)).total(), 0);
        charge(&mut shard, quota, Charge::Refund(3), START);
        assert!(!shard.hold(&hits, hold, &[], at(START)).unwrap().over);
        assert!(passes(&mut shard, quota, 1, START) && !passes(&mut shard, quota, 1, START));
    }
}
