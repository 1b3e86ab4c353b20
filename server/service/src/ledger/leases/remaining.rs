//! HOT PATH: makes an exact decision of a leased limit report the same `remaining` as a slice.
//!
//! The ledger counts all slices as spent. A client whose requests are decided in both ways would
//! see its remaining hits jump by their size.

use tollgate_core::bucket::Outcome;
use tollgate_core::key::Key;
use tollgate_core::plan::Plan;

use super::holder::is_leased;

/// Adds the hits in slices to the `remaining` of an allowed request. A denial keeps reporting fewer
/// hits than it requested. `reserved` returns the hits that reservations hold of a key.
#[inline]
pub(crate) fn add_slices_to_remaining(
    plan: &Plan<'_>,
    outcomes: &mut [Outcome],
    reserved: impl Fn(Key) -> u64,
) {
    if !plan.operations.iter().any(is_leased) || outcomes.iter().any(|outcome| outcome.over) {
        return;
    }
    for (operation, outcome) in plan.operations.iter().zip(outcomes) {
        let unspent = operation.quota.burst().saturating_sub(outcome.after);
        if is_leased(operation) && unspent > outcome.remaining {
            let left = unspent.saturating_sub(reserved(operation.key));
            outcome.remaining = outcome.remaining.max(left);
        }
    }
}
