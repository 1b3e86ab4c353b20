//! Finds the denials that end when other requests do, so that nobody is told to pay for them.

use std::time::Duration;

use super::Status;
use crate::bucket::Outcome;
use crate::descriptor::Charge;
use crate::limit::Mode;
use crate::plan::{Item, Operation, Plan};

/// Sets [`Status::is_held`]. A named limit has one operation for each descriptor.
pub(super) fn mark(plan: &Plan<'_>, outcomes: &[Outcome], statuses: &mut [Status<'_>]) {
    for (item, status) in plan.items.iter().zip(statuses) {
        if let Item::Counted(range) = item
            && let Some(outcome) = outcomes.get(range.start).filter(|outcome| outcome.over)
        {
            status.is_held = plan.operations.get(range.start).is_some_and(|it| fits(it, outcome));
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
    // Penalties and leases also deny hits that fit.
    outcome.before.saturating_add(hits) <= quota.burst()
        && quota.limit > 0
        && quota.penalty_max.is_none()
        && limit.is_some_and(|limit| limit.mode == Mode::Exact)
}
