//! Invariants of every run, one per file. Each reads only the history.

mod decisions;
mod holders;
mod holds;
mod idempotency;
mod limits;
mod order;
mod replay;
mod responses;

use self::replay::ReplayedLog;
use super::history::{History, Violation};

/// Returns all violations in a history.
pub(super) fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    if history.is_log_ended {
        return violations;
    }
    let replayed = ReplayedLog::new(history, &mut violations);
    responses::check(history, &replayed, &mut violations);
    idempotency::check(&replayed, &mut violations);
    order::check(history, &replayed, &mut violations);
    limits::check(history, &replayed, &mut violations);
    holds::check(&replayed, &mut violations);
    holders::check(history, &replayed, &mut violations);
    decisions::check(history, &replayed, &mut violations);
    violations
}

fn report(violations: &mut Vec<Violation>, invariant: &'static str, detail: String) {
    violations.push(Violation { invariant, detail });
}
