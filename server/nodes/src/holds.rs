//! The calls of `tollgate.edge.v1.Holds`, which edges and agents both make and may repeat.

use http::HeaderMap;
use prost::Message as _;
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_proto::edge::{HoldUpdates, RedeemRequest, RedeemResponse, UpdateResults};

use crate::attempts::{Attempt, CallRules, Outcome, Repeat};
use crate::nodes::Nodes;

const UPDATE: &str = "/tollgate.edge.v1.Holds/Update";
const REDEEM: &str = "/tollgate.edge.v1.Holds/Redeem";

impl Nodes {
    /// Sends updates of holds; `None` if no node answered.
    pub async fn update_holds(
        &self,
        rules: CallRules,
        credentials: &HeaderMap,
        updates: &[HoldUpdate],
    ) -> Option<Vec<UpdateResult>> {
        let message = &HoldUpdates::from(updates);
        let send = |attempt: Attempt| async move {
            let results: UpdateResults =
                attempt.node.send(UPDATE, credentials, message.encode_to_vec()).await?;
            Ok(results.try_into().ok())
        };
        let judge = |results: &Option<Vec<UpdateResult>>| {
            let has_failed = results.iter().flatten().all(|one| *one == UpdateResult::Failed);
            if has_failed { Outcome::Unknown } else { Outcome::Final }
        };
        let reply =
            self.call(CallRules { repeat: Repeat::Always, ..rules }, send, judge).await.ok()?;
        let mut results = reply.response?;
        for result in &mut results {
            // Another attempt may have ended the hold. A holder expects that only if it repeats.
            if reply.is_in_doubt && *result == UpdateResult::Unknown {
                *result = UpdateResult::Failed;
            }
        }
        Some(results)
    }

    /// Has a node redeem a receipt, or void bills.
    pub async fn redeem(
        &self,
        rules: CallRules,
        credentials: &HeaderMap,
        request: &RedeemRequest,
    ) -> RedeemResponse {
        let rules = CallRules { repeat: Repeat::Always, ..rules };
        let send = |attempt: Attempt| async move {
            attempt.node.send(REDEEM, credentials, request.encode_to_vec()).await
        };
        // Nodes that are no cluster each have their own secret, so only one can read the receipt.
        let judge = |response: &RedeemResponse| {
            if response.refunded || response.is_pending {
                Outcome::Final
            } else {
                Outcome::Declined
            }
        };
        match self.call(rules, send, judge).await {
            Ok(reply) if reply.response.refunded || !reply.is_in_doubt => reply.response,
            Ok(_) | Err(_) => RedeemResponse { refunded: false, is_pending: true },
        }
    }
}
