//! Checks request parts against the whole request.

use std::time::Duration;

use proptest::prelude::*;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{Quota, Unit};

use super::*;

fn charging(slot: u16, shadow: bool, quota_mode: bool) -> ChargeOp {
    ChargeOp {
        key: Key::from_halves(u64::from(slot), 1),
        slot: HashSlot(slot),
        quota: Quota::per_unit(10, Unit::Minute),
        charge: Charge::Hits(2),
        domain: DomainTag(1),
        text: "d".into(),
        shadow,
        quota_mode,
        tier: None,
        thresholds: None,
    }
}

fn outcome(over: bool, wait: u64) -> Outcome {
    let retry_after = over.then(|| Duration::from_secs(1 + wait));
    let (after, remaining) = if over { (4, 0) } else { (6, 4) };
    Outcome { over, before: 4, after, remaining, reset_after: Duration::ZERO, retry_after }
}

#[test]
fn split_groups_slots_in_order() {
    let slots = [0, 1, 2, 3, 4_095, 0].map(HashSlot);
    let parts = split(slots.into_iter(), 3);
    let expected = [(1, vec![0, 3, 4, 5]), (2, vec![1]), (3, vec![2])];
    let expected = expected.map(|(group, positions)| GroupPart { group, positions });
    assert_eq!(parts, expected);
    assert_eq!(single_group(slots.into_iter(), 3), None);
    assert_eq!(single_group(slots.into_iter(), 1), Some(1));
    assert_eq!(single_group([3, 6].map(HashSlot).into_iter(), 3), Some(1));
    assert_eq!(single_group([].into_iter(), 3), Some(1));
}

#[test]
fn missing_or_extra_positions_are_detected() {
    assert_eq!(in_order(2, [(1, 'b'), (0, 'a')]), Some(vec!['a', 'b']));
    assert_eq!(in_order(2, [(1, 'b')]), None);
    assert_eq!(in_order(1, [(0, 'a'), (1, 'b')]), None);
}

#[test]
fn rolled_back_outcome_excludes_the_charge() {
    let result = rolled_back_outcome(&charging(0, false, false), &outcome(false, 0));
    assert_eq!((result.before, result.after, result.remaining), (4, 4, 6));
    assert_eq!(
        rolled_back_outcome(&charging(0, false, false), &outcome(true, 0)),
        outcome(true, 0)
    );
}

type Request = (Vec<ChargeOp>, Combiner, Vec<Outcome>);

/// Requests of items with up to three charges each, in any modes, and their outcomes.
fn requests() -> impl Strategy<Value = Request> {
    let charge = (0_u16..6, any::<bool>(), any::<bool>(), any::<bool>(), 0_u64..5);
    let item = prop_oneof![Just(None), prop::collection::vec(charge, 0..4).prop_map(Some),];
    let items = prop::collection::vec(item, 0..5);
    (items, any::<bool>(), any::<bool>()).prop_map(|(items, shadow, quota)| {
        let (mut charges, mut outcomes, mut matches) = (Vec::new(), Vec::new(), Vec::new());
        for item in items {
            let Some(item) = item else {
                matches.push(DescriptorMatch::Unmatched);
                continue;
            };
            let start = charges.len();
            for (slot, shadow, quota_mode, over, wait) in item {
                charges.push(charging(slot, shadow, quota_mode));
                outcomes.push(outcome(over, wait));
            }
            matches.push(DescriptorMatch::Counted(start..charges.len()));
        }
        let combining =
            Combiner { items: matches, modes: Modes { shadow, quota }, quota_groups: Vec::new() };
        (charges, combining, outcomes)
    })
}

proptest! {
    /// Every part of a request that passes is charged.
    #[test]
    fn parts_pass_whenever_the_whole_does((charges, combining, outcomes) in requests()) {
        prop_assume!(combining.passes(&charges, &outcomes));
        for part in split(charges.iter().map(|charging| charging.slot), 3) {
            let select = |position: &usize| (charges[*position].clone(), outcomes[*position]);
            let (charges_here, outcomes_here): (Vec<_>, Vec<_>) = part.positions.iter().map(select).unzip();
            let here = combining_for(&combining, &charges, &part.positions);
            prop_assert_eq!(here.items.len(), combining.items.len() + EXTRA_ITEMS);
            prop_assert!(here.passes(&charges_here, &outcomes_here), "{:?} {:?}", part, here);
        }
    }
}
