//! Bills a late cost of Envoy once, also if the ledger is unavailable when it arrives.
//!
//! The call gets a numbered bill. Unless the ledger answers, the backlog repeats the call under that
//! bill, and a repeat replaces whatever an earlier attempt has paid.

use tollgate_core::command::{Atomicity, Call, Command, DecisionTag};
use tollgate_core::descriptor::{Entry, Request};
use tollgate_core::plan::Plan;
use tollgate_proto::agent::DecideRequest;

use super::check::ChargeResult;
use super::late_costs::{is_late_cost, names_cost};
use super::unknown_limits::has_unknown_limit;
use super::{CallOptions, DecideError, Decider};
use crate::ledger::Backend;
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
        if !options.may_overdraw || options.decision.is_some() || !names_cost(request) {
            return false;
        }
        let only_node_knows = self.nodes().is_some() && has_unknown_limit(request, plan);
        let has_cost = only_node_knows || plan.operations.iter().any(is_late_cost);
        has_cost && !request.has_refund_or_override()
    }

    /// Charges such a call, or else leaves it to the backlog.
    pub(super) async fn charge_or_keep<'a>(
        &self,
        request: &Request<'_>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        mut options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let guard = self.backlog.open_cost(request);
        options.bill = Some(guard.tag());
        let charged = match &self.ledger.backend {
            Backend::Local(local) => self.charge_local(local, plan, active, &options),
            Backend::Replicated(_) => self.charge_replicated(plan, active, options).await,
            Backend::Agent(nodes) => {
                let charged = self.charge_at_node(nodes, request, plan, active, None, options);
                charged.await.map(|(charged, _)| charged)
            }
        };
        match charged {
            Err(error) if error.may_pass() && has_unknown_limit(request, plan) => Err(error),
            Err(error) if error.may_pass() => self.fall_back(plan, active, error, false),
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
        let mut entries = Vec::new();
        for descriptor in &cost.late_descriptors {
            let all = descriptor.entries.iter().map(|it| Entry { key: &it.key, value: &it.value });
            entries.push(Vec::from_iter(all));
        }
        let mut descriptors = Vec::new();
        for (descriptor, entries) in cost.late_descriptors.iter().zip(&entries) {
            descriptors.push(descriptor.read(entries).ok_or(DecideError::Internal)?);
        }
        let hits_addend = cost.hits_addend.into();
        let request = Request { domain: &cost.domain, descriptors: &descriptors, hits_addend };
        if request.has_refund_or_override() {
            return Err(DecideError::Internal);
        }
        let active = self.snapshot();
        if !active.can_decide(request.domain) {
            return Err(DecideError::NotLoaded);
        }
        let options = CallOptions { may_overdraw: true, ..CallOptions::default() };
        let plan = options.plan(self, &active, &request);
        let mut charges = Vec::new();
        // Other limits have followed their `on_unavailable`, and their windows may have ended.
        for operation in plan.operations.iter().filter(|it| is_late_cost(it)) {
            charges.push(operation.to_charge_op(self.secret()));
        }
        let command = Command::Charge { charges, atomicity: Atomicity::All };
        let call = Call { decision: Some(tag), bill: Some(bill), ..Call::new(command) };
        self.ledger.execute(call, None).await?;
        Ok(())
    }
}
