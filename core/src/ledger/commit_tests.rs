//! Commits that arrive late or repeatedly.

use proptest::prelude::*;

use super::fixtures::{Ledger, SECOND, id, op, quotas};
use crate::command::{ChargeOp, Command, Reply};
use crate::limit::{Quota, Storage, Unit};
use crate::replica::fixtures::BOUNDS;
use crate::reservation::{ENDED_TERM, LAPSED_TERM, PARTITIONS};

fn metered(hits: u64) -> ChargeOp {
    let quota = Quota::per_unit(1_000_000, Unit::Year).with_overdraft();
    op(0, Quota { is_metered: true, storage: Storage::Durable, ..quota }, hits)
}

/// Whether a commit is taken for a repeat; `None` if it is refused.
fn is_repeat(ledger: &mut Ledger, number: u64, hits: u64) -> Option<bool> {
    match ledger.run(Command::Settle { id: id(number), hits, quotas: Vec::new() }) {
        Reply::Settled { reservation, .. } => Some(reservation.is_committed()),
        _ => None,
    }
}

#[test]
fn expired_reservation_still_takes_its_commit() {
    for quota in quotas(100, Unit::Year) {
        let mut ledger = Ledger::new();
        let op = op(0, quota, 50);
        assert!(ledger.reserve(1, std::slice::from_ref(&op)));
        assert_eq!(ledger.wait(SECOND * 11).counts(&op), (0, 0));
        assert_eq!(ledger.replica.reservations().count(), 0);
        assert_eq!([ledger.commit(1, 37), ledger.commit(1, 37)], [Some(37), None]);
        assert_eq!(ledger.counts(&op), (0, 37));
    }
}

#[test]
fn bill_waits_longer_than_a_budget() {
    let mut ledger = Ledger::new();
    assert!(ledger.reserve(1, &[op(1, Quota::per_unit(9, Unit::Year), 1)]));
    assert!(ledger.reserve(2, &[metered(1)]) && ledger.reserve(3, &[metered(1)]));
    ledger.wait(SECOND * 11).wait(ENDED_TERM);
    assert_eq!([ledger.commit(1, 5), ledger.commit(2, 5)], [None, Some(5)]);
    ledger.wait(LAPSED_TERM);
    assert_eq!([ledger.commit(2, 5), ledger.commit(3, 5)], [None, None]);
}

#[test]
fn expired_slots_take_no_commit() {
    let mut ledger = Ledger::new();
    assert!(ledger.reserve(1, &[op(0, Quota::concurrent(1), 1)]));
    assert_eq!(ledger.wait(SECOND * 11).commit(1, 1), None);
}

#[test]
fn committed_reservations_displace_no_bill() {
    let mut ledger = Ledger::new();
    assert!(ledger.reserve(0, &[metered(1)]));
    ledger.wait(SECOND * 11);
    let count = (BOUNDS.reservations_max / PARTITIONS + 200) as u64;
    // These IDs share a partition.
    let number = |at: u64| at * PARTITIONS as u64;
    for at in 1..=count {
        assert!(ledger.reserve(number(at), &[metered(1)]));
        assert_eq!(ledger.commit(number(at), 1), Some(1));
    }
    assert_eq!(is_repeat(&mut ledger, number(1), 1), None);
    assert_eq!(is_repeat(&mut ledger, number(count), 1), Some(true));
    assert_eq!(is_repeat(&mut ledger, 0, 7), Some(false));
    assert_eq!(ledger.counts(&metered(0)), (0, count + 7));
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Commit(u64),
    Cancel,
    Expire,
    ExpireUnswept,
}

fn step() -> impl Strategy<Value = Step> {
    let others = prop::sample::select(vec![Step::Cancel, Step::Expire, Step::ExpireUnswept]);
    prop_oneof![(0..200_u64).prop_map(Step::Commit), others]
}

proptest! {
    #[test]
    fn only_the_first_end_counts(steps in prop::collection::vec(step(), 1..8)) {
        let mut ledger = Ledger::new();
        prop_assert!(ledger.reserve(1, &[metered(50)]));
        let mut billed = None;
        let mut is_cancelled = false;
        for step in steps {
            match step {
                Step::Commit(hits) => {
                    let expected = if is_cancelled { None } else { Some(billed.is_some()) };
                    prop_assert_eq!(is_repeat(&mut ledger, 1, hits), expected);
                    if !is_cancelled {
                        billed = billed.or(Some(hits));
                    }
                    prop_assert_eq!(ledger.commit(1, hits), billed);
                    prop_assert_eq!(ledger.counts(&metered(0)), (0, billed.unwrap_or(0)));
                }
                Step::Cancel => {
                    ledger.run(Command::Release { id: id(1) });
                    is_cancelled |= billed.is_none();
                }
                Step::Expire => {
 ledger.wait(SECOND * 11);
}
                Step::ExpireUnswept => ledger.now += SECOND * 11,
            }
        }
    }
}
