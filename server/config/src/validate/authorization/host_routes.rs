//! Finds the routes with `hosts` that take the requests of a protected route without `hosts`.
//!
//! The host outranks the path, so a host's catch-all silently replaces such routes. That is a
//! warning, as released files must load. With an included route it is an error, unless the requests
//! go to other endpoints.

use std::collections::HashMap;
use std::sync::Arc;

use tollgate_auth::{RouteAccess, Rule, RuleTable};
use tollgate_core::route::{HostPattern, Match, RouteRequest};

use super::Field;
use crate::raw::{RawConfig, RawRoute};

/// Requests whose route is looked up. Further ones count as taken.
const LOOKUPS_MAX: usize = 10_000;

/// One path of a route.
struct RoutePath<'a> {
    matcher: &'a Match,
    rule: &'a Rule,
    raw: &'a RawRoute,
    /// The route's position in `routes`.
    index: usize,
    example: String,
}

/// Reports each such route once. `positions` has each route's index in `raw`.
pub(super) fn check(
    section: &Field<'_>,
    raw: &RawConfig,
    routes: &[(Match, Arc<Rule>)],
    table: &RuleTable,
    positions: &HashMap<&str, usize>,
) {
    if routes.iter().all(|(matcher, _)| matcher.hosts.is_empty()) {
        return;
    }
    let paths = routes.iter().filter_map(|(matcher, rule)| {
        let (index, example) = (*positions.get(&*rule.id)?, matcher.path.example()?);
        Some(RoutePath { matcher, rule, raw: &raw.routes[index], index, example })
    });
    let (hostless, hosted): (Vec<_>, Vec<_>) = paths.partition(|it| it.matcher.hosts.is_empty());
    let hostless: Vec<_> = hostless.iter().map(|it| (it.matcher.path.precedence(), it)).collect();
    let is_included = |path: &RoutePath<'_>| section.document().is_route_included(path.index);
    let mut lookups = 0;
    for paths in hosted.chunk_by(|one, other| one.index == other.index) {
        let mut taken = Vec::new();
        for wide in paths.iter().filter(|it| it.raw.upstream.is_some() || !it.raw.has_action()) {
            let precedence = wide.matcher.path.precedence();
            let narrower = hostless.iter().filter(|(own, _)| *own < precedence).map(|(_, it)| *it);
            let weakened = narrower.filter(|it| it.has_access_rule_beyond(wide));
            taken.extend(weakened.filter(|it| wide.takes(it, routes, table, &mut lookups)));
        }
        let (Some(wide), Some(first)) = (paths.first(), taken.first()) else { continue };
        let refused = taken.iter().find(|it| is_included(it) && !it.has_other_endpoints(wide, raw));
        let narrow = refused.unwrap_or(first);
        let message = format!(
            "on its hosts, route `{}` takes the requests for `{}` without the access rules of \
             route `{}`{}",
            wide.rule.id,
            narrow.matcher.path,
            narrow.rule.id,
            if taken.len() > 1 { ", and likewise for other paths" } else { "" }
        );
        let help = format!(
            "`hosts` outranks the path: set `priority: {}` on this route, or give the protected \
             routes their own `hosts`",
            narrow.matcher.priority.saturating_sub(1)
        );
        let route = section.index(wide.index);
        let conditions = route.key("match");
        match refused {
            Some(_) => conditions.key("hosts").reject(message, help),
            None => conditions.key("hosts").warn(message, help),
        }
    }
}

impl RoutePath<'_> {
    /// Whether this route rejects a caller whom `other` admits.
    fn has_access_rule_beyond(&self, other: &Self) -> bool {
        let (rule, other) = (self.rule, other.rule);
        let differs = rule.access != RouteAccess::Public && rule.access != other.access
            || !rule.allow_from.is_empty() && rule.allow_from != other.allow_from
            || !rule.scopes.iter().all(|scope| other.scopes.contains(scope))
            || !rule.allow.iter().all(|policy| other.allow.contains(policy))
            || rule.edge_guards.rejects;
        differs && rule.has_guard_beyond(other)
    }

    /// Whether this route gets some request of `narrow` on one of its hosts.
    fn takes(
        &self,
        narrow: &Self,
        routes: &[(Match, Arc<Rule>)],
        table: &RuleTable,
        lookups: &mut usize,
    ) -> bool {
        let (own, other) = (self.matcher, narrow.matcher);
        let Some(path) = self.shared_path(narrow).filter(|_| own.priority >= other.priority) else {
            return false;
        };
        let listed = other.methods.iter().chain(&own.methods).map(|method| &**method);
        let methods = listed.chain(["GET", "POST", "DELETE"]);
        let mut methods = methods.filter(|it| own.matches_method(it) && other.matches_method(it));
        methods.any(|method| {
            own.hosts.iter().any(|host| {
                *lookups += 1;
                let host = match host {
                    HostPattern::Exact(name) => name.to_string(),
                    HostPattern::Suffix(suffix) => format!("a{suffix}"),
                };
                // A client can avoid the routes with further conditions.
                let decides = |(it, index): &(&Match, &usize)| {
                    routes[**index].1.id == self.rule.id
                        || it.headers.is_empty() && it.cookies.is_empty() && it.query.is_empty()
                };
                let request = RouteRequest::new(&host, &path, method);
                *lookups > LOOKUPS_MAX
                    || (table.routes().candidates(&request).find(decides))
                        .is_some_and(|(_, index)| routes[*index].1.id == self.rule.id)
            })
        })
    }

    /// A path of both routes, such as `/acme/keys` for `/acme/*` and `/:tenant/keys`.
    fn shared_path(&self, narrow: &Self) -> Option<String> {
        if self.matcher.path.matches(&narrow.example) {
            return Some(narrow.example.clone());
        }
        let start = self.example.split('/');
        let rest = narrow.example.split('/').skip(start.clone().count());
        let path = Vec::from_iter(start.chain(rest)).join("/");
        (self.matcher.path.matches(&path) && narrow.matcher.path.matches(&path)).then_some(path)
    }

    /// Whether the two routes are known to forward to different servers.
    fn has_other_endpoints(&self, other: &Self, raw: &RawConfig) -> bool {
        let endpoints = |route: &RawRoute| {
            Some(&raw.upstreams.get(&route.upstream.as_ref()?.service)?.endpoints)
        };
        let both = endpoints(self.raw).zip(endpoints(other.raw));
        both.is_some_and(|(own, others)| !own.iter().any(|it| others.contains(it)))
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::testing::parse_in;

    #[test]
    fn weaker_host_route_warns_once() {
        let guard = "auth: none}\n- {id: c, match: {hosts: [a.example], path: /v1/*}, auth: deny";
        for (path, keys, expected) in [
            ("/*", "auth: none", 1),
            ("[/v1/*, /acme/*]", "auth: none", 1),
            ("/acme/*", "auth: none", 1),
            ("/*", "auth: none, priority: 1", 1),
            ("/*", "auth: none, priority: -1", 0),
            ("/*", "auth: deny", 0),
            ("/*", "auth: none, direct_response: {body: a}", 0),
            ("/v1/a", "auth: none", 0),
            ("/v1/*, methods: [PUT]", "auth: none", 0),
            ("/v1/a/*", guard, 1),
            ("'~/v1/.*'", guard, 0),
        ] {
            let text = format!(
                "routes:\n- {{id: site, match: {{hosts: [a.example], path: {path}}}, {keys}}}\n\
                 - {{id: a, match: {{path: [/v1/a, '/:id/b'], methods: [GET]}}, auth: deny}}"
            );
            let warnings = parse_in(&text, "".as_ref()).unwrap().warnings;
            let found = warnings.iter().filter(|it| it.path == "routes[0].match.hosts");
            assert_eq!(found.count(), expected, "{path} {keys}");
        }
    }
}
