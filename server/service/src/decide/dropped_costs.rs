//! Stops serving a counter whose costs a billed limit without `overdraft` could drop.
//!
//! Such a limit charges every cost that fits, which is right whether the cost precedes its request or
//! follows it. But if costs follow, a call of one hit admits a request whose cost may not fit. So once
//! a counter has got a cost, it denies the calls that name none. After a denied cost it also denies
//! those that name zero hits or one. The log names the setting that ends both.
//!
//! More hits are never a reason to refuse: they may be a late cost, whose verdict Envoy ignores.

use dashmap::DashMap;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::key::Key;
use tollgate_core::plan::Plan;

use super::check::ChargeResult;
use super::late_costs::{deny_and_keep_late_costs, has_cost, may_drop, names_cost};
use super::{CallOptions, Decider};
use crate::snapshot::ActiveConfig;

/// The verdict on each counter's latest cost, as far as this process has seen them.
#[derive(Default)]
pub(super) struct SeenCosts(DashMap<Key, Code, foldhash::fast::RandomState>);

impl Decider {
    /// Notes the counters of a call that names a cost.
    pub(super) fn note_costs(&self, plan: &Plan<'_>, charged: &ChargeResult<'_>) {
        // Only a node refuses the later calls.
        if self.nodes().is_some() {
            return;
        }
        let counters = &self.seen_costs.0;
        for operation in &plan.operations {
            if !may_drop(operation) || !has_cost(operation) {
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
        active: &ActiveConfig,
        request: &Request<'_>,
        plan: &mut Plan<'_>,
        options: &CallOptions,
    ) {
        if !self.may_refuse_for_overdraft(active) {
            return;
        }
        for operation in &plan.operations {
            let Some(limit) = operation.limit else { continue };
            if !matches!(operation.charge, Charge::Hits(0 | 1)) || !may_drop(operation) {
                continue;
            }
            let latest = self.seen_costs.0.get(&operation.key).map(|it| *it);
            let finding = match latest {
                Some(Code::OverLimit) => "has denied a cost",
                Some(_) if !names_cost(request) => "gets calls with and without `hits_addend`",
                _ => continue,
            };
            self.log_missing_overdraft(limit, finding, options.source.as_ref());
            deny_and_keep_late_costs(plan);
            return;
        }
    }
}
