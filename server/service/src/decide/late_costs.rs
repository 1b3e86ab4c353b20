//! Lets a rate-limit call record the costs that do not fit, because their work may be done.
//!
//! Envoy sends a cost with `apply_on_stream_done` like any other, and ignores the verdict. If a
//! denial dropped that cost, the budget would keep its rest, and never run out. But a cost that is
//! sent before its request must be free if it is denied.
//!
//! A call without a mode does not tell the two apart, so the limit's `overdraft` must. A proxy that reports
//! costs afterwards asks for each request with zero hits. A limit without the setting denies that
//! call, so that nothing is served whose cost it would drop. `dropped_costs.rs` deals with a proxy
//! that asks with one hit.
//!
//! A call with the mode `CONSUME` says that its work is done, so every limit records its hits.

use tollgate_core::descriptor::{CallMode, Charge, Request};
use tollgate_core::limit::{Algorithm, Limit, Mode, Overdraft};
use tollgate_core::plan::{Item, Operation, Plan};

use super::{CallOptions, CallSource, Decider};
use crate::codes;
use crate::snapshot::{ActiveConfig, RecordUse};

/// Whether a rate-limit call sets `hits_addend`. Nothing else marks a charge that Envoy sends after
/// the response.
#[inline]
pub(super) fn names_cost(request: &Request<'_>) -> bool {
    request.hits_addend > 1 || request.descriptors.iter().any(|it| it.charge.is_some())
}

/// Whether the operation has hits for a bill, which count whatever the verdict is.
pub(super) fn is_late_cost(operation: &Operation<'_>, mode: CallMode) -> bool {
    operation.quota.is_billed() && has_hits(operation) && records_excess(operation, mode)
}

/// Whether the operation has more hits than a request that names no cost.
pub(super) const fn has_cost(operation: &Operation<'_>) -> bool {
    matches!(operation.charge, Charge::Hits(2..))
}

/// Whether the operation is for a bill, and its limit would drop a denied cost without being told to.
pub(super) fn may_drop(operation: &Operation<'_>) -> bool {
    let Some(limit) = operation.limit else { return false };
    limit.overdraft == Overdraft::Commits
        && !limit.shadow
        && operation.quota.is_billed()
        && !operation.quota.overdraws()
}

/// Makes a call deny, and spend only the costs that their limits declare late.
pub(super) fn deny_and_keep_late_costs(plan: &mut Plan<'_>) {
    plan.operations.retain(|it| is_late_cost(it, CallMode::CheckAndConsume) && has_cost(it));
    plan.items.fill(Item::Counted(0..0));
    plan.is_late = !plan.operations.is_empty();
}

const fn has_hits(operation: &Operation<'_>) -> bool {
    matches!(operation.charge, Charge::Hits(1..))
}

pub(super) fn has_overdraft(operation: &Operation<'_>) -> bool {
    operation.limit.is_some_and(|limit| limit.overdraft == Overdraft::All)
}

/// Whether the operation's hits count even if they do not fit.
fn records_excess(operation: &Operation<'_>, mode: CallMode) -> bool {
    let is_consumed = mode == CallMode::Consume && has_hits(operation);
    has_overdraft(operation) || is_consumed && !operation.quota.is_closed()
}

/// Makes a check of zero hits fail as soon as a limit with `overdraft` has nothing left, as a call
/// without a mode does.
pub(super) fn peek_as_with_overdraft(plan: &mut Plan<'_>) {
    for operation in &mut plan.operations {
        if has_overdraft(operation) && !has_hits(operation) {
            operation.quota = operation.quota.with_overdraft();
        }
    }
}

impl Decider {
    /// Gives an overdraft to the operations whose hits must count even if they are denied.
    #[inline(never)]
    pub(super) fn keep_late_costs<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        options: &CallOptions,
        plan: &mut Plan<'a>,
    ) {
        let mode = options.mode;
        let may_be_late = options.may_have_late_cost(request);
        allow_overdraft(plan, mode);
        if may_be_late && plan.operations.iter().any(ActiveConfig::is_barred) {
            // Its request may have run before the suspension or the block.
            let mut own = self.plan(active, request, RecordUse::Quotas);
            allow_overdraft(&mut own, mode);
            for (at, operation) in own.operations.into_iter().enumerate() {
                let is_barred = plan.operations.get(at).is_some_and(ActiveConfig::is_barred);
                if is_barred && (operation.quota.records_debt() || is_late_cost(&operation, mode)) {
                    plan.operations.push(operation);
                }
            }
        }
        if may_be_late {
            for operation in plan.operations.iter_mut().filter(|it| is_late_cost(it, mode)) {
                self.room.admit_late_cost(operation, &self.ledger);
            }
        }
        if mode == CallMode::Consume {
            plan.is_late = true;
            return;
        }
        // An unlimited quota records no debt, so a denial by another limit would take its cost back.
        plan.is_late = may_be_late
            && plan.operations.iter().any(|it| is_late_cost(it, mode))
            && plan.operations.iter().all(|it| has_overdraft(it) || ActiveConfig::is_barred(it));
        if self.may_refuse_for_overdraft(active)
            && let Some(limit) = plan.operations.iter().find_map(limit_that_needs_overdraft)
            // Beside such a cost, the zero may be a late cost too, and a denial would drop the other.
            && !plan.operations.iter().any(|it| has_cost(it) && may_drop(it))
        {
            self.log_missing_overdraft(limit, "got `hits_addend: 0`", options.source.as_ref());
            deny_and_keep_late_costs(plan);
        }
    }

    /// An agent leaves that refusal to its node, whose file may have the setting already.
    pub(super) fn may_refuse_for_overdraft(&self, active: &ActiveConfig) -> bool {
        self.nodes().is_none() && !active.responses.modes.shadow
    }

    /// Whether a check or a call of zero hits asks for a request whose cost would need a new durable
    /// counter, while there is no room for one.
    pub(super) fn lacks_room_for_cost(&self, plan: &Plan<'_>) -> bool {
        plan.operations.iter().any(|it| {
            let is_asked = match plan.mode {
                CallMode::CheckAndConsume => it.charge == Charge::Hits(0) && has_overdraft(it),
                CallMode::Check => true,
                CallMode::Consume => false,
            };
            is_asked && it.quota.is_billed() && self.lacks_room(it)
        })
    }

    /// Whether the operation would need a new durable counter, while there is no room for one.
    pub(super) fn lacks_room(&self, operation: &Operation<'_>) -> bool {
        self.room.is_full() && self.ledger.lacks_account(operation)
    }

    #[cold]
    pub(super) fn log_missing_overdraft(
        &self,
        limit: &Limit,
        finding: &str,
        source: Option<&CallSource>,
    ) {
        let Some(source) = source else { return };
        let mode = if limit.mode == Mode::Exact { "" } else { " and `mode: exact`" };
        let mistake = format!(
            "limit `{}` {finding}, and does not say what a denied cost is; write \
             `overdraft: true`{mode} if costs follow their requests, as with \
             `apply_on_stream_done`, or `overdraft: false` if they precede them",
            limit.path
        );
        self.log_refusal(source.api, codes::NEEDS_OVERDRAFT, &mistake);
    }
}

/// The operation's limit, if it is asked with zero hits, and would drop the cost that follows
/// without being told to.
fn limit_that_needs_overdraft<'a>(operation: &Operation<'a>) -> Option<&'a Limit> {
    let limit = operation.limit?;
    let quota = &operation.quota;
    if operation.charge != Charge::Hits(0) || limit.overdraft != Overdraft::Commits {
        return None;
    }
    if limit.shadow || quota.is_unlimited() || quota.is_concurrent() {
        return None;
    }
    // A rule that envoyproxy/ratelimit could have treats denied hits as that program does.
    let is_plain_rule = !operation.is_named()
        && quota.algorithm == Algorithm::FixedWindow
        && (limit.mode == Mode::Exact || quota.counts_refused_by_debt());
    if is_plain_rule { None } else { Some(limit) }
}

fn allow_overdraft(plan: &mut Plan<'_>, mode: CallMode) {
    for operation in &mut plan.operations {
        let is_month = operation.quota.counts_refused_by_debt();
        if records_excess(operation, mode) {
            operation.quota = operation.quota.with_overdraft();
            // No cached denial may answer for a real debt.
            operation.quota.counts_refused &= !is_month;
        } else if is_month && !operation.is_named() && has_hits(operation) {
            // A rule's calendar month counts denied hits, as in envoyproxy/ratelimit.
            operation.quota = operation.quota.with_overdraft();
        }
    }
}
