//! Voids and receipts refund a request's billed hits once, in any order.

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixtures::*;
use crate::bill::{BillId, BillKind, BillTag, TABLE_WEIGHT_MAX};
use crate::command::{
    Atomicity, Call, ChargeOp, Combiner, Command, CommandError, GroupBounds, Reply,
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
