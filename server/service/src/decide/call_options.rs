//! The options of one call, besides its request.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::bill::BillTag;
use tollgate_core::command::{DecisionTag, Idempotency};
use tollgate_core::descriptor::{CallMode, Request};
use tollgate_core::plan::Plan;
use tollgate_core::time::Monotonic;

use super::late_costs::{names_cost, peek_as_with_overdraft};
use super::unknown_limits::has_unknown_limit;
use super::{CallSource, Credential, Decider};
use crate::snapshot::{ActiveConfig, RecordUse};

/// Per-call options.
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    /// When to stop waiting for a replicated ledger; without it that applies its own timeout.
    pub deadline: Option<Monotonic>,
    /// The replicated ledger executes the call only once per key.
    pub idempotency_key: Option<Idempotency>,
    /// The ledger executes the call only once for all attempts of this decision.
    pub decision: Option<DecisionTag>,
    /// The bill on which the ledger notes the request's billed hits.
    pub bill: Option<BillTag>,
    /// The call's source; `None` for a part of another decision, which is reported instead.
    pub source: Option<CallSource>,
    /// The limits are those of a route, so `ratelimit.quota_mode` does not apply.
    pub is_route: bool,
    /// The caller has listed named limits, so `ratelimit.quota_mode` does not apply either.
    pub needs_all: bool,
    /// The caller's credential, for a request with negative hits or overrides.
    pub credential: Option<Box<Credential>>,
    /// The longest delay that the caller accepts instead of a denial.
    pub wait_max: Duration,
    /// The hits may be for work that is already done, so limits record them as `overdraft` says.
    pub may_overdraw: bool,
    /// What a rate-limit call does with its hits.
    pub mode: CallMode,
    /// The caller is an agent that applies `on_unavailable: local` with a share of its own.
    pub has_local_share: bool,
    /// The caller named a limit and its values, which count as that limit's routes spell them.
    pub names_values: bool,
    /// The caller's tier, which metered counters record unless the client's record has one.
    pub tier: Option<Arc<str>>,
    /// The proxy has the billed hits refunded unless the request reaches an upstream.
    pub wants_receipt: bool,
    /// One bit for each descriptor whose excess goes to the next one.
    pub overflowing: u32,
    /// The caller waits for slots, so a call that only finds none is not yet a denial.
    pub waits_for_slots: bool,
}

impl CallOptions {
    /// Whether the hits may be for work that is done, but the call does not say so.
    #[inline]
    pub(super) fn may_be_late(&self) -> bool {
        self.may_overdraw && self.mode == CallMode::CheckAndConsume
    }

    /// Whether the call may report a cost after its request.
    #[inline]
    pub(super) fn may_have_late_cost(&self, request: &Request<'_>) -> bool {
        self.mode == CallMode::Consume || self.may_be_late() && names_cost(request)
    }

    pub(super) fn add_tier(&self, active: &ActiveConfig, plan: &mut Plan<'_>) {
        let Some(tier) = &self.tier else { return };
        for operation in plan.operations.iter_mut().filter(|it| it.quota.is_metered) {
            // A route has chosen the quota by its own copy of the record.
            if self.is_route || operation.tier.is_none() {
                operation.tier = Some(active.authorization.renames.tiers.stored(tier).into());
            }
        }
    }

    /// Plans a request for this caller.
    #[inline]
    pub(super) fn plan<'a>(
        &self,
        decider: &Decider,
        active: &'a ActiveConfig,
        request: &Request<'a>,
    ) -> Plan<'a> {
        let record_use = if self.is_route { RecordUse::BillingDay } else { RecordUse::All };
        let mut plan = decider.plan(active, request, record_use);
        plan.mode = self.mode;
        plan.ignores_quota_mode = self.is_route || self.needs_all;
        if self.overflowing != 0 && !plan.pair(self.overflowing) {
            // An agent's file defines the limits otherwise.
            plan.deny_all();
        }
        if !self.is_route && has_unknown_limit(request, &plan) {
            decider.deny_unknown_limit(active, request, self, &mut plan);
        }
        if plan.is_billed {
            self.add_tier(active, &mut plan);
        }
        if self.mode == CallMode::Check {
            peek_as_with_overdraft(&mut plan);
        } else if self.may_have_late_cost(request) || self.may_overdraw && active.keeps_late_charges
        {
            decider.keep_late_costs(active, request, self, &mut plan);
        }
        // In shadow mode nothing may slow a request.
        if !self.wait_max.is_zero() && !active.responses.modes.shadow {
            plan.allow_waiting(self.wait_max);
        }
        plan
    }
}
