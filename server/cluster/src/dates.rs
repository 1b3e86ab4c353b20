//! Keeps hits off a day or window that may be over, while the counters' time is a guess.
//!
//! A repair of the clock moves hits back from the future, but cannot pick them out of a past total.

use tollgate_core::command::{ChargeOp, Command, HashSlot};
use tollgate_core::descriptor::Charge;
use tollgate_core::limit::{Day, Quota};
use tollgate_core::time_range::TimeRange;
use tollgate_service::ledger::LedgerError;

/// Refuses new hits whose date depends on which end of their group's range is right. Admitted hits
/// still settle.
pub(super) fn check(
    command: &mut Command,
    time_of: impl Fn(HashSlot) -> Option<TimeRange>,
) -> Result<(), LedgerError> {
    let is_undated = |op: &ChargeOp| {
        op.quota.is_long_term() && time_of(op.slot).is_some_and(|it| spans_boundary(&op.quota, it))
    };
    let spends_undated = |op: &ChargeOp| matches!(op.charge, Charge::Hits(1..)) && is_undated(op);
    let is_refused = match command {
        Command::Charge { charges, .. } => charges.iter().any(spends_undated),
        Command::Hold { holds, .. } => holds.iter().any(|hold| is_undated(&hold.op)),
        Command::Admit { holds, charges, .. } => {
            holds.iter().any(|hold| is_undated(&hold.op)) || charges.iter().any(spends_undated)
        }
        Command::Renew { leases } => {
            // The renewal must go on, because it returns unspent hits.
            for lease in leases.iter_mut().filter(|lease| is_undated(&lease.op)) {
                lease.renewal.want = 0;
            }
            false
        }
        _ => false,
    };
    if is_refused { Err(LedgerError::UnknownDate) } else { Ok(()) }
}

fn spans_boundary(quota: &Quota, TimeRange { earliest, latest }: TimeRange) -> bool {
    let day = |at| Day::at(at, quota.period.utc_offset);
    quota.is_metered && day(earliest) != day(latest)
        || quota.length().is_some() && quota.window_at(earliest).end <= latest
}
