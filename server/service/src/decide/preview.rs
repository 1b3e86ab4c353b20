//! Previews a decision without spending anything.

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Command, Reply};
use tollgate_core::decision::Decision;
use tollgate_core::descriptor::{CallMode, Request};
use tollgate_core::plan::Plan;
use tollgate_core::store::Preview;

use super::{CallOptions, DecideError, Decider};
use crate::ledger::leases::add_slices_to_remaining;
use crate::snapshot::ActiveConfig;

/// The result of a dry run.
#[derive(Clone, Debug)]
pub struct PreviewResult<'a> {
    /// The limits that match.
    pub plan: Plan<'a>,
    /// The current state of each operation's bucket.
    pub current: Vec<Outcome>,
    /// The decision that a check would get.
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
        let plan = options.plan(self, active, request);
        let atomicity = Atomicity::for_plan(&plan, active.responses.modes);
        let command = Command::Preview { charges: plan.charges(self.secret()), atomicity };
        // Boxed, so that the future of an authorization stays small.
        let preview = match Box::pin(self.execute(command, options)).await?.reply {
            Reply::Previewed { peeked, outcomes }
                if [peeked.len(), outcomes.len()] == [plan.operations.len(); 2] =>
            {
                Preview { peeked, outcomes }
            }
            _ => return Err(DecideError::Internal),
        };
        let mut outcomes =
            if plan.mode == CallMode::Check { preview.unspent() } else { preview.outcomes };
        add_slices_to_remaining(&plan, &mut outcomes, |key| {
            self.ledger.own().held(key, self.now())
        });
        let decision = Decision::new(&plan, &outcomes, active.responses.modes);
        Ok(PreviewResult { plan, current: preview.peeked, decision })
    }
}
