//! Refunds and counter resets.

use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_core::bucket::{Bucket, Outcome};
use tollgate_core::command::{Atomicity, Command, Reply};
use tollgate_core::decision::Decision;
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::key::Key;
use tollgate_core::plan::{Operation, Plan};
use tollgate_core::time::Now;

use super::{CallOptions, ChargeResult, CheckResult, DecideError, Decider, statistics, submit};
use crate::ledger::{Ledger, LedgerReply, LocalLedger, ReplicatedStore};
use crate::snapshot::ActiveConfig;

/// The result of a refund.
#[derive(Clone, Debug)]
pub struct RefundResult<'a> {
    /// What remains after it.
    pub checked: CheckResult<'a>,
    /// Replayed from an earlier call with the same idempotency key; nothing more was refunded.
    pub is_replay: bool,
}

/// A counter that was reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetCounter {
    /// Its bucket's identity.
    pub key: Key,
    /// The key's text: see [`Label::to_text`](tollgate_core::plan::Label::to_text).
    pub text: Box<str>,
    /// Hits that counted in it.
    pub hits: u64,
}

impl Decider {
    /// Refunds the hits of `request` to each of its limits, at most what was spent. Holds are
    /// unaffected. The statuses give what remains.
    ///
    /// # Errors
    /// [`DecideError`]; nothing was refunded, unless the error says the call may have been
    /// executed.
    pub async fn refund<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        options: CallOptions,
    ) -> Result<RefundResult<'a>, DecideError> {
        if !active.can_decide(request.domain) {
            return Err(DecideError::NotLoaded);
        }
        let mut plan = Plan::new(&active.limits, request);
        for operation in &mut plan.operations {
            if let Charge::Hits(hits) = operation.charge {
                operation.charge = Charge::Refund(hits);
            }
        }
        let (outcomes, now, is_replay) = match &self.ledger {
            Ledger::Local(ledger) => {
                let now = self.local_now();
                (ledger.charge_all_or_none(&plan.operations, now, |_| true)?, now, false)
            }
            Ledger::Replicated(ledger) => {
                Box::pin(self.refund_replicated(ledger, &plan, options)).await?
            }
        };
        let decision = Decision::new(&plan, &outcomes, active.responses.modes);
        let charged = ChargeResult { outcomes, decision, now, is_replay };
        if !is_replay {
            self.count_unknown_domain(&plan, request);
            statistics::count(self, &plan, &charged, active);
        }
        let ChargeResult { outcomes, decision, .. } = charged;
        Ok(RefundResult { checked: CheckResult { plan, decision, outcomes, now }, is_replay })
    }

    async fn refund_replicated(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        plan: &Plan<'_>,
        options: CallOptions,
    ) -> Result<(Vec<Outcome>, Now, bool), DecideError> {
        if plan.operations.is_empty() {
            return Ok((Vec::new(), ledger.now(), false));
        }
        let command =
            Command::Charge { charges: plan.charges(&self.secret), atomicity: Atomicity::All };
        let LedgerReply { response: answer, at, is_replay } =
            self.submit(ledger, command, options).await?;
        Ok((submit::outcomes(answer, plan)?, at, is_replay))
    }

    /// Resets the buckets that `request` matches and returns those that existed. Holds are
    /// unaffected.
    ///
    /// # Errors
    /// [`DecideError`].
    pub async fn reset(
        &self,
        active: &ActiveConfig,
        request: &Request<'_>,
        options: CallOptions,
    ) -> Result<Vec<ResetCounter>, DecideError> {
        if !active.can_decide(request.domain) {
            return Err(DecideError::NotLoaded);
        }
        let plan = Plan::new(&active.limits, request);
        let mut seen = BTreeSet::new();
        let operations = plan.operations.iter().filter(|operation| seen.insert(operation.key));
        let operations: Vec<_> = operations.collect();
        let keys = operations.iter().map(|operation| operation.key).collect();
        let (buckets, now) = match &self.ledger {
            Ledger::Local(ledger) => (reset_local(ledger, keys), self.local_now()),
            Ledger::Replicated(_) if operations.is_empty() => return Ok(Vec::new()),
            Ledger::Replicated(ledger) => {
                Box::pin(self.reset_replicated(ledger, keys, options)).await?
            }
        };
        let all = std::iter::zip(operations, buckets);
        Ok(all
            .filter_map(|(operation, bucket)| to_reset_counter(operation, bucket?, now))
            .collect())
    }

    /// Resets one bucket and returns its previous state.
    ///
    /// # Errors
    /// [`DecideError`].
    pub async fn reset_key(
        &self,
        key: Key,
        options: CallOptions,
    ) -> Result<Option<Bucket>, DecideError> {
        let mut buckets = match &self.ledger {
            Ledger::Local(ledger) => reset_local(ledger, vec![key]),
            Ledger::Replicated(ledger) => {
                Box::pin(self.reset_replicated(ledger, vec![key], options)).await?.0
            }
        };
        Ok(buckets.pop().flatten())
    }

    async fn reset_replicated(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        keys: Vec<Key>,
        options: CallOptions,
    ) -> Result<(Vec<Option<Bucket>>, Now), DecideError> {
        let expected = keys.len();
        let command = Command::Reset { keys };
        let LedgerReply { response: answer, at, .. } =
            self.submit(ledger, command, options).await?;
        match answer {
            Reply::Reset(found) if found.len() == expected => {
                let buckets = found.into_iter().map(|found| found.map(|(bucket, _)| bucket));
                Ok((buckets.collect(), at))
            }
            _ => Err(DecideError::Internal),
        }
    }
}

/// Resets each key and returns its previous bucket, if any.
fn reset_local(ledger: &LocalLedger, keys: Vec<Key>) -> Vec<Option<Bucket>> {
    let reset = |key| ledger.bucket(key).filter(|_| ledger.reset(key));
    keys.into_iter().map(reset).collect()
}

/// Describes a bucket that was reset, unless it had expired.
fn to_reset_counter(
    operation: &Operation<'_>,
    mut bucket: Bucket,
    now: Now,
) -> Option<ResetCounter> {
    if bucket.is_expired(now) {
        return None;
    }
    let hits = bucket.charge(&operation.quota, Charge::Hits(0), now).before;
    Some(ResetCounter { key: operation.key, text: operation.label.to_text(), hits })
}
