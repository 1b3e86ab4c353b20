//! Denial cache: what is cached, expiry, and invalidation in every order of events.

use std::time::Duration;

use proptest::prelude::*;
use tollgate_core::bucket::Bucket;
use tollgate_core::command::HashSlot;
use tollgate_core::key::DomainTag;
use tollgate_core::limit::{Algorithm, ColdStartMode, LegacyRules, Penalty, Unit, Window};

use super::*;

const MS: Duration = Duration::from_millis(1);

fn at(millis: u64) -> Monotonic {
    Monotonic::from_nanos(0).plus(MS * u32::try_from(millis).unwrap())
}

fn log_at(millis: u64) -> Now {
    let nanos = 1_000_000 * (1_700_000_000_000 + millis);
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn key(number: u64) -> Key {
    Key::from_halves(number.wrapping_mul(0x9e37_79b9_7f4a_7c15), number)
}

fn charging(number: u64, hits: u64) -> ChargeOp {
    ChargeOp {
        key: key(number),
        slot: HashSlot(0),
        quota: Quota::per_unit(10, Unit::Minute),
        charge: Charge::Hits(hits),
        domain: DomainTag(1),
        text: "d".into(),
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    }
}

fn denied(wait: Duration) -> Outcome {
    let (before, after) = (10, 11);
    let retry_after = Some(wait);
    Outcome { over: true, before, after, remaining: 0, reset_after: wait, retry_after }
}

fn origin(index: u64, sent: u64, received: u64) -> DenialOrigin {
    let (sent, received) = (at(sent), at(received));
    DenialOrigin { group: 1, index, at: log_at(0), sent, received, is_local: true }
}

fn cache_with_denial(wait: Duration) -> DenialCache {
    let denials = DenialCache::new(1, 8);
    assert_eq!(
        denials.insert(&charging(1, 2), &denied(wait), &origin(5, 0, 10)),
        InsertResult::Inserted
    );
    denials
}

#[test]
fn denial_counts_down_and_expires_early() {
    let denials = cache_with_denial(MS * 1_000);
    let (cached, now) = denials.lookup(&charging(1, 2), at(510)).unwrap();
    assert!(cached.over);
    assert_eq!((cached.before, cached.after, cached.remaining), (11, 13, 0));
    assert_eq!(cached.retry_after, Some(MS * 500));
    assert_eq!(now, log_at(500));
    assert!(denials.lookup(&charging(1, 2), at(998)).is_some());
    // It was sent at 0, so the limit opens at 1000 at the earliest.
    assert!(denials.lookup(&charging(1, 2), at(999)).is_none());
    assert_eq!(denials.len(), 0, "an ended one leaves when it is met");
}

#[test]
fn uncovered_requests_miss_the_cache() {
    let denials = cache_with_denial(MS * 1_000);
    let peek = charging(1, 0);
    let refund = ChargeOp { charge: Charge::Refund(2), ..charging(1, 2) };
    let raised = ChargeOp { quota: Quota::per_unit(11, Unit::Minute), ..charging(1, 2) };
    for request in [charging(1, 1), peek, refund, raised, charging(2, 2)] {
        assert!(denials.lookup(&request, at(20)).is_none(), "{request:?}");
    }
    assert!(denials.lookup(&charging(1, 3), at(20)).is_some());
}

#[test]
fn hold_denial_covers_exact_hits_only() {
    let denials = DenialCache::new(1, 8);
    // A hold ends before the window does.
    let outcome = Outcome { retry_after: Some(MS * 500), ..denied(MS * 1_000) };
    assert_eq!(
        denials.insert(&charging(1, 1), &outcome, &origin(5, 0, 10)),
        InsertResult::Inserted
    );
    assert!(denials.lookup(&charging(1, 2), at(20)).is_none());
    assert!(denials.lookup(&charging(1, 1), at(20)).is_some());
}

#[test]
fn admitted_or_expired_outcomes_are_skipped() {
    let denials = DenialCache::new(1, 8);
    let passed = Outcome { over: false, retry_after: None, ..denied(MS) };
    for (outcome, origin) in [(passed, origin(5, 0, 1)), (denied(MS * 9), origin(5, 0, 10))] {
        assert_eq!(denials.insert(&charging(1, 1), &outcome, &origin), InsertResult::Skipped);
    }
    assert!(denials.is_empty());
}

#[test]
fn full_cache_skips_until_swept() {
    let denials = DenialCache::new(1, 8);
    for number in 0..8 {
        let result = denials.insert(&charging(number, 1), &denied(MS * 100), &origin(5, 0, 1));
        assert_eq!(result, InsertResult::Inserted);
    }
    let one_more =
        |index| denials.insert(&charging(99, 1), &denied(MS * 900), &origin(index, 200, 201));
    assert_eq!(one_more(6), InsertResult::Full);
    // A cached key can still be updated.
    let again = denials.insert(&charging(3, 1), &denied(MS * 100), &origin(6, 0, 1));
    assert_eq!(again, InsertResult::Inserted);
    denials.sweep(at(200));
    assert_eq!((denials.len(), one_more(7), denials.len()), (0, InsertResult::Inserted, 1));
    denials.clear();
    assert_eq!(denials.len(), 0);
}

#[test]
fn snapshot_install_invalidates_older_denials() {
    let denials = cache_with_denial(MS * 1_000);
    denials.on_snapshot_installed(1, 9);
    assert!(denials.is_empty());
    let late = denials.insert(&charging(1, 2), &denied(MS * 1_000), &origin(9, 0, 10));
    assert_eq!(late, InsertResult::Skipped);
}

#[test]
fn penalised_bucket_is_rechecked_periodically() {
    let denials = DenialCache::new(1, 8);
    let quota = Quota {
        penalty: Some(Penalty::back_off(MS * 60_000)),
        ..Quota::per_unit(10, Unit::Minute)
    };
    let request = ChargeOp { quota, ..charging(1, 1) };
    let result = denials.insert(&request, &denied(MS * 10_000), &origin(5, 0, 0));
    assert_eq!(result, InsertResult::Inserted);
    let times = (1..=1_000).filter(|ms| denials.lookup(&request, at(*ms)).is_none());
    assert_eq!(times.collect::<Vec<_>>(), (1..=10).map(|tenth| tenth * 100).collect::<Vec<_>>());
}

#[test]
fn fixed_ban_is_cached_until_lifted() {
    let denials = DenialCache::new(1, 8);
    let penalty = Penalty::new(Some(MS * 60_000), None);
    let quota = Quota { penalty, ..Quota::per_unit(10, Unit::Second) };
    let request = ChargeOp { quota, ..charging(1, 1) };
    denials.insert(&request, &denied(MS * 60_000), &origin(5, 0, 0));
    assert!((1..=1_000).all(|ms| denials.lookup(&request, at(ms)).is_some()));
    denials.invalidate(1, 6, &[request.key]);
    assert_eq!(denials.lookup(&request, at(1_001)), None);
}

/// An event on a key. The two steps of an invalidation are separate events.
#[derive(Clone, Copy, Debug)]
enum Step {
    Denied { index: u64 },
    Raised { index: u64 },
    Removed,
}

/// All interleavings of caching a denial and invalidating for a refund.
fn interleavings(denial: u64, refund: u64) -> Vec<Vec<Step>> {
    let denial = Step::Denied { index: denial };
    let (raised, removed) = (Step::Raised { index: refund }, Step::Removed);
    vec![
        vec![denial, raised, removed],
        vec![raised, denial, removed],
        vec![raised, removed, denial],
    ]
}

#[test]
fn refund_invalidates_only_older_denials() {
    for (denial, refund) in [(5, 7), (7, 7), (9, 7)] {
        for order in interleavings(denial, refund) {
            let denials = DenialCache::new(1, 8);
            for step in &order {
                match *step {
                    Step::Denied { index } => {
                        let origin = origin(index, 0, 1);
                        denials.insert(&charging(1, 1), &denied(MS * 1_000), &origin);
                    }
                    Step::Raised { index } => denials.raise_watermark(1, index),
                    Step::Removed => denials.remove(key(1)),
                }
            }
            if denial <= refund {
                assert!(denials.is_empty(), "{order:?}");
            }
        }
    }
    let denials = DenialCache::new(1, 8);
    denials.invalidate(1, 7, &[key(1)]);
    let result = denials.insert(&charging(1, 1), &denied(MS * 1_000), &origin(9, 0, 1));
    assert_eq!((result, denials.len()), (InsertResult::Inserted, 1));
}

#[test]
fn concurrent_refund_leaves_no_stale_denial() {
    let denials = DenialCache::new(1, 64);
    for round in 0..200_u64 {
        let index = 1 + 2 * round;
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let origin = origin(index, 0, 1);
                denials.insert(&charging(round % 7, 1), &denied(MS * 1_000), &origin)
            });
            scope.spawn(|| denials.invalidate(1, index + 1, &[key(round % 7)]));
        });
        assert_eq!(denials.len(), 0, "round {round}");
        assert!(denials.lookup(&charging(round % 7, 1), at(2)).is_none());
    }
}

fn quotas() -> impl Strategy<Value = Quota> {
    let algorithm = prop_oneof![
        Just(Algorithm::FixedWindow),
        Just(Algorithm::SlidingWindow),
        (1_u64..8).prop_map(|burst| Algorithm::TokenBucket { burst }),
    ];
    let cold_start = prop_oneof![Just(ColdStartMode::Fresh), Just(ColdStartMode::Spent)];
    (1_u64..6, 1_u64..5_000, algorithm, any::<bool>(), cold_start).prop_map(
        |(limit, window, algorithm, counts_refused, cold_start)| {
            let window = Window::from_duration(Duration::from_millis(window)).unwrap();
            let penalty = None;
            let notes_requests = true;
            Quota {
                algorithm,
                counts_refused,
                penalty,
                cold_start,
                legacy: LegacyRules { shares_by_domain: !notes_requests, ..LegacyRules::default() },
                ..Quota::per_window(limit, window)
            }
        },
    )
}

proptest! {
    /// Whatever is refused from the cache would have been refused by the bucket.
    #[test]
    fn cache_never_denies_admissible_hits(
        quota in quotas(),
        steps in prop::collection::vec((0_u64..800, 1_u64..4, 0_u64..30), 1..60),
    ) {
        let denials = DenialCache::new(1, 8);
        let (mut now, mut bucket) = (0, Bucket::for_unknown_key(&quota, log_at(0), log_at(0)).0);
        for (index, (pause, hits, delay)) in (1..).zip(steps) {
            now += pause;
            let request = ChargeOp { quota, ..charging(1, hits) };
            let charge = request.charge;
            if let Some((cached, _)) = denials.lookup(&request, at(now)) {
                let real = bucket.clone().charge(&quota, charge, log_at(now));
                prop_assert!(cached.over && real.over, "{cached:?} {real:?}");
                prop_assert!(cached.retry_after >= real.retry_after, "{cached:?} {real:?}");
                prop_assert!(cached.remaining <= real.remaining, "{cached:?} {real:?}");
                continue;
            }
            let sent = now;
            let outcome = bucket.charge(&quota, charge, log_at(now + delay / 2));
            now += delay;
            denials.insert(&request, &outcome, &origin(index, sent, now));
        }
    }
}
