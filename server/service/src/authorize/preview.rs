//! Previews what limits would do to a request, for `explain`.
//!
//! It runs the steps of a decision, and only replaces each charge by a preview.

use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_auth::{AuthRequest, AuthVerdict, Denial, DenialKind, RouteLimit};
use tollgate_core::bucket::Outcome;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_core::key::Key;
use tollgate_core::limit::{Excess, NAMED_DOMAIN, Quota};
use tollgate_registry::Block;

use super::applied::LimitReport;
use super::limit_result::{LimitDenial, LimitResult};
use super::limits::RequestLimits;
use super::overrule::overrule;
use crate::decide::{CallOptions, CheckResult, DecideError, Decider, PreviewResult};
use crate::snapshot::ActiveConfig;

/// The result that a request's limits would have.
#[derive(Debug)]
pub struct LimitPreview {
    /// The denial that would replace the verdict, if any.
    pub denied: Option<Denial>,
    /// The counters that the request would meet, in order.
    pub counters: Vec<PreviewedCounter>,
    /// How each limit would apply.
    pub reports: Vec<LimitReport>,
    /// How long the edge would queue the request.
    pub delay: std::time::Duration,
    /// The block that would deny the request.
    pub block: Option<Arc<Block>>,
}

/// A counter that a request would meet.
#[derive(Clone, Debug)]
pub struct PreviewedCounter {
    /// The limit's name.
    pub limit: String,
    /// The counter's key.
    pub key: Key,
    /// The quota that applies to the request.
    pub quota: Quota,
    /// The counter before the request.
    pub found: Outcome,
    /// Hits that would be left.
    pub remaining: u64,
    /// Whether it would be exceeded.
    pub is_over: bool,
    /// Whether it would deny nothing.
    pub is_shadow: bool,
}

/// Previews the limits of a request that gets this verdict. Nothing is spent.
///
/// # Errors
/// [`DecideError`] if a counter cannot be read.
pub async fn preview_limits(
    decider: &Decider,
    active: &ActiveConfig,
    request: &AuthRequest<'_>,
    verdict: &mut AuthVerdict<'_>,
) -> Result<LimitPreview, DecideError> {
    let log = PreviewLog::default();
    let time = decider.ledger().time_range();
    let (now, blocks) = (time.earliest, &active.authorization.blocks);
    let block = blocks.for_address(request.source, now);
    let block = block.or_else(|| blocks.for_identity(verdict.identity.as_deref(), now));
    overrule(active, request, verdict, time);
    let limits =
        RequestLimits { preview: Some(&log), ..RequestLimits::new(decider, active, request, now) };
    let mut result = LimitResult::default();
    limits.before_auth(&mut result).await;
    if result.denied.is_none() {
        limits.after_auth(verdict, &mut result).await;
    }
    let denied = match (result.denied, &verdict.outcome, &active.authorization.wrong_keys) {
        (Some(LimitDenial::Unavailable(error)), ..) => return Err(error),
        (None, Err(denied), Some((throttle, max))) if denied.is_wrong_key => throttle
            .is_throttled(request.source, *max, decider.clock().monotonic())
            .then(|| Denial { kind: DenialKind::Limited, ..denied.clone() }),
        (denied, ..) => denied.as_ref().map(LimitDenial::to_denial),
    };
    let counters = std::mem::take(&mut *log.counters.lock());
    let reports = LimitReport::all(&active.authorization, request, verdict, now);
    Ok(LimitPreview { denied, counters, reports, delay: result.delay, block })
}

/// The counters that a preview has met.
#[derive(Default)]
pub(super) struct PreviewLog {
    counters: Mutex<Vec<PreviewedCounter>>,
}

impl PreviewLog {
    /// Stands in for [`Decider::check`]. The outcomes are the counters as they are now.
    pub(super) async fn preview<'a>(
        &self,
        decider: &Decider,
        active: &'a ActiveConfig,
        descriptors: &'a mut [Descriptor<'a>],
        options: CallOptions,
    ) -> Result<CheckResult<'a>, DecideError> {
        // A limit that is in two sets would have lost a hit to the earlier one.
        for descriptor in &mut *descriptors {
            let name = descriptor.entries.first().map_or("", |entry| entry.value);
            if self.counters.lock().iter().any(|one| one.limit == name && !one.is_over) {
                let hits = if let Some(Charge::Hits(hits)) = descriptor.charge { hits } else { 1 };
                descriptor.charge = Some(Charge::Hits(hits + 1));
            }
        }
        let request = Request { domain: NAMED_DOMAIN, descriptors, hits_addend: 1 };
        let PreviewResult { plan, current, decision } =
            decider.preview(active, &request, options).await?;
        let now = decider.now();
        Ok(CheckResult { plan, decision, outcomes: current, now, receipt: None, shortage: None })
    }

    /// Records the counters of a preview; of a peek, only those that are exhausted.
    pub(super) fn record<'l>(
        &self,
        limits: impl Iterator<Item = &'l RouteLimit>,
        checked: &CheckResult<'_>,
        is_peek: bool,
    ) {
        let CheckResult { plan, decision, outcomes, .. } = checked;
        let found = plan.operations.iter().zip(outcomes);
        let all = limits.zip(found).zip(&decision.statuses);
        let counters = all.map(|((limit, (operation, found)), status)| PreviewedCounter {
            limit: limit.name.to_string(),
            key: operation.key,
            quota: operation.quota,
            found: *found,
            remaining: status.remaining,
            is_over: status.code == Code::OverLimit
                || found.remaining == 0
                    && operation.quota.excess == Excess::Deny
                    && !operation.quota.overflow.is_paired(),
            is_shadow: status.shadow || decision.shadowed,
        });
        self.counters.lock().extend(counters.filter(|counter| !is_peek || counter.is_over));
    }
}
