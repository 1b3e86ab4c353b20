//! An agent's exact decisions: a node takes them, by its own limits.

use tollgate_core::descriptor::Request;
use tollgate_core::plan::Plan;
use tollgate_core::time::saturating_nanos;
use tollgate_proto::agent::DecideRequest;

use super::{CallOptions, ChargeResult, DecideError, Decider};
use crate::ledger::NodeClient;
use crate::snapshot::ActiveConfig;

impl Decider {
    /// Has a node decide. That node counts the decision in its statistics, so there are no outcomes.
    pub(super) async fn charge_at_node<'a>(
        &self,
        nodes: &NodeClient,
        request: &Request<'_>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let timeout = nodes.timeout(options.deadline);
        // The agent's own permissions must not serve its callers.
        let caller_authorization = request.has_refund_or_override().then(|| {
            let header = options.credential.and_then(|credential| credential.authorization);
            header.map_or_else(Vec::new, |header| header.as_bytes().to_vec())
        });
        let message = DecideRequest {
            domain: request.domain.to_owned(),
            descriptors: request.descriptors.iter().map(Into::into).collect(),
            hits_addend: request.hits_addend,
            timeout: saturating_nanos(timeout),
            is_route: options.is_route,
            caller_authorization,
        };
        match nodes.decide(message, timeout).await {
            Ok(response) => {
                let names = || plan.operations.iter().filter_map(|one| one.limit?.name.as_ref());
                let read = response.read(|name| names().find(|own| ***own == *name));
                let (decision, now) = read.ok_or(DecideError::Internal)?;
                Ok(ChargeResult { outcomes: Vec::new(), decision, now, is_replay: false })
            }
            // An unknown domain has no `on_unavailable`, and its limits may exist at the nodes.
            Err(error) if error.is_unavailable() && plan.domain.is_some() => {
                let voters = u32::try_from(nodes.service().endpoints.len()).unwrap_or(u32::MAX);
                self.charge_fallback(plan, active, voters, error)
            }
            Err(error) => Err(error),
        }
    }
}
