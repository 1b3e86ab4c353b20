//! Tests of rollback after resets, evictions and refunds.

use std::time::Duration;

use super::super::fixtures::{ALL, BOUNDS, LENGTH, Limit, TestStore, at, key, operation, quota};
use crate::descriptor::Charge;
use crate::limit::{Algorithm, Penalty, Quota};
use crate::store::{FULL, ShardBounds};

const NOW: u64 = 4 * LENGTH;

fn roll_back(store: &mut TestStore, limit: Limit, hits: u64, nanos: u64) {
    store.shard.roll_back(&operation(limit, Charge::Hits(hits)), at(nanos), at(nanos));
}

#[test]
fn rollback_restores_hits_fill_and_bytes() {
    for algorithm in ALL {
        let (mut store, limit) = (TestStore::new(), ("a", quota(10, algorithm)));
        store.hit(limit, 2, at(NOW));
        let left = store.remaining(limit, at(NOW));
        let fill = store.shard.slot(key(limit)).map(|slot| slot.fill);
        let bytes = store.shard.bytes();
        store.hit(limit, left, at(NOW));
        assert_eq!(store.shard.slot(key(limit)).map(|slot| slot.fill), Some(FULL));
        roll_back(&mut store, limit, left, NOW);
        assert_eq!(store.remaining(limit, at(NOW)), left, "{algorithm:?}");
        assert_eq!(store.shard.slot(key(limit)).map(|slot| slot.fill), fill);
        assert_eq!(store.shard.bytes(), bytes);
    }
}

#[test]
fn rollback_after_reset_is_ignored() {
    for algorithm in ALL {
        let (mut store, limit) = (TestStore::new(), ("a", quota(10, algorithm)));
        store.hit(limit, 6, at(NOW));
        assert!(store.shard.reset(key(limit)));
        store.hit(limit, 6, at(NOW));
        let left = store.remaining(limit, at(NOW));
        roll_back(&mut store, limit, 6, NOW);
        assert_eq!(store.remaining(limit, at(NOW)), left, "{algorithm:?}");
    }
}

#[test]
fn rollback_after_eviction_is_ignored() {
    for algorithm in ALL {
        let mut store = TestStore::bounded(ShardBounds { keys_max: 1, ..BOUNDS });
        let (limit, other) = (("a", quota(100, algorithm)), ("b", quota(100, algorithm)));
        store.hit(limit, 6, at(NOW));
        store.hit(other, 1, at(NOW));
        store.hit(limit, 6, at(NOW));
        assert_eq!(store.shard.stats().evicted_live, 2);
        let left = store.remaining(limit, at(NOW));
        roll_back(&mut store, limit, 6, NOW);
        assert_eq!(store.remaining(limit, at(NOW)), left, "{algorithm:?}");
    }
}

#[test]
fn rollback_after_refund_is_ignored() {
    for algorithm in ALL {
        let (mut store, limit) = (TestStore::new(), ("a", quota(100, algorithm)));
        store.hit(limit, 6, at(NOW));
        let refund = operation(limit, Charge::Refund(6));
        store.shard.charge(&refund, &[], at(NOW)).unwrap();
        store.hit(limit, 6, at(NOW));
        let left = store.remaining(limit, at(NOW));
        roll_back(&mut store, limit, 6, NOW);
        assert_eq!(store.remaining(limit, at(NOW)), left, "{algorithm:?}");
        // Later charges roll back normally.
        store.hit(limit, 5, at(NOW + 1));
        roll_back(&mut store, limit, 5, NOW + 1);
        assert!(store.remaining(limit, at(NOW + 1)) >= left, "{algorithm:?}");
    }
}

#[test]
fn rollback_after_rate_changes_is_ignored() {
    let burst = Algorithm::TokenBucket { burst: 100 };
    let (mut store, limit, lower) =
        (TestStore::new(), ("a", quota(60, burst)), ("a", quota(600, burst)));
    store.hit(limit, 60, at(NOW));
    store.hit(lower, 1, at(NOW + LENGTH / 60));
    store.hit(limit, 1, at(NOW + LENGTH / 60));
    let now = at(NOW + LENGTH / 60);
    let left = store.remaining(limit, now);
    store.shard.roll_back(&operation(limit, Charge::Hits(60)), at(NOW), now);
    assert_eq!(store.remaining(limit, now), left);
}

#[test]
fn rollback_without_a_charge_is_ignored() {
    let (mut store, limit) = (TestStore::new(), ("a", quota(10, Algorithm::FixedWindow)));
    roll_back(&mut store, limit, 6, NOW);
    assert_eq!(store.shard.keys(), 0);
    store.hit(limit, 6, at(NOW));
    store.shard.roll_back(&operation(limit, Charge::Refund(6)), at(NOW), at(NOW));
    assert_eq!(store.remaining(limit, at(NOW)), 4);
}

#[test]
fn penalize_doubles_wait_without_spending() {
    let penalty = Some(Penalty::back_off(Duration::from_nanos(100 * LENGTH)));
    let limit = ("a", Quota { penalty, ..quota(1, Algorithm::FixedWindow) });
    let (mut real, mut notified) = (TestStore::new(), TestStore::new());
    for store in [&mut real, &mut notified] {
        store.hit(limit, 1, at(NOW));
        store.hit(limit, 1, at(NOW));
    }
    for later in 1..4 {
        real.hit(limit, 1, at(NOW + later));
        notified.shard.penalize(&operation(limit, Charge::Hits(1)), at(NOW + later));
        assert_eq!(real.shard.snapshot(), notified.shard.snapshot());
    }
    // Timely hits, peeks and limits without a penalty are unaffected.
    let before = notified.shard.snapshot().cells;
    notified.shard.penalize(&operation(limit, Charge::Hits(0)), at(NOW + 4));
    let late = at(NOW + 101 * LENGTH);
    notified.shard.penalize(&operation(limit, Charge::Hits(1)), late);
    let plain = ("b", quota(1, Algorithm::FixedWindow));
    notified.shard.penalize(&operation(plain, Charge::Hits(1)), late);
    assert_eq!(notified.shard.snapshot().cells, before);
}

fn undo(store: &mut TestStore, limit: Limit, hits: u64, before: u64, nanos: u64) {
    store.shard.undo(&operation(limit, Charge::Hits(hits)), before, at(NOW), at(nanos));
}

#[test]
fn undo_depends_only_on_its_counter() {
    for algorithm in ALL {
        let [mut store, mut without] = [TestStore::new(), TestStore::new()];
        let limit = ("a", quota(100, algorithm));
        let other = ("b", quota(100, algorithm));
        store.hit(limit, 4, at(NOW - 1));
        without.hit(limit, 4, at(NOW - 1));
        without.hit(limit, 1, at(NOW));
        store.hit(limit, 1, at(NOW));
        store.hit(limit, 1, at(NOW));
        for store in [&mut store, &mut without] {
            store.hit(other, 1, at(NOW));
            assert!(store.shard.reset(key(other)));
            store.shard.charge(&operation(limit, Charge::Refund(2)), &[], at(NOW + 1)).unwrap();
        }
        undo(&mut store, limit, 1, 5, NOW + 2);
        let expected = without.remaining(limit, at(NOW + 2));
        assert_eq!(store.remaining(limit, at(NOW + 2)), expected, "{algorithm:?}");
    }
}

#[test]
fn undo_spares_the_hits_after_a_clearing() {
    for (algorithm, later_resets) in ALL.into_iter().zip([0, 9, 1]) {
        let mut store = TestStore::new();
        let limit = ("a", quota(10, algorithm));
        for name in &["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"][..=later_resets] {
            store.hit((name, limit.1), 6, at(NOW));
            assert!(store.shard.reset(key((name, limit.1))));
        }
        store.hit(limit, 6, at(NOW));
        let left = store.remaining(limit, at(NOW));
        undo(&mut store, limit, 6, 0, NOW);
        assert_eq!(store.remaining(limit, at(NOW)), left, "{algorithm:?}");
    }
}

#[test]
fn undo_follows_a_change_of_rate() {
    let burst = Algorithm::TokenBucket { burst: 100 };
    for rates in [[50, 500], [500, 50]] {
        let mut store = TestStore::new();
        let [first, second] = rates.map(|rate| ("a", quota(rate, burst)));
        store.hit(first, 10, at(NOW));
        store.hit(second, 1, at(NOW));
        undo(&mut store, first, 10, 0, NOW);
        assert_eq!(store.remaining(second, at(NOW)), 99);
    }
}

#[test]
fn late_undo_keeps_only_a_busy_buckets_refill() {
    let limit = ("a", quota(100, Algorithm::TokenBucket { burst: 100 }));
    let later = NOW + LENGTH / 20;
    // Five hits refill meanwhile, which a full bucket would have lost.
    for (before, remaining) in [(0, 90), (20, 75)] {
        let mut store = TestStore::new();
        store.hit(limit, before + 3, at(NOW));
        store.hit(limit, 10, at(later));
        undo(&mut store, limit, 3, before, later);
        assert_eq!(store.remaining(limit, at(later)), remaining);
    }
}
