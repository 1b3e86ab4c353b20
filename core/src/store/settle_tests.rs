//! Tests of the guarantees of reservations.

use std::time::Duration;

use super::super::fixtures::{ALL, BOUNDS, LENGTH, Limit, TestStore, at, key, operation, quota};
use super::super::{FULL, ShardBounds};
use super::*;
use crate::descriptor::Charge;
use crate::limit::{Algorithm, Penalty, Quota};

const HOUR: u64 = 3_600_000_000_000;
/// Shortly after the beginning of a window.
const START: u64 = 10 * LENGTH + 5;

fn for_each_algorithm(test: impl Fn(&mut TestStore, Limit)) {
    for algorithm in ALL {
        test(&mut TestStore::new(), ("a", quota(100, algorithm)));
    }
}

#[test]
fn commit_frees_unused_hits() {
    for_each_algorithm(|store, limit| {
        let open = store.reserve(&[limit], 100, START + HOUR, at(START)).unwrap();
        assert_eq!(store.remaining(limit, at(START)), 0);
        let settled = store.commit(&open, 37, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (37, 0), "{limit:?}");
        assert_eq!((settled.outcomes[0].over, settled.outcomes[0].remaining), (false, 63));
        assert_eq!(store.remaining(limit, at(START)), 63);
        assert_eq!(store.held(limit, at(START)), 0);
        assert!(!store.hit(limit, 63, at(START)).over);
        assert!(store.hit(limit, 1, at(START)).over);
    });
}

#[test]
fn cancel_frees_all_hits() {
    for_each_algorithm(|store, limit| {
        let open = store.reserve(&[limit], 100, START + HOUR, at(START)).unwrap();
        let settled = store.cancel(&open, at(START)).unwrap();
        assert_eq!((settled.charged, settled.outcomes[0].remaining), (0, 100), "{limit:?}");
        assert!(!store.hit(limit, 100, at(START)).over);
    });
}

#[test]
fn abandoned_hold_frees_exactly_at_expiry() {
    for_each_algorithm(|store, limit| {
        let expiry = START + 1_000;
        store.reserve(&[limit], 100, expiry, at(START)).unwrap();
        assert!(store.hit(limit, 1, at(expiry - 1)).over, "{limit:?}");
        assert_eq!(store.remaining(limit, at(expiry - 1)), 0);
        assert_eq!(store.remaining(limit, at(expiry)), 100);
        assert!(!store.hit(limit, 100, at(expiry)).over, "{limit:?}");
    });
}

#[test]
fn closed_reservation_cannot_be_settled() {
    for_each_algorithm(|store, limit| {
        let expiry = START + 1_000;
        let open = store.reserve(&[limit], 10, expiry, at(START)).unwrap();
        store.commit(&open, 4, at(START)).unwrap();
        assert_eq!(store.commit(&open, 4, at(START)), Err(SettleError::Expired));
        let open = store.reserve(&[limit], 10, expiry, at(START)).unwrap();
        assert_eq!(store.commit(&open, 4, at(expiry)), Err(SettleError::Expired));
        assert_eq!(store.cancel(&open, at(expiry)), Err(SettleError::Expired));
        // This commit read the clock earlier but runs later.
        assert_eq!(store.commit(&open, 4, at(expiry - 1)), Err(SettleError::Expired));
        assert_eq!(store.remaining(limit, at(expiry)), 96);
    });
}

#[test]
fn commit_charges_the_current_window() {
    let limit = ("a", quota(100, Algorithm::FixedWindow));
    let mut store = TestStore::new();
    let open = store.reserve(&[limit], 60, START + HOUR, at(START)).unwrap();
    assert!(!store.hit(limit, 40, at(START)).over);
    let next = 11 * LENGTH;
    // The hold moves on into the new window; what was spent does not.
    assert_eq!(store.remaining(limit, at(next)), 40);
    assert!(store.hit(limit, 41, at(next)).over);
    let settled = store.commit(&open, 25, at(next)).unwrap();
    assert_eq!((settled.charged, settled.outcomes[0].remaining), (25, 75));
    assert_eq!(store.remaining(limit, at(12 * LENGTH)), 100);
}

#[test]
fn held_hits_do_not_refill() {
    let limit = ("a", quota(100, Algorithm::TokenBucket { burst: 100 }));
    let mut store = TestStore::new();
    let open = store.reserve(&[limit], 100, START + HOUR, at(START)).unwrap();
    let later = START + 5 * LENGTH;
    assert_eq!(store.remaining(limit, at(later)), 0);
    assert_eq!(store.commit(&open, 100, at(later)).unwrap().charged, 100);
    assert!(store.hit(limit, 1, at(later)).over);
    assert_eq!(store.remaining(limit, at(later + LENGTH / 2)), 50);
}

#[test]
fn reservations_respect_each_others_holds() {
    for_each_algorithm(|store, limit| {
        let one = store.reserve(&[limit], 60, START + HOUR, at(START)).unwrap();
        assert!(store.reserve(&[limit], 41, START + HOUR, at(START)).is_none(), "{limit:?}");
        let two = store.reserve(&[limit], 40, START + HOUR, at(START)).unwrap();
        // It cannot spend beyond its hold while the other holds the rest.
        let settled = store.commit(&one, 90, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (60, 30), "{limit:?}");
        assert!(settled.outcomes[0].over);
        let settled = store.commit(&two, 1, at(START)).unwrap();
        assert_eq!((settled.charged, settled.outcomes[0].remaining), (1, 39));
    });
}

#[test]
fn oversized_commit_is_capped_at_limit() {
    for_each_algorithm(|store, limit| {
        let open = store.reserve(&[limit], 10, START + HOUR, at(START)).unwrap();
        assert!(!store.hit(limit, 50, at(START)).over);
        let settled = store.commit(&open, u64::MAX, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (50, u64::MAX - 50), "{limit:?}");
        assert_eq!(store.remaining(limit, at(START)), 0);
    });
}

#[test]
fn commit_respects_a_lowered_limit() {
    for_each_algorithm(|store, limit| {
        let mut open = store.reserve(&[limit], 80, START + HOUR, at(START)).unwrap();
        let (name, algorithm) = (limit.0, limit.1.algorithm);
        let algorithm = match algorithm {
            Algorithm::TokenBucket { .. } => Algorithm::TokenBucket { burst: 30 },
            other => other,
        };
        let lowered = (name, quota(30, algorithm));
        assert_eq!(store.remaining(lowered, at(START)), 0);
        open.parts[0].quota = lowered.1;
        let settled = store.commit(&open, 80, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (30, 50), "{limit:?}");
    });
}

#[test]
fn one_refusal_prevents_all_holds() {
    for_each_algorithm(|store, limit| {
        let narrow = ("b", quota(5, Algorithm::FixedWindow));
        let (outcomes, open) =
            store.try_reserve(&[limit, narrow], 6, START + HOUR, at(START)).unwrap();
        assert!(open.is_none());
        let actual: Vec<_> = outcomes.iter().map(|one| (one.over, one.remaining)).collect();
        assert_eq!(actual, [(false, 100), (true, 5)], "{limit:?}");
        assert_eq!(
            (store.remaining(limit, at(START)), store.remaining(narrow, at(START))),
            (100, 5)
        );
        assert!(store.shard.holds.is_empty());
    });
}

#[test]
fn repeated_bucket_is_counted_twice() {
    for_each_algorithm(|store, limit| {
        assert!(store.reserve(&[limit, limit], 51, START + HOUR, at(START)).is_none());
        let open = store.reserve(&[limit, limit], 50, START + HOUR, at(START)).unwrap();
        assert_eq!(store.remaining(limit, at(START)), 0, "{limit:?}");
        let settled = store.commit(&open, 70, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (50, 20));
        assert_eq!(store.remaining(limit, at(START)), 0);
    });
}

#[test]
fn fixed_cost_ignores_commit_amount() {
    for_each_algorithm(|store, limit| {
        let calls = ("calls", quota(100, Algorithm::FixedWindow));
        let mut open = store.reserve(&[limit, calls], 3, START + HOUR, at(START)).unwrap();
        open.parts[1].cost = Cost::Fixed(3);
        let settled = store.commit(&open, 0, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (0, 0));
        assert_eq!(
            (store.remaining(limit, at(START)), store.remaining(calls, at(START))),
            (100, 97)
        );
    });
}

#[test]
fn shadow_limit_never_caps_a_commit() {
    for_each_algorithm(|store, limit| {
        let shadow = ("b", quota(5, Algorithm::FixedWindow));
        let mut open = store.reserve(&[limit, shadow], 5, START + HOUR, at(START)).unwrap();
        (open.parts[1].is_enforced, open.parts[1].shadow) = (false, true);
        let settled = store.commit(&open, 20, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (20, 0), "{limit:?}");
        assert!(!settled.outcomes[0].over && settled.outcomes[1].over);
        assert_eq!(
            (store.remaining(limit, at(START)), store.remaining(shadow, at(START))),
            (80, 0)
        );
    });
}

#[test]
fn penalised_holder_spends_only_its_hold() {
    for_each_algorithm(|store, limit| {
        let penalty = Some(Penalty::back_off(Duration::from_secs(60)));
        let strict = (limit.0, Quota { penalty, ..limit.1 });
        assert!(!store.hit(strict, 50, at(START)).over);
        let open = store.reserve(&[strict], 40, START + HOUR, at(START)).unwrap();
        // Refused by the algorithm itself, and retried early.
        for _ in 0..4 {
            assert!(store.hit(strict, 51, at(START)).over, "{limit:?}");
        }
        assert!(store.hit(strict, 1, at(START)).over, "{limit:?}: it came back too early");
        assert!(store.reserve(&[strict], 1, START + HOUR, at(START)).is_none());
        let settled = store.commit(&open, 45, at(START)).unwrap();
        assert_eq!((settled.charged, settled.uncharged), (40, 5), "{limit:?}");
        assert_eq!(store.remaining(limit, at(START)), 10);
    });
}

#[test]
fn refusal_by_holds_starts_no_penalty() {
    for_each_algorithm(|store, limit| {
        let penalty = Some(Penalty::back_off(Duration::from_secs(60)));
        let strict = (limit.0, Quota { penalty, ..limit.1 });
        let open = store.reserve(&[strict], 100, START + HOUR, at(START)).unwrap();
        for _ in 0..4 {
            assert!(store.hit(strict, 1, at(START)).over, "{limit:?}");
        }
        store.cancel(&open, at(START)).unwrap();
        assert!(!store.hit(strict, 100, at(START)).over, "{limit:?}");
    });
}

#[test]
fn reset_preserves_open_holds() {
    for_each_algorithm(|store, limit| {
        assert!(!store.hit(limit, 50, at(START)).over);
        let open = store.reserve(&[limit], 30, START + HOUR, at(START)).unwrap();
        assert!(store.shard.reset(key(limit)));
        assert_eq!((store.remaining(limit, at(START)), store.held(limit, at(START))), (70, 30));
        assert_eq!(store.commit(&open, 30, at(START)).unwrap().charged, 30);
    });
}

#[test]
fn evicted_bucket_keeps_its_holds() {
    for_each_algorithm(|_, limit| {
        let mut store = TestStore::bounded(ShardBounds { keys_max: 1, ..BOUNDS });
        assert!(!store.hit(limit, 1, at(START)).over);
        let open = store.reserve(&[limit], 30, START + HOUR, at(START)).unwrap();
        // Takes its place.
        assert!(!store.hit(("b", limit.1), 1, at(START)).over);
        assert!(store.shard.slot(key(limit)).is_none());
        assert_eq!(store.remaining(limit, at(START)), 70, "{limit:?}");
        assert_eq!(store.commit(&open, 30, at(START)).unwrap().charged, 30);
        assert_eq!(store.remaining(limit, at(START)), 70);
    });
}

#[test]
fn refused_commit_leaves_reservation_open() {
    for_each_algorithm(|_, limit| {
        let mut store = TestStore::bounded(ShardBounds { keys_max: 1, ..BOUNDS });
        let open = store.reserve(&[limit], 30, START + HOUR, at(START)).unwrap();
        let spent = ("b", quota(1, Algorithm::FixedWindow));
        assert!(!store.hit(spent, 1, at(START)).over);
        assert_eq!(store.commit(&open, 30, at(START)), Err(SettleError::Refused(StoreFullError)));
        assert_eq!(store.held(limit, at(START)), 30);
        let later = 11 * LENGTH;
        assert_eq!(store.commit(&open, 30, at(later)).unwrap().charged, 30, "{limit:?}");
    });
}

#[test]
fn fully_held_bucket_counts_as_spent() {
    for_each_algorithm(|store, limit| {
        assert!(!store.hit(limit, 1, at(START)).over);
        store.reserve(&[limit], 99, START + HOUR, at(START)).unwrap();
        assert_eq!(store.shard.slot(key(limit)).unwrap().fill, FULL);
    });
}

#[test]
fn refused_hits_cannot_starve_a_holder() {
    let limit = ("a", quota(100, Algorithm::FixedWindow));
    let counting = ("a", Quota { counts_refused: true, ..limit.1 });
    let mut store = TestStore::new();
    let open = store.reserve(&[limit], 30, START + HOUR, at(START)).unwrap();
    assert!(store.hit(counting, 1_000, at(START)).over);
    assert_eq!(store.remaining(limit, at(START)), 70);
    assert_eq!(store.commit(&open, 30, at(START)).unwrap().charged, 30);
}

/// Charges `hits` of a bucket with these holds (hits, end), and then again at its retry-after time.
fn waits(limit: Limit, spent: u64, holds: &[(u64, u64)], hits: u64) -> u64 {
    let mut store = TestStore::new();
    assert!(!store.hit(limit, spent, at(START)).over);
    for (held, expiry) in holds {
        store.reserve(&[limit], *held, START + expiry, at(START)).unwrap();
    }
    let outcome = store.hit(limit, hits, at(START));
    assert!(outcome.over);
    let wait = u64::try_from(outcome.retry_after.unwrap().as_nanos()).unwrap();
    assert!(store.clone_hit(limit, hits, at(START + wait - 1)).over, "{limit:?}: too late by one");
    assert!(!store.clone_hit(limit, hits, at(START + wait)).over, "{limit:?}: too early");
    wait
}

#[test]
fn retry_after_accounts_for_holds() {
    let fixed = ("a", quota(100, Algorithm::FixedWindow));
    // The hold ends first, the window ends first, the hold leaves too little of any window.
    assert_eq!(waits(fixed, 1, &[(50, 9), (40, 12)], 10), 9);
    assert_eq!(waits(fixed, 1, &[(50, 9), (40, 12)], 60), 12);
    assert_eq!(waits(fixed, 50, &[(50, HOUR)], 40), LENGTH - 5);
    assert_eq!(waits(fixed, 1, &[(50, HOUR)], 60), HOUR);
    // The next window has room beside the hold that is left.
    assert_eq!(waits(fixed, 80, &[(5, 9), (10, HOUR)], 90), LENGTH - 5);
    let sliding = ("a", quota(100, Algorithm::SlidingWindow));
    assert_eq!(waits(sliding, 50, &[(50, HOUR)], 40), LENGTH);
    assert_eq!(waits(sliding, 50, &[(50, 7)], 40), 7);
    let token = ("a", quota(100, Algorithm::TokenBucket { burst: 100 }));
    assert_eq!(waits(token, 50, &[(50, HOUR)], 40), LENGTH * 40 / 100);
    assert_eq!(waits(token, 50, &[(50, 7)], 40), 7);
}

#[test]
fn peek_accounts_for_holds() {
    for_each_algorithm(|store, limit| {
        store.reserve(&[limit], 100, START + 50, at(START)).unwrap();
        let peek = store.hit(limit, 0, at(START));
        let predicts_hit = limit.1.algorithm != Algorithm::FixedWindow;
        assert_eq!((peek.over, peek.remaining), (predicts_hit, 0), "{limit:?}");
        let wait = predicts_hit.then_some(Duration::from_nanos(50));
        assert_eq!(peek.retry_after, wait);
    });
}

#[test]
fn zero_limit_refuses_holds() {
    for algorithm in ALL {
        let limit = ("a", quota(0, algorithm));
        assert!(TestStore::new().reserve(&[limit], 1, START + HOUR, at(START)).is_none());
    }
}

#[test]
fn holds_on_one_key_add_up() {
    for_each_algorithm(|store, limit| {
        for number in 0..100 {
            store.reserve(&[limit], 1, START + 100 + number, at(START)).unwrap();
        }
        assert!(store.reserve(&[limit], 1, START + HOUR, at(START)).is_none(), "{limit:?}");
        for expired in [1, 50, 99, 100] {
            // Check the read-only view first, which clears nothing.
            let now = at(START + 99 + expired);
            assert_eq!(store.held(limit, now), 100 - expired);
            assert_eq!(store.remaining(limit, now), expired);
        }
        assert!(store.shard.holds.is_empty());
    });
}

#[test]
fn refund_does_not_free_holds() {
    for_each_algorithm(|store, limit| {
        assert!(!store.hit(limit, 20, at(START)).over);
        store.reserve(&[limit], 30, START + HOUR, at(START)).unwrap();
        let refund = operation(limit, Charge::Refund(1_000));
        let outcome = store.shard.charge(&refund, &[], at(START)).unwrap();
        assert_eq!((outcome.over, outcome.remaining), (false, 70), "{limit:?}");
    });
}
