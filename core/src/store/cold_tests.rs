//! Ledgers that were made anew and forgot what the one before had admitted.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::super::rig::{BOUNDS, LENGTH, at, key, operation, quota};
use super::*;
use crate::key::{HoldKey, KeySecret};
use crate::limit::Algorithm;

/// When a ledger began, somewhere inside a fixed window.
const BEGAN: u64 = 5 * LENGTH + LENGTH / 3;

/// So small that each hit's share of the window is a whole number of nanoseconds.
const FOUR: u32 = 4;

fn spent(limit: u32, algorithm: Algorithm) -> Quota {
    Quota { cold_start: ColdStart::Spent, ..quota(limit, algorithm) }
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
    Shard::beginning_at(at(BEGAN), BOUNDS)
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
        (1..40_u32).prop_map(|burst| Algorithm::TokenBucket { burst }),
    ];
    let limit = prop_oneof![1..30_u32, 130..200_u32];
    (limit, algorithm, any::<bool>()).prop_map(|(limit, algorithm, counts_refused)| Quota {
        counts_refused,
        ..spent(limit, algorithm)
    })
}

/// Nanoseconds of one hit.
fn share(quota: &Quota) -> u64 {
    LENGTH.div_ceil(quota.limit.into())
}

/// The most hits that may pass from one time to another, if anything bounds them.
fn most(quota: &Quota, from: u64, to: u64) -> Option<u64> {
    let limit = u64::from(quota.limit);
    match quota.algorithm {
        Algorithm::FixedWindow => (from / LENGTH == to / LENGTH).then_some(limit),
        Algorithm::SlidingWindow => (to - from < LENGTH).then_some(limit),
        Algorithm::TokenBucket { burst } => Some(u64::from(burst) + (to - from) / share(quota)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn no_window_and_no_bucket_admits_more_because_its_ledger_was_made_anew(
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
                shard = Shard::beginning_at(at(nanos), BOUNDS);
            }
            if passes(&mut shard, quota, hits, nanos) {
                admitted.push((nanos, hits));
            }
        }
        for (first, (from, _)) in admitted.iter().enumerate() {
            let mut sum = 0;
            for (to, hits) in &admitted[first..] {
                sum += hits;
                let Some(most) = most(&quota, *from, *to) else { break };
                prop_assert!(sum <= most, "{sum} of {most} from {from} to {to}");
            }
        }
    }

    #[test]
    fn a_full_window_after_the_beginning_a_new_key_is_fresh(
        quota in quotas(),
        began in BEGAN..BEGAN + 2 * LENGTH,
        later in 0..2 * LENGTH,
        hits in 1..60_u64,
    ) {
        let whole = match quota.algorithm {
            Algorithm::TokenBucket { burst } => share(&quota) * u64::from(burst),
            Algorithm::FixedWindow | Algorithm::SlidingWindow => LENGTH,
        };
        let (nanos, fresh) = (began + whole + later, Quota { cold_start: ColdStart::Fresh, ..quota });
        let mut shard = Shard::beginning_at(at(began), BOUNDS);
        let told = charge(&mut shard, quota, Charge::Hits(hits), nanos);
        prop_assert_eq!(told, charge(&mut Shard::new(BOUNDS), fresh, Charge::Hits(hits), nanos));
        prop_assert_eq!(shard.beginning.counts_until, LogTime::default());
    }
}

#[test]
fn a_denied_key_passes_when_it_was_told_to_and_not_before() {
    for quota in all() {
        let mut shard = cold();
        let denied = charge(&mut shard, quota, Charge::Hits(1), BEGAN + 5);
        assert_eq!((denied.over, denied.before, denied.remaining), (true, FOUR.into(), 0));
        let wait = u64::try_from(denied.retry_after.unwrap().as_nanos()).unwrap();
        for mut shard in [shard, cold()] {
            assert!(!passes(&mut shard, quota, 1, BEGAN + 5 + wait - 1), "{quota:?}");
            assert!(passes(&mut shard, quota, 1, BEGAN + 5 + wait), "{quota:?}");
        }
    }
}

#[test]
fn what_is_given_back_stays_there_whoever_sweeps() {
    for quota in all() {
        for (is_known, refund, left) in
            [(true, 2, 2), (false, 2, 2), (true, u64::MAX, 4), (false, 9, 4)]
        {
            let mut shard = cold();
            assert!(!is_known || !passes(&mut shard, quota, 1, BEGAN));
            let told = charge(&mut shard, quota, Charge::Refund(refund), BEGAN);
            assert_eq!(u64::from(told.remaining), left);
            sweep(&mut shard, BEGAN);
            assert!(passes(&mut shard, quota, left, BEGAN), "{quota:?} {is_known} {refund}");
            assert!(!passes(&mut shard, quota, 1, BEGAN));
        }
    }
}

#[test]
fn a_reset_opens_the_limit_and_its_key_goes_when_the_beginning_counts_no_more() {
    for quota in all() {
        let mut shard = cold();
        assert!(!passes(&mut shard, quota, 1, BEGAN));
        assert!(shard.reset(key(("a", quota))));
        sweep(&mut shard, BEGAN + 1);
        assert!(passes(&mut shard, quota, 1, BEGAN + 1));
        // A hit's share later a bucket is full again, and says no less for that.
        sweep(&mut shard, BEGAN + 1 + LENGTH / 4);
        assert_eq!(shard.keys(), 1, "{quota:?}");
        let mut later = shard.clone();
        assert!(passes(&mut shard, quota, 3, BEGAN + 1 + LENGTH / 4), "{quota:?}");
        sweep(&mut later, BEGAN + 2 * LENGTH);
        assert_eq!((later.keys(), later.bytes()), (0, 0));
    }
}

#[test]
fn a_flood_of_keys_that_are_all_denied_fills_nothing() {
    for quota in all() {
        let mut shard = Shard::beginning_at(at(BEGAN), Bounds { keys_max: 20, ..BOUNDS });
        for number in 0..1_000 {
            let mut hit = operation(("a", quota), Charge::Hits(1));
            hit.key = Key::from_halves(0, number);
            assert!(shard.charge(&hit, &[hit.key], at(BEGAN)).unwrap().over);
        }
        let stats = shard.stats();
        assert_eq!((shard.keys(), stats.refused, stats.evicted_over_limit), (20, 0, 0));
    }
}

#[test]
fn nothing_is_held_of_a_limit_that_begins_spent_until_it_has_room() {
    for quota in all() {
        let mut shard = cold();
        let hits = operation(("a", quota), Charge::Hits(2));
        let id = KeySecret::new([1; 16]).reservation_id(1);
        let hold = HoldKey { end: at(BEGAN).log.plus(Duration::from_secs(9)), id };
        assert!(shard.hold(&hits, hold, &[], at(BEGAN)).unwrap().over);
        assert_eq!(shard.held(hits.key, at(BEGAN)).total(), 0);
        charge(&mut shard, quota, Charge::Refund(3), BEGAN);
        assert!(!shard.hold(&hits, hold, &[], at(BEGAN)).unwrap().over);
        assert!(passes(&mut shard, quota, 1, BEGAN) && !passes(&mut shard, quota, 1, BEGAN));
    }
}
