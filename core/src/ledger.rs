//! Executes ledger commands: the one implementation for single nodes, replicas and the fake.
//!
//! A ledger supplies its storage and locking through [`LedgerState`]. Deduplication, capacity and
//! background sweeps are its own.

mod admission;
mod billing;
mod charging;
mod commit;
mod indirect;
mod lapse;
mod maintenance;
mod overflow;

use std::collections::BTreeMap;
use std::time::Duration;

pub use self::admission::{admit, update_hold};
pub use self::billing::execute_billed;
use self::charging::{charge, read_locked};
pub(crate) use self::charging::{inspect, preview};
use self::indirect::Resolved;
pub use self::lapse::restore_admission;
use self::maintenance::{reset, update_account};
use crate::bill::Bill;
use crate::bucket::{Outcome, TopUpError};
use crate::command::{ChargeOp, Combiner, Command, CommandError, HoldOp, LeaseOp, Reply};
use crate::key::{HoldKey, Key, ReservationId};
use crate::limit::Quota;
use crate::reservation::{HOLD_MAX, HOLD_MIN, Reservation, ReservationKind, Reservations};
use crate::store::{
    self, Part, Preview, SettleError, SettleOutcome, Shard, Shards, StoreFullError,
};
use crate::time::Now;

/// Expired reservations swept to make room for a new one.
const SWEEP_PER_HOLD: usize = 256;

/// One command's access to a ledger's buckets and reservations.
pub trait LedgerState {
    /// The time of the command.
    fn now(&self) -> Now;

    /// Reads the shard of `key`.
    fn read<R>(&self, key: Key, read: impl FnOnce(&Shard) -> R) -> Option<R>;

    /// Exclusive access to the shards of `keys`, until the result is dropped.
    fn lock(&mut self, keys: impl IntoIterator<Item = Key>) -> impl Shards;

    /// Exclusive access to the reservations until the command ends, and the command's time. The
    /// first call may advance that time, so that a wait for a lock does not shorten a hold.
    fn reservations(&mut self) -> (&mut Reservations, Now);

    /// Announces the next state of a [durable](Reservation::is_durable) reservation, or its end. A
    /// journal writes it together with the changes under the next [lock](Self::lock).
    fn record(&mut self, _: ReservationId, _: Option<&Reservation>) {}

    /// Announces the new state of a bill. A journal writes it together with the changes under the
    /// latest [lock](Self::lock).
    fn record_bill(&mut self, _: &Bill) {}
}

/// Executes a command.
///
/// # Errors
/// [`CommandError`] if it was refused.
pub fn execute(state: &mut impl LedgerState, command: &Command) -> Result<Reply, CommandError> {
    let now = state.now();
    match command {
        Command::Charge { charges, atomicity } => charge(state, charges, atomicity),
        Command::Preview { charges, atomicity } => {
            let Preview { peeked, outcomes } = preview(state, charges, atomicity);
            Ok(Reply::Previewed { peeked, outcomes })
        }
        Command::RollBack { charges, charged_at } => {
            for_each_shard(state, charges, |shard, op| shard.roll_back(op, *charged_at, now))
        }
        Command::Undo { charges, before, charged_at } => {
            let mut before = before.iter().copied();
            for_each_shard(state, charges, |shard, op| {
                shard.undo(op, before.next().unwrap_or(0), *charged_at, now);
            })
        }
        Command::Penalize { charges } => {
            for_each_shard(state, charges, |shard, op| shard.penalize(op, now))
        }
        Command::Hold { id, hold_for, holds, combiner, accepts_late_commit } => {
            hold(state, *id, *hold_for, holds, combiner, *accepts_late_commit)
        }
        Command::Describe { id } => match commit::find(state, *id) {
            Some(reservation) => Ok(Reply::Described(reservation.parts)),
            None => Ok(Reply::Described(find_open(state, *id)?.1)),
        },
        Command::Settle { id, hits, quotas } => settle(state, *id, *hits, quotas),
        Command::Release { id } => cancel(state, *id),
        Command::Extend { id, hold_for } => extend(state, *id, *hold_for),
        Command::Admit { id, holds, charges } => admit(state, *id, holds, charges),
        Command::UpdateHolds { updates } => {
            Ok(Reply::Updated(updates.iter().map(|one| update_hold(state, one)).collect()))
        }
        Command::Renew { leases } => {
            let renew = |lease: &LeaseOp| {
                state.lock([lease.op.key]).shard(lease.op.key)?.renew_lease(lease, now)
            };
            Ok(Reply::Granted(leases.iter().map(renew).collect()))
        }
        Command::Reset { keys, keeps_refunds } => {
            Ok(Reply::Reset(keys.iter().map(|key| reset(state, *key, *keeps_refunds)).collect()))
        }
        Command::TopUp { op, grant } => {
            let mut shards = state.lock([op.key]);
            match shards.shard(op.key).ok_or(StoreFullError)?.top_up(op, grant, now)? {
                Ok(balance) => Ok(Reply::ToppedUp(balance)),
                Err(TopUpError::TooManyExpiries | TopUpError::TooManyIds { .. }) => {
                    Err(CommandError::Full)
                }
                Err(TopUpError::Conflict) => Err(CommandError::Conflict),
            }
        }
        Command::UpdateAccounts { updates } => {
            updates.iter().for_each(|update| update_account(state, update));
            Ok(Reply::Done)
        }
        Command::Void { .. } => Err(CommandError::Malformed),
        // Only a replica is maintained through commands, and it applies them itself.
        Command::SetBounds(_)
        | Command::Resize { .. }
        | Command::Tick
        | Command::SetClock
        | Command::Claim
        | Command::Forget => Ok(Reply::Done),
    }
}

/// Removes up to `max` expired reservations and their holds, and returns their number.
pub fn sweep_reservations(state: &mut impl LedgerState, max: usize) -> usize {
    for swept in 0..max {
        let (open, now) = state.reservations();
        let Some(id) = open.next_expired(now) else { return swept };
        expire(state, id);
    }
    max
}

impl From<StoreFullError> for CommandError {
    fn from(_: StoreFullError) -> Self {
        Self::Full
    }
}

fn for_each_shard(
    state: &mut impl LedgerState,
    charges: &[ChargeOp],
    mut act: impl FnMut(&mut Shard, &ChargeOp),
) -> Result<Reply, CommandError> {
    for op in charges {
        act(state.lock([op.key]).shard(op.key).ok_or(StoreFullError)?, op);
    }
    Ok(Reply::Done)
}

fn hold(
    state: &mut impl LedgerState,
    id: ReservationId,
    hold_for: Duration,
    holds: &[HoldOp],
    combiner: &Combiner,
    accepts_late_commit: bool,
) -> Result<Reply, CommandError> {
    let now = make_room(state, id, Reservation::holds_weight(holds, combiner))?;
    let hold = HoldKey { end: now.log.plus(hold_for.clamp(HOLD_MIN, HOLD_MAX)), id };
    overflow::make_way(state, holds);
    let mut shards = state.lock(holds.iter().map(|hold| hold.op.key));
    let mut holds = Resolved::new(holds, now, &mut read_locked(&mut shards));
    let passes = |outcomes: &[Outcome]| combiner.passes(&holds.ops, outcomes);
    let mut outcomes = store::hold_all_or_none(&mut shards, &holds.ops, hold, now, passes)?;
    drop(shards);
    let is_held = passes(&outcomes);
    holds.report(&mut outcomes);
    if is_held {
        let mut reservation =
            Reservation::from_holds(hold, &holds.ops, &outcomes, combiner.clone());
        if accepts_late_commit {
            commit::accept_late(state, &mut reservation);
        }
        state.reservations().0.insert(reservation);
    }
    Ok(Reply::Held { id, outcomes, is_held })
}

/// Checks that a new reservation of this weight fits, and returns the time.
#[inline]
fn make_room(
    state: &mut impl LedgerState,
    id: ReservationId,
    weight: usize,
) -> Result<Now, CommandError> {
    let (open, now) = state.reservations();
    match open.get(id) {
        // Keep the open reservation. Only a reused idempotency key repeats the ID of an ended one.
        Some(same) if same.expiry > now.log && (same.is_admission() || !same.is_lapsed()) => {
            return Err(CommandError::Malformed);
        }
        Some(_) => discard(state, id),
        None => {}
    }
    if !state.reservations().0.has_room(weight) {
        sweep_reservations(state, SWEEP_PER_HOLD);
        if !state.reservations().0.has_room(weight) {
            return Err(CommandError::ReservationsFull);
        }
    }
    Ok(now)
}

fn find_open(
    state: &mut impl LedgerState,
    id: ReservationId,
) -> Result<(HoldKey, Vec<Part>), CommandError> {
    let (open, now) = state.reservations();
    let found = open.find(id, now).ok_or(CommandError::UnknownReservation)?;
    Ok((found.hold_key(), found.parts.clone()))
}

/// An admission is settled and renewed only by its holder's updates.
fn find_from_api(
    state: &mut impl LedgerState,
    id: ReservationId,
) -> Result<(HoldKey, Vec<Part>), CommandError> {
    let found = find_open(state, id).ok().filter(|(hold, _)| hold.end != HoldKey::OPEN_END);
    found.ok_or(CommandError::UnknownReservation)
}

fn extend(
    state: &mut impl LedgerState,
    id: ReservationId,
    hold_for: Duration,
) -> Result<Reply, CommandError> {
    let (from, parts) = find_from_api(state, id)?;
    let (keys, now) = (parts.iter().map(|part| part.key), state.now());
    // Never earlier, because cached denials last until the expiry.
    let expiry = now.log.plus(hold_for.clamp(HOLD_MIN, HOLD_MAX)).max(from.end);
    let moved =
        store::extend(&mut state.lock(keys), &parts, from, HoldKey { end: expiry, id }, now);
    let (open, _) = state.reservations();
    let taken = moved.ok().and_then(|()| open.take(id)).ok_or(CommandError::UnknownReservation)?;
    open.insert(Reservation { expiry, ..taken });
    Ok(Reply::Done)
}

fn settle(
    state: &mut impl LedgerState,
    id: ReservationId,
    hits: u64,
    quotas: &[(Key, Quota)],
) -> Result<Reply, CommandError> {
    let current: BTreeMap<_, _> = quotas.iter().copied().collect();
    if let Some(reservation) = commit::find(state, id) {
        return commit::settle(state, reservation, hits, &current);
    }
    let (hold, mut parts) = find_from_api(state, id)?;
    if overflow::has_pair(&parts) {
        parts = overflow::divide_held(state, id);
    }
    for part in &mut parts {
        // A removed or caller-supplied limit keeps its original quota.
        part.quota = current.get(&part.key).copied().unwrap_or(part.quota);
    }
    let (keys, now) = (parts.iter().map(|part| part.key), state.now());
    let settled = store::settle(&mut state.lock(keys), &parts, hold, hits, now);
    close(state, id, parts, settled)
}

fn cancel(state: &mut impl LedgerState, id: ReservationId) -> Result<Reply, CommandError> {
    if let Some(reservation) = commit::find(state, id) {
        return commit::cancel(state, reservation);
    }
    let (hold, parts) = find_open(state, id)?;
    let released = release(state, hold, &parts);
    let reply = close(state, id, parts, released)?;
    if let Reply::Settled { reservation, .. } = &reply {
        lapse::keep(state, reservation, None);
    }
    Ok(reply)
}

fn release(
    state: &mut impl LedgerState,
    hold: HoldKey,
    parts: &[Part],
) -> Result<SettleOutcome, SettleError> {
    let now = state.now();
    store::release(&mut state.lock(parts.iter().map(|part| part.key)), parts, hold, now)
}

/// Removes the reservation, unless settling was refused.
fn close(
    state: &mut impl LedgerState,
    id: ReservationId,
    parts: Vec<Part>,
    settled: Result<SettleOutcome, SettleError>,
) -> Result<Reply, CommandError> {
    let (open, _) = state.reservations();
    match settled {
        Ok(settled) => {
            let closed = open.take(id).ok_or(CommandError::UnknownReservation)?;
            Ok(Reply::Settled { settled, reservation: Box::new(Reservation { parts, ..closed }) })
        }
        Err(SettleError::Expired) => {
            open.take_expired(id);
            Err(CommandError::UnknownReservation)
        }
        Err(SettleError::Refused(refused)) => Err(refused.into()),
    }
}

/// Lets all reservations expire now, so that running requests pay their estimates.
pub fn expire_reservations(state: &mut impl LedgerState) {
    let open: Vec<_> = state.reservations().0.iter_after(None).map(|it| it.id).collect();
    for id in open {
        discard(state, id);
    }
}

/// Lets a reservation expire, and takes no late costs for it.
fn discard(state: &mut impl LedgerState, id: ReservationId) {
    expire(state, id);
    state.reservations().0.take(id);
}

/// Removes an expired reservation and its holds.
pub(crate) fn expire(state: &mut impl LedgerState, id: ReservationId) {
    let Some(mut expired) = state.reservations().0.take_expired(id) else { return };
    if expired.is_lapsed() {
        return admission::record_end(state, &expired);
    }
    if expired.kind == ReservationKind::Running {
        let now = state.now();
        if overflow::has_pair(&expired.parts) {
            overflow::divide(state, &mut expired, &[]);
        }
        lapse::keep(state, &expired, Some(now));
        if admission::spend(state, &mut expired, Some(&[])).is_ok() {
            return;
        }
        state.reservations().0.take(id);
    }
    lapse::keep(state, &expired, None);
    // The expiry error is expected.
    drop(release(state, expired.hold_key(), &expired.parts));
    if expired.kind == ReservationKind::Committable {
        commit::keep(state, expired);
    }
}

#[cfg(test)]
mod admission_tests;
#[cfg(test)]
mod ban_tests;
#[cfg(test)]
mod billing_tests;
#[cfg(test)]
mod commit_tests;
#[cfg(test)]
mod debt_tests;
#[cfg(test)]
mod fixtures;
#[cfg(test)]
mod lapse_tests;
#[cfg(test)]
mod overflow_tests;
#[cfg(test)]
mod values_tests;
