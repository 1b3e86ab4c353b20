//! Finds out whether the access of an open request was withdrawn.
//!
//! It charges no limit, and logs no decision. Unlike an authorization it allows in doubt, because an
//! outage must not end every stream.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use tollgate_auth::jwt::JwtError;
use tollgate_auth::{ApiKeyStore as _, Identity, Proof, reasons};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::Wall;
use tollgate_edge::RECHECK_INTERVAL;
use tollgate_proto::agent::RECORDS_MAX;
use tollgate_registry::{RecordCache, Registry};

use super::{Authorization, AuthzService};
use crate::decide::Decider;

/// The reasons for which an open request ends.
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

/// A request that was allowed, and has not ended.
#[derive(Clone, Copy, Debug)]
pub struct Admitted<'a> {
    /// The caller, unless it is anonymous.
    pub identity: Option<&'a Identity>,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// Whether the request ends when its token expires.
    pub closes_on_expiry: bool,
}

impl AuthzService {
    /// For each request in order, the reason to end it. Empty if the records are unavailable.
    /// An issuer's response that takes longer than `wait` is left for the next recheck.
    pub async fn recheck(
        &self,
        requests: &[Admitted<'_>],
        wait: Duration,
    ) -> Vec<Option<ErrorCode>> {
        let authorization = &self.snapshot().authorization;
        let now = self.decider.ledger().time_range().latest;
        let mut found = check_records(&self.decider, authorization, requests).await;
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

/// The reasons that need no issuer. Empty if the records are unavailable.
pub(super) async fn check_records(
    decider: &Decider,
    authorization: &Authorization,
    requests: &[Admitted<'_>],
) -> Vec<Option<ErrorCode>> {
    let Some(registry) = authorization.clients.as_deref().filter(|it| !it.is_fenced()) else {
        return Vec::new();
    };
    let now = decider.ledger().time_range().earliest;
    let check = async || {
        let reasons = requests.iter().map(|it| it.withdrawal(authorization, registry, now));
        reasons.collect::<Vec<_>>()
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
        } else if self.closes_on_expiry && identity.has_expired_token(now) {
            Some(JwtError::Expired.error_code())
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
