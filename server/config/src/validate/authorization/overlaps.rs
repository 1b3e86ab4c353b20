//! Compares the routes with each other, and warns of guards that requests can pass by.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use serde_json::{Value, json};
use tollgate_auth::{EdgeGuards, RouteAccess, Rule, RuleTable};
use tollgate_core::route::{Cover, CoveredRoute, HostPattern, Match, RouteRequest, Spellings};

use super::{Field, host_routes};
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
    all.warn_of_dead_paths();
    host_routes::check(&section, raw, routes, &table, &all.positions);
    all.warn_of_head();
    all.warn_of_encoded_slashes();
    all.warn_of_unchecked_mcp_headers();
    if settings.path_suffixes {
        all.warn_of_formats();
    } else if !root.key("authorization").key("path_suffixes").is_written() {
        all.warn_of_suffixes();
    }
    if !root.key("authorization").key("form_methods").is_written() {
        all.warn_of_forms();
    }
    table
}

/// The guards of a route that the edge applies after the decision.
pub(super) fn edge_guards(route: &RawRoute) -> EdgeGuards {
    let headers = &route.request_headers;
    let sections = [
        json!(["request_body", route.request_body]),
        json!(["request_query", route.request_query]),
        json!(["response_body", route.response_body]),
        json!(["size", route.upstream.as_ref().and_then(RawForward::reduced_body_size)]),
        json!(["expiry", route.close_on_token_expiry.filter(|closes| *closes)]),
    ];
    let edits = sections.into_iter().filter(|section| section[1] != Value::Null);
    let edits = edits
        .chain(headers.remove.iter().map(|name| json!(["remove", name])))
        .chain(route.response_headers.remove.iter().map(|name| json!(["hide", name])))
        .chain(headers.set.iter().map(|header| json!(["set", header])))
        .chain(route.identity_headers.iter().map(|header| json!(["identity", header])));
    EdgeGuards {
        rejects: route.direct_response.as_ref().is_some_and(|reply| reply.status.unchecked >= 400),
        responds: route.direct_response.is_some() || route.redirect.is_some(),
        edits: edits
            .map(|edit| BuildHasherDefault::<DefaultHasher>::new().hash_one(edit))
            .collect(),
    }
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
    fn warn_of_dead_paths(&self) {
        let mut reported = BTreeSet::new();
        for &CoveredRoute { route, by, cover } in self.table.covered() {
            let (matcher, rule) = &self.routes[route];
            let (winner, other) = &self.routes[by];
            let is_meant = winner.priority != matcher.priority || !rule.has_guard_beyond(other);
            if rule.id == other.id || cover == Cover::Partial && is_meant || !reported.insert(route)
            {
                continue;
            }
            let first = format!("`{}` of route `{}`", winner.path, other.id);
            let message = match cover {
                Cover::Partial => format!(
                    "route `{}` does not guard the requests that {first} takes first",
                    rule.id
                ),
                Cover::Narrower | Cover::Wider => format!(
                    "route `{}` never matches `{}`, because {first} comes first",
                    rule.id, matcher.path
                ),
            };
            let otherwise = match cover {
                Cover::Partial => "a negative one if you mean that",
                Cover::Narrower => "remove it",
                Cover::Wider => {
                    "remove it; meanwhile its access rules and rate limits apply to those \
                     requests, but not its action, edits, slots or bills"
                }
            };
            let priority = winner.priority.saturating_add(1);
            let help = format!("set `priority: {priority}` on this route, or {otherwise}");
            self.warn(rule, Key::Path, message, help);
        }
        for (matcher, rule) in self.routes.iter().filter(|(it, _)| it.path.is_impossible()) {
            self.warn(
                rule,
                Key::Path,
                format!("no path matches `{}` of route `{}`", matcher.path, rule.id),
                "a regular expression must match the whole path, without the \
                 query; start it with `/` or `.*`, directly after the `~`",
            );
        }
    }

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
                    Key::Headers,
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

    /// Only a request's own route can end its holds, and refusing `HEAD` would hurt honest clients.
    fn warn_of_head(&self) {
        let only_get = self
            .routes
            .iter()
            .filter(|(it, _)| it.matches_method("GET") && !it.matches_method("HEAD"));
        for (matcher, rule) in only_get.take(LOOKUPS_MAX) {
            if let Some(limit) = rule.limits.iter().find(|limit| limit.hold.is_some())
                && let Some(path) = matcher.path.example()
                && let Some(weaker) = self.weaker_route(matcher, rule, "HEAD", &path)
                && !weaker.limits.contains(limit)
            {
                let message = format!(
                    "`HEAD {path}` gets route `{}`, without the limit `{}`",
                    weaker.id, limit.name
                );
                self.warn(rule, Key::Methods, message, "add `HEAD` to `methods`");
            }
        }
    }

    /// A parameter may hold an encoded slash, so only the operator knows whether that is safe.
    fn warn_of_encoded_slashes(&self) {
        let tolerant = self.routes.iter().filter(|(it, _)| it.path_forms.encoded_slash);
        for (matcher, rule) in tolerant.filter(|(_, rule)| self.forwards(rule)).take(LOOKUPS_MAX) {
            let Some(path) = matcher.path.example() else { continue };
            let method = matcher.methods.first().map_or("GET", |method| method);
            for (at, _) in path.match_indices('/') {
                let (before, after) = path.split_at(at);
                let (sent, decoded) =
                    (format!("{before}/a%2F{}", &after[1..]), format!("{before}/a{after}"));
                if matcher.path.matches(&sent)
                    && let Some(other) = self.route_for(matcher, method, &decoded)
                    && other.has_guard_beyond(rule)
                {
                    let message = format!(
                        "`{sent}` gets route `{}`, without the guards of route `{}`",
                        rule.id, other.id
                    );
                    let help = "unless the upstream keeps `%2F` apart from `/`, give both routes \
                                the same guards, or remove `encoded_slash`";
                    self.warn(rule, Key::PathForms, message, help);
                    break;
                }
            }
        }
    }

    fn warn_of_suffixes(&self) {
        for (matcher, rule) in self.routes.iter().take(LOOKUPS_MAX) {
            let path = match matcher.path.example().as_deref() {
                None | Some("/") => continue,
                Some(path) if let Some(bare) = path.strip_suffix('/') => bare.to_owned(),
                Some(path) => format!("{path}.json"),
            };
            let method = matcher.methods.first().map_or("GET", |method| method);
            if !matcher.path.matches(&path)
                && let Some(weaker) = self.weaker_route(matcher, rule, method, &path)
            {
                return self.warn(
                    rule,
                    Key::Match,
                    format!(
                        "`{path}` gets route `{}`, without the guards of route `{}`",
                        weaker.id, rule.id
                    ),
                    "set `authorization.path_suffixes` to `true` if an upstream ignores such a \
                     suffix, as Rails does, and otherwise to `false`",
                );
            }
        }
    }

    /// Rails also takes the format from `?format=` and from `Accept`.
    fn warn_of_formats(&self) {
        for (matcher, rule) in self.routes.iter().take(LOOKUPS_MAX) {
            let pattern = matcher.path.to_string();
            let method = matcher.methods.first().map_or("GET", |method| method);
            if let Some((bare, format @ ("json" | "xml" | "csv"))) = pattern.rsplit_once('.')
                && !pattern.starts_with('~')
                && let Some(path) = matcher.path.example()
                && let Some((path, _)) = path.rsplit_once('.')
                && let Some(weaker) = self.weaker_route(matcher, rule, method, path)
            {
                let message = format!(
                    "`{path}?format={format}` gets route `{}`, without the guards of route `{}`",
                    weaker.id, rule.id
                );
                self.warn(rule, Key::Match, message, format!("add `{bare}` to `path`"));
            }
        }
    }

    fn warn_of_forms(&self) {
        let mut rules = self.routes.iter().map(|(_, rule)| rule);
        if let Some(rule) =
            rules.find(|it| self.forwards(it) && self.table.is_open_to_forms(&it.id))
        {
            self.warn(
                rule,
                Key::Id,
                format!("a form with the field `_method` passes route `{}` as a POST", rule.id),
                "set `authorization.form_methods` to `true` if an upstream takes the method from \
                 that field, as Rails does, and otherwise to `false`",
            );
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

    fn warn(&self, rule: &Rule, key: Key, message: String, help: impl Into<String>) {
        let Some(index) = self.positions.get(&*rule.id) else { return };
        let route = self.section.index(*index);
        let conditions = route.key("match");
        let field = match key {
            Key::Id => route.key("id"),
            Key::PathForms => route.key("allow_path_forms"),
            Key::Match => conditions,
            Key::Path => conditions.key("path"),
            Key::Methods => conditions.key("methods"),
            Key::Headers => conditions.key("headers"),
        };
        field.warn(message, help);
    }
}

/// The key of a route at which a warning points. Each position shows only one warning.
#[derive(Clone, Copy)]
enum Key {
    Id,
    PathForms,
    Match,
    Path,
    Headers,
    Methods,
}

#[cfg(test)]
mod tests {
    use crate::validate::testing::{assert_issues, parse_in};

    #[test]
    fn encoded_slash_past_a_guard_warns() {
        for (path, auth, expected) in [
            ("/s/:page", "deny", &["routes[0].allow_path_forms: `/s/a%2F7`"][..]),
            ("/s/:page", "none", &[]),
            ("/s/page", "deny", &[]),
        ] {
            let text = format!(
                "authorization: {{path_suffixes: false}}\nroutes:\n\
                 - {{id: a, match: {{path: '{path}'}}, auth: none, allow_path_forms: [encoded_slash]}}\n\
                 - {{id: b, match: {{path: /s/*}}, auth: {auth}}}"
            );
            assert_issues(&parse_in(&text, "".as_ref()).unwrap().warnings, expected);
        }
    }

    #[test]
    fn guards_without_effect_are_reported() {
        let stated = "path_suffixes: false, form_methods: false";
        for (settings, keys, expected) in [
            (
                stated,
                "match: {path: '~/api/.*/admin'}",
                &["routes[1].match.path: api, priority"][..],
            ),
            (stated, "match: {path: '~/api/.*/admin'}, priority: 1", &[]),
            (stated, "match: {path: /api/admin}, priority: -1", &["routes[1].match.path: api"]),
            (stated, "match: {path: '~[.]php'}", &["routes[1].match.path"]),
            (stated, "match: {path: /a}, allow_from: []", &["routes[1].allow_from"]),
            (stated, "match: {path: /api, headers: {mcp-name: a}}", &["routes[1].match.headers"]),
            (stated, "match: {path: /api/admin, methods: [PUT]}", &[]),
            ("path_suffixes: true", "match: {path: /api/a.xml}", &["routes[1].match: `/api/a`"]),
            ("", "match: {path: /api/admin}", &["routes[1].match: path_suffixes"]),
            ("", "match: {path: '/api/:id', methods: [PUT]}", &["routes[0].id: form_methods"]),
            ("", "match: {path: /admin, methods: [PUT]}", &[]),
        ] {
            let text = format!(
                "authorization: {{{settings}}}\nroutes:\n\
                 - {{id: api, match: {{path: /api/*}}, auth: none}}\n- {{id: b, auth: deny, {keys}}}"
            );
            assert_issues(&parse_in(&text, "".as_ref()).unwrap().warnings, expected);
        }
    }
}
