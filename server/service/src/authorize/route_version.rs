//! Evaluates a standalone edge's requests against the route version in that edge's own
//! configuration.
//!
//! The edge sends the route's id and hash. The node uses the route with that hash, even from a
//! previous configuration. Failing that, it uses the newest route of that id or refuses, and
//! reports the edge and route in log, metrics and status. Both values come from
//! `context_extensions`, which only the ext_authz peer can set, never from the request itself.

use std::sync::Arc;

use tollgate_auth::reasons;
use tollgate_auth::{AuthRequest, Denial, ROUTE_KEY};
use tollgate_config::authorization::OnRouteMismatch;

use super::AuthzService;
use super::context_keys::{EDGE_KEY, ROUTE_HASH_KEY};
use crate::events::{self, log};
use crate::snapshot::ActiveConfig;

/// Which configuration's route evaluates a request.
pub(super) enum RouteVersion {
    /// The newest configuration's.
    Newest,
    /// A previous one that an edge still uses.
    Previous(Arc<ActiveConfig>),
    /// None: the edge's is not known here.
    Unknown,
}

impl RouteVersion {
    pub(super) fn previous(&self) -> Option<&ActiveConfig> {
        match self {
            Self::Previous(active) => Some(active),
            Self::Newest | Self::Unknown => None,
        }
    }

    /// The denial for an unknown version.
    pub(super) fn denial(&self) -> Option<Denial> {
        let is_refused = matches!(self, Self::Unknown);
        is_refused.then(|| Denial::new(reasons::ROUTE_MISMATCH))
    }
}

impl AuthzService {
    /// Selects the route version; `active` is the newest configuration.
    pub(super) fn route_version(
        &self,
        active: &ActiveConfig,
        request: &AuthRequest<'_>,
    ) -> RouteVersion {
        let value = |name| request.context_value(name);
        let (Some(hash), Some(route)) = (value(ROUTE_HASH_KEY), value(ROUTE_KEY)) else {
            return RouteVersion::Newest;
        };
        if active.authorization.has_route(route, hash) {
            return RouteVersion::Newest;
        }
        if let Some(previous) = self.decider.config().previous(route, hash) {
            return RouteVersion::Previous(previous);
        }
        let is_refused = active.authorization.on_route_mismatch == OnRouteMismatch::Refuse;
        let action = if is_refused {
            "rejecting requests for the route"
        } else {
            "deciding by this node's version of the route until both have the same configuration"
        };
        let (edge, now) = (value(EDGE_KEY).unwrap_or_default(), self.decider.clock().wall());
        let mismatches = &self.decider.statistics().route_mismatches;
        if let Some(mismatch) = mismatches.count(edge, route, now) {
            let (edge, route) = (&*mismatch.edge, &*mismatch.route);
            log!(
                events::ROUTE_MISMATCH,
                edge,
                route,
                "a standalone edge and this node have different versions of a route; {action}"
            );
        }
        if is_refused { RouteVersion::Unknown } else { RouteVersion::Newest }
    }
}

#[cfg(test)]
#[path = "route_version_tests.rs"]
mod tests;
