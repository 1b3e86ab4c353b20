//! Voids and receipts refund a request's billed hits once, in any order.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixtures::*;
use crate::bill::{BillId, BillKind, BillTag, TABLE_WEIGHT_MAX};
use crate::command::{
    Atomicity, Call, ChargeOp, Combiner, Command, CommandError, DecisionTag, GroupBounds, HoldOp,
    Reply,
};
use crate::limit::{Quota, Storage, Unit};
use crate::replica::fixtures::{BOUNDS, restore};
use crate::reservation::LAPSED_TERM;

fn billed(limit: u64) -> ChargeOp {
    let plain = quotas(limit, Unit::Year)[0];
    op(0, Quota { storage: Storage::Durable, is_metered: true, ..plain }, 1)
}

fn tag(kind: BillKind, sender: u64, sequence: u64) -> BillTag {
    BillTag::new(kind, BillId { sender, sequence })
}

fn charge(op: &ChargeOp) -> Command {
    let atomicity = Atomicity::AllOrNone(Combiner::all_of(1));
    Command::Charge { charges: vec![op.clone()], atomicity }
}

fn run(ledger: &mut Ledger, tag: BillTag, command: Command) -> Reply {
    let call = Call { bill: Some(tag), ..Call::new(command) };
    ledger.replica.apply_call(&call, ledger.replica.latest()).reply
}

proptest! {
    #[test]
    fn only_allowed_requests_without_a_void_are_billed(steps in vec((0..8_u64, 0..4), 0..40)) {
        let (mut ledger, op) = (Ledger::new(), billed(3));
        // Every step can leave an admission open.
        let bounds = GroupBounds { reservations_max: steps.len(), ..BOUNDS };
        ledger.run(Command::Resize { bounds, evicts_exhausted: false, weights: Default::default() });
        let charged_at = ledger.wait(SECOND).replica.latest();
        let (mut is_billed, mut is_void) = ([false; 8], [false; 8]);
        for (number, action) in steps {
            let (at, charges) = (number as usize, vec![op.clone()]);
            let tag = tag(BillKind::OPEN[at % 2], 1, number);
            let fits = !is_void[at] && ledger.counts(&op).1 < 3;
            let command = match (action, is_billed[at]) {
                (0, _) => Command::Void { ids: vec![tag.id] },
                (_, true) => Command::Undo { charges, before: vec![0], charged_at },
                (1, false) => Command::Admit { id: id(ledger.replica.totals().calls), holds: Vec::new(), charges },
                (_, false) => charge(&op),
            };
            run(&mut ledger, tag, command);
            is_void[at] |= action == 0;
            is_billed[at] = action != 0 && !is_billed[at] && fits;
            let expected = is_billed.iter().filter(|it| **it).count();
            prop_assert_eq!(ledger.counts(&op).1, expected as u64);
        }
    }
}

#[test]
fn traffic_does_not_evict_the_bill_of_a_silent_sender() {
    let (mut ledger, op) = (Ledger::new(), billed(1 << 20));
    let silent = tag(BillKind::Numbered, 1, 1);
    run(ledger.wait(SECOND), silent, charge(&op));
    for number in 0..40_000 {
        run(
            &mut ledger,
            BillTag { oldest: number, ..tag(BillKind::Numbered, 2, number) },
            charge(&op),
        );
        run(&mut ledger, tag(BillKind::Random, number, 0), charge(&op));
    }
    ledger.replica = restore(&ledger.replica.view());
    let view = ledger.replica.view();
    let counts = BillKind::OPEN.map(|kind| view.bills().iter_after(kind, None).count());
    assert_eq!(counts, [2, TABLE_WEIGHT_MAX]);
    ledger.wait(LAPSED_TERM - SECOND).run(Command::Void { ids: vec![silent.id] });
    assert_eq!(ledger.counts(&op).1, 80_000);
}

#[test]
fn forgotten_receipt_is_refused() {
    let (mut ledger, op) = (Ledger::new(), billed(1 << 20));
    ledger.wait(SECOND).hit(op.quota, 50_000);
    let start = ledger.replica.latest();
    let redeem = |ledger: &mut Ledger, number: u64| {
        let mut charged_at = start;
        charged_at.log = start.log.plus(std::time::Duration::from_nanos(number));
        let rollback = Command::RollBack { charges: vec![op.clone()], charged_at };
        run(ledger, tag(BillKind::Redeemed, number, 0), rollback)
    };
    assert!((0..40_000).chain([39_000]).all(|number| redeem(&mut ledger, number) == Reply::Done));
    let refused = Reply::Failed(CommandError::UnknownReservation);
    assert_eq!(redeem(&mut ledger, 0), refused);
    assert_eq!(redeem(ledger.wait(LAPSED_TERM + SECOND), 39_000), refused);
    assert_eq!(ledger.counts(&op).1, 10_000);
}

/// An attempt that finds no stored reply, because each has a decision of its own.
fn attempt(ledger: &mut Ledger, tag: BillTag, is_retry: bool, command: Command) -> Reply {
    let session = ledger.replica.totals().calls;
    let decision = Some(DecisionTag { session, is_retry, ..DecisionTag::default() });
    let call = Call { bill: Some(tag), decision, ..Call::new(command) };
    ledger.replica.apply_call(&call, ledger.replica.latest()).reply
}

proptest! {
    #[test]
    fn attempts_of_a_bill_pay_once(
        steps in vec((0..6_u64, any::<bool>()), 0..40),
        is_debt in any::<bool>(),
    ) {
        let mut ledger = Ledger::new();
        let mut op = billed(3);
        if is_debt {
            op.quota = op.quota.with_overdraft();
        }
        let mut paid = BTreeSet::new();
        for (number, is_retry) in steps {
            let tag = tag(BillKind::Numbered, 1, number);
            let is_retry = is_retry || !is_debt && paid.contains(&number);
            let reply = attempt(ledger.wait(SECOND), tag, is_retry, charge(&op));
            if is_debt || paid.len() < 3 {
                paid.insert(number);
            }
            if let (false, Reply::Outcomes(outcomes)) = (is_debt, reply) {
                prop_assert_eq!(outcomes[0].over, !paid.contains(&number));
            }
            prop_assert_eq!(ledger.counts(&op).1, paid.len() as u64);
        }
    }
}

#[test]
fn overtaken_attempt_pays_nothing() {
    let mut ledger = Ledger::new();
    let op = billed(10);
    let tag = tag(BillKind::Numbered, 1, 1);
    attempt(&mut ledger, tag, true, charge(&op));
    ledger.replica = restore(&ledger.replica.view());
    let refused = attempt(&mut ledger, tag, false, charge(&op));
    assert_eq!(refused, Reply::Failed(CommandError::ReplyExpired));
    assert_eq!(ledger.counts(&op).1, 1);
}

#[test]
fn retry_replaces_its_admission() {
    let mut ledger = Ledger::new();
    let op = billed(1);
    let holds = vec![HoldOp { op, is_fixed: true, name: None }];
    let admit = Command::Admit { id: id(1), holds, charges: Vec::new() };
    for is_retry in [false, true, true] {
        let reply = attempt(&mut ledger, tag(BillKind::Numbered, 1, 1), is_retry, admit.clone());
        assert!(matches!(reply, Reply::Held { is_held: true, .. }), "{reply:?}");
    }
}

#[test]
fn delayed_attempt_of_a_closed_bill_pays_nothing() {
    let mut ledger = Ledger::new();
    let op = billed(10);
    let first = tag(BillKind::Numbered, 1, 1);
    attempt(&mut ledger, first, true, charge(&op));
    attempt(
        &mut ledger,
        BillTag { oldest: 2, ..tag(BillKind::Numbered, 1, 2) },
        false,
        charge(&op),
    );
    let refused = attempt(&mut ledger, first, false, charge(&op));
    assert_eq!(refused, Reply::Failed(CommandError::ReplyExpired));
    assert_eq!(ledger.counts(&op).1, 2);
}

#[test]
fn repeat_of_a_delivered_cost_succeeds_and_pays_nothing() {
    let mut ledger = Ledger::new();
    let op = billed(10);
    let cost = Command::Charge { charges: vec![op.clone()], atomicity: Atomicity::All };
    let first = tag(BillKind::Numbered, 1, 1);
    let second = BillTag { oldest: 2, ..tag(BillKind::Numbered, 1, 2) };
    for tag in [first, second, first] {
        let reply = attempt(&mut ledger, tag, true, cost.clone());
        assert!(matches!(&reply, Reply::Outcomes(all) if all.len() == 1), "{reply:?}");
    }
    assert_eq!(ledger.counts(&op).1, 2);
}
