//! Stops serving a counter for free after a billed limit without `overdraft` has dropped a cost.
//!
//! If each request asks with one hit and reports its cost afterwards, the costs that do not fit are
//! dropped, and the rest of the budget buys a whole request for each hit. But the same calls could be
//! prepaid requests with different prices, so the cost must not be billed either. Until it would fit,
//! the counter that has denied it also denies calls of one hit, and the log names the setting.

use std::collections::HashMap;

use parking_lot::Mutex;
use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, Reply};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::{Limit, Overdraft};
use tollgate_core::plan::{Operation, Plan};

use super::check::ChargeResult;
use super::{CallOptions, Decider};
use crate::snapshot::ActiveConfig;

/// Counters that are remembered. One that is forgotten drops one more cost.
const COUNTERS_MAX: usize = 65_536;

/// The hits of each counter's last dropped cost, as far as this process has seen them.
#[derive(Default)]
pub(super) struct DroppedCosts(Mutex<HashMap<Key, u64>>);

impl DroppedCosts {
    /// Notes the counters that have denied a call, if a bill has lost its cost with that.
    pub(super) fn note(&self, plan: &Plan<'_>, charged: &ChargeResult<'_>) {
        if charged.decision.overall != Code::OverLimit || limit_that_may_drop(plan).is_none() {
            return;
        }
        for (operation, outcome) in plan.operations.iter().zip(&charged.outcomes) {
            let Charge::Hits(hits @ 2..) = operation.charge else { continue };
            let is_shadow = operation.limit.is_some_and(|limit| limit.shadow);
            if !outcome.over || is_shadow || ActiveConfig::is_barred(operation) {
                continue;
            }
            // The next window must end the denial, also if the cost is more than a whole quota.
            let quota = &operation.quota;
            let needed = if quota.window.is_endless() { hits } else { hits.min(quota.burst()) };
            let mut all = self.0.lock();
            if all.len() >= COUNTERS_MAX {
                all.clear();
            }
            all.insert(operation.key, needed);
        }
    }

    /// In a call of one hit, the first operation whose counter has denied a dropped cost, and the hits
    /// of that cost.
    pub(super) fn find(&self, plan: &Plan<'_>) -> Option<(usize, u64)> {
        limit_that_may_drop(plan)?;
        if !plan.operations.iter().all(|it| matches!(it.charge, Charge::Hits(0 | 1))) {
            return None;
        }
        let all = self.0.lock();
        for (at, operation) in plan.operations.iter().enumerate() {
            if let Some(hits) = all.get(&operation.key) {
                return Some((at, *hits));
            }
        }
        None
    }
}

impl Decider {
    /// Denies a call of one hit, if a dropped cost still does not fit one of its counters.
    pub(super) async fn deny_after_dropped_cost(&self, plan: &mut Plan<'_>, options: &CallOptions) {
        while let Some((at, hits)) = self.dropped_costs.find(plan) {
            let operation = &plan.operations[at];
            let cost =
                ChargeOp { charge: Charge::Hits(hits), ..operation.to_charge_op(self.secret()) };
            let preview =
                Command::Preview { charges: vec![cost], atomicity: Atomicity::Independent };
            let reply = self.ledger.execute(Call::new(preview), options.deadline).await;
            // The call itself meets the same outage.
            let Ok(Reply::Previewed { peeked, outcomes }) = reply.map(|it| it.reply) else {
                return;
            };
            // An exhausted counter denies the call itself, and tells the client for how long.
            if peeked.iter().any(|it| it.remaining == 0) {
                return;
            }
            if let Some(limit) = limit_that_may_drop(plan)
                && outcomes.iter().any(|it| it.over)
            {
                let finding = format!("has dropped a cost of {hits} hits");
                self.log_missing_overdraft(limit, &finding, options.source.as_ref());
                plan.deny_all();
                return;
            }
            self.dropped_costs.0.lock().remove(&operation.key);
        }
    }
}

/// A billed limit of the plan that would drop a denied cost without being told to.
fn limit_that_may_drop<'a>(plan: &Plan<'a>) -> Option<&'a Limit> {
    for Operation { limit, quota, .. } in &plan.operations {
        if let Some(limit) = *limit
            && limit.overdraft == Overdraft::Commits
            && quota.is_billed()
            && !quota.records_debt()
        {
            return Some(limit);
        }
    }
    None
}
