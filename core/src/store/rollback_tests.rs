//! Tests of rollback after resets, evictions and refunds.

use std::time::Duration;

use super::super::fixtures::{ALL, BOUNDS, LENGTH, Limit, TestStore, at, key, operation, quota};
use crate::descriptor::Charge;
use crate::limit::{Algorithm, Quota};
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
    let penalty_max = Some(Duration::from_nanos(100 * LENGTH));
    let limit = ("a", Quota { penalty_max, ..quota(1, Algorithm::FixedWindow) });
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
