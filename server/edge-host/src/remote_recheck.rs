//! Asks a standalone edge's nodes whether the access of open requests was withdrawn.

use prost::Message as _;
use tollgate_auth::jwt::JwtError;
use tollgate_auth::{Identity, reasons};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::{Clock, Wall, saturating_nanos};
use tollgate_edge::OpenRequest;
use tollgate_nodes::{Attempt, CallRules, Outcome};
use tollgate_proto::edge::{self as wire, RecheckRequest, RecheckResponse};
use tollgate_service::authorize::WITHDRAWALS;
use tonic::Code;

use super::node_access::NodeAccess;
use crate::events::{self, log};

const PATH: &str = "/tollgate.edge.v1.Checks/Recheck";

/// Bytes of the proofs in one call, well below a node's bound. A longer proof goes alone, so that
/// it cannot keep others from being checked.
const PROOF_BYTES_MAX: usize = 64 << 10;

/// For each request in order, the reason to end it.
pub(super) async fn recheck(
    access: &NodeAccess,
    requests: &[OpenRequest],
    clock: &dyn Clock,
) -> Vec<Option<ErrorCode>> {
    let mut all = Vec::with_capacity(requests.len());
    while all.len() < requests.len() {
        let batch = first_batch(&requests[all.len()..]);
        match call(access, batch).await {
            Some(response) => all.extend(response.reasons.iter().map(|name| parse_reason(name))),
            None => all.extend(batch.iter().map(|request| expiry(request, clock.wall()))),
        }
    }
    all
}

fn first_batch(requests: &[OpenRequest]) -> &[OpenRequest] {
    let mut bytes = 0;
    let fitting = requests.iter().take_while(|request| {
        bytes += proof(request).len();
        bytes <= PROOF_BYTES_MAX
    });
    &requests[..fitting.count().max(1)]
}

async fn call(access: &NodeAccess, batch: &[OpenRequest]) -> Option<RecheckResponse> {
    let requests = batch.iter().map(|request| wire::OpenRequest {
        proof: proof(request).to_owned(),
        address: request.address.map(|address| address.to_string()).unwrap_or_default(),
        closes_on_expiry: request.closes_on_expiry,
    });
    let send = |attempt: Attempt| {
        // A slow issuer must not make the node look dead.
        let max_wait = saturating_nanos(attempt.timeout / 4);
        let message = RecheckRequest { requests: requests.clone().collect(), max_wait };
        async move { attempt.node.send(PATH, &access.credentials, message.encode_to_vec()).await }
    };
    let is_complete = |response: &RecheckResponse| response.reasons.len() == batch.len();
    let judge = |response: &_| if is_complete(response) { Outcome::Final } else { Outcome::Failed };
    // No decision, so the wait for an issuer does not lengthen the node's timeouts.
    match access.nodes.call(CallRules::default(), send, judge).await {
        Ok(reply) => Some(reply.response).filter(is_complete),
        // This is no outage: the edge would never learn of a withdrawal again.
        Err(error)
            if matches!(error.status().code(), Code::PermissionDenied | Code::Unauthenticated) =>
        {
            Some(RecheckResponse {
                reasons: vec![reasons::PROXY_REFUSED.name().into(); batch.len()],
            })
        }
        Err(error) => {
            log!(events::RECHECK_FAILED, %error, "cannot check open requests; they continue");
            None
        }
    }
}

fn proof(request: &OpenRequest) -> &str {
    request.proof.as_deref().and_then(|proof| proof.downcast_ref()).map_or("", String::as_str)
}

/// A later version's reason ends the request too.
fn parse_reason(name: &str) -> Option<ErrorCode> {
    let known = WITHDRAWALS.into_iter().find(|reason| reason.name() == name);
    (!name.is_empty()).then(|| known.unwrap_or(reasons::BLOCKED))
}

/// The one reason that needs no node.
fn expiry(request: &OpenRequest, now: Wall) -> Option<ErrorCode> {
    let has_expired =
        request.closes_on_expiry && Identity::decode_proof(proof(request))?.has_expired_token(now);
    has_expired.then(|| JwtError::Expired.error_code())
}
