//! Requests of an edge apart, which forwards by its own file: the node judges them by the same version of a route.
//!
//! The edge sends the route's id and a hash of what its file says of it. The node judges by the route that has this
//! hash, also if it is a previous configuration's. Without one it judges by the newest route of that id, or refuses,
//! and names the edge and the route in log, metrics and status. Both values come in `context_extensions`, which only
//! the peer that asks over ext_authz can set: nothing is read from the request itself.

use std::sync::Arc;

use tollgate_auth::{Asked, Denied, Kind, ROUTE_KEY};
use tollgate_config::authorization::OnRouteMismatch;

use super::Authorize;
use crate::decide::Active;

/// The name under which an edge says [`tollgate_edge::Route::hash`].
pub const ROUTE_HASH_KEY: &str = "tollgate.route_hash";

/// The name under which it says its own, for logs and metrics.
pub const EDGE_KEY: &str = "tollgate.edge";

/// The name under which it says what it has to know of who somebody is, with commas between: the answer has each under
/// its own name in `dynamic_metadata`.
pub const IDENTITY_KEY: &str = "tollgate.identity";

/// Whose route judges a request.
pub(super) enum Judging {
    /// The newest configuration's.
    Newest,
    /// That of one that an edge still has.
    Earlier(Arc<Active>),
    /// None: the edge's is not known here.
    Nobody,
}

impl Judging {
    pub(super) fn earlier(&self) -> Option<&Active> {
        match self {
            Self::Earlier(active) => Some(active),
            Self::Newest | Self::Nobody => None,
        }
    }

    /// The denial of a request that no route may judge.
    pub(super) fn refused(&self) -> Option<Denied> {
        let is_refused = matches!(self, Self::Nobody);
        is_refused.then(|| Denied::new(Kind::Unavailable, "route_mismatch"))
    }
}

impl Authorize {
    /// Whose route judges a request, where `active` is the newest configuration.
    pub(super) fn judging(&self, active: &Active, asked: &Asked<'_>) -> Judging {
        let value =
            |wanted| asked.context.iter().find(|(key, _)| *key == wanted).map(|(_, it)| *it);
        let (Some(hash), Some(route)) = (value(ROUTE_HASH_KEY), value(ROUTE_KEY)) else {
            return Judging::Newest;
        };
        if active.authorization.has_route(route, hash) {
            return Judging::Newest;
        }
        if let Some(earlier) = self.decider.earlier(route, hash) {
            return Judging::Earlier(earlier);
        }
        let is_refused = active.authorization.on_route_mismatch == OnRouteMismatch::Refuse;
        let then =
            if is_refused { "refused" } else { "evaluated by the newest route of this name" };
        let (edge, now) = (value(EDGE_KEY).unwrap_or_default(), self.decider.clock().wall());
        let mismatches = &self.decider.statistics().route_mismatches;
        if let Some(news) = mismatches.count(edge, route, now) {
            let (edge, route) = (&*news.edge, &*news.route);
            tracing::warn!(event = "route_mismatch", edge, route, "another file's route: {then}");
        }
        if is_refused { Judging::Nobody } else { Judging::Newest }
    }
}

#[cfg(test)]
#[path = "apart_tests.rs"]
mod tests;
