//! Lets a rate-limit call record the costs that do not fit, because their work may be done.
//!
//! Envoy sends a cost with `apply_on_stream_done` like any other, and ignores the verdict. If a
//! denial dropped that cost, the budget would keep its rest, and never run out. But a cost that is
//! sent before its request must be free if it is denied.
//!
//! Only the calls around it tell the two apart: a proxy that reports costs afterwards asks for each
//! request with zero hits, and one that knows them beforehand never does.

use std::collections::BTreeSet;

use parking_lot::RwLock;
use tollgate_core::descriptor::{Charge, Request};
use tollgate_core::key::DomainTag;
use tollgate_core::limit::{Algorithm, Mode, Overdraft};
use tollgate_core::plan::{Item, Operation, Plan};

use super::Decider;
use crate::snapshot::{ActiveConfig, RecordUse};

/// The configured limits that have had a rate-limit call of zero hits. A reload keeps them.
#[derive(Debug, Default)]
pub(super) struct ChargedAfterwards(RwLock<BTreeSet<DomainTag>>);

impl ChargedAfterwards {
    /// Notes a call of zero hits, and returns whether the operation's limit has had one.
    fn learn(&self, operation: &Operation<'_>) -> bool {
        if self.0.read().contains(&operation.domain) {
            return true;
        }
        if operation.charge != Charge::Hits(0) {
            return false;
        }
        self.0.write().insert(operation.domain);
        true
    }
}

/// Whether a rate-limit call sets `hits_addend`. Nothing else marks a charge that Envoy sends after
/// the response.
#[inline]
pub(super) fn names_cost(request: &Request<'_>) -> bool {
    request.hits_addend > 1 || request.descriptors.iter().any(|it| it.charge.is_some())
}

impl Decider {
    /// Gives an overdraft to the operations whose hits must count even if they are denied.
    #[inline(never)]
    pub(super) fn keep_late_costs<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        plan: &mut Plan<'a>,
    ) {
        allow_overdraft(request, plan, &self.charged_afterwards);
        if names_cost(request) && plan.operations.iter().any(ActiveConfig::is_barred) {
            // Its request may have run before the suspension or the block.
            let mut own = self.plan(active, request, RecordUse::Quotas);
            allow_overdraft(request, &mut own, &self.charged_afterwards);
            for (at, operation) in own.operations.into_iter().enumerate() {
                let is_barred = plan.operations.get(at).is_some_and(ActiveConfig::is_barred);
                if is_barred && operation.quota.records_debt() {
                    plan.operations.push(operation);
                }
            }
        }
    }
}

fn allow_overdraft(request: &Request<'_>, plan: &mut Plan<'_>, late: &ChargedAfterwards) {
    let is_atomic = plan.is_atomic();
    for (item, descriptor) in plan.items.iter().zip(request.descriptors) {
        let Item::Counted(range) = item else { continue };
        let is_cost = request.hits_addend > 1 || descriptor.charge.is_some();
        for operation in plan.operations.get_mut(range.clone()).unwrap_or_default() {
            let overdraws = match operation.limit.map(|limit| limit.overdraft) {
                Some(Overdraft::All) => true,
                Some(Overdraft::Costs) => {
                    is_cost && late.learn(operation) && needs_overdraft(operation, is_atomic)
                }
                Some(Overdraft::Off) | None => false,
            };
            let is_month = operation.quota.counts_refused_by_debt();
            if overdraws {
                operation.quota = operation.quota.with_overdraft();
                // No cached denial may answer for a real debt.
                operation.quota.counts_refused &= !is_month;
            } else if is_month && !operation.is_named() && has_hits(operation) {
                // A rule's calendar month counts denied hits, as in envoyproxy/ratelimit.
                operation.quota = operation.quota.with_overdraft();
            }
        }
    }
}

/// Whether the limit could lose a denied cost without an overdraft.
fn needs_overdraft(operation: &Operation<'_>, is_atomic: bool) -> bool {
    let quota = &operation.quota;
    // Refused hits would close a leased window to the holders of its slices, so it drops them.
    let counts_refused = quota.counts_refused
        && quota.algorithm == Algorithm::FixedWindow
        && !quota.is_durable()
        && !is_atomic
        && operation.limit.is_some_and(|limit| limit.mode == Mode::Exact);
    if counts_refused || quota.is_concurrent() {
        return false;
    }
    // An overdraft denies a call without hits at exactly the limit, and envoyproxy/ratelimit does not.
    has_hits(operation) || operation.is_named() && operation.charge == Charge::Hits(0)
}

const fn has_hits(operation: &Operation<'_>) -> bool {
    matches!(operation.charge, Charge::Hits(1..))
}
