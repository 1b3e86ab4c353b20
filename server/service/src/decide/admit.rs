//! Admits a route's request that holds slots or estimates, and applies its holder's updates.

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{
    Atomicity, Call, ChargeOp, Combiner, Command, CommandError, DecisionTag, HashSlot, HoldOp,
    HoldUpdate, Reply, UpdateResult,
};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::Request;
use tollgate_core::key::ReservationId;
use tollgate_core::plan::{Item, Operation, Plan};
use tollgate_core::time::Monotonic;

use super::{CallOptions, ChargeResult, CheckResult, DecideError, Decider, Shortage};
use crate::ledger::LedgerError::{self, Rejected};
use crate::ledger::leases::add_slices_to_remaining;
use crate::ledger::{LedgerReply, uncounted};
use crate::snapshot::ActiveConfig;

/// The part of a request that is held until it ends.
#[derive(Clone, Copy, Debug)]
pub struct HoldRequest {
    /// The id that a remote holder has chosen, so that it can cancel if the response is lost.
    pub id: Option<ReservationId>,
    /// One bit for each descriptor whose hits are held.
    pub descriptors: u32,
}

impl HoldRequest {
    /// The id of holds that may exist although `on_unavailable` answers. Only the sender of a
    /// tagged admission may end them, so the answer must name them.
    pub(super) fn left_to_sender(
        self,
        tag: Option<DecisionTag>,
        error: DecideError,
    ) -> Option<ReservationId> {
        self.id.filter(|_| tag.is_some() && error.may_be_executed())
    }

    /// Whether the plan's operation at `index` is held. An agent's file may not know that a limit
    /// has become a concurrency limit.
    pub(super) fn includes(self, plan: &Plan<'_>, index: usize) -> bool {
        let is_listed = |(item, bit): (&Item<'_>, u32)| {
            self.descriptors >> bit & 1 == 1
                && matches!(item, Item::Counted(it) if it.contains(&index))
        };
        plan.operations.get(index).is_some_and(|one| one.quota.is_concurrent())
            || plan.items.iter().zip(0..u32::BITS).any(is_listed)
    }
}

impl Decider {
    /// Charges rates, takes slots and holds estimates, all or nothing. Returns the id of the holds
    /// if there are any; the caller must end them with [`Self::update_holds`].
    ///
    /// # Errors
    /// [`DecideError`], as for [`Self::check`].
    pub async fn admit<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        hold: HoldRequest,
        options: CallOptions,
    ) -> Result<(CheckResult<'a>, Option<ReservationId>), DecideError> {
        let mut plan = options.plan(self, active, request);
        let (charged, id) = match self.nodes() {
            _ if !active.can_decide(request.domain) => return Err(DecideError::NotLoaded),
            Some(nodes) => {
                Box::pin(self.charge_at_node(nodes, request, &plan, active, Some(hold), options))
                    .await?
            }
            None => match self.execute_admission(&plan, active, hold, &options).await {
                Ok(LedgerReply { reply: Reply::Held { id, outcomes, is_held }, at, is_replay }) => {
                    let mut outcomes = in_plan_order(&plan, hold, outcomes)?;
                    add_slices_to_remaining(&plan, &mut outcomes, |key| {
                        self.ledger.own().held(key, at)
                    });
                    let mut charged = ChargeResult {
                        is_replay,
                        ..ChargeResult::new(&plan, active, outcomes, at)
                    };
                    if charged.decision.overall != Code::Ok {
                        charged.shortage = Shortage::find(&plan, &charged, options.waits_for_slots);
                    }
                    (charged, is_held.then_some(id))
                }
                Ok(_) => return Err(DecideError::Internal),
                Err(error) => {
                    let id = hold.left_to_sender(options.decision, error.into());
                    (self.fall_back(&plan, active, error.into(), options.has_local_share)?, id)
                }
            },
        };
        if plan.is_indirect {
            plan.divide_costs(&charged.outcomes);
        }
        // An estimate counts when it is settled.
        let is_estimate = |operation: &Operation<'_>| {
            let index = plan.operations.iter().position(|one| std::ptr::eq(one, operation));
            !operation.quota.is_concurrent() && index.is_some_and(|at| hold.includes(&plan, at))
        };
        let is_allowed = charged.decision.overall == Code::Ok;
        let is_counted = !charged.is_replay && charged.shortage.is_none();
        self.reporter.count_matching(&plan, &charged, active, |operation, outcome| {
            is_counted && (outcome.over || is_allowed && !is_estimate(operation))
        });
        Ok((charged.with_plan(plan), id))
    }

    /// Renews, settles or cancels admissions, and returns a result for each. Ready immediately on a
    /// local ledger.
    pub async fn update_holds(
        &self,
        updates: Vec<HoldUpdate>,
        deadline: Option<Monotonic>,
    ) -> Vec<UpdateResult> {
        let count = updates.len();
        let failed = || vec![UpdateResult::Failed; count];
        if let Some(nodes) = self.nodes() {
            let results = Box::pin(nodes.update_holds(&updates, nodes.timeout(deadline))).await;
            return results.unwrap_or_else(failed);
        }
        let options = CallOptions { deadline, ..CallOptions::default() };
        let reply = self.execute(Command::UpdateHolds { updates }, options).await;
        let Ok(LedgerReply { reply: Reply::Updated(results), .. }) = reply else { return failed() };
        results.iter().for_each(|result| self.count_settled(result));
        results
    }

    /// Applies one update if the counters are in this process alone, and returns whether it did.
    #[inline]
    pub(crate) fn update_local_hold(&self, update: &HoldUpdate) -> bool {
        let Some(local) = self.ledger.local() else { return false };
        let result = local.update_hold(update, &|| self.ledger.local_now());
        self.count_settled(&result);
        matches!(result, UpdateResult::Applied(_))
    }

    #[inline]
    fn count_settled(&self, result: &UpdateResult) {
        for (part, outcome) in result.budgets() {
            self.reporter.count_spent(None, part, outcome, 0, &self.active());
        }
    }

    /// Shadow limits must deny nothing, so a request goes on without their holds if the ledger
    /// cannot take any.
    async fn execute_admission(
        &self,
        plan: &Plan<'_>,
        active: &ActiveConfig,
        hold: HoldRequest,
        options: &CallOptions,
    ) -> Result<LedgerReply, LedgerError> {
        let execute = |command, decision| {
            let call = Call { decision, bill: options.bill, ..Call::new(command) };
            Box::pin(self.ledger.execute_refundable(call, options.deadline, options.wants_receipt))
        };
        let id = hold.id.map_or_else(|| self.ledger.reservation_id(&[]), Ok)?;
        let (holds, charges) = self.operands(plan, active, hold);
        let admitted = match self.ledger.local().filter(|_| options.bill.is_none()) {
            Some(local) => {
                let admit = || local.admit(id, &holds, &charges, &|| self.ledger.local_now());
                match options.decision {
                    Some(tag) => self.ledger.decisions.once(
                        tag,
                        plan.is_billed,
                        self.ledger.local_now(),
                        admit,
                    ),
                    None => admit(),
                }
            }
            None => execute(Command::Admit { id, holds, charges }, options.decision).await,
        };
        let error = match admitted {
            Err(error @ Rejected(CommandError::ReservationsFull)) => error,
            result => return result,
        };
        let (holds, charges) = self.operands(plan, active, hold);
        if !holds.iter().all(|hold| hold.op.shadow) {
            return Err(error);
        }
        let atomicity = Atomicity::AllOrNone(Combiner::all_of(charges.len()));
        // The decision's own step has the refusal as its reply.
        let decision = options.decision.map(|tag| DecisionTag { step: !tag.step, ..tag });
        let mut charged = execute(Command::Charge { charges, atomicity }, decision).await?;
        if let Reply::Outcomes(of_charges) = charged.reply {
            let outcomes = holds.iter().map(|hold| uncounted(&hold.op.quota)).chain(of_charges);
            charged.reply = Reply::Held { id, outcomes: outcomes.collect(), is_held: false };
        }
        Ok(charged)
    }

    #[inline]
    fn operands(
        &self,
        plan: &Plan<'_>,
        active: &ActiveConfig,
        hold: HoldRequest,
    ) -> (Vec<HoldOp>, Vec<ChargeOp>) {
        let (mut holds, mut charges) = (Vec::with_capacity(plan.operations.len()), Vec::new());
        for (index, operation) in plan.operations.iter().enumerate() {
            let slot = if self.may_wait() { operation.slot(self.secret()) } else { HashSlot(0) };
            let mut op = operation.to_charge_op_in(slot);
            op.shadow |= active.responses.modes.shadow;
            if hold.includes(plan, index) {
                // The holder's file may have another name for the limit.
                let stored = operation.label.named.map(|named| &named.name);
                let name = stored.or_else(|| operation.limit?.name.as_ref()).cloned();
                // A full store must not deny a request for a shadow limit.
                let is_evictable = !op.quota.is_durable() && !op.quota.is_concurrent();
                op.quota.accepts_late_costs = is_evictable && !op.shadow;
                holds.push(HoldOp { op, is_fixed: true, name });
            } else {
                charges.push(op);
            }
        }
        (holds, charges)
    }
}

/// Reorders the outcomes of an admission, in which the holds come first.
#[inline]
fn in_plan_order(
    plan: &Plan<'_>,
    hold: HoldRequest,
    mut outcomes: Vec<Outcome>,
) -> Result<Vec<Outcome>, DecideError> {
    if outcomes.len() != plan.operations.len() {
        return Err(DecideError::Internal);
    }
    let charges = (0..outcomes.len()).filter(|index| !hold.includes(plan, *index));
    let first = outcomes.len() - charges.clone().count();
    for (to, from) in charges.zip(first..) {
        outcomes[to..=from].rotate_right(1);
    }
    Ok(outcomes)
}
