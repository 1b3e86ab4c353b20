//! Compares the guards of two routes.

use std::sync::Arc;

use super::{RouteAccess, Rule};
use crate::{LimitAttribute, Policy, RouteLimit};

/// The guards of a route that only its own requests get, because the edge applies them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EdgeGuards {
    /// The route answers with an error status, in place of an upstream.
    pub rejects: bool,
    /// The route answers with any response of its own, or with a redirect.
    pub responds: bool,
    /// A hash of each setting that forces or hides a value. The value may be a secret.
    pub edits: Vec<u64>,
}

impl EdgeGuards {
    pub(super) fn has_edit_beyond(&self, other: &Self) -> bool {
        self.edits.iter().any(|edit| !other.edits.contains(edit))
    }
}

impl Rule {
    /// Whether this route may deny, count or edit a request that `other` lets pass.
    pub fn has_guard_beyond(&self, other: &Self) -> bool {
        if self.id == other.id || other.access == RouteAccess::Deny || other.edge_guards.rejects {
            return false;
        }
        // The same text means something else on each route if it reads `route`.
        let is_shared = |policy: &Policy| !policy.source().contains("route");
        let has_policy = |policy: &Arc<Policy>| other.allow.contains(policy) && is_shared(policy);
        let has_limit = |limit: &RouteLimit| {
            other.limits.contains(limit)
                && !limit.is_keyed_by(&LimitAttribute::Route)
                && limit.expressions().all(is_shared)
        };
        self.access != RouteAccess::Public && self.access != other.access
            || !self.allow_from.is_empty() && self.allow_from != other.allow_from
            || !self.scopes.iter().all(|scope| other.scopes.contains(scope))
            || !self.allow.iter().all(has_policy)
            || !self.limits.iter().all(has_limit)
            || self.edge_guards.rejects
            || self.edge_guards.has_edit_beyond(&other.edge_guards)
    }
}
