//! Decodes and executes a counter group's batch, and encodes its responses.

use bytes::Bytes;
use tollgate_core::command::{AccountAction, Call, Command, Reply, UpdateResult};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::replica::{Batch, CallResult, Replica};
use tollgate_proto::log::{decode_batch, encode_replies};

use crate::events::{self, log};

/// Executes a batch and adds refunded or reset keys to `invalidated`. An undecodable batch is a
/// no-op on every node and gets an empty response.
pub(super) fn apply(
    replica: &mut Replica,
    data: &Bytes,
    is_awaited: bool,
    invalidated: &mut Vec<Key>,
) -> Bytes {
    let batch = match decode_batch(data) {
        Ok(batch) => batch,
        Err(error) => {
            log!(
                events::BATCH_UNREADABLE,
                %error,
                "skipped a Raft log entry that cannot be decoded"
            );
            return Bytes::new();
        }
    };
    let responses = replica.apply(&batch);
    collect_invalidated(&batch, &responses, invalidated);
    if is_awaited { encode_replies(&responses) } else { Bytes::new() }
}

/// Collects the keys that a batch refunded or reset.
pub(crate) fn collect_invalidated(
    batch: &Batch,
    responses: &[CallResult],
    invalidated: &mut Vec<Key>,
) {
    for (call, response) in batch.calls.iter().zip(responses) {
        collect_for_call(call, response, invalidated);
    }
}

/// Collects the keys that a call may have refunded, reset or returned hits to: an extra cache miss
/// is cheaper than a stale denial.
fn collect_for_call(call: &Call, response: &CallResult, invalidated: &mut Vec<Key>) {
    match &call.command {
        Command::Charge { charges, .. } => {
            let refunds = charges.iter();
            let refunds = refunds.filter(|charging| matches!(charging.charge, Charge::Refund(_)));
            invalidated.extend(refunds.map(|charging| charging.key));
        }
        Command::RollBack { charges, .. } | Command::Undo { charges, .. } => {
            invalidated.extend(charges.iter().map(|charging| charging.key));
        }
        Command::Renew { leases } => invalidated.extend(leases.iter().map(|lease| lease.op.key)),
        Command::Reset { keys, .. } => invalidated.extend(keys),
        Command::TopUp { op, .. } => invalidated.push(op.key),
        Command::UpdateAccounts { updates } => {
            let changed =
                updates.iter().filter(|it| !matches!(it.action, AccountAction::Acknowledge(_)));
            invalidated.extend(changed.map(|update| update.key));
        }
        Command::Settle { .. } | Command::Release { .. } => {
            if let Reply::Settled { reservation, .. } = &response.reply {
                invalidated.extend(reservation.parts.iter().map(|part| part.key));
            }
        }
        Command::UpdateHolds { .. } => {
            if let Reply::Updated(results) = &response.reply {
                invalidated.extend(
                    results.iter().flat_map(UpdateResult::budgets).map(|(part, _)| part.key),
                );
            }
        }
        Command::Void { .. } => {
            if let Reply::Voided(keys) = &response.reply {
                invalidated.extend(keys);
            }
        }
        Command::Preview { .. }
        | Command::Admit { .. }
        | Command::Extend { .. }
        | Command::Penalize { .. }
        | Command::Hold { .. }
        | Command::Describe { .. }
        | Command::SetBounds(_)
        | Command::Resize { .. }
        | Command::SetClock
        | Command::Claim
        | Command::Forget
        | Command::Tick => {}
    }
}
