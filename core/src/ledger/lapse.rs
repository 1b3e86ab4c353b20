//! Takes the costs of requests that end after their holds: after an outage, a crash or a release.
//!
//! Expiry spends the estimates, because the holder may be dead. If it reports after all, the ledger
//! takes back what was too much, and charges what is missing in the running window. So a closed
//! total never rises, and no hit is on two invoices.

use super::admission::{estimate, final_cost, insert};
use super::{LedgerState, commit, overflow};
use crate::bucket::Outcome;
use crate::command::{FinalCost, UpdateResult};
use crate::key::HoldKey;
use crate::reservation::{HOLD_MAX, HOLD_TERM, LAPSED_TERM, Reservation, ReservationKind};
use crate::store::{self, Cost, Part, Shard, Shards as _};
use crate::time::Now;

/// Continues an admission from a journal, which has only the durable counters, and no renewals.
/// A reservation of the decision API loses its holds, and still takes its commit.
pub fn restore_admission(state: &mut impl LedgerState, mut admission: Reservation) {
    if !admission.is_admission() {
        return commit::keep(state, admission);
    }
    let (_, now) = state.reservations();
    admission.parts.retain(|part| part.quota.is_durable() || part.quota.overflow.is_paired());
    if !admission.is_lapsed() {
        admission.expiry = admission.expiry.clamp(now.log.plus(HOLD_TERM), now.log.plus(HOLD_MAX));
    }
    for part in &mut admission.parts {
        part.is_held &= estimate(part) > 0;
    }
    for part in admission.parts.iter().filter(|part| part.is_held) {
        if let Some(shard) = state.lock([part.key]).shard(part.key) {
            shard.restore_hold(part.key, admission.hold_key(), estimate(part));
        }
    }
    state.reservations().0.insert(admission);
}

/// Keeps the budgets of an admission whose holds end before its request.
pub(super) fn keep(state: &mut impl LedgerState, ended: &Reservation, charged_at: Option<Now>) {
    if !ended.is_admission() {
        return;
    }
    let budgets = ended.parts.iter().filter(|Part { quota, .. }| {
        quota.accepts_late_costs || quota.itemizes_totals() || quota.overflow.is_paired()
    });
    let unheld =
        |it: &Part| Part { is_held: false, quota: it.quota.with_overdraft(), ..it.clone() };
    let parts: Vec<_> = budgets.map(unheld).collect();
    if !parts.is_empty() {
        let expiry = state.now().log.plus(LAPSED_TERM);
        let (kind, combiner) = (ReservationKind::Lapsed { charged_at }, Default::default());
        insert(state, Reservation { id: ended.id, expiry, parts, combiner, kind });
    }
}

/// Replaces the estimates of a lapsed admission by its costs. A budget for which the store has no
/// room stays for the next attempt.
pub(super) fn settle(
    state: &mut impl LedgerState,
    mut admission: Reservation,
    costs: Option<&[FinalCost]>,
) -> UpdateResult {
    let ReservationKind::Lapsed { charged_at } = admission.kind else {
        return UpdateResult::Unknown;
    };
    let (now, parts) = (state.now(), &admission.parts);
    let mut shards = state.lock(Vec::from_iter(parts.iter().map(|part| part.key)));
    let divided = (costs.filter(|_| overflow::has_pair(parts)))
        .map(|costs| overflow::divide_lapsed(&mut shards, &admission, costs, now));
    let costs = divided.as_deref().or(costs);
    let correction = Correction { costs, charged_at, hold: admission.hold_key(), now };
    let mut budgets = Vec::new();
    admission.parts.retain(|part| {
        let budget = shards.shard(part.key).and_then(|shard| correction.apply(shard, part));
        // Half of a pair would take the whole cost. Only an evictable counter can lack room.
        let is_waiting = budget.is_none() && !part.quota.overflow.is_paired();
        budgets.extend(budget);
        is_waiting
    });
    drop(shards);
    if admission.parts.is_empty() {
        return UpdateResult::Applied(budgets);
    }
    insert(state, admission);
    UpdateResult::Failed
}

struct Correction<'a> {
    costs: Option<&'a [FinalCost]>,
    charged_at: Option<Now>,
    hold: HoldKey,
    now: Now,
}

impl Correction<'_> {
    /// Returns the budget with its final cost; `None` if the shard is full, and then changes nothing.
    fn apply(&self, shard: &mut Shard, part: &Part) -> Option<(Part, Outcome)> {
        let (cost, is_estimated) = final_cost(part, self.costs);
        let charged = self.charged_at.map_or(0, |_| estimate(part));
        let missing = cost.saturating_sub(charged);
        let rest = [Part { cost: Cost::Fixed(missing), ..part.clone() }];
        let outcome = store::settle(shard, &rest, self.hold, 0, self.now).ok()?.outcomes.pop()?;
        if is_estimated {
            shard.mark_estimated(part, missing.cast_signed(), shard.latest());
        }
        if let Some(at) = self.charged_at {
            let excess = charged.saturating_sub(cost);
            let replaced = if is_estimated { excess } else { charged };
            shard.mark_estimated(part, replaced.cast_signed().saturating_neg(), at);
            if excess > 0 {
                shard.undo(part.request(excess), 0, at, self.now);
            }
        }
        Some((Part { cost: Cost::Fixed(cost), ..part.clone() }, outcome))
    }
}
