//! A shard's reservation operations: hold, spend and release.

use super::charge_request::ChargeRequest;
use super::eviction::Demand;
use super::holds::HeldHits;
use super::settle::Part;
use super::shard::{OVERHEAD_BYTES, Shard, ShardBounds, StoreFullError};
use super::slots::fill;
use crate::bucket::Outcome;
use crate::descriptor::Charge;
use crate::key::{HoldKey, Key, ReservationId};
use crate::limit::Quota;
use crate::time::Now;

impl Shard {
    /// Holds the requested hits until the expiry, if the bucket has capacity beyond existing holds.
    /// Otherwise nothing is held, and the effect is that of a refused charge. Refunds and zero hits
    /// hold nothing.
    ///
    /// # Errors
    /// [`StoreFullError`] if the shard cannot store the refusal, or has no room for the bucket.
    #[inline]
    pub fn hold<'a>(
        &mut self,
        request: impl Into<ChargeRequest<'a>>,
        hold: HoldKey,
        pinned: &[Key],
        now: Now,
    ) -> Result<Outcome, StoreFullError> {
        let request = request.into();
        let hits = match request.charge {
            Charge::Hits(hits) => hits,
            Charge::Refund(_) => 0,
        };
        let now = self.advance_clock(now);
        let held = self.current_holds(request.key, now);
        if request.quota.is_concurrent() {
            let outcome = held.take_slots(request.quota, Charge::Hits(hits));
            if hits > 0 && !outcome.over {
                self.holds.add(request.key, hold, hits);
            }
            return Ok(outcome);
        }
        let quota = request.quota.without_overdraft();
        let request = ChargeRequest { quota: &quota, charge: Charge::Hits(hits), ..request };
        let mut copy = self.copy_bucket(request.key, &quota, now);
        let peeked = held.charge(&mut copy, &quota, Charge::Hits(0), now);
        if hits == 0 {
            return Ok(peeked);
        }
        let trial = held.charge(&mut copy, &quota, request.charge, now);
        if trial.over {
            return self.charge(request, pinned, now);
        }
        if self.refuse_new_account(&request) {
            return Err(StoreFullError);
        }
        if quota.accepts_late_costs && !quota.is_durable() && self.slot(request.key).is_none() {
            self.make_room(&Demand::new(&request, 1, OVERHEAD_BYTES, pinned), now)?;
        }
        self.holds.add(request.key, hold, hits);
        // A route's headers count its estimate as spent.
        let Outcome { reset_after, .. } =
            if hold.end == HoldKey::OPEN_END { trial } else { peeked };
        let left = peeked.with_remaining(&quota, trial.remaining);
        let outcome = Outcome { over: false, retry_after: None, reset_after, ..left };
        self.set_fill(request.key, &quota, &outcome);
        Ok(outcome)
    }

    /// The held and leased hits of `key` at `now`, or at the latest time that the shard has seen.
    pub fn held(&self, key: Key, now: Now) -> HeldHits {
        let Now { log, epoch } = self.latest();
        let now = Now { log: log.max(now.log), epoch: epoch.max(now.epoch) };
        self.leases.add_to(self.holds.view(key, now.log), key, now)
    }

    /// The same at the shard's own time; drops expired holds.
    pub(super) fn current_holds(&mut self, key: Key, now: Now) -> HeldHits {
        self.leases.add_to(self.holds.current(key, now.log), key, now)
    }

    /// Hits that one reservation holds of `key` at `now`, changing nothing.
    pub fn held_by(&self, key: Key, hold: HoldKey, now: Now) -> u64 {
        let now = self.latest().log.max(now.log);
        self.holds.get(key, hold).filter(|_| hold.end > now).unwrap_or(0)
    }

    /// The reservations that hold something of `key` at `now`, by expiry.
    pub fn holders(&self, key: Key, now: Now) -> impl Iterator<Item = ReservationId> {
        let now = self.latest().log.max(now.log);
        self.holds.for_key(key).filter(move |(expiry, ..)| *expiry > now).map(|(_, id, _)| id)
    }

    /// The hits a reservation holds of `key`, unless it has expired.
    pub(super) fn active_hold(&mut self, key: Key, hold: HoldKey, now: Now) -> Option<u64> {
        let now = self.advance_clock(now);
        self.holds.get(key, hold).filter(|_| hold.end > now.log)
    }

    /// Releases what a reservation holds of `key`.
    #[inline]
    pub(crate) fn remove_hold(&mut self, key: Key, hold: HoldKey) -> Option<u64> {
        self.holds.remove(key, hold)
    }

    /// Undoes [`Self::remove_hold`].
    pub(crate) fn restore_hold(&mut self, key: Key, hold: HoldKey, hits: u64) {
        self.holds.add(key, hold, hits);
    }

    /// Hits that `part` may spend, given others' holds and its `own`. During a penalty, only its
    /// own.
    pub(super) fn available(&mut self, part: &Part, own: u64, now: Now) -> u64 {
        if part.quota.overdraws() {
            return u64::MAX;
        }
        let now = self.advance_clock(now);
        let others = self.current_holds(part.key, now).without(own).total();
        let mut copy = self.copy_bucket(part.key, &part.quota, now);
        let peeked = copy.charge(&part.quota, Charge::Hits(0), now);
        let no_penalty = Quota { penalty: None, ..part.quota };
        let available = copy.charge(&no_penalty, Charge::Hits(0), now).remaining;
        let available = available.saturating_sub(others);
        let waits_for_penalty = peeked.remaining == 0 && part.quota.penalty.is_some();
        if waits_for_penalty { available.min(own) } else { available }
    }

    /// Spends hits that a reservation has released, ignoring penalties.
    pub(super) fn spend(
        &mut self,
        part: &Part,
        hits: u64,
        pinned: &[Key],
        now: Now,
    ) -> Result<Outcome, StoreFullError> {
        let quota = part.quota.for_admitted();
        let request = ChargeRequest { quota: &quota, ..part.request(hits) };
        let spent = self.charge(request, pinned, now);
        if spent.is_ok() || !(quota.accepts_late_costs && part.is_held) {
            return spent;
        }
        // There was room when the hits were held, so only running requests exceed the bounds.
        let bounds = self.bounds;
        self.set_bounds(ShardBounds { keys_max: usize::MAX, bytes_max: usize::MAX });
        let spent = self.charge(request, pinned, now);
        self.bounds = bounds;
        spent
    }

    /// Peeks at a copy of the bucket, so that a finished settlement or rollback can neither fail
    /// for lack of capacity nor evict it.
    pub(super) fn peek(&mut self, key: Key, quota: &Quota, now: Now) -> Outcome {
        let now = self.advance_clock(now);
        let held = self.current_holds(key, now);
        let mut copy = self.copy_bucket(key, quota, now);
        let outcome = held.charge(&mut copy, quota, Charge::Hits(0), now);
        self.set_fill(key, quota, &outcome);
        outcome
    }

    /// Updates the slot's fill, if it exists, after holds changed.
    fn set_fill(&mut self, key: Key, quota: &Quota, outcome: &Outcome) {
        if let Some(slot) = self.find(key).and_then(|at| self.slots.at_mut(at)) {
            slot.fill = fill(outcome, quota.burst());
        }
    }
}
