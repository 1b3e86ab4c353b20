//! The fake's routes: the part of a route of `tollgate.yaml` that a service's tests need.

use super::config::FakeConfig;
use crate::auth::Identity;
use crate::{Check, NamedLimit};

/// A route of a [`Fake`](super::Fake); see [`Fake::route`](super::Fake::route).
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Route {
    pub(super) prefix: Option<String>,
    pub(super) allows_missing: bool,
    roles: Vec<String>,
    scopes: Vec<String>,
    limits: Vec<String>,
    pub(super) budget: Option<Budget>,
}

/// A limit that is charged a request's usage.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    limit: String,
    pub(super) estimate: u64,
}

impl Route {
    /// Creates a route that allows every known key.
    pub fn new() -> Self {
        Self::default()
    }

    /// Matches requests that name no route, if their path starts with `prefix`. The longest wins.
    pub fn prefix(mut self, prefix: &str) -> Self {
        self.prefix = Some(prefix.to_owned());
        self
    }

    /// Allows requests without a key, as anonymous.
    pub fn allow_missing(mut self) -> Self {
        self.allows_missing = true;
        self
    }

    /// Requires a role.
    pub fn role(mut self, role: &str) -> Self {
        self.roles.push(role.to_owned());
        self
    }

    /// Requires a scope.
    pub fn scope(mut self, scope: &str) -> Self {
        self.scopes.push(scope.to_owned());
        self
    }

    /// Takes one hit or slot of a limit of the fake. It counts by `client`, or by those of
    /// `client`, `user`, `key_id` and `ip` that [`counts_by`](super::Fake::counts_by) lists.
    pub fn limit(mut self, name: &str) -> Self {
        self.limits.push(name.to_owned());
        self
    }

    /// Sets the limit that holds `estimate` hits while a request runs. It is then charged the
    /// reported input and output. Without a report, a failure costs nothing, and any other request
    /// costs the estimate.
    pub fn usage_limit(mut self, name: &str, estimate: u64) -> Self {
        self.budget = Some(Budget { limit: name.to_owned(), estimate });
        self
    }

    /// The reason to deny a sender, if any.
    pub(super) fn objection(&self, identity: &Identity) -> Option<&'static str> {
        if !self.scopes.iter().all(|scope| identity.scopes.contains(scope)) {
            return Some("scope");
        }
        (!self.roles.iter().all(|role| identity.roles.contains(role))).then_some("policy")
    }

    /// Removes the limits that have counted the request, and returns the marks of the others.
    pub(super) fn deduct(&mut self, counted: &str, sender: &Identity) -> String {
        let mark = |name: &String| format!("{:?}", (name, &sender.client, &sender.user));
        self.limits.retain(|name| !counted.contains(&mark(name)));
        self.budget.take_if(|budget| counted.contains(&mark(&budget.limit)));
        self.limits.iter().chain(self.budget.as_ref().map(|it| &it.limit)).map(mark).collect()
    }

    pub(super) fn needs_hold(&self, config: &FakeConfig) -> bool {
        let mut quotas = self.limits.iter().filter_map(|name| config.limits.get(name));
        self.budget.is_some() || quotas.any(|quota| quota.is_concurrent())
    }

    /// The check of all limits, if the route has any.
    pub(super) fn check(&self, config: &FakeConfig, sender: &Identity, ip: &str) -> Option<Check> {
        let default_keys = vec!["client".to_owned()];
        let limit = |name: &String| {
            let mut limit = NamedLimit::new(name);
            for key in config.by.get(name).unwrap_or(&default_keys) {
                let value = match key.as_str() {
                    "client" => sender.client.as_deref(),
                    "user" => sender.user.as_deref(),
                    "key_id" => sender.key_id.as_deref(),
                    "ip" => Some(ip),
                    _ => continue,
                };
                limit = limit.value(key, value.unwrap_or_default());
            }
            limit
        };
        let fixed = self.limits.iter().map(|name| limit(name).hits(1));
        match &self.budget {
            Some(budget) => {
                Some(Check::limits(fixed.chain([limit(&budget.limit)])).hits(budget.estimate))
            }
            None => (!self.limits.is_empty()).then(|| Check::limits(fixed)),
        }
    }
}
