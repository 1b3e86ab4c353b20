//! Who makes room in a full shard: a flood of one limit, beside limits that hold little.

use std::collections::HashMap;

use proptest::prelude::*;

use super::*;
use crate::command::Charging;
use crate::descriptor::Charge;
use crate::key::KeySlot;
use crate::limit::{Quota, Unit};
use crate::store::rig::at;

const ROOMY: Bounds = Bounds { keys_max: usize::MAX, bytes_max: usize::MAX };
/// The limit of every counter here.
const HITS: u32 = 8;

/// A charge of one of the counters of a limit.
fn charging(limit: u32, counter: u64, hits: u64) -> Charging {
    let low = (u64::from(limit) << 32 | counter).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Charging {
        key: Key::from_halves(0, low),
        slot: KeySlot(0),
        quota: Quota::per_unit(HITS, Unit::Day),
        charge: Charge::Hits(hits),
        domain: DomainTag(limit),
        text: format!("{limit:04} {counter:05}").into(),
        shadow: false,
        quota_mode: false,
    }
}

fn hit(shard: &mut Shard, limit: u32, counter: u64, hits: u64) -> Result<Outcome, Refused> {
    let charging = charging(limit, counter, hits);
    shard.charge(&charging, &[charging.key], at(0))
}

fn held(shard: &Shard, limit: u32) -> usize {
    shard.slots().filter(|slot| slot.domain == DomainTag(limit)).count()
}

#[test]
fn one_limit_may_use_all_room_until_another_needs_some() {
    let mut shard = Shard::new(Bounds { keys_max: 100, ..ROOMY });
    for counter in 0..100 {
        hit(&mut shard, 1, counter, 1).unwrap();
    }
    assert_eq!((held(&shard, 1), shard.stats()), (100, Stats::default()));
    for counter in 0..80 {
        hit(&mut shard, 2, counter, 1).unwrap();
    }
    assert_eq!((held(&shard, 1), held(&shard, 2)), (50, 50));
}

#[test]
fn the_limit_that_holds_the_most_makes_room_for_all_others() {
    let mut shard = Shard::new(Bounds { keys_max: 100, ..ROOMY });
    for (limit, counters) in [(1, 60), (2, 39), (3, 1)] {
        for counter in 0..counters {
            hit(&mut shard, limit, counter, 1).unwrap();
        }
    }
    // Beyond a third of the room, too.
    hit(&mut shard, 2, 100, 1).unwrap();
    assert_eq!([1, 2, 3].map(|limit| held(&shard, limit)), [59, 40, 1]);
}

/// Members that execute the same entry must choose alike, whatever their versions are.
#[test]
fn domains_have_shares_for_earlier_versions() {
    let mut shard = Shard::new(Bounds { keys_max: 100, ..ROOMY });
    let mut hit = |domain, counter| {
        // The first counter of each is spent, which nobody gives up for its own domain.
        let hits = if counter == 0 { u64::from(HITS) } else { 1 };
        let mut charging = charging(domain, counter, hits);
        charging.quota.notes_requests = false;
        shard.charge(&charging, &[charging.key], at(0)).unwrap();
    };
    for (domain, counters) in [(1, 66), (2, 33), (3, 1)] {
        (0..counters).for_each(|counter| hit(domain, counter));
    }
    // One that does not hold its share takes room, one that does makes it itself.
    hit(3, 100);
    hit(2, 100);
    assert_eq!([1, 2, 3].map(|domain| held(&shard, domain)), [65, 33, 2]);
}

#[test]
fn counters_that_have_ended_go_before_nearly_empty_ones() {
    let mut shard = Shard::new(Bounds { keys_max: 100, ..ROOMY });
    for counter in 0..100 {
        let mut charging = charging(1, counter, 1);
        if counter % 5 == 4 {
            charging.quota = Quota::per_unit(HITS, Unit::Second);
        }
        shard.charge(&charging, &[charging.key], at(0)).unwrap();
    }
    for counter in 100..120 {
        let charging = charging(1, counter, 1);
        shard.charge(&charging, &[charging.key], at(10_000_000_000)).unwrap();
    }
    assert_eq!(shard.stats(), Stats { expired: 20, ..Stats::default() });
}

#[test]
fn a_spent_counter_makes_room_for_other_limits_only() {
    let mut shard = Shard::new(Bounds { keys_max: 100, ..ROOMY });
    for counter in 0..100 {
        hit(&mut shard, 1, counter, u64::from(HITS)).unwrap();
    }
    assert_eq!(hit(&mut shard, 1, 100, 1), Err(Refused));
    assert_eq!(hit(&mut shard, 2, 0, 1).unwrap().after, 1);
    assert_eq!(shard.stats().evicted_over_limit, 1);
    for counter in 1..40 {
        hit(&mut shard, 2, counter, 1).unwrap();
    }
    let known = (0..100).filter(|counter| shard.slot(charging(1, *counter, 1).key).is_some());
    assert_eq!(known.count(), 60);
}

#[test]
fn a_limit_of_few_counters_among_many_finds_its_own() {
    let mut shard = Shard::new(Bounds { keys_max: 2_000, ..ROOMY });
    for limit in 0..200 {
        for counter in 0..10 {
            hit(&mut shard, limit, counter, 4).unwrap();
        }
    }
    for limit in 0..200 {
        assert_eq!(hit(&mut shard, limit, 10, 4).unwrap().after, 4, "{limit}");
        assert_eq!(held(&shard, limit), 10, "{limit}");
    }
}

#[test]
fn where_each_limit_has_one_counter_a_new_limit_gets_one_too() {
    let mut shard = Shard::new(Bounds { keys_max: 4, ..ROOMY });
    hit(&mut shard, 0, 0, u64::from(HITS)).unwrap();
    for limit in 1..50 {
        hit(&mut shard, limit, 0, 4).unwrap();
    }
    assert_eq!((shard.keys(), held(&shard, 0)), (4, 1), "the spent one stays");
}

proptest! {
    /// Whatever a client does to one limit, others count as if it was not there.
    #[test]
    fn a_flood_of_one_limit_costs_no_other_a_counter(
        steps in proptest::collection::vec((1..5_u32, 0..10_u64, 0..4_u64, 0..30_u64), 1..80),
        flood_hits in 1..2 * u64::from(HITS),
        bounds in prop_oneof![
            Just(Bounds { keys_max: 100, ..ROOMY }),
            Just(Bounds { bytes_max: 12_000, ..ROOMY }),
        ],
    ) {
        let mut shard = Shard::new(bounds);
        let mut counts: HashMap<(u32, u64), u64> = HashMap::new();
        let mut next = 0;
        let mut flood = |shard: &mut Shard, count: u64| {
            for _ in 0..count {
                next += 1;
                // Its own newcomers may be refused.
                let _ = hit(shard, 0, next, flood_hits);
            }
        };
        flood(&mut shard, 300);
        prop_assert!(shard.stats().refused + shard.stats().evicted_live > 0, "it is full");
        for (limit, counter, hits, more) in steps {
            let count = counts.entry((limit, counter)).or_default();
            *count += hits;
            let outcome = hit(&mut shard, limit, counter, hits);
            prop_assert_eq!(outcome.map(|outcome| outcome.after), Ok(*count));
            flood(&mut shard, more);
        }
    }
}
