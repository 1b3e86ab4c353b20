//! Takes a reservation's commit exactly once, also after the reservation has expired.
//!
//! Expiry frees the holds and spends nothing, because the caller may be dead. If it commits after
//! all, its work was done, and counts in the running window. A billed reservation is remembered
//! after its commit, so that a caller who got no response learns that the commit has counted.

use std::collections::BTreeMap;

use super::LedgerState;
use super::admission::record_end;
use crate::command::{CommandError, Reply};
use crate::key::{Key, ReservationId};
use crate::limit::Quota;
use crate::reservation::{ENDED_TERM, LAPSED_TERM, Reservation, ReservationKind};
use crate::store::{self, SettleError, SettleOutcome};

/// The reservation with this ID, if it takes a commit whether or not it has expired.
pub(super) fn find(state: &mut impl LedgerState, id: ReservationId) -> Option<Reservation> {
    let (all, _) = state.reservations();
    let found = all.get(id)?;
    if found.is_admission() || found.kind == ReservationKind::Api {
        return None;
    }
    let mut found = found.clone();
    // A settlement refuses a held part whose hold has expired. It frees any hold all the same.
    for part in &mut found.parts {
        part.is_held = false;
    }
    Some(found)
}

/// Lets a new reservation outlast its holds, unless it has nothing to charge.
pub(super) fn accept_late(state: &mut impl LedgerState, reservation: &mut Reservation) {
    if reservation.parts.iter().all(|part| part.quota.is_concurrent()) {
        return;
    }
    reservation.kind = ReservationKind::Committable;
    if reservation.is_durable() {
        state.record(reservation.id, Some(reservation));
    }
}

/// Charges a reservation that [`find`] has returned, unless an earlier commit has.
pub(super) fn settle(
    state: &mut impl LedgerState,
    mut reservation: Reservation,
    hits: u64,
    quotas: &BTreeMap<Key, Quota>,
) -> Result<Reply, CommandError> {
    for part in &mut reservation.parts {
        part.quota = quotas.get(&part.key).copied().unwrap_or(part.quota);
    }
    if let ReservationKind::Committed { charged } = reservation.kind {
        let current = super::release(state, reservation.hold_key(), &reservation.parts);
        let uncharged = hits.saturating_sub(charged);
        let settled = SettleOutcome { charged, uncharged, ..current.map_err(to_command_error)? };
        return Ok(Reply::Settled { settled, reservation: Box::new(reservation) });
    }
    let (all, now) = state.reservations();
    let id = reservation.id;
    // The quotas at the reservation decided whether the journal has it.
    let is_recorded = all.get(id).is_some_and(Reservation::is_durable);
    let expiry = now.log.plus(ENDED_TERM);
    let committed = |charged| Reservation {
        kind: ReservationKind::Committed { charged },
        expiry,
        ..reservation.clone()
    };
    // The journal writes this with the charge, so a crash keeps both or neither.
    if is_recorded {
        state.record(id, Some(&committed(hits)));
    }
    let parts = &reservation.parts;
    let mut shards = state.lock(parts.iter().map(|part| part.key));
    let result = store::settle(&mut shards, parts, reservation.hold_key(), hits, now);
    drop(shards);
    let settled = match result {
        Ok(settled) => settled,
        Err(error) => {
            if is_recorded {
                state.record(id, Some(&reservation));
            }
            return Err(to_command_error(error));
        }
    };
    state.reservations().0.take(id);
    if is_recorded {
        if settled.charged != hits {
            state.record(id, Some(&committed(settled.charged)));
        }
        state.reservations().0.insert_ended(committed(settled.charged));
    }
    Ok(Reply::Settled { settled, reservation: Box::new(reservation) })
}

/// Ends a reservation that [`find`] has returned, without a charge.
pub(super) fn cancel(
    state: &mut impl LedgerState,
    reservation: Reservation,
) -> Result<Reply, CommandError> {
    if reservation.is_committed() {
        return Err(CommandError::UnknownReservation);
    }
    let released = super::release(state, reservation.hold_key(), &reservation.parts);
    let settled = released.map_err(to_command_error)?;
    record_end(state, &reservation);
    state.reservations().0.take(reservation.id);
    Ok(Reply::Settled { settled, reservation: Box::new(reservation) })
}

/// Keeps a reservation whose holds have expired, or were lost in a crash.
pub(super) fn keep(state: &mut impl LedgerState, mut reservation: Reservation) {
    let (all, now) = state.reservations();
    if reservation.kind == ReservationKind::Committable {
        let term = if reservation.is_durable() { LAPSED_TERM } else { ENDED_TERM };
        reservation.kind = ReservationKind::Overdue;
        reservation.expiry = now.log.plus(term);
    }
    all.insert_ended(reservation);
}

fn to_command_error(error: SettleError) -> CommandError {
    match error {
        SettleError::Expired => CommandError::UnknownReservation,
        SettleError::Refused(refused) => refused.into(),
    }
}
