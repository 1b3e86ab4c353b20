//! Finds the denials that end when other requests do, so that nobody is told to pay for them.

use std::time::Duration;

use super::Status;
use crate::bucket::Outcome;
use crate::descriptor::Charge;
use crate::limit::{Mode, Overflow};
use crate::plan::{Item, Operation, Plan};

/// Sets [`Status::is_held`]. A named limit has one operation for each descriptor.
pub(super) fn mark(plan: &Plan<'_>, outcomes: &[Outcome], statuses: &mut [Status<'_>]) {
    for (item, status) in plan.items.iter().zip(statuses) {
        if let Item::Counted(range) = item
            && let Some(outcome) = outcomes.get(range.start).filter(|outcome| outcome.over)
        {
            let is_held = |first: Option<&Outcome>| {
                first.is_some_and(|it| it.retry_after == Some(Outcome::RUNNING_WAIT))
            };
            status.is_held =
                plan.operations.get(range.start).is_some_and(|it| match it.quota.overflow {
                    Overflow::None => fits(it, outcome),
                    Overflow::First => is_held(Some(outcome)),
                    Overflow::Second => is_held(outcomes.get(range.start.wrapping_sub(1))),
                });
        }
    }
}

/// Whether denied hits would pass if nothing were held.
fn fits(Operation { quota, charge, limit, .. }: &Operation<'_>, outcome: &Outcome) -> bool {
    let Charge::Hits(hits @ 1..) = *charge else { return false };
    if quota.window.is_endless() {
        // No time refills credits, so only a hold gives them a wait.
        return outcome.retry_after > Some(Duration::ZERO);
    }
    let balance = outcome.after.saturating_add(outcome.remaining);
    let capacity = if quota.has_balance() { balance } else { quota.burst() };
    // Penalties and leases also deny hits that fit.
    outcome.before.saturating_add(hits) <= capacity
        && quota.limit > 0
        && quota.penalty.is_none()
        && limit.is_some_and(|limit| limit.mode == Mode::Exact)
}
