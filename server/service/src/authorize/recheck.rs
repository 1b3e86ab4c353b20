//! Finds out whether the access of an open request was withdrawn.
//!
//! It charges no limit, and logs no decision. Unlike an authorization it allows in doubt, because a
//! short outage must not end every request. Only streams end once the records are stale.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use tollgate_auth::jwt::JwtError;
use tollgate_auth::{ApiKeyStore as _, Identity, Proof, reasons};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::{Wall, saturating_nanos};
use tollgate_edge::RECHECK_INTERVAL;
use tollgate_proto::agent::RECORDS_MAX;
use tollgate_registry::{RecordCache, Registry};
use tollgate_runtime::boxed::out_of_line;

use super::admitted::Admitted;
use super::newest_rules::ask_nodes;
use super::{Authorization, AuthzService};
use crate::decide::Decider;

/// The reasons for which a credential or an address loses its access, whatever the route.
pub const WITHDRAWALS: [ErrorCode; 11] = [
    reasons::BLOCKED,
    reasons::CLIENT_SUSPENDED,
    reasons::EXPIRED_KEY,
    reasons::INACTIVE_TOKEN,
    reasons::KEY_NETWORK,
    reasons::PROXY_REFUSED,
    reasons::REVOKED_KEY,
    reasons::SUSPENDED_KEY,
    reasons::UNKNOWN_KEY,
    JwtError::Expired.error_code(),
    JwtError::Revoked.error_code(),
];

/// Older records may lack a key that another node has accepted, because a request is first checked
/// after one interval.
const RECORDS_AGE_MAX: Duration = RECHECK_INTERVAL.saturating_sub(Duration::from_secs(1));

/// The longest wait for issuers, which delays the other withdrawals.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The reason in a node's response to a recheck. A later version's reason ends the request too.
pub fn parse_withdrawal(name: &str) -> Option<ErrorCode> {
    if name.is_empty() {
        return None;
    }
    let known = reasons::ALL.iter().chain(&WITHDRAWALS).find(|reason| reason.name() == name);
    Some(known.copied().unwrap_or(reasons::BLOCKED))
}

impl AuthzService {
    /// For each request in order, the reason to end it. An issuer's response that takes longer than
    /// `wait` is left for the next recheck.
    pub async fn recheck(
        &self,
        requests: &[Admitted<'_>],
        wait: Duration,
    ) -> Vec<Option<ErrorCode>> {
        let authorization = &self.snapshot().authorization;
        let now = self.decider.ledger().time_range().latest;
        let mut found = check_records(&self.decider, authorization, requests).await;
        if let Some(nodes) = self.decider.nodes()
            && nodes.has_replaced(authorization.version.id)
            && let Some(of_nodes) = ask_nodes(nodes, requests, nodes.timeout(None)).await
        {
            for (own, other) in found.iter_mut().zip(of_nodes) {
                *own = own.or(other);
            }
        }
        if authorization.is_stale() {
            for (reason, request) in found.iter_mut().zip(requests) {
                *reason = reason.or_else(|| request.end_in_outage(authorization));
            }
        }
        let mut calls = Vec::new();
        for (index, (request, reason)) in requests.iter().zip(&found).enumerate() {
            let Some(identity) = request.identity.filter(|_| reason.is_none()) else { continue };
            for part in identity.parts().filter(|part| matches!(part.proof, Proof::Opaque(..))) {
                let call = authorization.authorizer.is_revoked_by_issuer(part, now);
                calls.push(async move {
                    timeout(wait.min(WAIT_MAX), call).await.ok()?.then_some(index)
                });
            }
        }
        for index in join_all(calls).await.into_iter().flatten() {
            found[index] = Some(reasons::INACTIVE_TOKEN);
        }
        found
    }
}

/// For each request in order, a reason to end it that needs no issuer.
pub(super) async fn check_records(
    decider: &Decider,
    authorization: &Authorization,
    requests: &[Admitted<'_>],
) -> Vec<Option<ErrorCode>> {
    let Some(registry) = authorization.clients.as_deref().filter(|it| !it.is_fenced()) else {
        return vec![None; requests.len()];
    };
    let now = decider.ledger().time_range().earliest;
    let check = async || {
        let mut reasons = Vec::with_capacity(requests.len());
        for request in requests {
            reasons.push(match request.withdrawal(authorization, registry, now) {
                Some(reason) => Some(reason),
                None => out_of_line(|| request.refusal(authorization, registry, now)).await,
            });
        }
        reasons
    };
    let (reasons, mut missing) = RecordCache::track_misses(check()).await;
    if missing.records.is_empty() {
        return reasons;
    }
    // Only an agent misses records. The next recheck fetches those beyond the bound.
    missing.records.truncate(RECORDS_MAX);
    if let Some((nodes, cache)) = decider.nodes().zip(registry.record_cache())
        && let Ok(response) = nodes.read_records(&missing, nodes.timeout(None)).await
    {
        cache.store(&missing, &response);
    }
    RecordCache::track_misses(check()).await.0
}

impl Admitted<'_> {
    /// The reason to end the request if nobody has been able to confirm it for too long.
    pub fn end_in_outage(&self, authorization: &Authorization) -> Option<ErrorCode> {
        let authorizer = &authorization.authorizer;
        let is_exempt = self.identity.is_some_and(|it| authorizer.accepts_stale_revocations(it));
        (self.closes_in_outage && !is_exempt).then_some(reasons::STALE_REVOCATIONS)
    }

    /// The reason to end the request that needs no record.
    pub fn expiry(&self, now: Wall) -> Option<ErrorCode> {
        if !self.closes_on_expiry {
            return None;
        }
        let identity = self.identity?;
        if identity.has_expired_token(now) {
            Some(JwtError::Expired.error_code())
        } else if identity.has_expired_certificate(self.certificate_expiry, now) {
            Some(reasons::CERTIFICATE_EXPIRED)
        } else {
            None
        }
    }

    /// Why the present routes and providers deny the request.
    async fn refusal(
        &self,
        authorization: &Authorization,
        registry: &Registry,
        now: Wall,
    ) -> Option<ErrorCode> {
        // A request that may outlast its token may also outlast a policy on `request.time`.
        let earlier = if self.closes_on_expiry { 0 } else { saturating_nanos(self.age) };
        let judged_at = Wall::from_nanos(now.as_nanos().saturating_sub(earlier));
        let authorizer = &authorization.authorizer;
        let reason = authorizer.reconfirm(self.request?, self.identity, judged_at, now).await;
        // An agent may lack the record that gives the caller its tier.
        if registry.lacks_records() { None } else { reason }
    }

    fn withdrawal(
        &self,
        authorization: &Authorization,
        registry: &Registry,
        now: Wall,
    ) -> Option<ErrorCode> {
        let Authorization { authorizer, blocks, revocations, .. } = authorization;
        if blocks.for_address(self.address, now).is_some()
            || blocks.for_identity(self.identity, now).is_some()
        {
            return Some(reasons::BLOCKED);
        }
        let identity = self.identity?;
        if authorizer.is_suspended(identity) {
            Some(reasons::CLIENT_SUSPENDED)
        } else if revocations.as_deref().is_some_and(|all| identity.has_revoked_token(all)) {
            Some(JwtError::Revoked.error_code())
        } else if let Some(reason) = self.expiry(now) {
            Some(reason)
        } else {
            identity.parts().find_map(|part| key_refusal(registry, part, self.address, now))
        }
    }
}

fn key_refusal(
    registry: &Registry,
    identity: &Identity,
    address: Option<IpAddr>,
    now: Wall,
) -> Option<ErrorCode> {
    let Proof::Key(tag) = identity.proof else { return None };
    let reason = match registry.find(identity.key.as_deref()?) {
        Some(key) => {
            let outside = (!key.allows_source(address)).then_some(reasons::KEY_NETWORK);
            key.refusal(tag, now).or(outside)?
        }
        None => reasons::UNKNOWN_KEY,
    };
    let is_current = !registry.lacks_records()
        && registry.age(registry.now()).is_some_and(|age| age <= RECORDS_AGE_MAX);
    (is_current || reason != reasons::UNKNOWN_KEY).then_some(reason)
}

#[cfg(test)]
#[path = "recheck_tests.rs"]
mod tests;
