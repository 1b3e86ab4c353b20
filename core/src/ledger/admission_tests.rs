//! Slots, extended reservations, and admissions against a naive model.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixtures::*;
use crate::command::{ChargeOp, Command, CommandError, HoldAction, Reply, UpdateResult};
use crate::limit::{Quota, Unit};
use crate::replica::fixtures::restore;
use crate::reservation::HOLD_TERM;

const UNKNOWN: Reply = Reply::Failed(CommandError::UnknownReservation);

fn slot(limit: u64) -> ChargeOp {
    op(1, Quota::concurrent(limit), 1)
}

fn extend(number: u64, seconds: u32) -> Command {
    Command::Extend { id: id(number), hold_for: SECOND * seconds }
}

#[test]
fn tiers_share_one_slot_counter() {
    let mut ledger = Ledger::new();
    let asked = [(1, 1), (2, 1), (3, 2), (4, 2)];
    let admitted = asked.map(|(number, limit)| ledger.admit(number, &[slot(limit)], &[]));
    assert_eq!(admitted, [true, false, true, false]);
    assert!(ledger.admit(5, &[op(1, Quota::concurrent(1).unlimited(), 1)], &[]));
    ledger.update(1, cost(9));
    assert_eq!(ledger.counts(&slot(1)), (2, 0));
}

#[test]
fn shadow_limits_admit_and_count() {
    let mut ledger = Ledger::new();
    let ops =
        [slot(1), op(0, quotas(5, Unit::Hour)[0], 4)].map(|op| ChargeOp { shadow: true, ..op });
    assert!(ledger.admit(1, &ops, &[]) && ledger.admit(2, &ops, &[]));
    ledger.update(2, cost(7));
    assert_eq!(ops.map(|op| ledger.counts(&op)), [(1, 0), (4, 7)]);
}

#[test]
fn charging_slots_stores_no_bucket() {
    let mut ledger = Ledger::new();
    assert!((0..3).all(|_| !ledger.charge(&[slot(1)])[0].over));
    assert!(ledger.admit(1, &[slot(1)], &[]));
    assert_eq!(ledger.charge(&[slot(1)])[0].retry_after, Some(SECOND));
    assert_eq!(ledger.replica.totals().keys, 0);
}

#[test]
fn extension_only_postpones_the_expiry() {
    let (mut ledger, ops) = (Ledger::new(), [slot(1), op(0, quotas(5, Unit::Hour)[0], 4)]);
    assert!(ledger.reserve(1, &ops));
    assert_eq!(ledger.wait(SECOND * 9).run(extend(1, 20)), Reply::Done);
    assert_eq!(ledger.run(extend(1, 1)), Reply::Done);
    assert!(!ledger.wait(SECOND * 19).reserve(2, &ops[..1]));
    let mut late = ledger.clone();
    late.now += SECOND;
    assert_eq!(late.run(extend(1, 20)), UNKNOWN);
    assert!(late.reserve(2, &ops));
    assert_eq!(ledger.commit(1, 3), Some(3));
    assert_eq!(ops.map(|op| ledger.counts(&op)), [(0, 0), (0, 3)]);
}

#[test]
fn admissions_and_reservations_stay_apart() {
    let mut ledger = Ledger::new();
    assert!(ledger.admit(1, &[slot(2)], &[]) && ledger.reserve(2, &[slot(2)]));
    assert_eq!((ledger.run(extend(1, 99)), ledger.commit(1, 0)), (UNKNOWN, None));
    assert_eq!(ledger.update(2, HoldAction::Cancel), UpdateResult::Unknown);
    assert_eq!(ledger.counts(&slot(2)), (2, 0));
}

#[test]
fn full_store_delays_only_the_cost() {
    for quota in quotas(10, Unit::Year) {
        let (mut ledger, ops) = (Ledger::new(), [slot(1), op(SAME_SHARD, quota, 4)]);
        let counts = |ledger: &Ledger| ops.each_ref().map(|op| ledger.counts(op));
        ledger.resize(1);
        ledger.hit(quota, 10);
        assert!(ledger.admit(1, &ops, &[]));
        assert_eq!(ledger.update(1, cost(7)), UpdateResult::Failed);
        assert_eq!(counts(&ledger), [(0, 0), (4, 0)]);
        assert_eq!(counts(ledger.clone().wait(HOLD_TERM)), [(0, 0); 2], "it stays full");
        ledger.resize(2);
        assert_eq!(counts(ledger.clone().wait(HOLD_TERM)), [(0, 0), (0, 7)], "the holder dies");
        assert_eq!(ledger.update(1, cost(7)).budgets().len(), 1);
        assert_eq!(counts(ledger.wait(HOLD_TERM)), [(0, 0), (0, 7)]);
    }
}

/// Three slots, a budget of 30 and a rate of 12, which do not refill.
#[derive(Default)]
struct Model {
    /// The estimate, the expiry, and whether it is confirmed.
    open: BTreeMap<u64, (u64, Duration, bool)>,
    spent: u64,
    admitted: u64,
}

impl Model {
    fn held(&self) -> u64 {
        self.open.values().map(|(estimate, ..)| estimate).sum()
    }

    fn admit(&mut self, number: u64, estimate: u64, now: Duration) -> bool {
        let fits = self.open.len() < 3 && self.spent + self.held() + estimate <= 30;
        let is_admitted = fits && self.admitted < 12;
        if is_admitted {
            self.admitted += 1;
            self.open.insert(number, (estimate, now + HOLD_TERM, false));
        }
        is_admitted
    }

    fn update(&mut self, number: u64, action: &HoldAction, now: Duration) -> bool {
        let Some((estimate, ..)) = self.open.remove(&number) else { return false };
        match action {
            HoldAction::Renew(term) => self.open.extend([(number, (estimate, now + *term, true))]),
            HoldAction::Settle(costs) => self.spent += costs.first().map_or(estimate, |it| it.hits),
            HoldAction::Cancel => {}
        }
        true
    }

    fn sweep(&mut self, now: Duration) {
        for (_, (estimate, _, is_confirmed)) in self.open.extract_if(.., |_, it| it.1 <= now) {
            self.spent += if is_confirmed { estimate } else { 0 };
        }
    }
}

proptest! {
    #[test]
    fn admissions_agree_with_model(
        algorithm in 0..3_usize,
        steps in vec((0..12_usize, 0..4_u64, 1..10_u64, 0..4_u32), 1..90),
    ) {
        let budget = |hits| op(0, quotas(30, Unit::Year)[algorithm], hits);
        let rate = || op(2, quotas(12, Unit::Year)[algorithm], 1);
        let (mut ledger, mut model) = (Ledger::new(), Model::default());
        for (kind, number, hits, seconds) in steps {
            ledger.now += SECOND * seconds;
            let renew = HoldAction::Renew(Duration::from_secs(hits));
            let actions =
                [renew, cost(hits - 1), HoldAction::Settle(Vec::new()), HoldAction::Cancel];
            match kind {
                0..6 => {
                    let action = &actions[kind % 4];
                    let is_known = ledger.update(number, action.clone()) != UpdateResult::Unknown;
                    prop_assert_eq!(is_known, model.update(number, action, ledger.now));
                }
                6..11 if !model.open.contains_key(&number) => {
                    let is_held = ledger.admit(number, &[slot(3), budget(hits)], &[rate()]);
                    prop_assert_eq!(is_held, model.admit(number, hits, ledger.now));
                }
                6..11 => model.sweep(ledger.wait(Duration::ZERO).now),
                _ => ledger.replica = restore(&ledger.replica),
            }
            let due =
                [(model.open.len() as u64, 0), (model.held(), model.spent), (0, model.admitted)];
            prop_assert_eq!([slot(3), budget(0), rate()].map(|op| ledger.counts(&op)), due);
        }
    }
}
