//! Asks a standalone edge's nodes whether the access of open requests was withdrawn.

use prost::Message as _;
use tollgate_auth::{Identity, reasons};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::saturating_nanos;
use tollgate_edge::{OpenRequest, RECHECK_INTERVAL};
use tollgate_nodes::{Attempt, CallRules, Outcome, Repeat};
use tollgate_proto::edge::{self as wire, RecheckRequest, RecheckResponse};
use tollgate_service::authorize::{Admitted, parse_withdrawal};

use super::local_decider::{admitted, rechecked_request};
use super::node_access::NodeAccess;
use super::remote_decider::RemoteDecider;
use crate::events::{self, log};

const PATH: &str = "/tollgate.edge.v1.Checks/Recheck";

/// Bytes of the requests in one call, well below a node's bound. A longer request goes alone, so
/// that it cannot keep others from being checked.
const BATCH_BYTES_MAX: usize = 64 << 10;

impl RemoteDecider {
    /// For each request in order, the reason to end it.
    pub(super) async fn ask_about(&self, requests: &[OpenRequest]) -> Vec<Option<ErrorCode>> {
        let messages = Vec::from_iter(requests.iter().map(|request| self.to_message(request)));
        let mut all = Vec::with_capacity(requests.len());
        while all.len() < requests.len() {
            let batch = first_batch(&messages[all.len()..]);
            if let Some(response) = call(&self.access, batch).await {
                self.rechecked_at.set(self.clock.monotonic());
                all.extend(response.reasons.iter().map(|name| parse_withdrawal(name)));
            } else {
                let unanswered = &requests[all.len()..][..batch.len()];
                all.extend(unanswered.iter().map(|request| self.judge_alone(request)));
            }
        }
        all
    }

    fn to_message(&self, request: &OpenRequest) -> wire::OpenRequest {
        let copied = rechecked_request(request, &self.name);
        let admitted = Admitted { request: Some(&copied), ..admitted(request) };
        admitted.to_message(proof(request).to_owned())
    }

    /// The reason to end a request that no node has judged.
    fn judge_alone(&self, request: &OpenRequest) -> Option<ErrorCode> {
        let proof = Identity::decode_proof(proof(request));
        let identity = proof.as_ref().map(|proof| &proof.identity);
        let admitted = Admitted { identity, ..admitted(request) };
        if let Some(reason) = admitted.expiry(self.clock.wall()) {
            return Some(reason);
        }
        let authorization = &self.local.snapshot().authorization;
        let unconfirmed = self.clock.monotonic().since(self.rechecked_at.get()).min(request.age);
        // The nodes may have answered until just before the first recheck that failed.
        if unconfirmed <= authorization.staleness_max? + RECHECK_INTERVAL {
            return None;
        }
        admitted.end_in_outage(authorization)
    }
}

fn first_batch(messages: &[wire::OpenRequest]) -> &[wire::OpenRequest] {
    let mut bytes = 0;
    let fitting = messages.iter().take_while(|message| {
        bytes += message.encoded_len();
        bytes <= BATCH_BYTES_MAX
    });
    &messages[..fitting.count().max(1)]
}

async fn call(access: &NodeAccess, batch: &[wire::OpenRequest]) -> Option<RecheckResponse> {
    let send = |attempt: Attempt| {
        // A slow issuer must not make the node look dead.
        let max_wait = saturating_nanos(attempt.timeout / 4);
        let message = RecheckRequest { requests: batch.to_vec(), max_wait };
        async move { attempt.node.send(PATH, &access.credentials, message.encode_to_vec()).await }
    };
    let is_complete = |response: &RecheckResponse| response.reasons.len() == batch.len();
    let judge = |response: &_| if is_complete(response) { Outcome::Final } else { Outcome::Failed };
    // No decision, so the wait for an issuer does not lengthen the node's timeouts.
    let rules = CallRules { repeat: Repeat::Always, ..CallRules::default() };
    match access.nodes.call(rules, send, judge).await {
        Ok(reply) => Some(reply.response).filter(is_complete),
        // This is no outage: the edge would never learn of a withdrawal again.
        Err(error) if error.is_refusal() => Some(RecheckResponse {
            reasons: vec![reasons::PROXY_REFUSED.name().into(); batch.len()],
        }),
        Err(error) => {
            log!(
                events::RECHECK_FAILED,
                %error,
                "cannot check open requests; streams end after `authorization.max_staleness`"
            );
            None
        }
    }
}

fn proof(request: &OpenRequest) -> &str {
    request.proof.as_deref().and_then(|proof| proof.downcast_ref()).map_or("", String::as_str)
}
