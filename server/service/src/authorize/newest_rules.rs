//! Applies the newest access rules to a request that an older file has allowed.
//!
//! A standalone edge or an agent keeps its routes' actions and limits until it gets the new file.
//! Access must not wait for that: the file may never arrive, and a secret may have leaked.

use std::time::Duration;

use tollgate_auth::{AuthRequest, AuthVerdict, Authorized, Denial, Identity, ROUTE_KEY, reasons};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::Monotonic;
use tollgate_proto::edge::RecheckRequest;
use tollgate_runtime::boxed::out_of_line;

use super::admitted::{Admitted, copied_request, copy_request};
use super::cached_records::is_open;
use super::recheck::parse_withdrawal;
use super::route_version::RouteVersion;
use super::{Authorization, AuthzService};
use crate::ledger::NodeClient;

/// Requests in one call of an agent, which keeps its message well below a node's bound.
const REQUESTS_MAX: usize = 16;

impl AuthzService {
    /// Authorizes in an agent, or for an edge with other routes: by the version that forwards the
    /// request, and then by each newer one.
    pub(super) async fn authorize_twice<'a>(
        &self,
        newest: &'a Authorization,
        version: &'a RouteVersion,
        request: &'a AuthRequest<'a>,
        deadline: Option<Monotonic>,
    ) -> AuthVerdict<'a> {
        let routes = version.previous().unwrap_or(newest);
        let mut verdict = self.authorize_by(routes, newest, request, deadline).await;
        if version.is_other()
            && let Ok(allowed) = &verdict.outcome
            && let Some(denial) =
                out_of_line(|| self.newest_denial(newest, version, request, allowed, deadline))
                    .await
        {
            verdict.deny(denial);
        }
        if let Some(nodes) = self.decider.nodes()
            && nodes.has_replaced(newest.version.id)
        {
            let verdict = &mut verdict;
            out_of_line(|| apply_rules_of_nodes(nodes, newest, request, deadline, verdict)).await;
        }
        verdict
    }

    async fn authorize_by<'a>(
        &self,
        routes: &'a Authorization,
        newest: &'a Authorization,
        request: &'a AuthRequest<'a>,
        deadline: Option<Monotonic>,
    ) -> AuthVerdict<'a> {
        let routes = &routes.authorizer;
        let newest = &newest.authorizer;
        match self.decider.nodes() {
            Some(nodes) => self.authorize_cached(nodes, routes, newest, request, deadline).await,
            None => {
                routes.authorize_with(newest, request, self.decider.ledger().time_range()).await
            }
        }
    }

    /// Why `newest` denies an edge's request, on the route that it matches there.
    async fn newest_denial(
        &self,
        newest: &Authorization,
        version: &RouteVersion,
        request: &AuthRequest<'_>,
        allowed: &Authorized<'_>,
        deadline: Option<Monotonic>,
    ) -> Option<Denial> {
        let rerouted = newest.authorizer.reroute(request);
        let is_same_route = rerouted.context_value(ROUTE_KEY) == request.context_value(ROUTE_KEY);
        if is_same_route && version.previous().is_none() {
            return None;
        }
        let second = match self.authorize_by(newest, newest, &rerouted, deadline).await.outcome {
            Ok(second) => second,
            Err(denial) => return Some(denial),
        };
        let now = self.decider.ledger().time_range().earliest;
        if newest.blocks.for_identity(Some(second.identity()), now).is_some() {
            Some(Denial::new(reasons::BLOCKED))
        } else if second.is_rejected() && !allowed.is_rejected() {
            Some(Denial::new(reasons::ROUTE))
        } else if newest.authorizer.lacks_provider_of(allowed.identity(), now) {
            Some(Denial::new(reasons::REMOVED_PROVIDER))
        } else {
            None
        }
    }
}

/// Denies a request that an agent with replaced routes has allowed, unless a node allows it too.
async fn apply_rules_of_nodes(
    nodes: &NodeClient,
    own: &Authorization,
    request: &AuthRequest<'_>,
    deadline: Option<Monotonic>,
    verdict: &mut AuthVerdict<'_>,
) {
    let Ok(allowed) = &verdict.outcome else { return };
    // The upstream is never reached.
    if allowed.is_rejected() {
        return;
    }
    let copy = copy_request(request, &own.table.kept_headers);
    let admitted = Admitted {
        identity: Some(&**allowed.identity()).filter(|identity| identity.has_proof()),
        address: request.source,
        request: Some(&copied_request(&copy, request.source)),
        ..Admitted::default()
    };
    let reason = match ask_nodes(nodes, &[admitted], nodes.timeout(deadline)).await {
        Some(reasons) => reasons.into_iter().flatten().next(),
        None if is_open(allowed) => None,
        None => Some(reasons::NO_NODE),
    };
    if let Some(reason) = reason {
        verdict.deny(Denial::new(reason));
    }
}

/// For each request in order, why an agent's node denies it; `None` if a call fails.
pub(super) async fn ask_nodes(
    nodes: &NodeClient,
    requests: &[Admitted<'_>],
    timeout: Duration,
) -> Option<Vec<Option<ErrorCode>>> {
    let mut found = Vec::with_capacity(requests.len());
    for batch in requests.chunks(REQUESTS_MAX) {
        let proof = |it: &Admitted<'_>| it.identity.map(Identity::encode_proof).unwrap_or_default();
        let requests = batch.iter().map(|it| it.to_message(proof(it))).collect();
        let message = RecheckRequest { requests, max_wait: 0 };
        let response = nodes.recheck(&message, timeout).await.ok()?;
        found.extend(response.reasons.iter().map(|name| parse_withdrawal(name)));
    }
    (found.len() == requests.len()).then_some(found)
}
