//! HOT PATH: a decision from leases.

use tollgate_core::decision::Decision;
use tollgate_core::descriptor::Request;
use tollgate_core::plan::{Item, Plan};

use super::LeaseHolder;
use crate::decide::{CallOptions, ChargeResult, Decider};
use crate::snapshot::ActiveConfig;

impl Decider {
    /// Decides from this process's slices; `None` if the request needs an exact decision.
    #[inline]
    pub(in crate::decide) fn charge_leases<'a>(
        &self,
        request: &Request<'_>,
        plan: &mut Plan<'a>,
        active: &ActiveConfig,
        options: &CallOptions,
    ) -> Option<ChargeResult<'a>> {
        // Only the ledger can recognize a repeated request.
        if !LeaseHolder::may_decide(plan) || options.idempotency_key.is_some() {
            return None;
        }
        // For a descriptor without limits, the nodes may have a rule that an agent's file lacks.
        if self.nodes.is_some() && !plan.items.iter().all(|item| matches!(item, Item::Counted(_))) {
            return None;
        }
        let (holder, monotonic) = (self.holder.as_ref()?, self.clock.monotonic());
        let outcomes = holder.spend(request, plan, holder.time(monotonic, self.clock.wall()))?;
        let decision = Decision::new(plan, &outcomes, active.responses.modes);
        Some(ChargeResult { outcomes, decision, now: self.time.now(monotonic), is_replay: false })
    }
}
