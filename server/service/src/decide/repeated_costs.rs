//! Bills a late cost of Envoy once, also if the ledger is unavailable when it arrives.
//!
//! The call gets a numbered bill. Unless the ledger answers, the backlog repeats the call under that
//! bill, and a repeat replaces whatever an earlier attempt has paid.

use tollgate_core::command::{Atomicity, Call, Command, DecisionTag};
use tollgate_core::descriptor::Request;
use tollgate_core::limit::Storage;
use tollgate_core::plan::Plan;
use tollgate_proto::agent::{DecideRequest, Descriptor};

use super::check::{ChargeResult, outcomes_of};
use super::late_costs::is_late_cost;
use super::unknown_limits::has_unknown_limit;
use super::{CallOptions, DecideError, Decider};
use crate::snapshot::ActiveConfig;

impl Decider {
    /// Whether a rate-limit call may have a late cost for a bill, which this process must not lose.
    #[inline]
    pub(super) fn answers_for_cost(
        &self,
        request: &Request<'_>,
        plan: &Plan<'_>,
        options: &CallOptions,
    ) -> bool {
        // The agent that has tagged a call answers for it.
        if !options.may_have_late_cost(request) || options.decision.is_some() {
            return false;
        }
        let only_node_knows = self.nodes().is_some() && has_unknown_limit(request, plan);
        let has_cost =
            only_node_knows || plan.operations.iter().any(|it| is_late_cost(it, plan.mode));
        has_cost && !request.has_refund_or_override() && self.ledger.pays_bills_once()
    }

    /// Charges such a call, or else leaves it to the backlog.
    pub(super) async fn charge_or_keep<'a>(
        &self,
        request: &Request<'_>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        mut options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let guard = self.backlog.open_cost(request, plan.mode);
        options.bill = Some(guard.tag());
        match self.charge_in_ledger(request, plan, active, options).await {
            Err(error) if error.is_retryable() && has_unknown_limit(request, plan) => Err(error),
            Err(error) if error.is_retryable() => self.fall_back(plan, active, error, false),
            answered => {
                guard.close();
                answered
            }
        }
    }

    /// Charges the late costs of a call that got no decision.
    ///
    /// # Errors
    /// [`DecideError`]. Repeating the call is safe after each.
    pub async fn repeat_cost(&self, cost: &DecideRequest) -> Result<(), DecideError> {
        // A stored reply may be a failure, so each repeat is a decision of its own.
        let decision = self.called_nodes.open_decision().ok_or(DecideError::Overloaded)?;
        let tag = DecisionTag { is_retry: true, ..decision.tag() };
        if let Some(nodes) = self.nodes() {
            nodes.decide(cost.clone(), Some(tag), None, nodes.timeout(None)).await?;
            return Ok(());
        }
        if !self.ledger.pays_bills_once() {
            return Err(DecideError::Internal);
        }
        let bill = cost.bill.ok_or(DecideError::Internal)?;
        let bill = bill.try_into().map_err(|_| DecideError::Internal)?;
        let wire = &cost.late_descriptors;
        let entries = Vec::from_iter(wire.iter().map(Descriptor::core_entries));
        let descriptors = &Descriptor::read_all(wire, &entries).ok_or(DecideError::Internal)?;
        let hits_addend = cost.hits_addend.into();
        let (domain, mode) = cost.domain_and_mode();
        let request = Request { domain, descriptors, hits_addend };
        if request.has_refund_or_override() {
            return Err(DecideError::Internal);
        }
        let active = self.snapshot();
        if !active.can_decide(request.domain) {
            return Err(DecideError::NotLoaded);
        }
        let options = CallOptions { may_overdraw: true, mode, ..CallOptions::default() };
        let mut plan = options.plan(self, &active, &request);
        // Other limits have followed their `on_unavailable`, and their windows may have ended.
        plan.operations.retain(|it| is_late_cost(it, mode));
        for operation in &plan.operations {
            // A cost that waits for room must not keep the log busy.
            if operation.quota.storage == Storage::DurableIfPresent && self.lacks_room(operation) {
                return Err(DecideError::LedgerFull);
            }
        }
        let charges = plan.charges(self.secret());
        let command = Command::Charge { charges, atomicity: Atomicity::All };
        let call = Call { decision: Some(tag), bill: Some(bill), ..Call::new(command) };
        let executed = self.ledger.execute(call, None).await?;
        let outcomes = outcomes_of(executed.reply, &plan)?;
        self.reporter.count_outcomes(&plan, &outcomes, executed.at, &active, |_, _| true);
        Ok(())
    }
}
