//! Admits a route's requests, and ends their holds exactly once: settled, cancelled or expired.
//!
//! An admission is a reservation whose estimates are spent unless its holder reports other costs.
//! It is stored without a mask of groups, so that a holder who never got the reply can name it.

use std::sync::Arc;

use super::{LedgerState, make_room};
use crate::bucket::Outcome;
use crate::command::{
    ChargeOp, Combiner, CommandError, HoldAction, HoldOp, HoldUpdate, Reply, UpdateResult,
};
use crate::key::{HoldKey, ReservationId};
use crate::reservation::{HOLD_MAX, HOLD_MIN, HOLD_TERM, Reservation, ReservationKind};
use crate::store::{self, Cost, Part, SettleError};

pub(super) fn admit(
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

/// A late update is as good as any until the sweep, because the holds still count.
pub(super) fn update(state: &mut impl LedgerState, update: &HoldUpdate) -> UpdateResult {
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
    match spend(state, &admission, costs) {
        Ok(budgets) => UpdateResult::Applied(budgets),
        Err(_) => {
            state.reservations().0.insert(admission);
            UpdateResult::Failed
        }
    }
}

/// Frees an admission's holds, and charges each budget its entry of `costs`, or else its estimate.
/// `None` charges nothing. After an error, nothing has changed.
pub(super) fn spend(
    state: &mut impl LedgerState,
    admission: &Reservation,
    costs: Option<&[(Arc<str>, u64)]>,
) -> Result<Vec<(Part, Outcome)>, SettleError> {
    let (hold, now) = (admission.hold_key(), state.now());
    let with_cost = |part: &Part| {
        let cost = costs.map_or(Cost::Fixed(0), |costs| {
            let reported = costs.iter().find(|(name, _)| Some(name) == part.name.as_ref());
            reported.map_or(part.cost, |(_, hits)| Cost::Fixed(*hits))
        });
        Part { cost, quota: part.quota.with_overdraft(), ..part.clone() }
    };
    let budgets = admission.parts.iter().filter(|part| !part.quota.is_concurrent());
    let budgets: Vec<_> = budgets.map(with_cost).collect();
    let keys = || admission.parts.iter().map(|part| part.key);
    let mut shards = state.lock(keys());
    let mut spent = Vec::new();
    if !budgets.is_empty() {
        let outcomes = store::settle(&mut shards, &budgets, hold, 0, now)?.outcomes;
        spent.extend(budgets.into_iter().zip(outcomes));
    }
    store::release_holds(&mut shards, keys(), hold);
    Ok(spent)
}
