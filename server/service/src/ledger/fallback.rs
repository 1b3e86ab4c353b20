//! Fallback decisions while a replicated ledger is unavailable, by each limit's `on_unavailable`.
//!
//! It applies only to charges and admissions. Reservations, refunds and resets are replicated or not
//! done at all.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Command, Reply};
use tollgate_core::decision::{Code, Decision, Modes};
use tollgate_core::descriptor::{CallMode, Charge};
use tollgate_core::limit::{OnUnavailable, Quota};
use tollgate_core::plan::{Operation, Plan};
use tollgate_core::store::{Preview, ShardBounds};
use tollgate_core::time::{Clock, Monotonic, Now};
use tollgate_telemetry::metrics;

use super::{DecideError, Ledger, LedgerError, LocalLedger};
use crate::events::{self, log};

/// The retry delay for requests denied without being counted. A leader is elected sooner.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How long all calls must succeed before recovery is logged, so that a flapping ledger does not
/// log each time.
const RECOVERY_PERIOD: Duration = Duration::from_secs(1);

/// Node-local counters and the replicated ledger's availability.
pub(super) struct Fallback {
    bounds: ShardBounds,
    /// Created on first use.
    pub(super) counters: OnceLock<LocalLedger>,
    is_unavailable: AtomicBool,
    /// Time of the last failed call, in monotonic nanoseconds.
    failed_at: AtomicU64,
}

impl Fallback {
    /// Counters that hold at most `bounds`.
    pub(super) fn new(bounds: ShardBounds) -> Self {
        let (is_unavailable, failed_at) = (AtomicBool::new(false), AtomicU64::new(0));
        Self { bounds, counters: OnceLock::new(), is_unavailable, failed_at }
    }

    /// Records a call's result and logs changes of availability.
    pub(super) fn record(&self, result: Result<(), &LedgerError>, clock: &dyn Clock) {
        let failure = result.err().map(|error| DecideError::from(*error));
        match failure.filter(|error| error.is_unavailable()) {
            Some(error) => {
                self.failed_at.store(clock.monotonic().as_nanos(), Ordering::Relaxed);
                if !self.is_unavailable.swap(true, Ordering::Relaxed) {
                    log!(
                        events::LEDGER_OUT_OF_REACH,
                        reason = error.reason(),
                        "the counter store is unavailable; limits now follow `on_unavailable`"
                    );
                }
            }
            None if self.is_unavailable.load(Ordering::Relaxed) => {
                let failed_at = Monotonic::from_nanos(self.failed_at.load(Ordering::Relaxed));
                let is_steady = clock.monotonic().since(failed_at) >= RECOVERY_PERIOD;
                if is_steady && self.is_unavailable.swap(false, Ordering::Relaxed) {
                    log!(events::LEDGER_IN_REACH, "the counter store is available again");
                }
            }
            None => {}
        }
    }
}

impl Ledger {
    /// Decides a plan by its limits' `on_unavailable` after the ledger failed with `error`. Returns
    /// the error if any limit asks for it. A node shares local limits with its `agents`.
    pub(crate) fn charge_fallback(
        &self,
        plan: &Plan<'_>,
        modes: Modes,
        error: DecideError,
        agents: u32,
    ) -> Result<(Vec<Outcome>, Now), DecideError> {
        let policies: Vec<_> = plan.operations.iter().map(|one| policy_for(one, modes)).collect();
        if policies.contains(&OnUnavailable::Error) {
            metrics::count_unavailable_answer(OnUnavailable::Error);
            return Err(error);
        }
        let now = self.local_now();
        let deciders = self
            .nodes()
            .map_or(0, super::NodeClient::deciders)
            .max(self.voters().saturating_add(agents));
        let local: Vec<_> = std::iter::zip(&plan.operations, &policies)
            .filter(|(_, policy)| **policy == OnUnavailable::Local)
            .map(|(one, _)| Operation { quota: one.quota.shared_by(deciders), ..one.clone() })
            .collect();
        let merge = |local: &[Outcome]| merge_outcomes(plan, &policies, local);
        let passes =
            |local: &[Outcome]| Decision::new(plan, &merge(local), modes).overall == Code::Ok;
        let local = if local.is_empty() {
            Vec::new()
        } else {
            let Fallback { counters, bounds, .. } = &self.fallback;
            let counters = counters.get_or_init(|| LocalLedger::new(*bounds, now));
            if plan.mode == CallMode::Check {
                self.judge(counters, &local, now)?
            } else {
                counters.charge_all(&local, plan.is_atomic(), now, passes)?
            }
        };
        // A denial promises that nothing was billed.
        let may_bill = plan.is_billed && plan.mode != CallMode::Check;
        if may_bill && error.may_be_executed() && !passes(&local) {
            metrics::count_unavailable_answer(OnUnavailable::Error);
            return Err(error);
        }
        policies.iter().copied().for_each(metrics::count_unavailable_answer);
        Ok((merge(&local), now))
    }

    /// The outcomes of a check, which spends nothing.
    fn judge(
        &self,
        counters: &LocalLedger,
        operations: &[Operation<'_>],
        now: Now,
    ) -> Result<Vec<Outcome>, DecideError> {
        let charges = operations.iter().map(|it| it.to_charge_op(&self.secret)).collect();
        let command = Command::Preview { charges, atomicity: Atomicity::Independent };
        match counters.execute(&command, &|| now)?.reply {
            Reply::Previewed { peeked, outcomes } => Ok(Preview { peeked, outcomes }.unspent()),
            _ => Err(DecideError::Internal),
        }
    }
}

/// An operation's `on_unavailable` policy. A shadow limit never causes an error; a caller-supplied
/// limit has the default.
fn policy_for(operation: &Operation<'_>, modes: Modes) -> OnUnavailable {
    let Some(limit) = operation.limit else { return OnUnavailable::Error };
    match (limit.on_unavailable, operation.charge) {
        _ if operation.is_named_refund() => OnUnavailable::Error,
        (OnUnavailable::Error, _) if limit.shadow || modes.shadow => OnUnavailable::Allow,
        // A refund is never over the limit.
        (OnUnavailable::Deny, Charge::Refund(_)) => OnUnavailable::Allow,
        (policy, _) => policy,
    }
}

/// The outcome of hits that pass without being counted.
pub(crate) fn uncounted(quota: &Quota) -> Outcome {
    let (remaining, reset_after) = (quota.burst(), Duration::ZERO);
    Outcome { over: false, before: 0, after: 0, remaining, reset_after, retry_after: None }
}

/// The outcome of each operation, given the locally counted ones in order. A missing one is over
/// the limit.
fn merge_outcomes(plan: &Plan<'_>, policies: &[OnUnavailable], local: &[Outcome]) -> Vec<Outcome> {
    let mut local = local.iter().copied();
    let over = Outcome {
        over: true,
        before: 0,
        after: 0,
        remaining: 0,
        reset_after: RETRY_AFTER,
        retry_after: Some(RETRY_AFTER),
    };
    let outcome = |(operation, policy): (&Operation<'_>, &OnUnavailable)| match policy {
        OnUnavailable::Error | OnUnavailable::Deny => over,
        OnUnavailable::Allow => uncounted(&operation.quota),
        OnUnavailable::Local => local.next().unwrap_or(over),
    };
    std::iter::zip(&plan.operations, policies).map(outcome).collect()
}

#[cfg(test)]
#[path = "fallback_tests.rs"]
mod tests;
