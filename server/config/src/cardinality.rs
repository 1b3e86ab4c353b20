//! Finds limits of unbounded cardinality, for which one client can create any number of counters.
//!
//! A limit has one counter per key value. Clients cannot choose addresses or identities, but they
//! do choose the host, method, path, headers and body. Only another limit on the same requests bounds that: a denied request
//! creates no counter.
//!
//! Only routes say who chooses a value. What proxies and services send as descriptors is theirs to
//! bound.

use std::fmt;
use std::sync::Arc;

use tollgate_auth::{Cost, OnMissing, RouteAccess, RouteLimit};
use tollgate_core::route::Match;

use super::{Config, named_limits};

/// A limit keyed by a client-controlled value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnboundedLimit {
    /// The limit's name.
    pub limit: Arc<str>,
    /// The index in `by` of the key whose value clients choose.
    pub(crate) index: usize,
    key: Arc<str>,
    /// The requests that the limit applies to.
    scope: String,
}

impl UnboundedLimit {
    /// Advice on bounding the number of counters.
    pub(crate) const HELP: &'static str = "add a limit by `ip` or `client` to the same list, to \
                                           cap the number of counters that one client can create";
}

impl fmt::Display for UnboundedLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "limit `{}` counts by `{}`, which clients can choose freely, so one client can get a \
             fresh quota for each value and fill the counter store through {}",
            self.limit, self.key, self.scope
        )
    }
}

impl Config {
    /// Client-controlled limits that no other limit bounds, each with its first use.
    pub fn unbounded_limits(&self) -> Vec<UnboundedLimit> {
        let authorization = &self.authorization;
        let mut found = Vec::new();
        // A global limit bounds the routes' limits too.
        if self.are_bounded(&authorization.before, None) {
            return found;
        }
        self.collect_unbounded(
            &authorization.before,
            None,
            || "`authorization.limits`".to_owned(),
            &mut found,
        );
        let failed = || "`authorization.failed_limits`".to_owned();
        self.collect_unbounded(&authorization.failed, None, failed, &mut found);
        for (matches, rule) in &authorization.routes {
            if rule.access != RouteAccess::Deny {
                let scope = || format!("route `{}`", rule.id);
                self.collect_unbounded(&rule.limits, Some(matches), scope, &mut found);
            }
        }
        found
    }

    /// Adds those of `limits`, which are charged together, that are not known yet.
    fn collect_unbounded(
        &self,
        limits: &[RouteLimit],
        matches: Option<&Match>,
        scope: impl Fn() -> String,
        found: &mut Vec<UnboundedLimit>,
    ) {
        if self.are_bounded(limits, matches) {
            return;
        }
        for limit in limits {
            let has_bound = limit.quota.is_some_and(|quota| quota.values_max > 0);
            let mut by = limit.by.iter().enumerate().filter(|(at, _)| !has_bound || *at == 0);
            let controlled = by.find(|(_, (_, by))| by.is_client_controlled(matches));
            let Some((index, (key, _))) = controlled else { continue };
            if !found.iter().any(|other| other.limit == limit.name) {
                let (limit, key) = (Arc::clone(&limit.name), Arc::clone(key));
                found.push(UnboundedLimit { limit, index, key, scope: scope() });
            }
        }
    }

    /// Whether one of these limits, which are charged together, bounds what a client can make of
    /// the others.
    fn are_bounded(&self, limits: &[RouteLimit], matches: Option<&Match>) -> bool {
        limits.iter().any(|limit| {
            let is_enforced =
                named_limits::find(&self.limits, &limit.name).is_some_and(|(l, _)| !l.shadow);
            let may_skip = limit.when.is_some()
                || limit.route_when.is_some()
                || limit.on_missing == OnMissing::Skip
                || !matches!(limit.cost, Cost::One | Cost::Fixed(1..));
            is_enforced
                && !may_skip
                && !limit.by.iter().any(|(_, by)| by.is_client_controlled(matches))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// The limits that are warned of, each with its place.
    fn warned(sections: &str) -> Vec<String> {
        let text = format!(
            "\
limits:
  host: {{by: [host], limit: 1, window: 1m}}
  both: {{by: [client, host], limit: 1, window: 1m}}
  method: {{by: [method], limit: 1, window: 1m}}
  ip: {{by: [ip], limit: 1, window: 1m}}
  watched: {{by: [ip], limit: 1, window: 1m, shadow: true}}
{sections}
"
        );
        let config = Config::parse("t.yaml", &text, Path::new("")).unwrap();
        let found = config.unbounded_limits();
        found.iter().map(|one| format!("{} {} {}", one.limit, one.index, one.scope)).collect()
    }

    fn route(rest: &str) -> String {
        format!("routes: [{{id: a, auth: none, {rest}}}]")
    }

    #[test]
    fn client_controlled_limit_is_found() {
        for (rest, found) in [
            ("match: {path: /a}, limits: [host]", "host 0 route `a`"),
            ("match: {path: /a, hosts: [a.b, '*.a.b']}, limits: [host]", "host 0 route `a`"),
            ("match: {path: /a}, limits: [both]", "both 1 route `a`"),
            ("match: {path: /a}, limits: [method]", "method 0 route `a`"),
            // A shadow limit bounds nothing.
            ("match: {path: /a}, limits: [watched, host]", "host 0 route `a`"),
        ] {
            assert_eq!(warned(&route(rest)), [found], "{rest}");
        }
        let everywhere = "authorization: {limits: [host], failed_limits: [host, method]}";
        let found = ["host 0 `authorization.limits`", "method 0 `authorization.failed_limits`"];
        assert_eq!(warned(everywhere), found);
    }

    #[test]
    fn bounded_limit_is_not_reported() {
        let open = route("match: {path: /a}, limits: [host]");
        for sections in [
            route("match: {path: /a}, limits: [ip]"),
            route("match: {path: /a}, limits: [host, ip]"),
            route("match: {path: /a, methods: [GET]}, limits: [method]"),
            route("match: {path: /a, hosts: [a.b, c.d]}, limits: [host]"),
            format!("{open}\nauthorization: {{limits: [ip]}}"),
            "routes: [{id: a, match: {path: /a}, auth: deny, limits: [host]}]".to_owned(),
            // The origin of services' descriptors is unknown.
            String::new(),
        ] {
            assert_eq!(warned(&sections), [""; 0], "{sections}");
        }
    }
}
