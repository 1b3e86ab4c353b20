//! Tests of fair eviction when one limit floods a full shard.

use std::collections::HashMap;

use proptest::prelude::*;

use super::*;
use crate::command::ChargeOp;
use crate::descriptor::Charge;
use crate::key::HashSlot;
use crate::limit::{Quota, Unit};
use crate::store::fixtures::at;

const UNBOUNDED: ShardBounds = ShardBounds { keys_max: usize::MAX, bytes_max: usize::MAX };
/// The limit of every counter here.
const HITS: u32 = 8;

/// A charge of one of the counters of a limit.
fn charge_op(limit: u32, counter: u64, hits: u64) -> ChargeOp {
    let low = (u64::from(limit) << 32 | counter).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ChargeOp {
        key: Key::from_halves(0, low),
        slot: HashSlot(0),
        quota: Quota::per_unit(HITS.into(), Unit::Day),
        charge: Charge::Hits(hits),
        domain: DomainTag(limit),
        text: format!("{limit:04} {counter:05}").into(),
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    }
}

fn hit(shard: &mut Shard, limit: u32, counter: u64, hits: u64) -> Result<Outcome, StoreFullError> {
    let op = charge_op(limit, counter, hits);
    shard.charge(&op, &[op.key], at(0))
}

fn key_count(shard: &Shard, limit: u32) -> usize {
    shard.slots().filter(|slot| slot.domain == DomainTag(limit)).count()
}

#[test]
fn one_limit_may_use_spare_capacity() {
    let mut shard = Shard::new(ShardBounds { keys_max: 100, ..UNBOUNDED });
    for counter in 0..100 {
        hit(&mut shard, 1, counter, 1).unwrap();
    }
    assert_eq!((key_count(&shard, 1), shard.stats()), (100, Stats::default()));
    for counter in 0..80 {
        hit(&mut shard, 2, counter, 1).unwrap();
    }
    // They have equal shares, apart from the twelve provisional counters.
    assert!((44..=50).contains(&key_count(&shard, 1)), "{}", key_count(&shard, 1));
    assert_eq!(shard.keys(), 100);
}

#[test]
fn limit_that_fills_the_shard_evicts_its_own() {
    let mut shard = Shard::new(ShardBounds { keys_max: 100, ..UNBOUNDED });
    for (limit, counters) in [(1, 60), (2, 39), (3, 1)] {
        for counter in 0..counters {
            hit(&mut shard, limit, counter, 1).unwrap();
        }
    }
    hit(&mut shard, 2, 100, 1).unwrap();
    assert_eq!([1, 2, 3].map(|limit| key_count(&shard, limit)), [60, 39, 1]);
}

/// Members that execute the same entry must choose alike, whatever their versions are.
#[test]
fn domains_have_shares_for_earlier_versions() {
    let mut shard = Shard::new(ShardBounds { keys_max: 100, ..UNBOUNDED });
    let mut hit = |domain, counter| {
        // Each domain's first counter is spent, so that domain cannot evict it.
        let hits = if counter == 0 { u64::from(HITS) } else { 1 };
        let mut op = charge_op(domain, counter, hits);
        op.quota.legacy.shares_by_domain = true;
        shard.charge(&op, &[op.key], at(0)).unwrap();
    };
    for (domain, counters) in [(1, 66), (2, 33), (3, 1)] {
        (0..counters).for_each(|counter| hit(domain, counter));
    }
    // A domain below its share evicts from others; one at its share evicts its own.
    hit(3, 100);
    hit(2, 100);
    assert_eq!([1, 2, 3].map(|domain| key_count(&shard, domain)), [65, 33, 2]);
}

#[test]
fn expired_counters_are_evicted_first() {
    let mut shard = Shard::new(ShardBounds { keys_max: 100, ..UNBOUNDED });
    for counter in 0..100 {
        let mut op = charge_op(1, counter, 1);
        if counter % 5 == 4 {
            op.quota = Quota::per_unit(HITS.into(), Unit::Second);
        }
        shard.charge(&op, &[op.key], at(0)).unwrap();
    }
    for counter in 100..120 {
        let op = charge_op(1, counter, 1);
        shard.charge(&op, &[op.key], at(10_000_000_000)).unwrap();
    }
    assert_eq!(shard.stats(), Stats { expired: 20, ..Stats::default() });
}

fn is_stored(shard: &Shard, limit: u32, counter: u64) -> bool {
    shard.slot(charge_op(limit, counter, 1).key).is_some()
}

#[test]
fn only_other_limits_evict_spent_counters_below_level_24() {
    let mut shard = Shard::new(ShardBounds { keys_max: 100, ..UNBOUNDED });
    let mut hit = |limit, counter, hits| {
        let mut op = charge_op(limit, counter, hits);
        op.quota.legacy.precedes_level_24 = true;
        shard.charge(&op, &[op.key], at(0))
    };
    for counter in 0..100 {
        hit(1, counter, u64::from(HITS)).unwrap();
    }
    assert_eq!(hit(1, 100, 1), Err(StoreFullError));
    for counter in 0..40 {
        hit(2, counter, 1).unwrap();
    }
    assert_eq!([1, 2].map(|limit| key_count(&shard, limit)), [60, 40]);
}

#[test]
fn flood_refills_no_earlier_counter() {
    let by_keys = ShardBounds { keys_max: 1_000, ..UNBOUNDED };
    let by_bytes = ShardBounds { bytes_max: 57_000, ..UNBOUNDED };
    for bounds in [by_keys, by_bytes] {
        // The callers' limit has more than an equal share, and is the flood's own or not.
        for (flooded, flood_hits) in [(1, 1), (1, HITS), (2, 1), (2, HITS)] {
            let mut shard = Shard::new(bounds);
            for counter in 0..800 {
                hit(&mut shard, 1, counter, 1 + counter % 8).unwrap();
            }
            for counter in 1_000..9_000 {
                let newcomer = hit(&mut shard, flooded, counter, flood_hits.into());
                assert_eq!(newcomer.map(|outcome| outcome.over), Ok(false));
            }
            assert!((0..800).all(|counter| is_stored(&shard, 1, counter)), "{flooded}");
            assert!(shard.keys() <= 1_000);
        }
    }
}

#[test]
fn flooded_limit_gives_up_its_latest_counters() {
    let mut shard = Shard::new(ShardBounds { keys_max: 4_000, ..UNBOUNDED });
    // The first 1,000 are the callers', and the flood spends its quotas as they do.
    for counter in 0..9_000 {
        hit(&mut shard, 1, counter, HITS.into()).unwrap();
    }
    for counter in 0..6_000 {
        hit(&mut shard, 2, counter, 1).unwrap();
        hit(&mut shard, 1, 9_000 + counter, HITS.into()).unwrap();
    }
    assert!(key_count(&shard, 2) >= 1_990);
    assert!((0..1_000).all(|counter| is_stored(&shard, 1, counter)));
}

#[test]
fn busy_newcomers_outlast_a_flood() {
    let mut shard = Shard::new(ShardBounds { keys_max: 2_000, ..UNBOUNDED });
    for counter in 0..20_000 {
        let is_busy = counter % 400 == 399;
        hit(&mut shard, 1, counter, if is_busy { HITS.into() } else { 2 }).unwrap();
    }
    assert!((399..20_000).step_by(400).all(|counter| is_stored(&shard, 1, counter)));
}

#[test]
fn later_limit_gets_its_share_from_a_flood() {
    let mut shard = Shard::new(ShardBounds { keys_max: 1_000, ..UNBOUNDED });
    for counter in 0..2_000 {
        hit(&mut shard, 1, counter, HITS.into()).unwrap();
    }
    for counter in 0..450 {
        hit(&mut shard, 2, counter, HITS.into()).unwrap();
        hit(&mut shard, 1, 2_000 + counter, HITS.into()).unwrap();
    }
    assert_eq!([1, 2].map(|limit| key_count(&shard, limit)), [550, 450]);
}

#[test]
fn sparse_limit_evicts_its_own_counter() {
    let mut shard = Shard::new(ShardBounds { keys_max: 2_000, ..UNBOUNDED });
    for limit in 0..200 {
        for counter in 0..10 {
            hit(&mut shard, limit, counter, 4).unwrap();
        }
    }
    for limit in 0..200 {
        assert_eq!(hit(&mut shard, limit, 10, 4).unwrap().after, 4, "{limit}");
        assert_eq!(key_count(&shard, limit), 10, "{limit}");
    }
}

#[test]
fn new_limit_always_gets_a_counter() {
    let mut shard = Shard::new(ShardBounds { keys_max: 4, ..UNBOUNDED });
    hit(&mut shard, 0, 0, u64::from(HITS)).unwrap();
    for limit in 1..50 {
        hit(&mut shard, limit, 0, 4).unwrap();
    }
    assert_eq!((shard.keys(), key_count(&shard, 0)), (4, 1), "the spent one stays");
}

proptest! {
    /// Whatever a client does to one limit, others count as if it was not there.
    #[test]
    fn flood_never_evicts_other_limits(
        steps in proptest::collection::vec((1..5_u32, 0..10_u64, 0..4_u64, 0..30_u64), 1..80),
        flood_hits in 1..2 * u64::from(HITS),
        bounds in prop_oneof![
            Just(ShardBounds { keys_max: 100, ..UNBOUNDED }),
            Just(ShardBounds { bytes_max: 12_000, ..UNBOUNDED }),
        ],
    ) {
        let mut shard = Shard::new(bounds);
        let mut counts: HashMap<(u32, u64), u64> = HashMap::new();
        let mut next = 0;
        let mut flood = |shard: &mut Shard, count: u64| {
            for _ in 0..count {
                next += 1;
                hit(shard, 0, next, flood_hits).unwrap();
            }
        };
        flood(&mut shard, 300);
        prop_assert!(shard.stats() != Stats::default(), "it is full");
        for (limit, counter, hits, more) in steps {
            let count = counts.entry((limit, counter)).or_default();
            *count += hits;
            let outcome = hit(&mut shard, limit, counter, hits);
            prop_assert_eq!(outcome.map(|outcome| outcome.after), Ok(*count));
            flood(&mut shard, more);
        }
    }
}
