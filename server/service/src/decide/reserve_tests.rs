//! Tests of reservations: reloads, expiry and capacity.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tollgate_config::ResponseOptions;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::limit::{Algorithm, Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::reservation::{HOLD_MAX, ReservationId};
use tollgate_core::time::{ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::testing::{LedgerKind, on_both, with_reservations_max};
use super::*;

const SECRET: KeySecret = KeySecret::new([3; 16]);
const LARGE: ShardBounds = ShardBounds { keys_max: 1_000_000, bytes_max: 1 << 30 };
const MINUTE: Duration = Duration::from_secs(60);
const ALL: [Algorithm; 3] =
    [Algorithm::FixedWindow, Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: 100 }];

fn quota(limit: u64, algorithm: Algorithm) -> Quota {
    Quota { algorithm, ..Quota::per_unit(limit, Unit::Hour) }
}

fn limit(key: &str, quota: Quota) -> Limit {
    let name = Some(Arc::from(format!("limit of {key}")));
    Limit { name, ..Limit::new(Bound::Limited(quota), Arc::from(key)) }
}

/// A domain in which each limit counts by itself.
fn active(limits: Vec<(&str, Limit)>) -> ActiveConfig {
    let mut rules = Rules::default();
    for (key, limit) in limits {
        let limits: Box<[Limit]> = Box::new([limit]);
        rules.add(Node { key: key.into(), limits, ..Node::default() }).unwrap();
    }
    ActiveConfig::new(
        vec![(Arc::from("d"), rules, Options::default())],
        ResponseOptions::default(),
        &SECRET,
    )
}

fn decider(kind: LedgerKind, active: ActiveConfig) -> (Arc<ManualClock>, Decider) {
    let wall = Wall::from_nanos(1_700_000_000 * NANOS_PER_SECOND);
    let clock = Arc::new(ManualClock::starting_at(wall));
    let decider = kind.decider(active, SECRET, LARGE, Arc::clone(&clock) as Arc<dyn Clock>);
    (clock, decider)
}

fn single_limit(kind: LedgerKind, algorithm: Algorithm) -> (Arc<ManualClock>, Decider) {
    decider(kind, active(vec![("a", limit("a", quota(100, algorithm)))]))
}

/// Asks with one descriptor for each key; a key with hits of its own brings them.
fn with_request<R>(
    keys: &[(&str, Option<u64>)],
    hits: u32,
    call: impl FnOnce(&Request<'_>) -> R,
) -> R {
    let entries: Vec<_> = keys.iter().map(|&(key, _)| [Entry { key, value: "v" }]).collect();
    let descriptors: Vec<_> = entries
        .iter()
        .zip(keys)
        .map(|(entries, (_, own))| Descriptor {
            entries: &entries[..],
            limit_override: None,
            charge: own.map(Charge::Hits),
        })
        .collect();
    call(&Request { domain: "d", descriptors: &descriptors, hits_addend: hits.into() })
}

fn reserve(
    decider: &Decider,
    keys: &[&str],
    hits: u32,
) -> Result<Option<ReservationId>, ReserveError> {
    let keys: Vec<_> = keys.iter().map(|key| (*key, None)).collect();
    with_request(&keys, hits, |request| {
        decider
            .reserve(&decider.active(), request, MINUTE, CallOptions::default())
            .block_on()
            .map(|reserved| reserved.id)
    })
}

fn commit(decider: &Decider, id: ReservationId, hits: u64) -> Result<Settlement, SettleError> {
    decider.commit(id, hits, CallOptions::default()).block_on()
}

fn check(decider: &Decider, key: &str, hits: u64) -> (Code, u64) {
    with_request(&[(key, Some(hits))], 0, |request| {
        let active = decider.active();
        let previewed =
            decider.preview(&active, request, CallOptions::default()).block_on().unwrap();
        let checked = decider.check(&active, request, CallOptions::default()).block_on().unwrap();
        assert_eq!(previewed.decision, checked.decision);
        (checked.decision.overall, checked.decision.statuses[0].remaining)
    })
}

fn remaining(decider: &Decider, key: &str) -> u64 {
    check(decider, key, 0).1
}

fn partial_commit_frees_the_rest(kind: LedgerKind) {
    for algorithm in ALL {
        let (_, decider) = single_limit(kind, algorithm);
        let id = reserve(&decider, &["a"], 100).unwrap().unwrap();
        assert_eq!(check(&decider, "a", 1), (Code::OverLimit, 0), "{algorithm:?}");
        let settlement = commit(&decider, id, 37).unwrap();
        assert_eq!((settlement.charged, settlement.uncharged), (37, 0));
        let statuses = settlement.statuses();
        let current = statuses[0].current.unwrap();
        assert_eq!((statuses.len(), statuses[0].code, statuses[0].remaining), (1, Code::Ok, 63));
        assert_eq!(current.quota.limit, 100);
        assert_eq!(&**current.name.unwrap(), "limit of a");
        assert!(!current.reset_after.is_zero());
        assert_eq!(check(&decider, "a", 63), (Code::Ok, 0), "{algorithm:?}");
        assert_eq!(commit(&decider, id, 1).unwrap_err(), SettleError::Unknown);
        assert_eq!(
            decider.cancel(id, CallOptions::default()).block_on().unwrap_err(),
            SettleError::Unknown
        );
    }
}

fn abandoned_reservation_expires_and_is_swept(kind: LedgerKind) {
    for algorithm in ALL {
        let (clock, decider) = single_limit(kind, algorithm);
        let id = reserve(&decider, &["a"], 100).unwrap().unwrap();
        clock.advance(MINUTE - Duration::from_nanos(1));
        decider.tick();
        assert_eq!((remaining(&decider, "a"), decider.totals().reservations), (0, 1));
        clock.advance(Duration::from_nanos(1));
        assert_eq!(remaining(&decider, "a"), 100, "{algorithm:?}");
        decider.tick();
        let totals = decider.totals();
        assert_eq!((totals.reservations, totals.reservations_expired), (0, 1));
        assert_eq!((commit(&decider, id, 1).unwrap().charged, remaining(&decider, "a")), (1, 99));
    }
}

fn reservation_outlives_its_configuration(kind: LedgerKind) {
    let (_, decider) = single_limit(kind, Algorithm::FixedWindow);
    let id = reserve(&decider, &["a"], 100).unwrap().unwrap();
    decider.replace(active(Vec::new()));
    let settlement = commit(&decider, id, 37).unwrap();
    assert_eq!(settlement.charged, 37);
    assert_eq!(settlement.statuses()[0].remaining, 63);
    decider.replace(active(vec![("a", limit("a", quota(50, Algorithm::FixedWindow)))]));
    assert_eq!(remaining(&decider, "a"), 13);
}

fn commit_after_reload_uses_current_quota(kind: LedgerKind) {
    for algorithm in [Algorithm::FixedWindow, Algorithm::SlidingWindow] {
        for (now, requested, charged) in [(30, 80, 30), (30, u64::MAX, 30), (200, 150, 150)] {
            let (_, decider) = single_limit(kind, algorithm);
            let id = reserve(&decider, &["a"], 80).unwrap().unwrap();
            decider.replace(active(vec![("a", limit("a", quota(now, algorithm)))]));
            let settlement = commit(&decider, id, requested).unwrap();
            assert_eq!(settlement.charged, charged, "{algorithm:?} {now}");
            assert_eq!(settlement.uncharged, requested - charged);
            assert_eq!(remaining(&decider, "a"), now - charged);
        }
    }
}

fn reservation_is_atomic_in_any_domain(kind: LedgerKind) {
    let wide = ("wide", limit("wide", quota(100, Algorithm::FixedWindow)));
    let narrow = ("narrow", limit("narrow", quota(5, Algorithm::SlidingWindow)));
    let (_, decider) = decider(kind, active(vec![wide, narrow]));
    assert_eq!(reserve(&decider, &["wide", "narrow"], 6), Ok(None));
    assert_eq!((remaining(&decider, "wide"), remaining(&decider, "narrow")), (100, 5));
    assert_eq!(decider.totals().reservations, 0);
    // Nothing was counted either: in such a domain a refused check would have been.
    assert_eq!(reserve(&decider, &["wide"], 101), Ok(None));
    assert_eq!(remaining(&decider, "wide"), 100);
}

fn open_reservations_are_bounded(kind: LedgerKind) {
    let (clock, decider) = single_limit(kind, Algorithm::FixedWindow);
    let decider = with_reservations_max(decider, 2);
    let first = reserve(&decider, &["a"], 1).unwrap().unwrap();
    reserve(&decider, &["a"], 1).unwrap().unwrap();
    assert_eq!(reserve(&decider, &["a"], 1), Err(ReserveError::Full));
    assert_eq!(remaining(&decider, "a"), 98);
    decider.cancel(first, CallOptions::default()).block_on().unwrap();
    reserve(&decider, &["a"], 1).unwrap().unwrap();
    // Expired ones free capacity without waiting for the tick.
    clock.advance(MINUTE);
    reserve(&decider, &["a"], 1).unwrap().unwrap();
    assert_eq!((remaining(&decider, "a"), decider.totals().reservations), (99, 1));
    let none = with_reservations_max(decider, 0);
    assert_eq!(reserve(&none, &["a"], 1), Err(ReserveError::Full));
}

fn unmatched_descriptors_use_capacity_too(kind: LedgerKind) {
    let (_, decider) = single_limit(kind, Algorithm::FixedWindow);
    let decider = with_reservations_max(decider, 2);
    assert_eq!(reserve(&decider, &["nothing"; 9], 1), Err(ReserveError::Full));
    let id = reserve(&decider, &["nothing"; 8], 1).unwrap().unwrap();
    assert_eq!(reserve(&decider, &["a"], 1), Err(ReserveError::Full));
    decider.cancel(id, CallOptions::default()).block_on().unwrap();
    reserve(&decider, &["a"], 1).unwrap().unwrap();
}

fn shadow_limit_never_restricts_a_reservation(kind: LedgerKind) {
    let shadow = Limit { shadow: true, ..limit("shadow", quota(5, Algorithm::FixedWindow)) };
    let a = limit("a", quota(100, Algorithm::FixedWindow));
    let (_, decider) = decider(kind, active(vec![("shadow", shadow), ("a", a)]));
    let id = reserve(&decider, &["shadow", "a"], 50).unwrap().unwrap();
    assert_eq!((remaining(&decider, "shadow"), remaining(&decider, "a")), (5, 50));
    let settlement = commit(&decider, id, 60).unwrap();
    assert_eq!((settlement.charged, settlement.uncharged), (60, 0));
    assert_eq!((remaining(&decider, "shadow"), remaining(&decider, "a")), (0, 40));
}

fn descriptor_hits_are_a_fixed_cost(kind: LedgerKind) {
    let calls = limit("calls", quota(10, Algorithm::FixedWindow));
    let tokens = limit("tokens", quota(1_000, Algorithm::FixedWindow));
    let (_, decider) = decider(kind, active(vec![("calls", calls), ("tokens", tokens)]));
    let id = with_request(&[("calls", Some(1)), ("tokens", None)], 500, |request| {
        decider
            .reserve(&decider.active(), request, MINUTE, CallOptions::default())
            .block_on()
            .unwrap()
            .id
            .unwrap()
    });
    assert_eq!((remaining(&decider, "calls"), remaining(&decider, "tokens")), (9, 500));
    assert_eq!(decider.commit(id, 123, CallOptions::default()).block_on().unwrap().charged, 123);
    assert_eq!((remaining(&decider, "calls"), remaining(&decider, "tokens")), (9, 877));
}

fn unmatched_descriptors_cost_nothing(kind: LedgerKind) {
    let (clock, decider) = single_limit(kind, Algorithm::FixedWindow);
    let id = reserve(&decider, &["nothing", "a"], 7).unwrap().unwrap();
    let settlement = commit(&decider, id, 9).unwrap();
    let statuses = settlement.statuses();
    assert_eq!((statuses[0].current, statuses[0].code), (None, Code::Ok));
    assert_eq!(statuses[1].remaining, 91);
    let id = reserve(&decider, &["nothing"], 7).unwrap().unwrap();
    clock.advance(MINUTE);
    assert_eq!(commit(&decider, id, 9).unwrap_err(), SettleError::Unknown);
}

fn reset_reports_hits_and_keeps_holds(kind: LedgerKind) {
    let (_, decider) = single_limit(kind, Algorithm::FixedWindow);
    check(&decider, "a", 40);
    let id = reserve(&decider, &["a"], 10).unwrap().unwrap();
    let forgotten = with_request(&[("a", None), ("a", None), ("none", None)], 1, |request| {
        decider.reset(&decider.active(), request, CallOptions::default()).block_on().unwrap()
    });
    assert_eq!(forgotten.iter().map(|one| one.hits).collect::<Vec<_>>(), [40]);
    assert_eq!(remaining(&decider, "a"), 90);
    assert_eq!(
        decider.cancel(id, CallOptions::default()).block_on().unwrap().statuses()[0].remaining,
        100
    );
}

fn refund_is_capped_at_spent_hits(kind: LedgerKind) {
    let (_, decider) = single_limit(kind, Algorithm::TokenBucket { burst: 100 });
    check(&decider, "a", 40);
    let refund = |hits| {
        with_request(&[("a", None)], hits, |request| {
            let active = decider.active();
            let refunded =
                decider.refund(&active, request, CallOptions::default()).block_on().unwrap();
            (refunded.checked.decision.overall, refunded.checked.decision.statuses[0].remaining)
        })
    };
    assert_eq!(refund(15), (Code::Ok, 75));
    assert_eq!(refund(1_000), (Code::Ok, 100));
}

fn ttl_is_capped_at_the_maximum(kind: LedgerKind) {
    let (clock, decider) = single_limit(kind, Algorithm::TokenBucket { burst: 100 });
    let reserved = with_request(&[("a", None)], 100, |request| {
        decider
            .reserve(&decider.active(), request, Duration::MAX, CallOptions::default())
            .block_on()
            .map(|one| one.ttl)
    });
    assert_eq!(reserved, Ok(HOLD_MAX));
    clock.advance(HOLD_MAX);
    assert_eq!(remaining(&decider, "a"), 100);
}

fn stats_count_hits_at_commit(kind: LedgerKind) {
    let (_, decider) = single_limit(kind, Algorithm::FixedWindow);
    let tally = || {
        let active = decider.active();
        active.stats[0].get().map(|limit| limit.counters.read()).unwrap_or_default()
    };
    let id = reserve(&decider, &["a"], 70).unwrap().unwrap();
    assert_eq!(tally().total, 0);
    decider.commit(id, 120, CallOptions::default()).block_on().unwrap();
    assert_eq!((tally().total, tally().within, tally().over), (0, 0, 0));
    // The stats are found by name; the configuration's own reference to them is made by a check.
    check(&decider, "a", 0);
    assert_eq!((tally().total, tally().within, tally().over), (120, 100, 20));
    assert_eq!(reserve(&decider, &["a"], 5), Ok(None));
    assert_eq!((tally().total, tally().over), (125, 25));
}

fn concurrent_reservations_never_exceed_the_limit(kind: LedgerKind) {
    let (_, decider) = decider(
        kind,
        active(vec![
            ("a", limit("a", quota(1_000, Algorithm::FixedWindow))),
            ("b", limit("b", quota(900, Algorithm::SlidingWindow))),
        ]),
    );
    let spent = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for order in [["a", "b"], ["b", "a"]].repeat(4) {
            let (decider, spent) = (&decider, &spent);
            scope.spawn(move || {
                for number in 0..400 {
                    let Some(id) = reserve(decider, &order, 5).unwrap() else { continue };
                    if number % 3 == 0 {
                        decider.cancel(id, CallOptions::default()).block_on().unwrap();
                        continue;
                    }
                    let settled =
                        decider.commit(id, number % 8, CallOptions::default()).block_on().unwrap();
                    spent.fetch_add(settled.charged, Ordering::Relaxed);
                }
            });
        }
    });
    let spent = spent.into_inner();
    assert!(spent <= 900);
    assert_eq!((remaining(&decider, "a"), remaining(&decider, "b")), (1_000 - spent, 900 - spent));
    assert_eq!(decider.totals().reservations, 0);
}

fn commit_racing_expiry_is_consistent(kind: LedgerKind) {
    let (clock, decider) = single_limit(kind, Algorithm::FixedWindow);
    let spent = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for number in 0..300 {
                    let Some(id) = reserve(&decider, &["a"], 3).unwrap() else { continue };
                    if number % 5 == 0 {
                        // Its caller is gone.
                        continue;
                    }
                    let settled = commit(&decider, id, number % 2).unwrap();
                    spent.fetch_add(settled.charged, Ordering::Relaxed);
                }
            });
        }
        // Less than what is left of the hour.
        for _ in 0..40 {
            clock.advance(MINUTE / 2);
            decider.tick();
            std::thread::yield_now();
        }
    });
    clock.advance(MINUTE);
    decider.tick();
    let spent = spent.into_inner();
    assert_eq!((remaining(&decider, "a"), decider.totals().reservations), (100 - spent, 0));
}

on_both! {
    partial_commit_frees_the_rest,
    abandoned_reservation_expires_and_is_swept,
    reservation_outlives_its_configuration,
    commit_after_reload_uses_current_quota,
    reservation_is_atomic_in_any_domain,
    open_reservations_are_bounded,
    unmatched_descriptors_use_capacity_too,
    shadow_limit_never_restricts_a_reservation,
    descriptor_hits_are_a_fixed_cost,
    unmatched_descriptors_cost_nothing,
    reset_reports_hits_and_keeps_holds,
    refund_is_capped_at_spent_hits,
    ttl_is_capped_at_the_maximum,
    stats_count_hits_at_commit,
    concurrent_reservations_never_exceed_the_limit,
    commit_racing_expiry_is_consistent,
}
