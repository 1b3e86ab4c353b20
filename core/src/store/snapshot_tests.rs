//! A shard's state depends only on its operations, not on copies or allocations.

use std::time::Duration;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;

use super::super::fixtures::{self, Limit, at, key, operation};
use super::*;
use crate::bucket::Outcome;
use crate::descriptor::Charge;
use crate::key::{HoldKey, KeySecret};
use crate::limit::{Algorithm, ColdStartMode, LegacyRules, Penalty, Quota};
use crate::store::{Part, charge_all_or_none, hold_all_or_none, release, settle};

/// So tight that most insertions must evict.
const TIGHT: ShardBounds = ShardBounds { keys_max: 9, bytes_max: 1_500 };

/// When the ledger began, and the first step is taken.
const START: u64 = 4 * fixtures::LENGTH;

const SECRET: KeySecret = KeySecret::new([1; 16]);

const NAMES: [&str; 24] = [
    "a",
    "b",
    "c",
    "d",
    "e",
    "f",
    "g",
    "h",
    "i",
    "j",
    "k",
    "l",
    "m",
    "n",
    "o",
    "p",
    "q",
    "r",
    "s",
    "t",
    "u",
    "v",
    "w",
    "a longer name, which takes more of the room for texts",
];

#[derive(Clone, Debug)]
enum Step {
    Charge { name: usize, hits: u64, domain: u32 },
    Refund { name: usize, hits: u64 },
    Both { names: [usize; 2], hits: u64 },
    Hold { names: [usize; 2], hits: u64, nanos: u64 },
    Settle { number: usize, hits: Option<u64> },
    RollBack { name: usize, hits: u64, before: u64 },
    Reset { name: usize },
    Sweep,
}

fn steps() -> impl Strategy<Value = Vec<(u64, Step, bool)>> {
    let name = || 0..NAMES.len();
    let hits = || prop_oneof![Just(0), 1..4_u64, 1..30_u64];
    let step = prop_oneof![
        12 => (name(), hits(), 0..3_u32)
            .prop_map(|(name, hits, domain)| Step::Charge { name, hits, domain }),
        1 => (name(), hits()).prop_map(|(name, hits)| Step::Refund { name, hits }),
        3 => ([name(), name()], hits()).prop_map(|(names, hits)| Step::Both { names, hits }),
        3 => ([name(), name()], hits(), 1..3 * fixtures::LENGTH)
            .prop_map(|(names, hits, nanos)| Step::Hold { names, hits, nanos }),
        3 => (0..40_usize, proptest::option::of(hits()))
            .prop_map(|(number, hits)| Step::Settle { number, hits }),
        2 => (name(), hits(), 0..fixtures::LENGTH)
            .prop_map(|(name, hits, before)| Step::RollBack { name, hits, before }),
        1 => name().prop_map(|name| Step::Reset { name }),
        1 => Just(Step::Sweep),
    ];
    let pause =
        prop_oneof![40 => Just(0), 20 => 0..fixtures::LENGTH / 100, 1 => 0..2 * fixtures::LENGTH];
    proptest::collection::vec((pause, step, any::<bool>()), 1..400)
}

/// Every kind of bucket, each name one.
fn limit(name: usize) -> Limit {
    let (limit, algorithm) = match name % 5 {
        0 => (3, Algorithm::FixedWindow),
        1 => (5, Algorithm::TokenBucket { burst: 5 }),
        // Two of five keep their hits on the heap, and grow and shrink there.
        2 | 3 => (12, Algorithm::SlidingWindow),
        _ => (200, Algorithm::SlidingWindow),
    };
    let penalty =
        (name % 7 == 3).then_some(Penalty::back_off(Duration::from_nanos(fixtures::LENGTH)));
    // One of each algorithm.
    let is_spent = (5..8).contains(&name);
    let cold_start = if is_spent { ColdStartMode::Spent } else { ColdStartMode::Fresh };
    // Both eviction policies.
    let shares_by_domain = !name.is_multiple_of(2);
    let quota = fixtures::quota(limit, algorithm);
    (
        NAMES[name],
        Quota {
            penalty,
            cold_start,
            legacy: LegacyRules { shares_by_domain, ..LegacyRules::default() },
            ..quota
        },
    )
}

/// A shard with the reservations that are open in it.
struct Fixture {
    shard: Shard,
    open: Vec<(HoldKey, Vec<Part>)>,
}

fn passes(outcomes: &[Outcome]) -> bool {
    outcomes.iter().all(|outcome| !outcome.over)
}

impl Fixture {
    fn new(bounds: ShardBounds) -> Self {
        Self { shard: Shard::new(bounds), open: Vec::new() }
    }

    /// Applies the step and returns its formatted result.
    fn apply(&mut self, number: usize, step: &Step, now: Now) -> String {
        let shard = &mut self.shard;
        match step {
            Step::Charge { name, hits, domain } => {
                let mut charge = operation(limit(*name), Charge::Hits(*hits));
                charge.domain = DomainTag(*domain);
                format!("{:?}", shard.charge(&charge, &[charge.key], now))
            }
            Step::Refund { name, hits } => {
                let charge = operation(limit(*name), Charge::Refund(*hits));
                format!("{:?}", shard.charge(&charge, &[charge.key], now))
            }
            Step::Both { names, hits } => {
                let all = names.map(|name| operation(limit(name), Charge::Hits(*hits)));
                format!("{:?}", charge_all_or_none(shard, &all, now, passes))
            }
            Step::Hold { names, hits, nanos } => {
                let all = names.map(|name| operation(limit(name), Charge::Hits(*hits)));
                let expiry = now.log.plus(Duration::from_nanos(*nanos));
                let hold = HoldKey { end: expiry, id: SECRET.reservation_id(number as u64) };
                let outcomes = hold_all_or_none(shard, &all, hold, now, passes);
                if outcomes.as_ref().is_ok_and(|outcomes| passes(outcomes)) && *hits > 0 {
                    self.open.push((hold, all.iter().map(fixtures::part).collect()));
                }
                format!("{outcomes:?}")
            }
            Step::Settle { number, hits } => {
                let Some((hold, parts)) = self.open.get(*number) else { return String::new() };
                let result = match hits {
                    Some(hits) => settle(shard, parts, *hold, *hits, now),
                    None => release(shard, parts, *hold, now),
                };
                self.open.remove(*number);
                format!("{result:?}")
            }
            Step::RollBack { name, hits, before } => {
                let charge = operation(limit(*name), Charge::Hits(*hits));
                let charged_at = at(now.log.as_nanos().saturating_sub(*before));
                shard.roll_back(&charge, charged_at, now);
                String::new()
            }
            Step::Reset { name } => format!("{:?}", shard.reset(key(limit(*name)))),
            Step::Sweep => {
                shard.sweep(5, now);
                String::new()
            }
        }
    }
}

/// Runs the steps on two shards; one is replaced by `again` of itself now and then. Returns the
/// first.
fn both_stay_equal(steps: &[(u64, Step, bool)], again: impl Fn(&Shard) -> Shard) -> Shard {
    let start = || Fixture { shard: Shard::starting_at(at(START), TIGHT), open: Vec::new() };
    let (mut plain, mut copied) = (start(), start());
    let mut nanos = START;
    for (number, (pause, step, copies)) in steps.iter().enumerate() {
        nanos += pause;
        if *copies {
            copied.shard = again(&copied.shard);
        }
        let result = (plain.apply(number, step, at(nanos)), copied.apply(number, step, at(nanos)));
        assert_eq!(result.0, result.1, "{number}: {step:?}");
        let (plain, copied) = (&plain.shard, &copied.shard);
        assert_eq!(plain.snapshot(), copied.snapshot(), "{number}: {step:?}");
        assert_eq!(plain.bytes(), copied.bytes(), "{number}: {step:?}");
        let domains = |shard: &Shard| format!("{:?}", shard.domains);
        assert_eq!(domains(plain), domains(copied), "{number}: {step:?}");
    }
    plain.shard
}

fn round_trip(shard: &Shard) -> Shard {
    let snapshot = shard.snapshot();
    let again = Shard::from_snapshot(snapshot.clone()).unwrap();
    assert_eq!(again.snapshot(), snapshot);
    again
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn clone_behaves_like_the_original(steps in steps()) {
        both_stay_equal(&steps, Shard::clone);
    }

    #[test]
    fn restored_shard_behaves_like_the_original(steps in steps()) {
        both_stay_equal(&steps, round_trip);
    }
}

#[test]
fn steps_cover_every_eviction_kind() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut sum = Stats::default();
    let mut held = 0;
    for _ in 0..50 {
        let steps = steps().new_tree(&mut runner).unwrap().current();
        let shard = both_stay_equal(&steps, round_trip);
        sum += shard.stats();
        held += shard.snapshot().holds.len();
    }
    assert!(sum.expired > 100 && sum.evicted_live > 100 && sum.refused > 10, "{sum:?}");
    assert!(sum.evicted_over_limit > 0 && held > 10, "{sum:?} {held}");
}

#[test]
fn lowered_bound_evicts_on_next_insert() {
    let mut fixture = Fixture::new(TIGHT);
    for name in (0..12).filter(|name| name % 5 < 2) {
        fixture.apply(0, &Step::Charge { name, hits: 1, domain: 0 }, at(fixtures::LENGTH));
    }
    let keys = fixture.shard.keys();
    fixture.shard.set_bounds(ShardBounds { keys_max: 3, ..TIGHT });
    assert_eq!(fixture.shard.keys(), keys);
    fixture.apply(0, &Step::Charge { name: 15, hits: 1, domain: 0 }, at(fixtures::LENGTH));
    assert_eq!(fixture.shard.keys(), 3);
}

#[test]
fn invalid_shard_snapshot_is_refused() {
    let mut fixture = Fixture::new(TIGHT);
    for name in 0..6 {
        fixture.apply(0, &Step::Charge { name, hits: 1, domain: 0 }, at(fixtures::LENGTH));
    }
    fixture.apply(0, &Step::Reset { name: 2 }, at(fixtures::LENGTH));
    fixture.apply(0, &Step::Hold { names: [0, 1], hits: 1, nanos: 9 }, at(fixtures::LENGTH));
    let good = fixture.shard.snapshot();
    assert!(Shard::from_snapshot(good.clone()).is_ok());
    let refused = |change: &dyn Fn(&mut ShardSnapshot)| {
        let mut snapshot = good.clone();
        change(&mut snapshot);
        Shard::from_snapshot(snapshot).unwrap_err()
    };
    let slot = |snapshot: &mut ShardSnapshot, change: &dyn Fn(&mut SlotSnapshot)| {
        snapshot.cells[0].iter_mut().for_each(change);
    };
    assert_eq!(refused(&|snapshot| snapshot.hand = 6), InvalidShardError::Hand(6, 6));
    assert_eq!(refused(&|snapshot| snapshot.free.clear()), InvalidShardError::Free);
    assert_eq!(refused(&|snapshot| snapshot.free = vec![2, 2]), InvalidShardError::Free);
    assert_eq!(refused(&|snapshot| snapshot.free = vec![0]), InvalidShardError::Free);
    assert_eq!(refused(&|snapshot| snapshot.free = vec![2, 900]), InvalidShardError::Free);
    assert_eq!(
        refused(&|snapshot| snapshot.cells[1] = snapshot.cells[0].clone()),
        InvalidShardError::Duplicate
    );
    assert_eq!(refused(&|snapshot| snapshot.domains.clear()), InvalidShardError::Domain(0, 0));
    let long =
        |snapshot: &mut ShardSnapshot| slot(snapshot, &|slot| slot.text = "x".repeat(1_025).into());
    assert_eq!(refused(&long), InvalidShardError::Text(1_025));
    assert_eq!(refused(&|snapshot| snapshot.holds.reverse()), InvalidShardError::Holds);
    assert_eq!(refused(&|snapshot| snapshot.holds[0].hits = 0), InvalidShardError::Holds);
    let many = |snapshot: &mut ShardSnapshot| snapshot.cells = vec![None; SLOTS_MAX + 1];
    assert_eq!(refused(&many), InvalidShardError::Cells(SLOTS_MAX + 1));
    let domains =
        |snapshot: &mut ShardSnapshot| snapshot.domains = vec![DomainTag(0); (1 << 16) + 1];
    assert_eq!(refused(&domains), InvalidShardError::Domains((1 << 16) + 1));
    assert_eq!(Shard::new(TIGHT).snapshot().cells, []);
}
