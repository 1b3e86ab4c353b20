//! A single node's ledger: shards of the core store, each with its own lock.
//!
//! A charge locks one shard for one step of the core and awaits nothing inside. Locks do not
//! poison: a panic in a charge costs that call.

use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, RwLock};
use tollgate_core::bill::Bills;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{ChargeOp, Command, HoldOp, HoldUpdate, UpdateResult};
use tollgate_core::key::{Key, KeySecret, ReservationId};
use tollgate_core::ledger;
use tollgate_core::plan::Operation;
use tollgate_core::reservation::Reservations;
use tollgate_core::store::{
    self, ACCOUNTS_PER_SWEEP, DurableCounter, Shard, ShardBounds, Shards, StoreFullError,
};
use tollgate_core::time::Now;
use tollgate_telemetry::statistics::Totals;

use super::account_access::AccountAccess;
use super::stored::Journal;
use super::{LedgerError, LedgerReply, OpenReservation};

/// Default limit on open reservations.
pub const RESERVATIONS_MAX: usize = 100_000;

/// Reservations swept or visited per lock acquisition, so that millions block nobody.
const RESERVATIONS_PER_LOCK: usize = 256;

/// The usual shards of a ledger. Enough that cores rarely contend, and that a shard whose index
/// must grow keeps its callers waiting for microseconds.
const SHARDS_USUAL: usize = 256;

/// The least capacity of a shard. Smaller shards fill so unevenly that the fullest would evict from
/// a half-empty ledger.
const SHARD_MIN: ShardBounds = ShardBounds { keys_max: 250, bytes_max: 32 << 10 };

/// Maximum shards, which bounds the memory of an empty ledger.
const SHARDS_MAX: usize = 16_384;

/// Ticks in a full background sweep.
const SWEEP_TICKS: u16 = 30;

/// Counters in the memory of one node.
#[derive(Debug)]
pub struct LocalLedger {
    pub(super) shards: Box<[CachePadded<Mutex<Shard>>]>,
    /// Lock it before any shard, never after.
    pub(super) reservations: Mutex<Reservations>,
    /// Lock it before the reservations.
    pub(super) bills: Mutex<Bills>,
    /// Keeps other changes of durable counters out while one may be cleared. Lock it before the bills.
    clearing: RwLock<()>,
    pub(super) next_id: AtomicU64,
    /// Held while the clock is corrected or set. Lock it first.
    pub(super) clock_change: Mutex<()>,
    /// Gets each change of a durable counter before its shard is unlocked.
    pub(super) journal: Option<Journal>,
}

impl LocalLedger {
    /// An empty ledger that holds at most `bounds`, divided evenly over its shards, and begins now:
    /// what was spent before is forgotten.
    pub fn new(bounds: ShardBounds, now: Now) -> Self {
        // The last quarter of a shard's positions is for an uneven spread.
        let needed = bounds.keys_max.div_ceil(Shard::KEYS_MAX / 4 * 3);
        let count = needed.clamp(SHARDS_USUAL, SHARDS_MAX).next_power_of_two();
        let fitting =
            (bounds.keys_max / SHARD_MIN.keys_max).min(bounds.bytes_max / SHARD_MIN.bytes_max);
        let count = count.min(fitting).max(1);
        let each = ShardBounds {
            keys_max: bounds.keys_max.div_ceil(count),
            bytes_max: bounds.bytes_max.div_ceil(count),
        };
        let shard = |_| CachePadded::new(Mutex::new(Shard::starting_at(now, each)));
        let reservations = Mutex::new(Reservations::new(RESERVATIONS_MAX));
        Self {
            shards: (0..count).map(shard).collect(),
            reservations,
            bills: Mutex::default(),
            clearing: RwLock::new(()),
            next_id: AtomicU64::new(1),
            clock_change: Mutex::new(()),
            journal: None,
        }
    }

    /// Charges one bucket.
    ///
    /// # Errors
    /// [`StoreFullError`] if its shard is full and nothing can be evicted.
    pub fn charge(&self, operation: &Operation<'_>, now: Now) -> Result<Outcome, StoreFullError> {
        let mut shard = self.shard(operation.key).ok_or(StoreFullError)?.lock();
        let outcome = shard.charge(operation, &[operation.key], now);
        self.write_changes(&mut shard);
        outcome
    }

    /// Runs a call, which must read the clock itself: no counter is then cleared between the time of
    /// a charge and the charge.
    ///
    /// A change is refused while the journal cannot be written, so that no acknowledged hit is in
    /// memory alone.
    #[inline]
    pub(crate) fn journaled<T>(
        &self,
        access: AccountAccess,
        call: impl FnOnce() -> T,
    ) -> Result<T, LedgerError> {
        let is_refused =
            || access.is_change && self.journal.as_ref().is_some_and(Journal::has_fault);
        if is_refused() {
            return Err(LedgerError::DiskFault);
        }
        let _exclusive = access.may_clear.then(|| self.clearing.write());
        let may_spend = access.is_change || access.may_expire;
        let _shared = (may_spend && !access.may_clear).then(|| self.clearing.read());
        let result = call();
        if is_refused() { Err(LedgerError::DiskFault) } else { Ok(result) }
    }

    #[inline]
    fn write_changes(&self, shard: &mut Shard) {
        if shard.accounts().has_changes()
            && let Some(journal) = &self.journal
        {
            journal.append_changes(&[], [shard.accounts_mut()]);
        }
    }

    /// Charges a check's operations without building a command. If `is_atomic`, it charges all or,
    /// unless `passes` accepts the outcomes, none.
    #[inline]
    pub(crate) fn charge_all(
        &self,
        operations: &[Operation<'_>],
        is_atomic: bool,
        now: Now,
        passes: impl FnOnce(&[Outcome]) -> bool,
    ) -> Result<Vec<Outcome>, StoreFullError> {
        if is_atomic {
            let mut shards = self.lock_all(operations.iter().map(|operation| operation.key));
            return store::charge_all_or_none(&mut shards, operations, now, passes);
        }
        let mut outcomes = Vec::with_capacity(operations.len());
        for operation in operations {
            outcomes.push(self.charge(operation, now)?);
        }
        Ok(outcomes)
    }

    /// Executes a command, locking only the state that it uses.
    pub(super) fn execute(
        &self,
        command: &Command,
        clock: &dyn Fn() -> Now,
    ) -> Result<LedgerReply, LedgerError> {
        let mut access = AccountAccess::from(command);
        if let Command::Reset { keys, .. } = command {
            let is_durable = |&key| self.read(key, |shard| shard.accounts().get(key).is_some());
            access.is_change = keys.iter().filter_map(is_durable).any(|it| it);
        }
        self.journaled(access, || {
            let mut transaction = self.begin(clock);
            let reply = ledger::execute(&mut transaction, command)?;
            Ok(LedgerReply { reply, at: transaction.now, is_replay: false })
        })?
    }

    /// Executes an admission without building a command, because a route has one for each request.
    #[inline]
    pub(crate) fn admit(
        &self,
        id: ReservationId,
        holds: &[HoldOp],
        charges: &[ChargeOp],
        clock: &dyn Fn() -> Now,
    ) -> Result<LedgerReply, LedgerError> {
        let is_change =
            holds.iter().map(|it| &it.op).chain(charges).any(|op| op.quota.is_durable());
        self.journaled(AccountAccess { is_change, may_clear: false, may_expire: true }, || {
            let mut transaction = self.begin_with_reservations(clock);
            let reply = ledger::admit(&mut transaction, id, holds, charges)?;
            Ok(LedgerReply { reply, at: transaction.now, is_replay: false })
        })?
    }

    /// Likewise for an admission's end.
    #[inline]
    pub(crate) fn update_hold(&self, update: &HoldUpdate, clock: &dyn Fn() -> Now) -> UpdateResult {
        ledger::update_hold(&mut self.begin_with_reservations(clock), update)
    }

    pub(super) fn reservation_id(&self, secret: &KeySecret) -> ReservationId {
        secret.reservation_id(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn put_account(&self, key: Key, counter: DurableCounter) {
        if let Some(shard) = self.lock_all([key].into_iter()).shard(key) {
            shard.accounts_mut().set(key, Some(counter));
        }
    }

    /// Lets all reservations expire, because they cannot move to another ledger.
    pub(super) fn expire_reservations(&self, now: Now) {
        ledger::expire_reservations(&mut self.begin_with_reservations(&|| now));
    }

    pub(crate) fn set_reservations_max(&self, max: usize) {
        self.reservations.lock().set_capacity(max);
    }

    /// Reads the shard of `key`.
    pub fn read<R>(&self, key: Key, read: impl FnOnce(&Shard) -> R) -> Option<R> {
        self.shard(key).map(|shard| read(&shard.lock()))
    }

    /// Visits the shards in a fixed order, locking one at a time.
    pub(super) fn visit_shards(&self, mut visit: impl FnMut(&Shard)) {
        self.shards.iter().for_each(|shard| visit(&shard.lock()));
    }

    pub(super) fn visit_reservations(&self, now: Now, mut visit: impl FnMut(&OpenReservation<'_>)) {
        let (mut after, mut seen) = (None, RESERVATIONS_PER_LOCK);
        while seen == RESERVATIONS_PER_LOCK {
            seen = 0;
            let reservations = self.reservations.lock();
            for reservation in reservations.iter_after(after).take(RESERVATIONS_PER_LOCK) {
                (seen, after) = (seen + 1, Some(reservation.id));
                let hold = reservation.hold_key();
                let held = |key| self.read(key, |shard| shard.held_by(key, hold, now)).unwrap_or(0);
                if reservation.is_open(now.log) {
                    visit(&OpenReservation { reservation, now, held: &held });
                }
            }
        }
    }

    /// The low half of a key hashes inside its shard, so the high half chooses the shard.
    pub(super) fn index(&self, key: Key) -> usize {
        key.high() as usize % self.shards.len()
    }

    pub(super) fn shard(&self, key: Key) -> Option<&Mutex<Shard>> {
        self.shards.get(self.index(key)).map(|shard| &**shard)
    }

    /// Ends expired leases and reservations, and frees expired buckets in a part of every shard, so
    /// that an idle ledger empties too. Closes the ended windows of some durable counters.
    pub fn sweep(&self, clock: &dyn Fn() -> Now) {
        let now = clock();
        let each = (ACCOUNTS_PER_SWEEP * 4).div_ceil(self.shards.len());
        for shard in &self.shards {
            let mut shard = shard.lock();
            let steps = shard.cell_count().div_ceil(SWEEP_TICKS);
            shard.sweep(steps, now);
            shard.expire_leases(now);
            shard.accounts_mut().sweep(each, now.epoch);
            self.write_changes(&mut shard);
        }
        self.bills.lock().sweep(now.log);
        let sweep = || {
            // A late cost takes an estimate back by the time of its charge.
            let _shared = self.clearing.read();
            ledger::sweep_reservations(&mut self.begin(clock), RESERVATIONS_PER_LOCK)
        };
        while sweep() == RESERVATIONS_PER_LOCK {}
    }

    /// Current gauges and counters.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for shard in &self.shards {
            let shard = shard.lock();
            totals.keys += shard.keys();
            totals.bytes += shard.bytes();
            totals.durable += shard.accounts().len();
            totals.durable_bytes += shard.accounts().bytes();
            totals.notifying += shard.accounts().notifying_count();
            totals.stats += shard.stats();
        }
        let open = self.reservations.lock();
        Totals { reservations: open.count(), reservations_expired: open.expired(), ..totals }
    }
}

/// A ledger that is not shared yet needs no locks.
impl Shards for LocalLedger {
    fn shard(&mut self, key: Key) -> Option<&mut Shard> {
        self.shards.get_mut(self.index(key)).map(|shard| shard.get_mut())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::thread;
    use std::time::Duration;

    use tollgate_core::command::{Atomicity, HashSlot};
    use tollgate_core::descriptor::Charge;
    use tollgate_core::key::DomainTag;
    use tollgate_core::limit::{Quota, Storage, Unit};

    use super::*;

    #[test]
    fn charge_that_races_with_a_clearing_is_rolled_back() {
        let key = Key::from_halves(1, 1);
        let op = |charge| ChargeOp {
            key,
            slot: HashSlot(0),
            quota: Quota { storage: Storage::Durable, ..Quota::per_unit(9, Unit::Day) },
            charge,
            domain: DomainTag(1),
            text: "d".into(),
            tier: None,
            thresholds: None,
            shadow: false,
            quota_mode: false,
        };
        let charge =
            |it| Command::Charge { charges: vec![op(it)], atomicity: Atomicity::Independent };
        let at = |seconds| Now::default().plus(Duration::from_secs(seconds));
        let reset = Command::Reset { keys: vec![key], keeps_refunds: true };
        for clear in [reset, charge(Charge::Refund(5))] {
            let ledger = LocalLedger::new(SHARD_MIN, at(0));
            let run = |command: &Command, now| drop(ledger.execute(command, &|| at(now)).unwrap());
            run(&charge(Charge::Hits(1)), 1);
            thread::scope(|scope| {
                // Another core gets as far as it can between the charge's time and the charge.
                let clock = || {
                    let other =
                        scope.spawn(|| [&charge(Charge::Hits(1)), &clear].map(|it| run(it, 3)));
                    while !other.is_finished() && !ledger.clearing.is_locked_exclusive() {
                        thread::yield_now();
                    }
                    at(2)
                };
                ledger.execute(&charge(Charge::Hits(2)), &clock).unwrap();
            });
            run(&Command::RollBack { charges: vec![op(Charge::Hits(2))], charged_at: at(2) }, 4);
            let hits = ledger.read(key, |shard| Some(shard.accounts().get(key)?.account()?.hits));
            assert_eq!(hits.flatten().unwrap_or(0), 0, "{clear:?}");
        }
    }

    #[test]
    fn no_counter_is_cleared_while_admissions_expire() {
        let (ledger, is_locked) = (LocalLedger::new(SHARD_MIN, Now::default()), Cell::new(false));
        let clock = || {
            is_locked.set(ledger.clearing.try_write().is_none());
            Now::default()
        };
        ledger.sweep(&clock);
        assert!(is_locked.take());
        ledger.admit(ReservationId::from_halves(1, 1), &[], &[], &clock).unwrap();
        assert!(is_locked.take());
    }

    #[test]
    fn reservation_ids_are_never_reused() {
        let (ledger, secret) =
            (LocalLedger::new(SHARD_MIN, Now::default()), KeySecret::new([3; 16]));
        // The first reservation was denied, and never stored.
        assert_ne!(ledger.reservation_id(&secret), ledger.reservation_id(&secret));
    }
}
