//! Tests of pairs: the second limit takes what the first has no room for.

use std::time::Duration;

use proptest::prelude::*;

use super::fixtures::{Ledger, SECOND, cost, id, op, quotas};
use crate::bucket::Outcome;
use crate::command::{Atomicity, ChargeOp, Combiner, Command, HoldAction, HoldOp, Reply};
use crate::limit::{Overflow, Period, Quota, Storage, Unit, Window};
use crate::reservation::HOLD_TERM;

const DAY: Duration = Duration::from_hours(24);

/// An allowance of 10 an hour, and 20 credits.
fn pair(hits: u64) -> [ChargeOp; 2] {
    pair_of(durable(Quota::per_unit(10, Unit::Hour)), credits(20), hits)
}

fn pair_of(first: Quota, second: Quota, hits: u64) -> [ChargeOp; 2] {
    [
        op(0, Quota { overflow: Overflow::First, ..first }, hits),
        op(1, Quota { overflow: Overflow::Second, ..second }, hits),
    ]
}

fn durable(quota: Quota) -> Quota {
    Quota { storage: Storage::Durable, counts_refused: false, ..quota }
}

fn credits(limit: u64) -> Quota {
    durable(Quota::per_window(limit, Window::ENDLESS))
}

impl Ledger {
    /// The held and the spent hits of both limits.
    fn of_pair(&self) -> [(u64, u64); 2] {
        pair(0).map(|op| self.counts(&op))
    }

    fn start(&mut self, number: u64, estimate: u64) -> bool {
        let hold = |(op, name): (_, &str)| HoldOp { op, is_fixed: true, name: Some(name.into()) };
        let holds = pair(estimate).into_iter().zip(["budget", "credits"]).map(hold).collect();
        let reply = self.run(Command::Admit { id: id(number), holds, charges: Vec::new() });
        self.update(number, HoldAction::Renew(HOLD_TERM));
        matches!(reply, Reply::Held { is_held: true, .. })
    }
}

#[test]
fn straddling_cost_is_divided() {
    let mut ledger = Ledger::new();
    ledger.wait(SECOND).charge(&pair(7));
    let outcomes = ledger.charge(&pair(7));
    assert_eq!(ledger.of_pair(), [(0, 10), (0, 4)]);
    let charges = ChargeOp::as_charged(&pair(7), &outcomes).into_owned();
    ledger.run(Command::RollBack { charges, charged_at: ledger.replica.latest() });
    assert_eq!(ledger.of_pair(), [(0, 7), (0, 0)]);
}

#[test]
fn overage_has_the_window_of_its_allowance() {
    let mut ledger = Ledger::new();
    let today = Period::boundary(ledger.wait(DAY * 40).replica.latest().epoch);
    let months = |days: [i32; 3], hits| {
        let boundaries = days.map(|days| today.saturating_add_signed(days * 86_400));
        let period = Period { boundaries, utc_offset: 0, delay: 0 };
        let month = Quota::per_window(5, Window::calendar(Unit::Month));
        let quota = Quota { period, is_metered: true, ..durable(month) };
        pair_of(quota, quota, hits)
    };
    let window = |ledger: &Ledger, op: &ChargeOp| {
        let slot = ledger.replica.slots().find(|slot| slot.key == op.key).unwrap();
        let window = slot.bucket.account().unwrap().window;
        (window.starts, window.ends)
    };
    ledger.charge(&months([-9, 22, 52], 3));
    // The client gets another billing day, and then has its first overage.
    let moved = months([-18, 10, 41], 6);
    ledger.charge(&moved);
    assert_eq!(moved.each_ref().map(|op| ledger.counts(op).1), [5, 4]);
    assert_eq!(window(&ledger, &moved[1]), window(&ledger, &moved[0]));
}

#[test]
fn denial_names_the_wait_of_both() {
    let mut ledger = Ledger::new();
    ledger.charge(&pair(8));
    let wait = |ledger: &mut Ledger, hits| ledger.charge(&pair(hits))[0].retry_after;
    assert_eq!(wait(&mut ledger, 23), Some(SECOND * 3_600));
    assert_eq!(wait(&mut ledger, 31), Some(Duration::ZERO));
    assert!(ledger.start(1, 20));
    assert_eq!(ledger.of_pair(), [(2, 8), (18, 0)]);
    assert_eq!(wait(&mut ledger, 3), Some(Outcome::RUNNING_WAIT));
    assert_eq!(ledger.of_pair().map(|(_, spent)| spent), [8, 0]);
}

#[test]
fn estimates_move_no_cost_to_credits() {
    let mut ledger = Ledger::new();
    assert!(ledger.start(1, 10) && ledger.start(2, 10));
    ledger.update(2, cost(3));
    ledger.charge(&pair(4));
    assert_eq!(ledger.of_pair(), [(3, 7), (7, 0)]);
    ledger.update(1, cost(5));
    assert_eq!(ledger.of_pair(), [(0, 10), (0, 2)]);
}

#[test]
fn undecided_request_moves_no_cost() {
    for (is_allowed, spent) in [(false, [4, 0]), (true, [10, 3])] {
        let mut ledger = Ledger::new();
        let holds = pair(9).map(|op| HoldOp { op, is_fixed: true, name: None }).to_vec();
        let (hold_for, combiner) = (SECOND * 12, Combiner::all_of(2));
        ledger.run(Command::Hold {
            id: id(1),
            hold_for,
            holds,
            combiner,
            accepts_late_commit: false,
        });
        ledger.charge(&pair(4));
        if is_allowed {
            ledger.commit(1, 0);
        } else {
            ledger.run(Command::Release { id: id(1) });
        }
        assert_eq!(ledger.of_pair(), spent.map(|hits| (0, hits)));
    }
}

#[test]
fn upgrade_moves_no_running_cost() {
    let raised = durable(Quota::per_unit(100, Unit::Hour));
    for quota in [raised, raised.unlimited()] {
        let mut ledger = Ledger::new();
        assert!(ledger.start(1, 5));
        ledger.charge(&pair_of(quota, credits(20), 20));
        ledger.update(1, cost(8));
        assert_eq!(ledger.of_pair(), [(0, 28), (0, 0)]);
    }
}

#[test]
fn plain_holds_keep_their_hits() {
    let mut ledger = Ledger::new();
    assert!(ledger.reserve(1, &[op(0, durable(Quota::per_unit(10, Unit::Hour)), 8)]));
    ledger.charge(&pair(5));
    assert_eq!(ledger.commit(1, 8), Some(8));
    assert_eq!(ledger.of_pair(), [(0, 10), (0, 3)]);
}

#[test]
fn late_cost_returns_credits_first() {
    for (late, spent) in [(12, [10, 2]), (4, [4, 0]), (50, [10, 40])] {
        let mut ledger = Ledger::new();
        ledger.wait(SECOND).start(1, 15);
        assert_eq!(ledger.wait(HOLD_TERM * 2).of_pair(), [(0, 10), (0, 5)]);
        ledger.wait(SECOND).update(1, cost(late));
        assert_eq!(ledger.of_pair(), spent.map(|hits| (0, hits)));
    }
}

proptest! {
    #[test]
    fn pair_admits_the_sum_of_both(kinds in [0..4_usize, 0..4], costs in prop::collection::vec(1..9_u64, 0..12)) {
        let quota = |kind: usize, limit| quotas(limit, Unit::Hour).get(kind).copied().unwrap_or(credits(limit));
        let (mut ledger, mut spent) = (Ledger::new(), 0);
        for hits in costs {
            let charges = pair_of(quota(kinds[0], 10), quota(kinds[1], 20), hits);
            let atomicity = Atomicity::AllOrNone(Combiner::all_of(2));
            let previewed = ledger.run(Command::Preview { charges: charges.to_vec(), atomicity });
            let charged = ledger.charge(&charges);
            let is_same = matches!(previewed, Reply::Previewed { outcomes, .. } if outcomes == charged);
            prop_assert!(is_same);
            prop_assert_eq!([charged[0].over, charged[1].over], [spent + hits > 30; 2]);
            let taken = if charged[0].over { 0 } else { hits };
            let first = (spent + taken).min(10) - spent.min(10);
            prop_assert_eq!(charged[0].after - charged[0].before, first, "{:?}", charged);
            spent += taken;
            prop_assert_eq!(charges.map(|op| ledger.counts(&op).1), [spent.min(10), spent.saturating_sub(10)]);
        }
    }
}

#[test]
fn totals_show_the_quota_of_overage() {
    let pair = |limit, hits| {
        let first = Quota { is_metered: true, ..durable(Quota::per_unit(limit, Unit::Hour)) };
        pair_of(first, credits(20), hits)
    };
    let mut ledger = Ledger::new();
    ledger.charge(&pair(10, 7));
    ledger.charge(&pair(5, 1));
    ledger.charge(&pair(5, 1));
    let [first, _] = pair(5, 0);
    let (bucket, _) = ledger.replica.inspect(first.key, &first.quota);
    let lines = bucket.account().unwrap().window_totals().remove(0).lines.into_iter();
    let quotas = lines.map(|line| (line.terms.unwrap().quota, line.hits));
    assert_eq!(Vec::from_iter(quotas), [(Some(10), 7), (Some(5), 0)]);
}
