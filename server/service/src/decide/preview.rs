//! Previews a decision without spending anything.
//!
//! [`store::preview`] charges copies of the buckets that the request matches, by the same code as a
//! decision; a replicated ledger does so itself.

use std::sync::Arc;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Command, Reply};
use tollgate_core::decision::{Code, Decision};
use tollgate_core::descriptor::Request;
use tollgate_core::limit::Quota;
use tollgate_core::plan::Plan;
use tollgate_core::store;
use tollgate_core::time::Now;

use super::leases::add_slices_to_remaining;
use super::{CallOptions, DecideError, Decider, is_atomic, submit};
use crate::ledger::{Ledger, LocalLedger, ReplicatedStore};
use crate::snapshot::ActiveConfig;

/// What would be decided, and why.
#[derive(Clone, Debug)]
pub struct PreviewResult<'a> {
    /// The limits that match.
    pub plan: Plan<'a>,
    /// What each operation of the plan finds now: a peek at its bucket.
    pub current: Vec<Outcome>,
    /// What would be decided.
    pub decision: Decision<'a>,
}

impl Decider {
    /// The decision that `request` would get now. Ready immediately on a local ledger.
    ///
    /// # Errors
    /// [`DecideError`], on a replicated ledger alone.
    pub async fn preview<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        options: CallOptions,
    ) -> Result<PreviewResult<'a>, DecideError> {
        let mut plan = Plan::new(&active.limits, request);
        plan.ignores_quota_mode = options.is_route;
        let (current, mut outcomes) = match &self.ledger {
            Ledger::Local(ledger) => preview_local(ledger, &plan, active, self.local_now()),
            Ledger::Replicated(_) if plan.operations.is_empty() => (Vec::new(), Vec::new()),
            Ledger::Replicated(ledger) => {
                Box::pin(self.preview_replicated(ledger, &plan, active, options)).await?
            }
        };
        add_slices_to_remaining(&plan, &mut outcomes, |key| self.ledger.held(key, self.now()));
        let decision = Decision::new(&plan, &outcomes, active.responses.modes);
        Ok(PreviewResult { plan, current, decision })
    }

    async fn preview_replicated(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        plan: &Plan<'_>,
        active: &ActiveConfig,
        options: CallOptions,
    ) -> Result<(Vec<Outcome>, Vec<Outcome>), DecideError> {
        let charges = plan.charges(&self.secret);
        let rule = submit::charge_rule(plan, active.responses.modes);
        let reply =
            self.submit(ledger, Command::Preview { charges, atomicity: rule }, options).await?;
        let expected = plan.operations.len();
        match reply.response {
            Reply::Previewed { peeked: current, outcomes }
                if (current.len(), outcomes.len()) == (expected, expected) =>
            {
                Ok((current, outcomes))
            }
            _ => Err(DecideError::Internal),
        }
    }
}

/// The current state of each operation's bucket, and the outcome it would get.
fn preview_local(
    ledger: &LocalLedger,
    plan: &Plan<'_>,
    active: &ActiveConfig,
    now: Now,
) -> (Vec<Outcome>, Vec<Outcome>) {
    let passes = |outcomes: &[Outcome]| {
        let decision = || Decision::new(plan, outcomes, active.responses.modes);
        !is_atomic(plan) || decision().overall == Code::Ok
    };
    let peek = |key, quota: &Quota| ledger.peek(key, quota, now);
    let store::Preview { peeked: current, outcomes } =
        store::preview(&plan.operations, now, peek, passes);
    (current, outcomes)
}
