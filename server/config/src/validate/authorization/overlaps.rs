//! Builds the table of rules, and warns of routes that trust a header of MCP.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use serde_json::{Value, json};
use tollgate_auth::{EdgeGuards, RouteAccess, Rule, RuleTable};
use tollgate_core::route::{HostPattern, Match, RouteRequest, Spellings};

use super::Field;
use crate::raw::{RawConfig, RawForward, RawRoute};

/// Paths for which a warning looks up another request. Each lookup can scan all routes.
const LOOKUPS_MAX: usize = 1000;

/// Builds the authorizer's table from routes that are valid one by one.
pub(super) fn rule_table(
    root: &Field<'_>,
    raw: &RawConfig,
    routes: &[(Match, Arc<Rule>)],
) -> RuleTable {
    let settings = &raw.authorization;
    let spellings = Spellings {
        is_case_sensitive: settings.case_sensitive,
        path_suffixes: settings.path_suffixes,
        form_methods: settings.form_methods,
    };
    // Unreachable routes were already reported.
    let table = RuleTable::new(routes, spellings).unwrap_or_default();
    let positions = raw.routes.iter().enumerate().map(|(index, route)| (&*route.id, index));
    let section = root.key("routes");
    let all = Comparison {
        section: &section,
        raw,
        routes,
        table: &table,
        positions: positions.collect(),
    };
    all.warn_of_unchecked_mcp_headers();
    table
}

/// The guards of a route that the edge applies after the decision.
pub(super) fn edge_guards(route: &RawRoute) -> EdgeGuards {
    EdgeGuards {
        rejects: route.direct_response.as_ref().is_some_and(|reply| reply.status.unchecked >= 400),
        responds: route.direct_response.is_some() || route.redirect.is_some(),
        edits: protective_edits(route).into_iter().map(|(_, hash)| hash).collect(),
    }
}

/// The key and a hash of each setting that forces or hides a value.
pub(super) fn protective_edits(route: &RawRoute) -> Vec<(&'static str, u64)> {
    let headers = &route.request_headers;
    let size = route.upstream.as_ref().and_then(RawForward::reduced_body_size);
    let mut edits = vec![
        ("request_body", json!(route.request_body)),
        ("request_query", json!(route.request_query)),
        ("response_body", json!(route.response_body)),
        ("max_body_size", json!(size)),
    ];
    edits.retain(|(_, value)| *value != Value::Null);
    if route.close_on_token_expiry == Some(true) {
        edits.push(("close_on_token_expiry", Value::Null));
    }
    edits.extend(headers.remove.iter().map(|name| ("request_headers.remove", json!(name))));
    edits.extend(headers.set.iter().map(|header| ("request_headers.set", json!(header))));
    let hidden = route.response_headers.remove.iter();
    edits.extend(hidden.map(|name| ("response_headers.remove", json!(name))));
    edits.extend(route.identity_headers.iter().map(|header| ("identity_headers", json!(header))));
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    edits.iter().map(|edit| (edit.0, hasher.hash_one(edit))).collect()
}

struct Comparison<'a> {
    section: &'a Field<'a>,
    raw: &'a RawConfig,
    routes: &'a [(Match, Arc<Rule>)],
    table: &'a RuleTable,
    /// The position of each route in the file.
    positions: HashMap<&'a str, usize>,
}

impl Comparison<'_> {
    /// Servers compare these headers with the body only since protocol version 2026-07-28.
    fn warn_of_unchecked_mcp_headers(&self) {
        const VERSION: &str = "mcp-protocol-version";
        let is_copy = |text: &str| {
            ["mcp-name", "mcp-method", "mcp-param-"].iter().any(|it| text.contains(it))
        };
        let checks_version =
            |rule: &Rule| rule.allow.iter().any(|it| it.source().contains(VERSION));
        for (matcher, rule) in self.routes.iter().take(LOOKUPS_MAX) {
            let keys = rule.limits.iter().flat_map(|limit| &limit.by).map(|(key, _)| &**key);
            let reads_copy = rule.allow.iter().map(|it| it.source()).chain(keys).any(is_copy);
            let headers = || matcher.headers.iter().map(|header| &*header.name);
            let open = if headers().any(is_copy) {
                matcher
                    .path
                    .example()
                    .and_then(|path| self.weaker_route(matcher, rule, "POST", &path))
            } else {
                (reads_copy && !headers().any(|name| name == VERSION)).then_some(&**rule)
            };
            if let Some(open) = open.filter(|open| !checks_version(open)) {
                self.warn(
                    rule,
                    format!(
                        "an older MCP client can omit or forge the header that route `{}` reads",
                        rule.id
                    ),
                    format!(
                        "add `{VERSION}: \"2026-07-28\"` to `match.headers` of route `{}`",
                        open.id
                    ),
                );
            }
        }
    }

    /// The route that forwards a request for the host of `matcher`, if it lacks a guard of `rule`.
    fn weaker_route(
        &self,
        matcher: &Match,
        rule: &Rule,
        method: &str,
        path: &str,
    ) -> Option<&Rule> {
        let other = self.route_for(matcher, method, path)?;
        (self.forwards(other) && rule.has_guard_beyond(other)).then_some(other)
    }

    /// The route of a request for the host of `matcher`.
    fn route_for(&self, matcher: &Match, method: &str, path: &str) -> Option<&Rule> {
        let host = match matcher.hosts.first() {
            Some(HostPattern::Exact(name)) => name.to_string(),
            Some(HostPattern::Suffix(suffix)) => format!("a{suffix}"),
            None => String::new(),
        };
        let (_, index) = self.table.routes().find(&RouteRequest::new(&host, path, method))?;
        Some(&self.routes[*index].1)
    }

    /// Whether an upstream gets the route's requests as they were sent.
    fn forwards(&self, rule: &Rule) -> bool {
        let route = self.positions.get(&*rule.id).map(|index| &self.raw.routes[*index]);
        rule.access != RouteAccess::Deny
            && route.is_some_and(|it| it.upstream.is_some() || !it.has_action())
    }

    fn warn(&self, rule: &Rule, message: String, help: String) {
        let Some(index) = self.positions.get(&*rule.id) else { return };
        self.section.index(*index).key("match").key("headers").warn(message, help);
    }
}
