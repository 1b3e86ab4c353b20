//! One decision of an agent at its nodes: its ID, and the holds that nobody else would cancel.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use tokio::sync::oneshot;
use tokio_util::task::TaskTracker;
use tollgate_core::command::{DecisionTag, HoldAction, HoldUpdate, UpdateResult};
use tollgate_core::key::ReservationId;
use tollgate_nodes::{Attempt, CallRules, Nodes, Outcome};
use tollgate_proto::agent::{DecideRequest, DecideResponse};

use super::DecideError;
use super::agent_errors::{node_error, transport_error};
use crate::finish_on_drop::FinishOnDrop;

/// The pauses before the cancellations of an admission, which may still be on its way.
const CANCEL_DELAYS: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_millis(50),
    Duration::from_millis(1_500),
    Duration::from_secs(3),
];

/// Admissions in the background, beyond which cancellations are left to expiry.
const TASKS_MAX: usize = 16_384;

/// Sends an agent's decisions.
pub(super) struct DecisionSender {
    pub(super) nodes: Arc<Nodes>,
    pub(super) credentials: HeaderMap,
    pub(super) tasks: TaskTracker,
}

impl DecisionSender {
    /// Has a node decide, under the tag of the agent's caller or else under a new one.
    pub(super) async fn decide(
        self: &Arc<Self>,
        rules: CallRules,
        mut message: DecideRequest,
        callers_tag: Option<DecisionTag>,
    ) -> Result<DecideResponse, DecideError> {
        if let Some(tag) = callers_tag {
            // The caller's earlier attempt may have counted.
            let in_doubt = |error: DecideError| {
                if tag.is_retry && error.is_unavailable() { DecideError::TimedOut } else { error }
            };
            return self.send(rules, &message, tag).await.map_err(in_doubt);
        }
        let decision = self.nodes.open_decision().ok_or(DecideError::Overloaded)?;
        let this = Arc::clone(self);
        if message.held_descriptors == 0 {
            // The ledger accepts the decision's later steps only while it is open.
            let call = async move { this.send(rules, &message, decision.tag()).await };
            return FinishOnDrop::new(Box::pin(call)).await;
        }
        let id = message.hold.map_or_else(new_hold_id, |id| Ok(id.into()))?;
        message.hold = Some(id.into());
        let (reply, received) = oneshot::channel();
        let (acknowledge, acknowledged) = oneshot::channel();
        // A node leaves a tagged admission to its sender, so this outlives the caller.
        self.tasks.spawn(async move {
            let result = this.send(rules, &message, decision.tag()).await;
            drop(decision);
            let may_hold = match &result {
                Ok(response) => response.hold.is_some(),
                Err(error) => error.may_be_executed(),
            };
            let is_allowed = result.as_ref().is_ok_and(|response| response.allowed);
            drop(reply.send(result));
            let is_used = is_allowed && acknowledged.await.is_ok();
            if may_hold && !is_used && this.tasks.len() <= TASKS_MAX {
                this.cancel(id).await;
            }
        });
        let result = received.await.unwrap_or(Err(DecideError::Internal));
        let _ = acknowledge.send(());
        result
    }

    async fn send(
        &self,
        rules: CallRules,
        message: &DecideRequest,
        tag: DecisionTag,
    ) -> Result<DecideResponse, DecideError> {
        let send = |attempt: Attempt| {
            let tag = DecisionTag { is_retry: tag.is_retry || attempt.is_retry, ..tag };
            let message = DecideRequest {
                decision: Some(tag.into()),
                timeout: tollgate_core::time::saturating_nanos(attempt.timeout),
                ..message.clone()
            };
            attempt.node.decide(&self.credentials, message)
        };
        let judge = |response: &DecideResponse| match &*response.error {
            "" if response.allowed => Outcome::Final,
            "" => Outcome::Denied,
            reason => Outcome::of_failure(reason).unwrap_or(Outcome::Tentative),
        };
        let reply = self.nodes.call(rules, send, judge).await;
        let reply = reply.map_err(|error| transport_error(&error))?;
        if reply.response.error.is_empty() {
            return Ok(reply.response);
        }
        match node_error(&reply.response) {
            // Every node refuses these, and `on_unavailable` must not apply to them.
            error @ (DecideError::Access(_) | DecideError::NeedsReservation) => Err(error),
            error if reply.is_in_doubt && !error.may_be_executed() => Err(DecideError::TimedOut),
            error => Err(error),
        }
    }

    async fn cancel(&self, id: ReservationId) {
        let updates = [HoldUpdate { id, action: HoldAction::Cancel }];
        for delay in CANCEL_DELAYS {
            tokio::time::sleep(delay).await;
            let sent = self.nodes.update_holds(CallRules::default(), &self.credentials, &updates);
            if let Some([UpdateResult::Applied(_)]) = sent.await.as_deref() {
                return;
            }
        }
    }
}

/// All attempts share the ID, so no node can choose it.
fn new_hold_id() -> Result<ReservationId, DecideError> {
    let random = || getrandom::u64().map_err(|_| DecideError::Internal);
    Ok(ReservationId::from_halves(random()?, random()?).in_groups(0))
}
