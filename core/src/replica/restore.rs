//! Builds a replica from the counters of other ledgers, for a restore into another number of groups.

use super::{Replica, View};
use crate::bill::Bill;
use crate::command::{Call, Command, GroupBounds};
use crate::ledger;
use crate::store::{self, Shard, Weights};
use crate::time::Now;

impl Replica {
    /// An empty replica that continues a ledger with this start time.
    pub fn starting_at(started_at: Now, bounds: GroupBounds) -> Self {
        let mut replica = Self::new();
        replica.apply_call(&Call::new(Command::SetBounds(bounds.first())), started_at);
        if bounds.is_bounded_by_bytes() {
            let weights = Weights::default();
            let resize = Command::Resize { bounds, evicts_exhausted: false, weights };
            replica.apply_call(&Call::new(resize), started_at);
        }
        replica
    }

    /// Copies the counters of a shard of the time `at`, as [`store::merge`] does.
    pub fn merge(&mut self, from: &Shard, keep: &dyn Fn(&str) -> bool, at: Now) -> usize {
        let now = self.state.advance_clock(at);
        store::merge(&mut &mut self.state.shards, from, keep, now)
    }

    /// Copies bills. A refund ignores their charges to the counters of other groups.
    pub fn merge_bills<'a>(&mut self, bills: impl IntoIterator<Item = &'a Bill>) {
        bills.into_iter().for_each(|bill| self.bills.merge(bill));
    }

    /// The shards, in order.
    pub fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.state.shards.iter()
    }
}

impl View {
    /// Lets all reservations expire. Their IDs name the groups that they were made in, so they
    /// cannot move.
    #[must_use]
    pub fn without_reservations(mut self) -> Self {
        ledger::expire_reservations(&mut self.0.state);
        self
    }
}
