//! Stops serving a counter whose costs a billed limit without `overdraft` could drop.
//!
//! Such a limit charges every cost that fits, which is right whether the cost precedes its request or
//! follows it. But if costs follow, a call of one hit admits a request whose cost may not fit. So once
//! a counter has got a cost, it denies the calls that name none. After a denied cost it also denies
//! those that name one hit. The log names the setting that ends both.
//!
//! Larger calls are never refused: they may be late costs themselves, whose verdict Envoy ignores.

use dashmap::DashMap;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::key::Key;
use tollgate_core::limit::Overdraft;
use tollgate_core::plan::{Operation, Plan};

use super::check::ChargeResult;
use super::late_costs::{has_late_cost, names_cost};
use super::{CallOptions, Decider};

/// The verdict on each counter's latest cost, as far as this process has seen them.
#[derive(Default)]
pub(super) struct SeenCosts(DashMap<Key, Code, foldhash::fast::RandomState>);

impl Decider {
    /// Notes the counters of a call that names a cost.
    pub(super) fn note_costs(&self, plan: &Plan<'_>, charged: &ChargeResult<'_>) {
        // An agent leaves this to its node, whose file may have the setting already.
        if self.nodes().is_some() {
            return;
        }
        let counters = &self.seen_costs.0;
        for operation in &plan.operations {
            if !may_drop(operation) || !matches!(operation.charge, Charge::Hits(2..)) {
                continue;
            }
            let is_new = counters.insert(operation.key, charged.decision.overall).is_none();
            // A counter that is forgotten admits one more request, and is noted again with its cost.
            if is_new && counters.len() > self.room.max() {
                counters.clear();
            }
        }
    }

    /// Denies a call that may admit a request whose cost would be dropped.
    #[inline(never)]
    pub(super) fn deny_after_cost(
        &self,
        request: &Request<'_>,
        plan: &mut Plan<'_>,
        options: &CallOptions,
    ) {
        for operation in &plan.operations {
            let Some(limit) = operation.limit else { continue };
            if operation.charge != Charge::Hits(1) || !may_drop(operation) {
                continue;
            }
            let latest = self.seen_costs.0.get(&operation.key).map(|it| *it);
            let finding = match latest {
                Some(Code::OverLimit) if !has_late_cost(plan) => "has denied a cost",
                Some(_) if !names_cost(request) => "gets calls with and without `hits_addend`",
                _ => continue,
            };
            self.log_missing_overdraft(limit, finding, options.source.as_ref());
            plan.deny_all();
            return;
        }
    }
}

/// Whether the operation is for a bill, and its limit would drop a denied cost without being told to.
fn may_drop(operation: &Operation<'_>) -> bool {
    let Some(limit) = operation.limit else { return false };
    limit.overdraft == Overdraft::Commits
        && !limit.shadow
        && operation.quota.is_billed()
        && !operation.quota.overdraws()
}
