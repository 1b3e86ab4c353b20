//! Refunds a request whose client leaves while the cluster decides, so that nobody gets its receipt.

use std::sync::Arc;

use tokio::sync::oneshot;
use tollgate_core::command::{Call, ChargeOp, Command, HoldAction, HoldUpdate, Reply};
use tollgate_core::time::Monotonic;

use super::replicated::{LedgerError, LedgerReply, ReplicatedStore};
use crate::finish_on_drop::FinishOnDrop;

/// Submits a charge or an admission. Dropping the future ends its holds and returns its billed hits.
pub(super) async fn submit(
    store: &Arc<dyn ReplicatedStore>,
    call: Call,
    deadline: Option<Monotonic>,
) -> Result<LedgerReply, LedgerError> {
    let charges = match &call.command {
        // Its sender voids it.
        _ if call.bill.is_some() => Vec::new(),
        Command::Charge { charges, .. } | Command::Admit { charges, .. } => charges.clone(),
        _ => Vec::new(),
    };
    let store = Arc::clone(store);
    let (has_caller, caller) = oneshot::channel::<()>();
    let mut decision = FinishOnDrop::new(Box::pin(async move {
        let reply = store.submit(call, deadline).await?;
        if has_caller.is_closed() {
            undo(&store, charges, &reply).await?;
        }
        Ok(reply)
    }));
    // Declared last, so that it is dropped before the task starts.
    let _caller = caller;
    (&mut decision).await
}

async fn undo(
    store: &Arc<dyn ReplicatedStore>,
    all: Vec<ChargeOp>,
    reply: &LedgerReply,
) -> Result<(), LedgerError> {
    let outcomes = match &reply.reply {
        Reply::Outcomes(outcomes) => outcomes,
        Reply::Held { id, outcomes, is_held: true } => {
            let updates = vec![HoldUpdate { id: *id, action: HoldAction::Cancel }];
            // Holds that stay expire unspent.
            let _ = store.submit(Call::new(Command::UpdateHolds { updates }), None).await;
            outcomes
        }
        _ => return Ok(()),
    };
    let mut charges = Vec::new();
    // The outcomes of the holds come first.
    let outcomes = &outcomes[outcomes.len().saturating_sub(all.len())..];
    for (charge, outcome) in ChargeOp::as_charged(&all, outcomes).iter().zip(outcomes) {
        if outcome.over && !charge.shadow {
            // A denial has spent nothing.
            return Ok(());
        }
        if charge.quota.bills(outcome.over) {
            charges.push(charge.clone());
        }
    }
    if !charges.is_empty() {
        store.submit(Call::new(Command::RollBack { charges, charged_at: reply.at }), None).await?;
    }
    Ok(())
}
