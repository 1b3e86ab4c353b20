//! A single node's ledger: shards of the core store, each with its own lock.
//!
//! A charge locks one shard for one step of the core and awaits nothing inside. Locks do not
//! poison: a panic in a charge costs that call.

use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use tollgate_core::bucket::{Bucket, Outcome};
use tollgate_core::command::LeaseOp;
use tollgate_core::key::{HoldKey, Key, ReservationId};
use tollgate_core::lease::Grant;
use tollgate_core::limit::Quota;
use tollgate_core::plan::Operation;
use tollgate_core::reservation::Reservation;
use tollgate_core::store::{
    self, Bounds, HeldHits, Leases, SettleError, SettleOutcome, Shard, Shards, Slot, StoreFullError,
};
use tollgate_core::time::Now;
use tollgate_telemetry::statistics::Totals;

/// The usual shards of a ledger. Enough that cores rarely contend, and that a shard whose index
/// must grow keeps its callers waiting for microseconds.
const SHARDS_USUAL: usize = 256;

/// The least capacity of a shard. Smaller shards fill so unevenly that the fullest would evict from
/// a half-empty ledger.
const SHARD_MIN: Bounds = Bounds { keys_max: 250, bytes_max: 32 << 10 };

/// Maximum shards, which bounds the memory of an empty ledger.
const SHARDS_MAX: usize = 16_384;

/// Ticks in a full background sweep.
const SWEEP_TICKS: u16 = 30;

/// Counters in the memory of one node.
#[derive(Debug)]
pub struct LocalLedger {
    shards: Box<[CachePadded<Mutex<Shard>>]>,
}

impl LocalLedger {
    /// An empty ledger that holds at most `bounds`, divided evenly over its shards, and begins now:
    /// what was spent before is forgotten.
    pub fn new(bounds: Bounds, now: Now) -> Self {
        // Half full shards leave room for an uneven spread.
        let needed = bounds.keys_max.div_ceil(Shard::KEYS_MAX / 2);
        let count = needed.clamp(SHARDS_USUAL, SHARDS_MAX).next_power_of_two();
        let fitting =
            (bounds.keys_max / SHARD_MIN.keys_max).min(bounds.bytes_max / SHARD_MIN.bytes_max);
        let count = count.min(fitting).max(1);
        let each = Bounds {
            keys_max: bounds.keys_max.div_ceil(count),
            bytes_max: bounds.bytes_max.div_ceil(count),
        };
        let shard = |_| CachePadded::new(Mutex::new(Shard::starting_at(now, each)));
        Self { shards: (0..count).map(shard).collect() }
    }

    /// Charges one bucket.
    ///
    /// # Errors
    /// [`StoreFullError`] if its shard is full and nothing can be evicted.
    pub fn charge(&self, operation: &Operation<'_>, now: Now) -> Result<Outcome, StoreFullError> {
        let shard = self.shard(operation.key).ok_or(StoreFullError)?;
        shard.lock().charge(operation, &[operation.key], now)
    }

    /// Charges every operation or none: see [`store::charge_all_or_none`].
    ///
    /// # Errors
    /// [`StoreFullError`] if there is no room for one of them; nothing was charged then.
    pub fn charge_all_or_none(
        &self,
        operations: &[Operation<'_>],
        now: Now,
        passes: impl FnOnce(&[Outcome]) -> bool,
    ) -> Result<Vec<Outcome>, StoreFullError> {
        let mut shards = self.lock_all(operations.iter().map(|operation| operation.key));
        store::charge_all_or_none(&mut shards, operations, now, passes)
    }

    /// Holds the hits of every operation or of none: see [`store::hold_all_or_none`].
    ///
    /// # Errors
    /// [`StoreFullError`] if there is no room to remember a refusal; nothing is held then.
    pub fn hold_all_or_none(
        &self,
        operations: &[Operation<'_>],
        hold: HoldKey,
        now: Now,
        passes: impl FnOnce(&[Outcome]) -> bool,
    ) -> Result<Vec<Outcome>, StoreFullError> {
        let mut shards = self.lock_all(operations.iter().map(|operation| operation.key));
        store::hold_all_or_none(&mut shards, operations, hold, now, passes)
    }

    /// Spends `hits` of a reservation and frees what it held: see [`store::settle`].
    ///
    /// # Errors
    /// [`SettleError`]; nothing was spent then.
    pub fn settle(
        &self,
        reservation: &Reservation,
        hits: u64,
        now: Now,
    ) -> Result<SettleOutcome, SettleError> {
        let mut shards = self.lock_all(reservation.parts.iter().map(|part| part.key));
        store::settle(&mut shards, &reservation.parts, reservation.hold_key(), hits, now)
    }

    /// Frees what a reservation held: see [`store::release`].
    ///
    /// # Errors
    /// [`SettleError::Expired`] if it was free already.
    pub fn release(
        &self,
        reservation: &Reservation,
        now: Now,
    ) -> Result<SettleOutcome, SettleError> {
        let mut shards = self.lock_all(reservation.parts.iter().map(|part| part.key));
        store::release(&mut shards, &reservation.parts, reservation.hold_key(), now)
    }

    /// Opens, renews or returns a lease: see [`Shard::renew_lease`].
    pub(crate) fn renew_lease(&self, lease: &LeaseOp, now: Now) -> Option<Grant> {
        self.shard(lease.op.key)?.lock().renew_lease(lease, now)
    }

    /// Visits the leases of each shard.
    pub(crate) fn visit_leases(&self, mut visit: impl FnMut(&Leases)) {
        self.shards.iter().for_each(|shard| visit(shard.lock().leases()));
    }

    /// A copy of the bucket that a charge would use, and its holds.
    pub(crate) fn peek(&self, key: Key, quota: &Quota, now: Now) -> (Bucket, HeldHits) {
        let fresh = || (Bucket::new(quota, now), HeldHits::NOTHING);
        self.shard(key).map_or_else(fresh, |shard| shard.lock().inspect(key, quota, now))
    }

    /// Hits that reservations hold of a key.
    pub fn held(&self, key: Key, now: Now) -> u64 {
        self.shard(key).map_or(0, |shard| shard.lock().held(key, now).reserved())
    }

    /// Hits that one reservation holds of a key.
    pub(crate) fn held_by(&self, key: Key, hold: HoldKey, now: Now) -> u64 {
        self.shard(key).map_or(0, |shard| shard.lock().held_by(key, hold, now))
    }

    /// Up to the given number of reservations that hold hits of a key, earliest expiry first.
    pub(crate) fn holders(&self, key: Key, max: usize, now: Now) -> Vec<ReservationId> {
        let holders = |shard: &Mutex<Shard>| shard.lock().holders(key, now).take(max).collect();
        self.shard(key).map(holders).unwrap_or_default()
    }

    /// A copy of a bucket.
    pub fn bucket(&self, key: Key) -> Option<Bucket> {
        let shard = self.shard(key)?.lock();
        shard.slot(key).map(|slot| slot.bucket.clone())
    }

    /// Forgets a bucket; true if there was one.
    pub fn reset(&self, key: Key) -> bool {
        self.shard(key).is_some_and(|shard| shard.lock().reset(key))
    }

    /// Visits every slot, one shard at a time, in a fixed order of shards.
    pub fn visit(&self, mut visit: impl FnMut(&Slot<'_>)) {
        for shard in &self.shards {
            shard.lock().slots().for_each(|slot| visit(&slot));
        }
    }

    /// The low half of a key hashes inside its shard, so the high half chooses the shard.
    fn index(&self, key: Key) -> usize {
        key.high() as usize % self.shards.len()
    }

    fn shard(&self, key: Key) -> Option<&Mutex<Shard>> {
        self.shards.get(self.index(key)).map(|shard| &**shard)
    }

    /// Locks the shards of all keys in index order, to avoid deadlock.
    fn lock_all(&self, keys: impl Iterator<Item = Key>) -> LockedShards<'_> {
        let mut indexes: Vec<_> = keys.map(|key| self.index(key)).collect();
        indexes.sort_unstable();
        indexes.dedup();
        let lock = |at: usize| self.shards.get(at).map(|shard| (at, shard.lock()));
        LockedShards { ledger: self, shards: indexes.into_iter().filter_map(lock).collect() }
    }

    /// Settles expired leases, and frees expired buckets in a part of every shard, so that an idle
    /// ledger empties too.
    pub fn sweep(&self, now: Now) {
        for shard in &self.shards {
            let mut shard = shard.lock();
            let steps = shard.cell_count().div_ceil(SWEEP_TICKS);
            shard.sweep(steps, now);
            shard.expire_leases(now);
        }
    }

    /// What it holds now.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for shard in &self.shards {
            let shard = shard.lock();
            totals.keys += shard.keys();
            totals.bytes += shard.bytes();
            totals.stats += shard.stats();
        }
        totals
    }
}

/// Shards that are locked together, by number.
struct LockedShards<'a> {
    ledger: &'a LocalLedger,
    shards: Vec<(usize, MutexGuard<'a, Shard>)>,
}

impl Shards for LockedShards<'_> {
    fn shard(&mut self, key: Key) -> Option<&mut Shard> {
        let index = self.ledger.index(key);
        self.shards.iter_mut().find(|(at, _)| *at == index).map(|(_, shard)| &mut **shard)
    }
}
