//! Refunds and counter resets.

use std::collections::BTreeSet;

use tollgate_core::bucket::Bucket;
use tollgate_core::command::{Atomicity, Command, Reply};
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::key::Key;
use tollgate_core::plan::Operation;
use tollgate_core::time::Now;

use super::check::{needs_reservation, outcomes_of};
use super::{CallOptions, ChargeResult, CheckResult, DecideError, Decider};
use crate::ledger::LedgerReply;
use crate::snapshot::{ActiveConfig, RecordUse};

/// The result of a refund.
#[derive(Clone, Debug)]
pub struct RefundResult<'a> {
    /// The state of the limits after the refund.
    pub checked: CheckResult<'a>,
    /// Replayed from an earlier call with the same idempotency key; nothing more was refunded.
    pub is_replay: bool,
}

/// A counter that was reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetCounter {
    /// The bucket's key.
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
        let mut plan = self.plan(active, request, RecordUse::Quotas);
        for operation in &mut plan.operations {
            if let Charge::Hits(hits) = operation.charge {
                operation.charge = Charge::Refund(hits);
            }
        }
        if needs_reservation(&plan) {
            return Err(DecideError::NeedsReservation);
        }
        let (charges, atomicity) = (plan.charges(self.secret()), Atomicity::All);
        let LedgerReply { reply, at, is_replay } =
            self.execute(Command::Charge { charges, atomicity }, options).await?;
        let charged = ChargeResult::new(&plan, active, outcomes_of(reply, &plan)?, at);
        if !is_replay {
            self.reporter.count_unknown_domain(&plan, request);
            self.reporter.count(&plan, &charged, active);
        }
        Ok(RefundResult { checked: charged.with_plan(plan), is_replay })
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
        let plan = self.plan(active, request, RecordUse::Quotas);
        let mut seen = BTreeSet::new();
        let operations = plan.operations.iter().filter(|operation| seen.insert(operation.key));
        let operations: Vec<_> = operations.collect();
        let keys = operations.iter().map(|operation| operation.key).collect();
        let (buckets, now) = self.reset_keys(keys, options).await?;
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
        Ok(self.reset_keys(vec![key], options).await?.0.pop().flatten())
    }

    async fn reset_keys(
        &self,
        keys: Vec<Key>,
        options: CallOptions,
    ) -> Result<(Vec<Option<Bucket>>, Now), DecideError> {
        let expected = keys.len();
        let LedgerReply { reply, at, .. } =
            self.execute(Command::Reset { keys, keeps_refunds: true }, options).await?;
        match reply {
            Reply::Reset(found) if found.len() == expected => {
                let buckets = found.into_iter().map(|found| found.map(|(bucket, _)| bucket));
                Ok((buckets.collect(), at))
            }
            _ => Err(DecideError::Internal),
        }
    }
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
    // An outcome of credits omits the hits before the latest top-up, which a reset clears too.
    let spent = bucket.account().filter(|it| it.is_endless).map(|it| it.hits);
    let hits =
        spent.unwrap_or_else(|| bucket.charge(&operation.quota, Charge::Hits(0), now).before);
    Some(ResetCounter { key: operation.key, text: operation.label.to_text(), hits })
}
