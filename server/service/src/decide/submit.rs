//! Submits a plan to a replicated ledger as a command, and converts the reply to outcomes.

use std::sync::Arc;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Call, Command, Reply};
use tollgate_core::decision::{Decision, Modes};
use tollgate_core::plan::Plan;

use super::leases::add_slices_to_remaining;
use super::{CallOptions, ChargeResult, DecideError, Decider, is_atomic};
use crate::ledger::{LedgerError, LedgerReply, ReplicatedStore};
use crate::snapshot::ActiveConfig;

impl Decider {
    /// Executes a command and records the ledger's availability. A refusal becomes an error.
    pub(super) async fn submit(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        command: Command,
        options: CallOptions,
    ) -> Result<LedgerReply, LedgerError> {
        let call = Call { idempotency: options.idempotency_key, command };
        let reply = match ledger.submit(call, options.deadline).await {
            Ok(LedgerReply { response: Reply::Failed(not_done), .. }) => Err(not_done.into()),
            reply => reply,
        };
        self.fallback.record(reply.as_ref().map(drop), &*self.clock);
        reply
    }

    /// Charges a plan's operations, atomically if their domain is atomic. Falls back to
    /// `on_unavailable` if the ledger is unavailable.
    pub(super) async fn charge_replicated<'a>(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let modes = active.responses.modes;
        if plan.operations.is_empty() {
            let decision = Decision::new(plan, &[], modes);
            let (outcomes, now) = (Vec::new(), ledger.now());
            return Ok(ChargeResult { outcomes, decision, now, is_replay: false });
        }
        let (charges, rule) = (plan.charges(&self.secret), charge_rule(plan, modes));
        let reply =
            self.submit(ledger, Command::Charge { charges, atomicity: rule }, options).await;
        match reply.map_err(DecideError::from) {
            Ok(LedgerReply { response: answer, at: now, is_replay: is_repeated }) => {
                let mut outcomes = outcomes(answer, plan)?;
                add_slices_to_remaining(plan, &mut outcomes, |key| ledger.held(key, now));
                let decision = Decision::new(plan, &outcomes, modes);
                Ok(ChargeResult { outcomes, decision, now, is_replay: is_repeated })
            }
            Err(error) if error.is_unavailable() => {
                self.charge_fallback(plan, active, ledger.voters(), error)
            }
            Err(error) => Err(error),
        }
    }
}

/// Whether a plan's charges are atomic or independent.
pub(super) fn charge_rule(plan: &Plan<'_>, modes: Modes) -> Atomicity {
    if is_atomic(plan) {
        Atomicity::AllOrNone(plan.combiner(modes))
    } else {
        Atomicity::Independent
    }
}

/// Extracts the outcomes from the reply to a charge.
pub(super) fn outcomes(answer: Reply, plan: &Plan<'_>) -> Result<Vec<Outcome>, DecideError> {
    match answer {
        Reply::Outcomes(outcomes) if outcomes.len() == plan.operations.len() => Ok(outcomes),
        _ => Err(DecideError::Internal),
    }
}
