//! Tests of reservations in a full or nearly full store.

use std::time::Duration;

use super::super::fixtures::{ALL, BOUNDS, LENGTH, Limit, TestStore, at, key, quota};
use super::super::{FULL, ShardBounds};
use super::*;
use crate::limit::{Algorithm, Penalty, Quota};

const HOUR: u64 = 3_600_000_000_000;
/// Shortly after the beginning of a window.
const START: u64 = 10 * LENGTH + 5;

fn for_each_algorithm(test: impl Fn(&mut TestStore, Limit)) {
    for algorithm in ALL {
        test(&mut TestStore::new(), ("a", quota(100, algorithm)));
    }
}

/// The same limit with and without a penalty. A peek must not grow the bucket.
fn strict_and_plain(limit: Limit) -> (Limit, Limit) {
    let penalty = Some(Penalty::back_off(Duration::from_secs(60)));
    ((limit.0, Quota { penalty, ..limit.1 }), limit)
}

#[test]
fn commit_persists_in_a_full_store() {
    for_each_algorithm(|large, limit| {
        let (strict, plain) = strict_and_plain(limit);
        let commit = |store: &mut TestStore, limit: Limit| {
            let open = store.reserve(&[limit], 30, START + HOUR, at(START)).unwrap();
            store.commit(&open, 30, at(START)).unwrap()
        };
        commit(large, plain);
        let mut tight =
            TestStore::bounded(ShardBounds { bytes_max: large.shard.bytes(), ..BOUNDS });
        let settled = commit(&mut tight, strict);
        assert_eq!((settled.charged, settled.outcomes[0].remaining), (30, 70), "{limit:?}");
        assert_eq!(tight.remaining(plain, at(START)), 70, "{limit:?}");
    });
}

#[test]
fn denied_reservation_evicts_no_bucket() {
    for_each_algorithm(|large, limit| {
        let (strict, plain) = strict_and_plain(limit);
        let narrow = ("b", quota(5, Algorithm::FixedWindow));
        let deny = |store: &mut TestStore, limit: Limit| {
            assert!(!store.hit(plain, 50, at(START)).over);
            store.try_reserve(&[limit, narrow], 6, START + HOUR, at(START)).unwrap()
        };
        deny(large, plain);
        let mut tight =
            TestStore::bounded(ShardBounds { bytes_max: large.shard.bytes(), ..BOUNDS });
        let (outcomes, open) = deny(&mut tight, strict);
        assert!(open.is_none());
        let actual: Vec<_> = outcomes.iter().map(|one| (one.over, one.remaining)).collect();
        assert_eq!(actual, [(false, 50), (true, 5)], "{limit:?}");
        assert_eq!(tight.remaining(plain, at(START)), 50, "{limit:?}");
    });
}

#[test]
fn expired_holds_make_bucket_evictable() {
    for_each_algorithm(|store, limit| {
        assert!(!store.hit(limit, 1, at(START)).over);
        let open = store.reserve(&[limit], 99, START + 10, at(START)).unwrap();
        assert_eq!(store.shard.slot(key(limit)).unwrap().fill, FULL);
        assert_eq!(store.cancel(&open, at(START + 10)), Err(SettleError::Expired));
        assert!(store.shard.slot(key(limit)).unwrap().fill < FULL, "{limit:?}");
    });
}
