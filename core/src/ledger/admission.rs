//! Admits a route's requests, and ends their holds exactly once: settled, cancelled or expired.
//!
//! An admission is a reservation whose estimates are spent unless its holder reports other costs.
//! It is stored without a mask of groups, so that a holder who never got the reply can name it.

use std::sync::Arc;

use smallvec::SmallVec;

use super::{LedgerState, make_room};
use crate::bucket::Outcome;
use crate::command::{
    ChargeOp, Combiner, CommandError, HoldAction, HoldOp, HoldUpdate, Reply, UpdateResult,
};
use crate::key::{HoldKey, ReservationId};
use crate::reservation::{HOLD_MAX, HOLD_MIN, HOLD_TERM, Reservation, ReservationKind};
use crate::store::{self, Cost, Part, SettleError};

/// Executes [`Command::Admit`](crate::command::Command::Admit).
///
/// # Errors
/// [`CommandError`] if it was refused.
pub fn admit(
    state: &mut impl LedgerState,
    id: ReservationId,
    holds: &[HoldOp],
    charges: &[ChargeOp],
) -> Result<Reply, CommandError> {
    let hold = HoldKey { end: HoldKey::OPEN_END, id: id.in_groups(0) };
    let now = make_room(state, hold.id, holds.len())?;
    let keys = holds.iter().map(|hold| &hold.op).chain(charges).map(|op| op.key);
    let (outcomes, is_held) =
        store::admit_all_or_none(&mut state.lock(keys), holds, charges, hold, now)?;
    if is_held {
        let held = Reservation::from_holds(hold, holds, &outcomes, Combiner::default());
        let (expiry, kind) = (now.log.plus(HOLD_TERM), ReservationKind::Admitted);
        state.reservations().0.insert(Reservation { expiry, kind, ..held });
    }
    Ok(Reply::Held { id, outcomes, is_held })
}

/// Applies one update. A late one is as good as any until the sweep, because the holds still count.
pub fn update_hold(state: &mut impl LedgerState, update: &HoldUpdate) -> UpdateResult {
    let (open, now) = state.reservations();
    let Some(mut admission) = open.take(update.id.in_groups(0)) else {
        return UpdateResult::Unknown;
    };
    let costs = match &update.action {
        _ if admission.kind == ReservationKind::Api => {
            open.insert(admission);
            return UpdateResult::Unknown;
        }
        HoldAction::Renew(hold_for) => {
            admission.expiry = now.log.plus((*hold_for).clamp(HOLD_MIN, HOLD_MAX));
            open.insert(Reservation { kind: ReservationKind::Running, ..admission });
            return UpdateResult::Applied(Vec::new());
        }
        HoldAction::Settle(costs) => Some(&**costs),
        HoldAction::Cancel => None,
    };
    match spend(state, &mut admission, costs) {
        Ok(budgets) => UpdateResult::Applied(budgets),
        Err(_) => {
            admission.kind = ReservationKind::Running;
            state.reservations().0.insert(admission);
            UpdateResult::Failed
        }
    }
}

/// Frees an admission's holds, and charges each budget its entry of `costs`, or else its estimate.
/// `None` charges nothing. If the store is full, the slots are free all the same, and `admission`
/// keeps its budgets with these costs, for a repeated update or its expiry.
#[inline]
pub(super) fn spend(
    state: &mut impl LedgerState,
    admission: &mut Reservation,
    costs: Option<&[(Arc<str>, u64)]>,
) -> Result<Vec<(Part, Outcome)>, SettleError> {
    let (hold, now) = (admission.hold_key(), state.now());
    let parts = &mut admission.parts;
    let mut shards = state.lock(parts.iter().map(|part| part.key).collect::<SmallVec<[_; 4]>>());
    let slots = parts.extract_if(.., |part| part.quota.is_concurrent());
    store::release_holds(&mut shards, slots.map(|part| part.key), hold);
    if parts.is_empty() {
        return Ok(Vec::new());
    }
    for part in parts.iter_mut() {
        part.quota = part.quota.with_overdraft();
        part.cost = costs.map_or(Cost::Fixed(0), |costs| {
            let reported = costs.iter().find(|(name, _)| Some(name) == part.name.as_ref());
            reported.map_or(part.cost, |(_, hits)| Cost::Fixed(*hits))
        });
    }
    let outcomes = store::settle(&mut shards, parts, hold, 0, now)?.outcomes;
    Ok(parts.drain(..).zip(outcomes).collect())
}
