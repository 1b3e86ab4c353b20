//! Admits a route's requests, and ends their holds exactly once: settled, cancelled or expired.
//!
//! An admission is a reservation whose estimates are spent unless its holder reports other costs.
//! It is stored without a mask of groups, so that a holder who never got the reply can name it.

use smallvec::SmallVec;

use super::indirect::Resolved;
use super::{LedgerState, lapse, make_room, overflow, read_locked};
use crate::bucket::Outcome;
use crate::command::{
    ChargeOp, Combiner, CommandError, FinalCost, HoldAction, HoldOp, HoldUpdate, Reply,
    UpdateResult,
};
use crate::key::{HoldKey, ReservationId};
use crate::reservation::{HOLD_MAX, HOLD_MIN, HOLD_TERM, Reservation, ReservationKind};
use crate::store::{self, Cost, Part, SettleError, Shards as _};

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
    overflow::make_way(state, charges);
    let keys = holds.iter().map(|hold| &hold.op).chain(charges).map(|op| op.key);
    let mut shards = state.lock(keys);
    let mut holds = Resolved::new(holds, now, &mut read_locked(&mut shards));
    let mut charges = Resolved::new(charges, now, &mut read_locked(&mut shards));
    let (mut outcomes, is_held) =
        store::admit_all_or_none(&mut shards, &holds.ops, &charges.ops, hold, now)?;
    drop(shards);
    holds.report(&mut outcomes);
    charges.report(outcomes.get_mut(holds.ops.len()..).unwrap_or_default());
    if is_held {
        let held = Reservation::from_holds(hold, &holds.ops, &outcomes, Combiner::default());
        let (expiry, kind) = (now.log.plus(HOLD_TERM), ReservationKind::Admitted);
        insert(state, Reservation { expiry, kind, ..held });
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
        _ if !admission.is_admission() => {
            open.insert(admission);
            return UpdateResult::Unknown;
        }
        HoldAction::Renew(_) if admission.is_lapsed() => {
            open.insert(admission);
            return UpdateResult::Unknown;
        }
        HoldAction::Renew(hold_for) => {
            admission.expiry = now.log.plus((*hold_for).clamp(HOLD_MIN, HOLD_MAX));
            match admission.kind {
                ReservationKind::Running => open.insert(admission),
                _ => insert(state, Reservation { kind: ReservationKind::Running, ..admission }),
            }
            return UpdateResult::Applied(Vec::new());
        }
        HoldAction::Settle(costs) => Some(&**costs),
        HoldAction::Cancel => None,
    };
    // Pairs take locks of their own, which must precede the record of the end.
    let of_pairs = costs.filter(|_| overflow::has_pair(&admission.parts));
    if admission.is_lapsed() {
        of_pairs.inspect(|costs| overflow::make_way_for_lapsed(state, &admission, costs));
        record_end(state, &admission);
        return lapse::settle(state, admission, costs);
    }
    let divided = of_pairs.map(|costs| overflow::divide(state, &mut admission, costs));
    let costs = divided.as_deref().or(costs);
    record_end(state, &admission);
    match spend(state, &mut admission, costs) {
        Ok(budgets) => UpdateResult::Applied(budgets),
        Err(_) => {
            admission.kind = ReservationKind::Running;
            insert(state, admission);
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
    costs: Option<&[FinalCost]>,
) -> Result<Vec<(Part, Outcome)>, SettleError> {
    let (hold, now) = (admission.hold_key(), state.now());
    let parts = &mut admission.parts;
    let mut shards = state.lock(parts.iter().map(|part| part.key).collect::<SmallVec<_, 4>>());
    let slots = parts.extract_if(.., |part| part.quota.is_concurrent());
    store::release_holds(&mut shards, slots.map(|part| part.key), hold);
    if parts.is_empty() {
        return Ok(Vec::new());
    }
    for part in parts.iter_mut() {
        part.quota = part.quota.with_overdraft();
        part.cost = Cost::Fixed(final_cost(part, costs).0);
    }
    let outcomes = store::settle(&mut shards, parts, hold, 0, now)?.outcomes;
    for part in parts.iter() {
        if let (hits, true) = final_cost(part, costs)
            && let Some(shard) = shards.shard(part.key)
        {
            shard.mark_estimated(part, hits.cast_signed(), shard.latest());
        }
    }
    Ok(parts.drain(..).zip(outcomes).collect())
}

/// The hits that a budget is charged, and whether they are estimated.
#[inline]
pub(super) fn final_cost(part: &Part, costs: Option<&[FinalCost]>) -> (u64, bool) {
    let Some(costs) = costs else { return (0, false) };
    let reported = costs.iter().find(|cost| Some(&cost.limit) == part.name.as_ref());
    reported.map_or((estimate(part), true), |cost| (cost.hits, cost.is_estimated))
}

pub(super) const fn estimate(part: &Part) -> u64 {
    if let Cost::Fixed(hits) = part.cost { hits } else { 0 }
}

/// Stores an admission in a new state.
#[inline]
pub(super) fn insert(state: &mut impl LedgerState, admission: Reservation) {
    if admission.is_durable() {
        state.record(admission.id, Some(&admission));
    }
    let (open, _) = state.reservations();
    if admission.is_lapsed() { open.insert_lapsed(admission) } else { open.insert(admission) }
}

#[inline]
pub(super) fn record_end(state: &mut impl LedgerState, admission: &Reservation) {
    if admission.is_durable() {
        state.record(admission.id, None);
    }
}
