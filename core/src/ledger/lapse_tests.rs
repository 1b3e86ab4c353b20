//! Costs that arrive after their holds have ended, or at a full store.

use super::fixtures::*;
use crate::bucket::{Entry, Line, Span};
use crate::command::{Atomicity, ChargeOp, Command, HoldAction, UpdateResult};
use crate::limit::{Quota, Storage, Unit};
use crate::replica::fixtures::restore;
use crate::reservation::{HOLD_TERM, LAPSED_TERM};

fn budget() -> ChargeOp {
    let plain = Quota::per_unit(1_000, Unit::Hour);
    op(0, Quota { storage: Storage::Durable, is_metered: true, ..plain }, 100)
}

fn running(budget: ChargeOp) -> Ledger {
    let mut ledger = Ledger::new();
    assert!(ledger.admit(1, &[budget], &[]));
    ledger.update(1, HoldAction::Renew(HOLD_TERM));
    ledger
}

/// The hits of each window, and their estimated part.
fn totals(ledger: &Ledger) -> Vec<(u64, u64)> {
    let (bucket, _) = ledger.replica.inspect(budget().key, &budget().quota);
    let account = bucket.account().unwrap();
    let sum = |total: &Entry| {
        let lines = account.corrected_lines(total);
        let hits = lines.iter().map(|line| line.hits).sum();
        Line::sum(&lines, Span::window(total.window.starts), hits)
    };
    let lines = account.window_totals().into_iter().map(|total| sum(&total));
    lines.map(|line| (line.hits, line.estimated)).collect()
}

#[test]
fn late_cost_replaces_the_estimate() {
    let unknown = HoldAction::Settle(Vec::new());
    for (end, seconds, expected) in [
        (cost(5_000), 1, &[(5_000, 0)][..]),
        (cost(30), 1, &[(30, 0)]),
        (HoldAction::Cancel, 1, &[]),
        (unknown, 1, &[(100, 100)]),
        (cost(5_000), 3_600, &[(100, 0), (4_900, 0)]),
        (cost(30), 3_600, &[(30, 0)]),
    ] {
        let mut ledger = running(budget());
        assert_eq!(totals(ledger.wait(HOLD_TERM)), [(100, 100)]);
        assert_eq!(ledger.replica.totals().reservations, 0);
        ledger.replica = restore(&ledger.wait(SECOND * seconds).replica);
        assert_eq!(ledger.update(1, HoldAction::Renew(HOLD_TERM)), UpdateResult::Unknown);
        assert_eq!(ledger.update(1, end.clone()).budgets().len(), 1);
        assert_eq!(ledger.update(1, end), UpdateResult::Unknown);
        assert_eq!(totals(&ledger), expected);
    }
}

#[test]
fn late_cost_corrects_every_algorithm() {
    for quota in quotas(1_000, Unit::Year) {
        for hits in [30, 500] {
            let budget = op(0, Quota { accepts_late_costs: true, ..quota }, 100);
            let mut ledger = running(budget.clone());
            ledger.wait(HOLD_TERM).update(1, cost(hits));
            assert_eq!(ledger.counts(&budget), (0, hits));
        }
    }
}

/// Found by seed 1926 of the cluster's simulation.
#[test]
fn late_cost_corrects_an_estimate_that_became_debt() {
    for quota in quotas(10, Unit::Year) {
        let quota = Quota { accepts_late_costs: true, ..quota.with_overdraft() };
        let budget = op(0, quota, 8);
        let mut ledger = running(budget.clone());
        let charges = vec![op(0, quota, 3)];
        ledger.run(Command::Charge { charges, atomicity: Atomicity::Independent });
        ledger.wait(HOLD_TERM).update(1, cost(2));
        assert_eq!(ledger.counts(&budget), (0, 5), "{:?}", quota.algorithm);
    }
}

#[test]
fn unspent_holds_still_take_costs() {
    let mut released = running(budget());
    released.run(Command::Release { id: id(1) });
    let mut unconfirmed = Ledger::new();
    assert!(unconfirmed.admit(1, &[budget()], &[]));
    for mut ledger in [released, unconfirmed] {
        assert_eq!(ledger.wait(HOLD_TERM).counts(&budget()), (0, 0));
        assert_eq!(ledger.clone().wait(LAPSED_TERM).update(1, cost(7)), UpdateResult::Unknown);
        ledger.update(1, cost(7));
        assert_eq!(totals(&ledger), [(7, 0)]);
    }
}

#[test]
fn full_store_takes_admitted_costs() {
    for quota in quotas(10, Unit::Year) {
        let budget =
            |number| op(number * SAME_SHARD, Quota { accepts_late_costs: true, ..quota }, 4);
        let mut ledger = running(budget(1));
        ledger.resize(1);
        ledger.hit(quota, 10);
        assert!(!ledger.admit(2, &[budget(2)], &[]), "its cost would find no room");
        assert_eq!(ledger.update(1, cost(7)).budgets().len(), 1);
        ledger.replica = restore(&ledger.replica);
        assert_eq!(ledger.counts(&budget(1)), (0, 7));
    }
}
