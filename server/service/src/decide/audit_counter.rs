//! Audit events for refunds and resets, one for each counter.

use std::fmt::Display;

use tollgate_admin_api::query::format_key;
use tollgate_core::bucket::Outcome;
use tollgate_core::key::Key;
use tollgate_core::plan::{Label, Operation};
use tollgate_registry::access::Caller;
use tollgate_registry::audit::{self, Action, AuditEvent};

use super::ResetCounter;

/// Logs refunds that were made.
pub(crate) fn refunded<'a>(
    caller: &Caller,
    refunds: impl Iterator<Item = (&'a Operation<'a>, &'a Outcome)>,
) {
    for (Operation { key, label, .. }, Outcome { before, after, .. }) in refunds {
        log(audit::write, caller, Action::Refund, *key, &label.to_text(), [before, after]);
    }
}

/// Logs a reset that was made.
pub(crate) fn reset(caller: &Caller, ResetCounter { key, text, hits }: &ResetCounter) {
    log(audit::write, caller, Action::CounterReset, *key, text, [hits, &0]);
}

/// Logs every counter that a call may have changed.
pub(crate) fn unknown<'a>(
    caller: &Caller,
    action: Action,
    operations: impl Iterator<Item = &'a Operation<'a>>,
) {
    for Operation { key, label, .. } in operations {
        log(audit::write_unknown, caller, action, *key, &label.to_text(), [&audit::UNKNOWN; 2]);
    }
}

fn log(
    write: fn(&AuditEvent<'_>),
    caller: &Caller,
    action: Action,
    key: Key,
    label: &str,
    [before, after]: [&dyn Display; 2],
) {
    let target = &format_key(key);
    write(&AuditEvent {
        who: &caller.actor,
        action,
        target,
        label: &Label::printable(label),
        before,
        after,
    });
}
