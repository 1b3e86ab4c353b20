//! Reservations: hits that are held until their real cost is known.
//!
//! The holds live, and expire, in the shards of the [`store`](crate::store); this module tracks
//! which reservation owns them. The table is bounded in reservations and parts, and drops expired
//! ones at the next sweep.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use crate::bucket::Outcome;
use crate::decision::{LimitInfo, Modes, Status};
use crate::descriptor::{Charge, Request};
use crate::key::HoldKey;
pub use crate::key::{InvalidIdError, ReservationId};
use crate::operands::{Combiner, HoldOp};
use crate::plan::Plan;
use crate::store::{ChargeRequest, Cost, Part};
use crate::time::{LogTime, Now};

/// Minimum TTL of a reservation.
pub const HOLD_MIN: Duration = Duration::from_secs(1);

/// Maximum TTL of a reservation: longer than any response is waited for, and short enough to
/// recover a crashed caller's holds.
pub const HOLD_MAX: Duration = Duration::from_secs(3_600);

/// Default TTL of a reservation.
pub const HOLD_DEFAULT: Duration = Duration::from_secs(60);

/// Part capacity of the table per unit of reservation capacity; a descriptor that matches no limit
/// counts as one. Most have one or two; without this bound requests of a hundred descriptors would
/// take a hundred times the memory.
pub const PARTS_MEAN_MAX: usize = 4;

/// An open reservation.
#[derive(Clone, Debug, PartialEq)]
pub struct Reservation {
    /// The reservation's ID.
    pub id: ReservationId,
    /// When the reservation expires.
    pub expiry: LogTime,
    /// The cost in each bucket, in the order of the plan.
    pub parts: Vec<Part>,
    /// Maps each descriptor of the request to a range of parts.
    pub combiner: Combiner,
}

impl Reservation {
    /// Builds a reservation from `request`, its `plan` and the outcomes of
    /// [`hold_all_or_none`](crate::store::hold_all_or_none).
    pub fn new(
        hold: HoldKey,
        plan: &Plan<'_>,
        request: &Request<'_>,
        outcomes: &[Outcome],
        modes: Modes,
    ) -> Self {
        let parts = plan.operations.iter().zip(plan.fixed_costs(request));
        let parts =
            parts.map(|(operation, is_fixed)| (operation.into(), operation.into(), is_fixed));
        Self::from_parts(hold, parts, outcomes, plan.combiner(modes))
    }

    /// Builds a reservation from a command's holds and the outcomes of
    /// [`hold_all_or_none`](crate::store::hold_all_or_none).
    pub fn from_holds(
        hold: HoldKey,
        holds: &[HoldOp],
        outcomes: &[Outcome],
        combiner: Combiner,
    ) -> Self {
        let parts = holds.iter().map(|request| (request.into(), request.into(), request.is_fixed));
        Self::from_parts(hold, parts, outcomes, combiner)
    }

    fn from_parts<'a>(
        hold: HoldKey,
        parts: impl Iterator<Item = (ChargeRequest<'a>, LimitInfo<'a>, bool)>,
        outcomes: &[Outcome],
        combiner: Combiner,
    ) -> Self {
        let part = |((request, limit, is_fixed), outcome)| {
            part(request, limit, is_fixed, outcome, combiner.modes)
        };
        let parts = parts.zip(outcomes).map(part).collect();
        Self { id: hold.id, expiry: hold.end, parts, combiner }
    }

    /// How many parts a reservation of these holds counts as.
    pub fn holds_weight(holds: &[HoldOp], combiner: &Combiner) -> usize {
        holds.len().max(combiner.items.len())
    }

    /// How many parts a plan counts as: see [`PARTS_MEAN_MAX`].
    pub fn plan_weight(plan: &Plan<'_>) -> usize {
        plan.operations.len().max(plan.items.len())
    }

    pub(crate) fn weight(&self) -> usize {
        self.parts.len().max(self.combiner.items.len())
    }

    /// The key of its holds in the store.
    pub fn hold_key(&self) -> HoldKey {
        HoldKey { end: self.expiry, id: self.id }
    }

    /// The status of each descriptor, given the `outcomes` of the parts.
    pub fn statuses(&self, outcomes: &[Outcome]) -> Vec<Status<'_>> {
        self.combiner.statuses(&self.parts, outcomes)
    }
}

fn part(
    request: ChargeRequest<'_>,
    limit: LimitInfo<'_>,
    is_fixed: bool,
    outcome: &Outcome,
    modes: Modes,
) -> Part {
    let hits = match request.charge {
        Charge::Hits(hits) => hits,
        Charge::Refund(_) => 0,
    };
    let LimitInfo { name, shadow, quota_mode, .. } = limit;
    Part {
        key: request.key,
        quota: *request.quota,
        domain: request.domain,
        text: request.text.to_text(),
        cost: if is_fixed { Cost::Fixed(hits) } else { Cost::Variable },
        is_held: hits > 0 && !outcome.over,
        // Quota-mode limits may be over although the request passed; those are not enforced.
        is_enforced: !shadow && !modes.shadow && !outcome.over,
        name: name.cloned(),
        shadow,
        quota_mode,
    }
}

impl<'a> From<&'a Part> for LimitInfo<'a> {
    fn from(part: &'a Part) -> Self {
        let Part { quota, name, shadow, quota_mode, .. } = part;
        let (shadow, quota_mode) = (*shadow, *quota_mode);
        Self { quota: *quota, name: name.as_ref(), shadow, quota_mode }
    }
}

/// The table of open reservations, each with data of the table's owner.
#[derive(Clone, Debug)]
pub struct Reservations<T> {
    by_id: BTreeMap<ReservationId, (Reservation, T)>,
    by_expiry: BTreeSet<HoldKey>,
    parts: usize,
    capacity: usize,
    issued: u64,
    expired: u64,
}

/// The reservation table is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many open reservations")]
pub struct CapacityError;

impl<T> Reservations<T> {
    /// Creates a table for this many reservations and [`PARTS_MEAN_MAX`] times as many parts. Zero
    /// disables reservations.
    pub fn new(capacity: usize) -> Self {
        let (by_id, by_expiry) = (BTreeMap::new(), BTreeSet::new());
        Self { by_id, by_expiry, parts: 0, capacity, issued: 0, expired: 0 }
    }

    /// Checks capacity for a reservation of this weight ([`Reservation::plan_weight`]) and returns
    /// a unique number for it. The check is valid until the next insert.
    ///
    /// # Errors
    /// [`CapacityError`].
    pub fn admit(&mut self, parts: usize) -> Result<u64, CapacityError> {
        let parts_max = self.capacity.saturating_mul(PARTS_MEAN_MAX);
        if self.by_id.len() >= self.capacity || self.parts.saturating_add(parts) > parts_max {
            return Err(CapacityError);
        }
        self.issued += 1;
        Ok(self.issued)
    }

    /// Whether the id is present, expired or not.
    pub fn contains(&self, id: ReservationId) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Inserts an admitted reservation. Its id must be unique.
    pub fn insert(&mut self, reservation: Reservation, data: T) {
        self.parts += reservation.weight();
        self.by_expiry.insert(reservation.hold_key());
        self.by_id.insert(reservation.id, (reservation, data));
    }

    /// Looks up an unexpired reservation. Only the quotas of its parts may be changed.
    pub fn get_mut(&mut self, id: ReservationId, now: Now) -> Option<&mut (Reservation, T)> {
        self.by_id.get_mut(&id).filter(|(reservation, _)| reservation.expiry > now.log)
    }

    /// Looks up an unexpired reservation.
    pub fn get(&self, id: ReservationId, now: Now) -> Option<&Reservation> {
        let (reservation, _) = self.by_id.get(&id)?;
        Some(reservation).filter(|reservation| reservation.expiry > now.log)
    }

    /// Expiry and id of the next one to expire.
    pub fn next_expiry(&self) -> Option<HoldKey> {
        self.by_expiry.first().copied()
    }

    /// Takes out a reservation that was committed or cancelled.
    pub fn take(&mut self, id: ReservationId) -> Option<(Reservation, T)> {
        let taken = self.by_id.remove(&id)?;
        self.parts = self.parts.saturating_sub(taken.0.weight());
        self.by_expiry.remove(&taken.0.hold_key());
        Some(taken)
    }

    /// Removes a reservation and counts it as expired.
    pub fn take_expired(&mut self, id: ReservationId) -> Option<(Reservation, T)> {
        let taken = self.take(id)?;
        self.expired += 1;
        Some(taken)
    }

    /// Removes the next reservation expired by `now`. Its holds no longer count, and the caller
    /// must clear them.
    pub fn sweep_one(&mut self, now: Now) -> Option<(Reservation, T)> {
        let HoldKey { end: expiry, id } = *self.by_expiry.first()?;
        if expiry > now.log { None } else { self.take_expired(id) }
    }

    /// Number of reservations, including expired ones not yet swept.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether none is open.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// All reservations, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &(Reservation, T)> {
        self.by_id.values()
    }

    /// Reservations after `id`, ordered by id.
    pub fn iter_after(&self, id: Option<ReservationId>) -> impl Iterator<Item = &(Reservation, T)> {
        let from = id.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_id.range((from, Bound::Unbounded)).map(|(_, one)| one)
    }

    /// Total that expired without a commit or cancellation.
    pub fn expired(&self) -> u64 {
        self.expired
    }
}

#[cfg(test)]
#[path = "reservation_tests.rs"]
mod tests;
