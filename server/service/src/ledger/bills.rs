//! Executes the calls that use bills on a single node, and journals each bill with its counters.

use std::cell::Cell;

use tollgate_core::bill::Bill;
use tollgate_core::command::Call;
use tollgate_core::key::{Key, ReservationId};
use tollgate_core::ledger::{self, LedgerState};
use tollgate_core::reservation::{Reservation, Reservations};
use tollgate_core::store::{Shard, Shards};
use tollgate_core::time::Now;

use super::stored::Journal;
use super::transaction::{LockedShards, Transaction};
use super::{LedgerError, LedgerReply, LocalLedger};

/// A transaction that keeps its latest lock, because a bill is known only after its charges.
struct BilledTransaction<'a> {
    ledger: &'a LocalLedger,
    /// Declared before `inner`, whose remaining records are later ones.
    latest: Cell<Option<LockedShards<'a>>>,
    inner: Transaction<'a>,
}

impl LocalLedger {
    /// Executes a call that [uses bills](Call::uses_bills).
    pub(super) fn execute_billed(
        &self,
        call: &Call,
        clock: &dyn Fn() -> Now,
    ) -> Result<LedgerReply, LedgerError> {
        let execute = || {
            let mut bills = self.bills.lock();
            let inner = self.begin_with_reservations(clock);
            let mut state = BilledTransaction { ledger: self, latest: Cell::new(None), inner };
            let reply = ledger::execute_billed(&mut state, &mut bills, call)?;
            Ok(LedgerReply { reply, at: state.now(), is_replay: false })
        };
        self.journaled((&call.command).into(), execute)?
    }
}

impl LedgerState for BilledTransaction<'_> {
    fn now(&self) -> Now {
        self.inner.now
    }

    fn read<R>(&self, key: Key, read: impl FnOnce(&Shard) -> R) -> Option<R> {
        // The latest lock may have this shard, or one that must be locked after it.
        drop(self.latest.take());
        self.inner.read(key, read)
    }

    fn lock(&mut self, keys: impl IntoIterator<Item = Key>) -> impl Shards {
        self.latest.set(None);
        self.latest.get_mut().insert(self.inner.lock_shards(keys))
    }

    fn reservations(&mut self) -> (&mut Reservations, Now) {
        self.inner.reservations()
    }

    fn record(&mut self, id: ReservationId, state: Option<&Reservation>) {
        self.inner.record(id, state);
    }

    fn record_bill(&mut self, bill: &Bill) {
        if let Some(mut latest) = self.latest.take().filter(|_| self.ledger.journal.is_some()) {
            Journal::push_bill(&mut latest.records, bill);
        }
    }
}

impl Shards for &mut LockedShards<'_> {
    fn shard(&mut self, key: Key) -> Option<&mut Shard> {
        (**self).shard(key)
    }
}
