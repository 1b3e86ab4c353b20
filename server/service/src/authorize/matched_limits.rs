//! Turns a route's limits and a request into descriptors of the domain of named limits.

use std::borrow::Cow;

use tollgate_auth::{AuthRequest, Identity, RouteLimit};
use tollgate_core::descriptor::{Charge, Descriptor, Entry};

/// Limits paired with one request's values for their keys.
pub(super) struct MatchedLimits<'a> {
    limits: &'a [RouteLimit],
    /// The values of each limit, one after the other.
    values: Vec<Cow<'a, str>>,
}

impl<'a> MatchedLimits<'a> {
    /// Collects the values for `limits` from the request, identity and route.
    pub(super) fn new(
        limits: &'a [RouteLimit],
        request: &AuthRequest<'a>,
        identity: &'a Identity,
        route: &'a str,
    ) -> Self {
        let mut values = Vec::with_capacity(limits.iter().map(|limit| limit.by.len()).sum());
        limits.iter().for_each(|limit| values.extend(limit.values(request, identity, route)));
        Self { limits, values }
    }

    /// The entries of the limits' descriptors, one after the other.
    pub(super) fn entries(&self) -> Vec<Entry<'_>> {
        let mut entries = Vec::with_capacity(self.limits.len() + self.values.len());
        let mut rest = &*self.values;
        for limit in self.limits {
            let (values, others) = rest.split_at(limit.by.len().min(rest.len()));
            entries.extend(limit.entries(values));
            rest = others;
        }
        entries
    }

    /// A descriptor for each limit, with the quota that `identity` has; `entries` are
    /// [`MatchedLimits::entries`].
    pub(super) fn descriptors<'e>(
        &self,
        entries: &'e [Entry<'e>],
        identity: &Identity,
        charge: Option<Charge>,
    ) -> Vec<Descriptor<'e>> {
        let mut rest = entries;
        let descriptor = |limit: &RouteLimit| {
            // Its name stands before its values.
            let (entries, others) = rest.split_at((1 + limit.by.len()).min(rest.len()));
            rest = others;
            Descriptor { entries, limit_override: limit.override_for(identity), charge }
        };
        self.limits.iter().map(descriptor).collect()
    }
}
