//! HOT PATH: decides one rate-limit request.
//!
//! [`Decider::check`] plans against the active limits, charges the ledger and combines the
//! outcomes. On a local ledger it reads the clock once, is ready on the first poll, and holds one
//! shard lock at a time (those of all its buckets in an atomic domain). On a replicated ledger it
//! makes one call and awaits it, unless its leases cover the request. An agent calls a node.

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Call, Command, CommandError, DecisionTag, Reply};
use tollgate_core::decision::Decision;
use tollgate_core::descriptor::{CallMode, Charge, Request};
use tollgate_core::limit::OnUnavailable;
use tollgate_core::plan::Plan;
use tollgate_core::store::{Preview, StoreFullError};
use tollgate_core::time::Now;
use tollgate_runtime::boxed::out_of_line;

use super::late_costs::names_cost;
use super::{CallOptions, DecideError, Decider, Shortage, permissions};
use crate::ledger::leases::add_slices_to_remaining;
use crate::ledger::{Backend, LedgerError, LedgerReply, LocalLedger};
use crate::snapshot::ActiveConfig;

/// A decision and the plan behind it.
#[derive(Clone, Debug)]
pub struct CheckResult<'a> {
    /// The limits that matched.
    pub plan: Plan<'a>,
    /// The overall code, and each descriptor's status.
    pub decision: Decision<'a>,
    /// The outcome of each of the plan's operations.
    pub outcomes: Vec<Outcome>,
    /// The time of the decision.
    pub now: Now,
    /// In an agent, the node's receipt for the billed hits.
    pub receipt: Option<Box<str>>,
    /// Present if an admission may be tried again.
    pub shortage: Option<Shortage>,
}

/// The outcomes of the charges and the resulting decision.
pub(super) struct ChargeResult<'a> {
    pub(super) outcomes: Vec<Outcome>,
    pub(super) decision: Decision<'a>,
    pub(super) now: Now,
    /// Replayed from an earlier call with the same idempotency key, which was counted.
    pub(super) is_replay: bool,
    pub(super) receipt: Option<Box<str>>,
    pub(super) shortage: Option<Shortage>,
}

impl<'a> ChargeResult<'a> {
    #[inline]
    pub(super) fn new(
        plan: &Plan<'a>,
        active: &ActiveConfig,
        outcomes: Vec<Outcome>,
        now: Now,
    ) -> Self {
        let decision = Decision::new(plan, &outcomes, active.responses.modes);
        Self { outcomes, decision, now, is_replay: false, receipt: None, shortage: None }
    }

    #[inline]
    pub(super) fn with_plan(self, plan: Plan<'a>) -> CheckResult<'a> {
        CheckResult {
            plan,
            decision: self.decision,
            outcomes: self.outcomes,
            now: self.now,
            receipt: self.receipt,
            shortage: self.shortage,
        }
    }
}

impl Decider {
    /// Decides `request` and charges for it. Ready immediately on a local ledger.
    ///
    /// # Errors
    /// [`DecideError`] if a bucket could not be charged. In a non-atomic domain, buckets that were
    /// charged before it stay charged: a limit may be reached early, never exceeded. An unavailable
    /// replicated ledger is an error only if a matched limit says so:
    /// [`OnUnavailable`].
    pub async fn check<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        options: CallOptions,
    ) -> Result<CheckResult<'a>, DecideError> {
        let observation = options.source.as_ref().map(|source| self.reporter.begin(source));
        let mut plan = options.plan(self, active, request);
        let may_overdraw = options.may_overdraw;
        let may_be_late = options.may_be_late();
        if plan.is_billed && may_be_late {
            self.deny_after_cost(active, request, &mut plan, &options);
        }
        let charged = match &self.ledger.backend {
            _ if !active.can_decide(request.domain) => Err(DecideError::NotLoaded),
            _ if needs_reservation(&plan) => Err(DecideError::NeedsReservation),
            _ if plan.is_billed && may_overdraw && self.lacks_room_for_cost(&plan) => {
                Err(DecideError::LedgerFull)
            }
            _ if self.answers_for_cost(request, &plan, &options) => {
                out_of_line(|| self.charge_or_keep(request, &plan, active, options)).await
            }
            Backend::Local(_) | Backend::Replicated(_) if request.has_refund_or_override() => {
                out_of_line(|| self.charge_guarded(request, &plan, active, options)).await
            }
            Backend::Local(local) => self.charge_local(local, &plan, active, &options),
            // Only the ledger can recognize a repeated request.
            _ if options.idempotency_key.is_none()
                && plan.mode == CallMode::CheckAndConsume
                && options.decision.is_none_or(|tag| !tag.is_retry)
                && let Some((outcomes, now)) = self.leases.spend(request, &mut plan) =>
            {
                Ok(ChargeResult::new(&plan, active, outcomes, now))
            }
            Backend::Replicated(_) => {
                out_of_line(|| self.charge_replicated(&plan, active, options)).await
            }
            Backend::Agent(nodes) => {
                let charge = || self.charge_at_node(nodes, request, &plan, active, None, options);
                out_of_line(charge).await.map(|(charged, _)| charged)
            }
        };
        let charged = match charged {
            Ok(charged) => charged,
            Err(error) => {
                let (reason, code) = (error.reason(), error.grpc_code());
                self.reporter.observe_error(observation, request, &plan, reason, code);
                return Err(error);
            }
        };
        if plan.is_indirect {
            plan.divide_costs(&charged.outcomes);
        }
        if !charged.is_replay {
            self.reporter.count_unknown_domain(&plan, request);
            if plan.mode != CallMode::Check {
                self.reporter.count(&plan, &charged, active);
            }
            if may_be_late && names_cost(request) {
                self.reporter.count_dropped(&plan, &charged, active);
                self.note_costs(&plan, &charged);
            }
            self.reporter.observe_charged(observation, request, &plan, &charged);
        }
        Ok(charged.with_plan(plan))
    }

    async fn charge_guarded<'a>(
        &self,
        request: &Request<'_>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        mut options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let credential = options.credential.take();
        let charge = self.charge_in_ledger(request, plan, active, options);
        permissions::guard(request, plan, credential.as_deref(), charge).await
    }

    /// Charges a plan wherever its counters are, without a lease.
    pub(super) async fn charge_in_ledger<'a>(
        &self,
        request: &Request<'_>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        match &self.ledger.backend {
            Backend::Local(local) => self.charge_local(local, plan, active, &options),
            Backend::Replicated(_) => self.charge_replicated(plan, active, options).await,
            Backend::Agent(nodes) => {
                let charged = self.charge_at_node(nodes, request, plan, active, None, options);
                charged.await.map(|(charged, _)| charged)
            }
        }
    }

    fn charge_local<'a>(
        &self,
        local: &LocalLedger,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        options: &CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        if options.bill.is_some() || plan.is_indirect || plan.mode == CallMode::Check {
            return self.charge_local_command(local, plan, active, options);
        }
        if let Some(tag) = &options.decision {
            return self.charge_local_once(local, plan, active, *tag);
        }
        let (outcomes, now) = self.charge_plan(local, plan, active)?;
        let mut outcomes = outcomes?;
        add_slices_to_remaining(plan, &mut outcomes, |key| self.ledger.own().held(key, now));
        Ok(ChargeResult::new(plan, active, outcomes, now))
    }

    #[inline(never)]
    fn charge_local_command<'a>(
        &self,
        local: &LocalLedger,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        options: &CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let command = self.command_for(plan, active);
        let call = Call { decision: options.decision, bill: options.bill, ..Call::new(command) };
        self.read_reply(plan, active, self.ledger.execute_local(local, &call)?)
    }

    #[inline(never)]
    fn charge_local_once<'a>(
        &self,
        local: &LocalLedger,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        tag: DecisionTag,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let reply =
            self.ledger.decisions.once(tag, plan.is_billed, self.ledger.local_now(), || {
                let (outcomes, at) = self.charge_plan(local, plan, active)?;
                let reply = Reply::Outcomes(outcomes.map_err(CommandError::from)?);
                Ok(LedgerReply { reply, at, is_replay: false })
            });
        self.read_reply(plan, active, reply?)
    }

    #[inline]
    fn charge_plan(
        &self,
        local: &LocalLedger,
        plan: &Plan<'_>,
        active: &ActiveConfig,
    ) -> Result<(Result<Vec<Outcome>, StoreFullError>, Now), LedgerError> {
        let passes =
            |outcomes: &[Outcome]| Decision::allows(plan, outcomes, active.responses.modes);
        local.journaled(plan.into(), || {
            let now = self.ledger.local_now();
            (local.charge_all(&plan.operations, plan.is_atomic(), now, passes), now)
        })
    }

    async fn charge_replicated<'a>(
        &self,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let command = self.command_for(plan, active);
        let has_local_share = options.has_local_share;
        let is_numbered = options.bill.is_some() && !options.is_route;
        let may_be_billed = plan.is_billed && (options.idempotency_key.is_some() || is_numbered);
        match self.execute(command, options).await {
            Ok(reply) => self.read_reply(plan, active, reply),
            // An earlier call with this key may have counted, so a denial could be false.
            Err(error) if may_be_billed => Err(error.into()),
            Err(error) => self.fall_back(plan, active, error.into(), has_local_share),
        }
    }

    #[inline]
    fn command_for(&self, plan: &Plan<'_>, active: &ActiveConfig) -> Command {
        let charges = plan.charges(self.secret());
        if plan.mode == CallMode::Check {
            return Command::Preview { charges, atomicity: Atomicity::Independent };
        }
        Command::Charge { charges, atomicity: Atomicity::for_plan(plan, active.responses.modes) }
    }

    #[inline]
    fn read_reply<'a>(
        &self,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        LedgerReply { reply, at, is_replay }: LedgerReply,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let mut outcomes = outcomes_of(reply, plan)?;
        add_slices_to_remaining(plan, &mut outcomes, |key| self.ledger.own().held(key, at));
        Ok(ChargeResult { is_replay, ..ChargeResult::new(plan, active, outcomes, at) })
    }

    /// Applies `on_unavailable` if `error` is an outage.
    pub(super) fn fall_back<'a>(
        &self,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        error: DecideError,
        caller_has_share: bool,
    ) -> Result<ChargeResult<'a>, DecideError> {
        if !error.is_unavailable() || caller_has_share && counts_locally(plan) {
            return Err(error);
        }
        let agents = self.agents.latest(self.clock().monotonic());
        let (outcomes, now) =
            self.ledger.charge_fallback(plan, active.responses.modes, error, agents)?;
        let mut charged = ChargeResult::new(plan, active, outcomes, now);
        charged.decision.statuses.iter_mut().for_each(|status| status.is_held = false);
        Ok(charged)
    }
}

pub(super) fn counts_locally(plan: &Plan<'_>) -> bool {
    let mut limits = plan.operations.iter().filter_map(|operation| operation.limit);
    limits.any(|limit| limit.on_unavailable == OnUnavailable::Local)
}

/// Whether the plan would spend or refund slots, which can only be held.
#[inline]
pub(super) fn needs_reservation(plan: &Plan<'_>) -> bool {
    plan.operations.iter().any(|one| one.quota.is_concurrent() && one.charge != Charge::Hits(0))
}

/// Extracts the outcomes from the reply to a charge, or to the preview of a check.
pub(super) fn outcomes_of(reply: Reply, plan: &Plan<'_>) -> Result<Vec<Outcome>, DecideError> {
    let outcomes = match reply {
        Reply::Outcomes(outcomes) => outcomes,
        Reply::Previewed { peeked, outcomes } if plan.mode == CallMode::Check => {
            Preview { peeked, outcomes }.unspent()
        }
        _ => return Err(DecideError::Internal),
    };
    if outcomes.len() == plan.operations.len() { Ok(outcomes) } else { Err(DecideError::Internal) }
}
