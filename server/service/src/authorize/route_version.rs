//! Evaluates a standalone edge's requests against the route version in that edge's own
//! configuration.
//!
//! The node prefers the configuration with all of the edge's routes, because routes guard each
//! other. Next comes the newest one whose route has the edge's hash. Failing that, it applies
//! `on_route_mismatch`, and reports the edge and route in log, metrics and status. The values come from
//! `context_extensions`, which only the ext_authz peer can set, never from the request itself.

use std::sync::Arc;

use tollgate_auth::reasons;
use tollgate_auth::{AuthRequest, Denial, ROUTE_KEY};

use super::AuthzService;
use super::context_keys::{EDGE_KEY, ROUTE_DIGEST_KEY, ROUTE_HASH_KEY, ROUTES_VERSION_KEY};
use crate::events::{self, log};
use crate::snapshot::{ActiveConfig, Authorization, Lag, PreviousConfig};

/// Which configuration's route evaluates a request.
pub(super) enum RouteVersion {
    /// The newest configuration's.
    Newest,
    /// The newest configuration's, for an edge whose routes differ from it.
    NewestForOther,
    /// A previous one that an edge still uses.
    Previous(Arc<PreviousConfig>),
    /// None: the edge's is not known here.
    Unknown,
    /// None: the edge is too old to name its version, to have requests rechecked, or to number them.
    EdgeTooOld,
}

impl RouteVersion {
    /// The configuration that has the route's limits.
    pub(super) fn config<'a>(&'a self, newest: &'a ActiveConfig) -> &'a ActiveConfig {
        match self {
            Self::Previous(previous) => &previous.config,
            Self::Newest | Self::NewestForOther | Self::Unknown | Self::EdgeTooOld => newest,
        }
    }

    pub(super) fn previous(&self) -> Option<&Authorization> {
        match self {
            Self::Previous(previous) => Some(&previous.replaced.routes),
            Self::Newest | Self::NewestForOther | Self::Unknown | Self::EdgeTooOld => None,
        }
    }

    /// Whether the edge's routes differ from the newest, so that it may have chosen another route.
    pub(super) const fn is_other(&self) -> bool {
        matches!(self, Self::NewestForOther | Self::Previous(_))
    }

    /// The denial if no version can evaluate the request.
    pub(super) fn denial(&self) -> Option<Denial> {
        match self {
            Self::Newest | Self::NewestForOther | Self::Previous(_) => None,
            Self::Unknown => Some(Denial::new(reasons::ROUTE_MISMATCH)),
            Self::EdgeTooOld => Some(Denial::new(reasons::EDGE_TOO_OLD)),
        }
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
        let store = self.decider.config();
        let Some(id) = value(ROUTES_VERSION_KEY).and_then(|id| id.parse::<u64>().ok()) else {
            let edge = value(EDGE_KEY).unwrap_or_default();
            store.lag.report(Lag::EdgeTooOld, edge, self.decider.clock().monotonic());
            return RouteVersion::EdgeTooOld;
        };
        store.set_followed();
        let newest = &active.authorization;
        let is_refused = !newest.uses_latest();
        // The hash has a released format, which names the requirements without their content.
        let digest =
            value(ROUTE_DIGEST_KEY).and_then(|it| it.parse::<u64>().ok()).filter(|_| is_refused);
        let is_in = |routes: &Authorization| {
            routes.has_route(route, hash)
                && (digest.is_none()
                    || digest == routes.version.routes.get(route).map(|it| it.basic))
        };
        let is_current = is_in(newest);
        if is_current && id == newest.version.id {
            return RouteVersion::Newest;
        }
        let other_id = (is_refused && id != newest.version.id).then_some(id);
        let edge = value(EDGE_KEY).unwrap_or_default();
        let now = self.decider.clock().monotonic();
        let has_route = |it: &PreviousConfig| is_in(&it.replaced.routes);
        let whole =
            other_id.and_then(|id| store.history.claim(now, |it| it.id() == id && has_route(it)));
        if is_current && whole.is_none() {
            return RouteVersion::NewestForOther;
        }
        if let Some(previous) = whole.or_else(|| store.history.claim(now, has_route)) {
            return RouteVersion::Previous(previous);
        }
        let action = if is_refused {
            "rejecting requests for the route"
        } else {
            "deciding by this node's version of the route until both have the same configuration"
        };
        let now = self.decider.clock().wall();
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
        if is_refused { RouteVersion::Unknown } else { RouteVersion::NewestForOther }
    }
}

#[cfg(test)]
#[path = "route_version_tests.rs"]
mod tests;
