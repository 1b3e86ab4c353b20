//! Stops serving a caller whose costs a billed limit without `overdraft` could drop.
//!
//! Such a limit charges every cost that fits, which is right whether the cost precedes its request or
//! follows it. But if costs follow, a cheap call can admit a request whose cost will not fit. So once
//! a counter has got a cost, it denies the calls that name none. Once it has denied a cost, it also
//! denies the smaller ones until that cost would fit. The log names the setting that ends both.

use dashmap::DashMap;
use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, Reply};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::key::Key;
use tollgate_core::limit::{Limit, Overdraft};
use tollgate_core::plan::{Operation, Plan};

use super::check::ChargeResult;
use super::late_costs::{has_late_cost, names_cost};
use super::{CallOptions, Decider};
use crate::snapshot::ActiveConfig;

/// The counters that have got a cost, as far as this process has seen them. Each has the hits of the
/// last cost that it has denied, or zero.
#[derive(Default)]
pub(super) struct SeenCosts(DashMap<Key, u64, foldhash::fast::RandomState>);

impl Decider {
    /// Notes the counters of a call that names a cost.
    pub(super) fn note_costs(&self, plan: &Plan<'_>, charged: &ChargeResult<'_>) {
        if self.limit_that_may_drop(plan).is_none() {
            return;
        }
        let is_denied = charged.decision.overall == Code::OverLimit;
        for (operation, outcome) in plan.operations.iter().zip(&charged.outcomes) {
            let Charge::Hits(hits @ 2..) = operation.charge else { continue };
            let is_shadow = operation.limit.is_some_and(|limit| limit.shadow);
            if is_shadow || ActiveConfig::is_barred(operation) {
                continue;
            }
            if is_denied && outcome.over {
                // The next window must end the denial, also if the cost is more than a whole quota.
                let quota = &operation.quota;
                let needed = if quota.window.is_endless() { hits } else { hits.min(quota.burst()) };
                self.note_counter(operation.key, needed);
            } else if may_drop(operation) && !self.seen_costs.0.contains_key(&operation.key) {
                self.note_counter(operation.key, 0);
            }
        }
    }

    fn note_counter(&self, key: Key, dropped: u64) {
        let counters = &self.seen_costs.0;
        // A counter that is forgotten admits one more request, and is noted again with its cost.
        if counters.insert(key, dropped).is_none() && counters.len() > self.room.max() {
            counters.clear();
        }
    }

    /// Whether [`Self::deny_after_cost`] may deny this call.
    pub(super) fn follows_cost(&self, plan: &Plan<'_>) -> bool {
        self.limit_that_may_drop(plan).is_some()
            && plan.operations.iter().any(|it| self.seen_costs.0.contains_key(&it.key))
    }

    /// Denies a call that may admit a request whose cost would be dropped.
    pub(super) async fn deny_after_cost(
        &self,
        request: &Request<'_>,
        plan: &mut Plan<'_>,
        options: &CallOptions,
    ) {
        let Some(limit) = self.limit_that_may_drop(plan) else { return };
        if has_late_cost(plan) {
            return;
        }
        for operation in &plan.operations {
            let Some(dropped) = self.seen_costs.0.get(&operation.key).map(|it| *it) else {
                continue;
            };
            let finding = if may_drop(operation) && !names_cost(request) {
                "gets calls with and without `hits_addend`".to_owned()
            } else if self.is_still_dropped(operation, dropped, options).await {
                format!("has dropped a cost of {dropped} hits")
            } else {
                continue;
            };
            self.log_missing_overdraft(limit, &finding, options.source.as_ref());
            plan.deny_all();
            return;
        }
    }

    /// Whether a counter may take the operation's hits, although it would deny `dropped` again.
    async fn is_still_dropped(
        &self,
        operation: &Operation<'_>,
        dropped: u64,
        options: &CallOptions,
    ) -> bool {
        if !matches!(operation.charge, Charge::Hits(hits) if hits < dropped) {
            return false;
        }
        let charge = Charge::Hits(dropped);
        let cost = ChargeOp { charge, ..operation.to_charge_op(self.secret()) };
        let preview = Command::Preview { charges: vec![cost], atomicity: Atomicity::Independent };
        let reply = self.ledger.execute(Call::new(preview), options.deadline).await;
        // The call itself meets the same outage.
        let Ok(Reply::Previewed { peeked, outcomes }) = reply.map(|it| it.reply) else {
            return false;
        };
        if outcomes.iter().all(|it| !it.over) {
            self.note_counter(operation.key, 0);
            return false;
        }
        // An exhausted counter denies the call itself, and tells the client for how long.
        peeked.iter().all(|it| it.remaining > 0)
    }

    /// A billed limit of the plan that would drop a denied cost without being told to.
    fn limit_that_may_drop<'a>(&self, plan: &Plan<'a>) -> Option<&'a Limit> {
        // An agent leaves this to its node, whose file may have the setting already.
        if self.nodes().is_some() {
            return None;
        }
        plan.operations.iter().find(|it| may_drop(it))?.limit
    }
}

fn may_drop(operation: &Operation<'_>) -> bool {
    let Some(limit) = operation.limit else { return false };
    limit.overdraft == Overdraft::Commits
        && !limit.shadow
        && operation.quota.is_billed()
        && !operation.quota.overdraws()
}
