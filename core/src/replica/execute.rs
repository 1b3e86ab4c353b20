//! What each command does to the state.

use std::collections::BTreeMap;

use super::reservations::OpenReservations;
use super::shards::Shards;
use crate::bucket::{Bucket, Outcome};
use crate::command::{
    Atomicity, Bounds, ChargeOp, Combiner, Command, CommandError, HoldOp, LeaseOp, Reply,
};
use crate::key::{HoldKey, Key, ReservationId};
use crate::limit::Quota;
use crate::reservation::{HOLD_MAX, HOLD_MIN, Reservation};
use crate::store::{
    self, HeldHits, Preview, SettleError, SettleOutcome, Shard, Shards as _, StoreFullError,
};
use crate::time::Now;

/// Expired reservations swept to make room for a new one.
const SWEEP_PER_HOLD: usize = 256;

/// Expired reservations swept per tick.
const SWEEP_PER_TICK: usize = 4_096;

/// The replica's state without the reply caches.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) latest: Now,
    pub(super) bounds: Option<Bounds>,
    pub(super) shards: Shards,
    pub(super) open: OpenReservations,
}

impl From<StoreFullError> for CommandError {
    fn from(_: StoreFullError) -> Self {
        Self::Full
    }
}

impl State {
    /// Advances the clock to `at`, never backward, and returns it.
    pub(super) fn advance_clock(&mut self, at: Now) -> Now {
        let Now { log, epoch } = self.latest;
        self.latest = Now { log: log.max(at.log), epoch: epoch.max(at.epoch) };
        self.latest
    }

    /// A copy of the bucket that a charge of `key` would use at the latest time, and what is held
    /// of it.
    pub(super) fn inspect(&self, key: Key, quota: &Quota) -> (Bucket, HeldHits) {
        let fresh = || (Bucket::new(quota, self.latest), HeldHits::NOTHING);
        self.shards.for_key(key).map_or_else(fresh, |shard| shard.inspect(key, quota, self.latest))
    }

    /// Executes a command at the latest time.
    pub(super) fn execute(&mut self, command: &Command) -> Result<Reply, CommandError> {
        let now = self.latest;
        if self.bounds.is_none() {
            let Command::SetBounds(bounds) = command else { return Err(CommandError::NotReady) };
            self.set_bounds(*bounds, now);
        }
        match command {
            Command::Charge { charges, atomicity } => self.charge(charges, atomicity, now),
            Command::Preview { charges, atomicity } => Ok(self.preview(charges, atomicity, now)),
            Command::RollBack { charges, charged_at } => {
                self.for_each_shard(charges, |shard, op| shard.roll_back(op, *charged_at, now))
            }
            Command::Penalize { charges } => {
                self.for_each_shard(charges, |shard, op| shard.penalize(op, now))
            }
            Command::Hold { id, hold_for, holds, combiner } => {
                let expiry = now.log.plus((*hold_for).clamp(HOLD_MIN, HOLD_MAX));
                self.hold(HoldKey { end: expiry, id: *id }, holds, combiner, now)
            }
            Command::Describe { id } => {
                let found = self.open.find(*id, now).ok_or(CommandError::UnknownReservation)?;
                Ok(Reply::Described(found.parts.clone()))
            }
            Command::Settle { id, hits, quotas } => self.settle(*id, *hits, quotas, now),
            Command::Release { id } => {
                let found = self.open.find(*id, now).ok_or(CommandError::UnknownReservation)?;
                let (hold, parts) = (found.hold_key(), &found.parts);
                let released = store::release(&mut self.shards, parts, hold, now);
                self.close(*id, released)
            }
            Command::Renew { leases } => {
                let renew =
                    |lease: &LeaseOp| self.shards.shard(lease.op.key)?.renew_lease(lease, now);
                Ok(Reply::Granted(leases.iter().map(renew).collect()))
            }
            Command::Reset { keys } => Ok(self.reset(keys)),
            Command::SetBounds(_) => Ok(Reply::Done),
            Command::Resize { bounds, evicts_exhausted, weights } => {
                self.shards.weights.clone_from(weights);
                self.set_bounds(*bounds, now);
                self.shards.trim(*evicts_exhausted, now);
                Ok(Reply::Done)
            }
            Command::Tick => {
                self.shards.sweep(now);
                self.sweep_reservations(SWEEP_PER_TICK, now);
                Ok(Reply::Done)
            }
        }
    }

    fn set_bounds(&mut self, bounds: Bounds, now: Now) {
        self.bounds = Some(bounds);
        self.shards.set_bounds(bounds, now);
        self.open.set_capacity(bounds.reservations_max);
    }

    fn charge(
        &mut self,
        charges: &[ChargeOp],
        atomicity: &Atomicity,
        now: Now,
    ) -> Result<Reply, CommandError> {
        let shards = &mut self.shards;
        let outcomes = match atomicity {
            Atomicity::Independent => {
                let mut outcomes = Vec::with_capacity(charges.len());
                for op in charges {
                    let shard = shards.shard(op.key).ok_or(StoreFullError)?;
                    outcomes.push(shard.charge(op, &[op.key], now)?);
                }
                outcomes
            }
            Atomicity::All => store::charge_all_or_none(shards, charges, now, |_| true)?,
            Atomicity::AllOrNone(combiner) => {
                let passes = |outcomes: &[Outcome]| combiner.passes(charges, outcomes);
                store::charge_all_or_none(shards, charges, now, passes)?
            }
        };
        Ok(Reply::Outcomes(outcomes))
    }

    fn preview(&self, charges: &[ChargeOp], atomicity: &Atomicity, now: Now) -> Reply {
        let inspect = |key, quota: &Quota| self.inspect(key, quota);
        let passes = |outcomes: &[Outcome]| match atomicity {
            Atomicity::Independent | Atomicity::All => true,
            Atomicity::AllOrNone(combiner) => combiner.passes(charges, outcomes),
        };
        let Preview { peeked, outcomes } = store::preview(charges, now, inspect, passes);
        Reply::Previewed { peeked, outcomes }
    }

    /// Does something to the bucket of each charge.
    fn for_each_shard(
        &mut self,
        charges: &[ChargeOp],
        mut act: impl FnMut(&mut Shard, &ChargeOp),
    ) -> Result<Reply, CommandError> {
        for op in charges {
            act(self.shards.shard(op.key).ok_or(StoreFullError)?, op);
        }
        Ok(Reply::Done)
    }

    fn hold(
        &mut self,
        hold: HoldKey,
        holds: &[HoldOp],
        combiner: &Combiner,
        now: Now,
    ) -> Result<Reply, CommandError> {
        // Senders never reuse an id, so keep the open reservation.
        if self.open.find(hold.id, now).is_some() {
            return Err(CommandError::Malformed);
        }
        self.expire(hold.id, now);
        let parts = Reservation::holds_weight(holds, combiner);
        if self.open.admit(parts).is_err() {
            self.sweep_reservations(SWEEP_PER_HOLD, now);
            self.open.admit(parts).map_err(|_| CommandError::ReservationsFull)?;
        }
        let passes = |outcomes: &[Outcome]| combiner.passes(holds, outcomes);
        let outcomes = store::hold_all_or_none(&mut self.shards, holds, hold, now, passes)?;
        let is_held = combiner.passes(holds, &outcomes);
        if is_held {
            let owned = combiner.clone();
            self.open.insert(Reservation::from_holds(hold, holds, &outcomes, owned));
        }
        Ok(Reply::Held { id: hold.id, outcomes, is_held })
    }

    fn settle(
        &mut self,
        id: ReservationId,
        hits: u64,
        quotas: &[(Key, Quota)],
        now: Now,
    ) -> Result<Reply, CommandError> {
        let found = self.open.find(id, now).ok_or(CommandError::UnknownReservation)?;
        let (hold, mut parts) = (found.hold_key(), found.parts.clone());
        let current: BTreeMap<_, _> = quotas.iter().copied().collect();
        for part in &mut parts {
            // A removed or caller-supplied limit keeps its original quota.
            part.quota = current.get(&part.key).copied().unwrap_or(part.quota);
        }
        let settled = store::settle(&mut self.shards, &parts, hold, hits, now);
        let mut reply = self.close(id, settled)?;
        if let Reply::Settled { reservation, .. } = &mut reply {
            reservation.parts = parts;
        }
        Ok(reply)
    }

    /// Removes the reservation, unless settling was refused.
    fn close(
        &mut self,
        id: ReservationId,
        settled: Result<SettleOutcome, SettleError>,
    ) -> Result<Reply, CommandError> {
        match settled {
            Ok(settled) => {
                let reservation = self.open.take(id).ok_or(CommandError::UnknownReservation)?;
                Ok(Reply::Settled { settled, reservation: Box::new(reservation) })
            }
            Err(SettleError::Expired) => {
                self.open.take_expired(id);
                Err(CommandError::UnknownReservation)
            }
            Err(SettleError::Refused(refused)) => Err(refused.into()),
        }
    }

    fn reset(&mut self, keys: &[Key]) -> Reply {
        let one = |key: &Key| {
            let slot = self.shards.for_key(*key)?.slot(*key)?;
            let previous = (slot.bucket.clone(), Box::from(slot.text));
            self.shards.shard(*key)?.reset(*key);
            Some(previous)
        };
        Reply::Reset(keys.iter().map(one).collect())
    }

    fn sweep_reservations(&mut self, max: usize, now: Now) {
        for _ in 0..max {
            let Some(id) = self.open.next_expired(now) else { return };
            self.expire(id, now);
        }
    }

    /// Removes an expired reservation and its holds.
    fn expire(&mut self, id: ReservationId, now: Now) {
        let Some(expired) = self.open.take_expired(id) else { return };
        // The expiry error is expected.
        drop(store::release(&mut self.shards, &expired.parts, expired.hold_key(), now));
    }
}
