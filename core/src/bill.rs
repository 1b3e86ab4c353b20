//! The fixed costs that recent requests have paid to billed limits, by an ID that their proxy chose.
//!
//! A proxy that gets no decision cannot know whether its request was charged. It voids the bill,
//! which refunds a charge that was made, and refuses one that is still on its way.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use crate::operands::ChargeOp;
use crate::reservation::LAPSED_TERM;
use crate::time::{LogTime, Now};

/// Charges that the bills of one kind may have, about 10 MiB. A bill without any counts as one.
pub(crate) const TABLE_WEIGHT_MAX: usize = 32_768;

/// Charges of one bill: more than the limits of a route.
pub const BILL_CHARGES_MAX: usize = 64;

/// Names a bill. Whoever knows the ID can void the bill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BillId {
    /// Random for each process, or for each request.
    pub sender: u64,
    /// Counts that process's bills, or is random too.
    pub sequence: u64,
}

/// Each kind has its own bound, so that a flood of one evicts no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BillKind {
    /// The bill stays until its sender's [`BillTag::oldest`] passes it.
    Numbered,
    /// The sender cannot number its bills, so each stays until newer ones need the room.
    Random,
    /// The bill was refunded by its receipt.
    Redeemed,
    /// The bill takes no charges.
    Void,
}

/// The bill that a call belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BillTag {
    /// The bill's ID.
    pub id: BillId,
    /// The bill's kind.
    pub kind: BillKind,
    /// The lowest sequence that the sender may still void.
    pub oldest: u64,
}

/// One request's bill in one ledger or group.
#[derive(Clone, Debug, PartialEq)]
pub struct Bill {
    /// The tag of the bill's latest call.
    pub tag: BillTag,
    /// The time from which the bill's age counts.
    pub at: LogTime,
    /// The charges without their labels, and when each was made.
    pub charges: Arc<[(ChargeOp, Now)]>,
    /// Whether a retry has paid, so that a first attempt can only be one that it has overtaken.
    pub is_retried: bool,
}

/// The bills of one ledger or group, by kind.
#[derive(Clone, Debug, Default)]
pub struct Bills([Arc<Table>; BillKind::ALL.len()]);

#[derive(Clone, Debug, Default)]
struct Table {
    by_id: BTreeMap<BillId, Bill>,
    by_age: BTreeSet<(LogTime, BillId)>,
    weight: usize,
}

impl BillKind {
    /// Every kind, in the order of their numbers in the log.
    pub const ALL: [Self; 4] = [Self::Numbered, Self::Random, Self::Redeemed, Self::Void];

    /// The kinds that have charges.
    pub const OPEN: [Self; 2] = [Self::Numbered, Self::Random];
}

impl BillTag {
    /// The tag of a bill that is not numbered.
    pub const fn new(kind: BillKind, id: BillId) -> Self {
        Self { id, kind, oldest: 0 }
    }
}

impl Bills {
    /// Stores a bill's new state, and drops the bills that this makes needless.
    pub fn update(&mut self, bill: Bill) {
        let BillTag { id, kind, oldest } = bill.tag;
        if kind == BillKind::Void {
            BillKind::OPEN.into_iter().for_each(|open| self.table_mut(open).remove(id));
        }
        let table = self.table_mut(kind);
        let closed = BillId { sequence: 0, ..id }..BillId { sequence: oldest, ..id };
        while let Some((&earlier, _)) = table.by_id.range(closed.clone()).next() {
            table.remove(earlier);
        }
        self.insert(bill);
    }

    /// Adds a bill of a snapshot.
    pub fn insert(&mut self, bill: Bill) {
        let table = self.table_mut(bill.tag.kind);
        table.remove(bill.tag.id);
        table.weight += bill.charges.len().max(1);
        table.by_age.insert((bill.at, bill.tag.id));
        table.by_id.insert(bill.tag.id, bill);
        while table.weight > TABLE_WEIGHT_MAX
            && let Some(&(_, oldest)) = table.by_age.first()
        {
            table.remove(oldest);
        }
    }

    /// Adds a bill of another group, which may have other charges of the same request.
    pub fn merge(&mut self, bill: &Bill) {
        let own = self.get(bill.tag.kind, bill.tag.id).map_or(&[][..], |own| &own.charges);
        let is_new = |(op, _): &&(ChargeOp, Now)| own.iter().all(|(it, _)| it.key != op.key);
        let all = own.iter().chain(bill.charges.iter().filter(is_new));
        self.insert(Bill { charges: all.take(BILL_CHARGES_MAX).cloned().collect(), ..*bill });
    }

    /// Drops the bills that are as old as a late cost may be.
    pub fn sweep(&mut self, now: LogTime) {
        for table in &mut self.0 {
            while let Some(&(at, id)) = table.by_age.first()
                && now.since(at) >= LAPSED_TERM
            {
                Arc::make_mut(table).remove(id);
            }
        }
    }

    /// All bills, in a fixed order.
    pub fn iter(&self) -> impl Iterator<Item = &Bill> {
        self.0.iter().flat_map(|table| table.by_id.values())
    }

    /// The bills of one kind, in the order of their IDs.
    pub fn iter_after(&self, kind: BillKind, after: Option<BillId>) -> impl Iterator<Item = &Bill> {
        let range = (after.map_or(Unbounded, Excluded), Unbounded);
        self.0[kind as usize].by_id.range(range).map(|(_, bill)| bill)
    }

    /// The bill of this kind and ID.
    pub fn get(&self, kind: BillKind, id: BillId) -> Option<&Bill> {
        self.0[kind as usize].by_id.get(&id)
    }

    /// Whether the sender of a numbered bill has said that it is done with it. The bill may be gone,
    /// so a call that was delayed on its way must not pay it again.
    pub(crate) fn is_closed(&self, id: BillId) -> bool {
        let numbered = &self.0[BillKind::Numbered as usize].by_id;
        let latest = numbered.range(id..=BillId { sequence: u64::MAX, ..id }).next_back();
        latest.is_some_and(|(_, bill)| bill.tag.oldest > id.sequence)
    }

    /// Whether a receipt of the time `at` would still be known if it had been redeemed.
    pub(crate) fn remembers_receipts(&self, at: LogTime, now: LogTime) -> bool {
        let Table { by_age, weight, .. } = &*self.0[BillKind::Redeemed as usize];
        let is_crowded_out =
            *weight >= TABLE_WEIGHT_MAX && by_age.first().is_some_and(|(first, _)| at <= *first);
        !is_crowded_out && now.since(at) < LAPSED_TERM
    }

    fn table_mut(&mut self, kind: BillKind) -> &mut Table {
        Arc::make_mut(&mut self.0[kind as usize])
    }
}

impl Table {
    fn remove(&mut self, id: BillId) {
        if let Some(bill) = self.by_id.remove(&id) {
            self.by_age.remove(&(bill.at, id));
            self.weight -= bill.charges.len().max(1);
        }
    }
}
