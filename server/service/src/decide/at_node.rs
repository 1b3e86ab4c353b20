//! Passes an agent's request to a node, which decides it.

use tollgate_core::descriptor::{INLINE_DOMAIN, Request};
use tollgate_core::key::ReservationId;
use tollgate_core::plan::Plan;
use tollgate_core::time::saturating_nanos;
use tollgate_proto::agent::DecideRequest;

use super::check::{ChargeResult, counts_locally};
use super::unknown_limits::has_unknown_limit;
use super::{CallOptions, DecideError, Decider, HoldRequest, Shortage};
use crate::ledger::NodeClient;
use crate::snapshot::ActiveConfig;

impl Decider {
    /// Has a node decide. That node counts the decision, so there are no outcomes. Also returns
    /// the id of any holds.
    pub(super) async fn charge_at_node<'a>(
        &self,
        nodes: &NodeClient,
        request: &Request<'_>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        hold: Option<HoldRequest>,
        options: CallOptions,
    ) -> Result<(ChargeResult<'a>, Option<ReservationId>), DecideError> {
        let timeout = nodes.timeout(options.deadline);
        // The agent's own permissions must not serve its callers.
        let caller_authorization = request.has_refund_or_override().then(|| {
            let header = options.credential.and_then(|credential| credential.authorization);
            header.map_or_else(Vec::new, |header| header.as_bytes().to_vec())
        });
        let domain = if options.overflowing == 0 { request.domain } else { INLINE_DOMAIN };
        let message = DecideRequest {
            overflowing_descriptors: options.overflowing,
            descriptors: request.descriptors.iter().map(Into::into).collect(),
            hits_addend: tollgate_proto::large::saturate(request.hits_addend),
            is_route: options.is_route,
            tier: options.tier.as_deref().map(str::to_owned),
            caller_authorization,
            max_wait: saturating_nanos(options.wait_max),
            may_overdraw: options.may_overdraw,
            wants_receipt: options.wants_receipt,
            waits_for_slots: options.waits_for_slots,
            bill: options.bill.map(Into::into),
            hold: hold.and_then(|hold| hold.id).map(Into::into),
            held_descriptors: hold.map_or(0, |hold| hold.descriptors),
            has_local_share: counts_locally(plan),
            has_raw_values: options.names_values
                && !active.authorization.value_sources.covers(request),
            ..DecideRequest::in_mode(domain, plan.mode)
        };
        let key = plan.operations.first().map(|it| it.key);
        match nodes.decide(message, options.decision, key, timeout).await {
            Ok(response) => {
                let names = || plan.operations.iter().filter_map(|one| one.limit?.name.as_ref());
                let read = response.read(|name| names().find(|own| ***own == *name));
                let (decision, now) = read.ok_or(DecideError::Internal)?;
                let found = if response.is_replay { Shortage::Replayed } else { Shortage::Found };
                let charged = ChargeResult {
                    shortage: response.lacks_slots.then_some(found),
                    outcomes: Vec::new(),
                    decision,
                    now,
                    is_replay: false,
                    receipt: response.receipt.map(Into::into),
                };
                Ok((charged, response.hold.map(Into::into)))
            }
            // An unknown domain or limit has no `on_unavailable`, and may exist at the nodes.
            Err(error) if plan.domain.is_none() || has_unknown_limit(request, plan) => Err(error),
            // Whoever has numbered the call must learn that it has not counted.
            Err(error) if options.bill.is_some() && !options.is_route => Err(error),
            Err(error) => {
                let id = hold.and_then(|hold| hold.left_to_sender(options.decision, error));
                Ok((self.fall_back(plan, active, error, false)?, id))
            }
        }
    }
}
