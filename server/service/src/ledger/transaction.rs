//! One command's locks on a single node's ledger. Releasing them writes its changes to the journal.

use parking_lot::MutexGuard;
use smallvec::SmallVec;
use tollgate_core::key::{Key, ReservationId};
use tollgate_core::ledger::LedgerState;
use tollgate_core::reservation::{Reservation, Reservations};
use tollgate_core::store::{Shard, Shards};
use tollgate_core::time::Now;

use super::LocalLedger;
use super::stored::Journal;

/// Keys of one command whose locks need no allocation.
const KEYS_USUAL: usize = 4;

/// The time and the locks of one command.
pub(super) struct Transaction<'a> {
    ledger: &'a LocalLedger,
    clock: &'a dyn Fn() -> Now,
    pub(super) now: Now,
    reservations: Option<MutexGuard<'a, Reservations>>,
    /// The journal's records of admissions, until they are written.
    records: Vec<u8>,
}

impl LocalLedger {
    pub(super) fn begin<'a>(&'a self, clock: &'a dyn Fn() -> Now) -> Transaction<'a> {
        Transaction { ledger: self, clock, now: clock(), reservations: None, records: Vec::new() }
    }

    #[inline]
    pub(super) fn begin_with_reservations<'a>(
        &'a self,
        clock: &'a dyn Fn() -> Now,
    ) -> Transaction<'a> {
        let reservations = Some(self.reservations.lock());
        Transaction { ledger: self, clock, now: clock(), reservations, records: Vec::new() }
    }

    /// Locks the shards of all keys in index order, to avoid deadlock.
    pub(super) fn lock_all(&self, keys: impl Iterator<Item = Key>) -> LockedShards<'_> {
        let mut indexes: SmallVec<_, KEYS_USUAL> = keys.map(|key| self.index(key)).collect();
        indexes.sort_unstable();
        indexes.dedup();
        let lock = |at: usize| self.shards.get(at).map(|shard| (at, shard.lock()));
        LockedShards {
            ledger: self,
            shards: indexes.into_iter().filter_map(lock).collect(),
            records: Vec::new(),
        }
    }
}

impl<'a> Transaction<'a> {
    #[inline]
    pub(super) fn lock_shards(&mut self, keys: impl IntoIterator<Item = Key>) -> LockedShards<'a> {
        let mut locked = self.ledger.lock_all(keys.into_iter());
        std::mem::swap(&mut locked.records, &mut self.records);
        locked
    }
}

impl LedgerState for Transaction<'_> {
    fn now(&self) -> Now {
        self.now
    }

    fn read<R>(&self, key: Key, read: impl FnOnce(&Shard) -> R) -> Option<R> {
        self.ledger.read(key, read)
    }

    fn lock(&mut self, keys: impl IntoIterator<Item = Key>) -> impl Shards {
        self.lock_shards(keys)
    }

    #[inline]
    fn reservations(&mut self) -> (&mut Reservations, Now) {
        let locked = self.reservations.get_or_insert_with(|| {
            let locked = self.ledger.reservations.lock();
            self.now = (self.clock)();
            locked
        });
        (locked, self.now)
    }

    fn record(&mut self, id: ReservationId, state: Option<&Reservation>) {
        if self.ledger.journal.is_some() {
            Journal::push_admission(&mut self.records, id, state);
        }
    }
}

impl Drop for Transaction<'_> {
    #[inline]
    fn drop(&mut self) {
        if !self.records.is_empty()
            && let Some(journal) = &self.ledger.journal
        {
            journal.append_changes(&self.records, []);
        }
    }
}

/// Shards that are locked together, by number.
pub(super) struct LockedShards<'a> {
    ledger: &'a LocalLedger,
    shards: SmallVec<(usize, MutexGuard<'a, Shard>), KEYS_USUAL>,
    /// Written with the shards' changes, so that a crash keeps both or neither.
    pub(super) records: Vec<u8>,
}

impl Drop for LockedShards<'_> {
    #[inline]
    fn drop(&mut self) {
        let Some(journal) = &self.ledger.journal else { return };
        if !self.records.is_empty() || self.shards.iter().any(|(_, it)| it.accounts().has_changes())
        {
            journal.append_changes(
                &self.records,
                self.shards.iter_mut().map(|(_, it)| it.accounts_mut()),
            );
        }
    }
}

impl Shards for LockedShards<'_> {
    fn shard(&mut self, key: Key) -> Option<&mut Shard> {
        let index = self.ledger.index(key);
        self.shards.iter_mut().find(|(at, _)| *at == index).map(|(_, shard)| &mut **shard)
    }
}
