//! Validates routes and the identity headers sent to their upstreams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_auth::{
    CredentialSource, HeaderError, HeaderPolicy, HeaderSource, Injection, Policy, ReservedHeaders,
    RouteAccess, Rule,
};
use tollgate_core::route::{
    Condition, HostPattern, Match, PathPattern, Routes, UnreachableRoute, ValueMatch,
};

use super::challenges::challenges;
use super::expressions::Expressions;
use super::http_provider::sent_parts;
use super::jwt::check_claim_path;
use super::limit_sources::credential_sources;
use super::overlaps::edge_guards;
use super::requirements::is_declared;
use super::resources::metadata_url;
use super::route_limits::NamedLimits;
use super::route_rollouts::RouteRollouts;
use super::shared_headers::SharedHeaders;
use super::{Field, Requirements, check_name};
use crate::authorization::Provider;
use crate::is_header_name;
use crate::raw::lengths::ROUTES_MAX;
use crate::raw::{RawConfig, RawPaths, RawRoute, RawRouteUnavailable};
use crate::report::{ISSUES_MAX, excerpt};
use crate::validate::actions::reject_header_name;
use crate::validate::hints;
use crate::validate::inputs::trim_newlines;
use crate::validate::listeners::{allow_from, networks};

/// Maximum method length; no real one is longer.
const METHOD_BYTES_MAX: usize = 32;

/// Patterns of one route.
const PATHS_MAX: usize = 64;

/// The valid routes, each once for every one of its paths.
pub(super) fn validate(
    root: &Field<'_>,
    raw: &RawConfig,
    limits: &NamedLimits<'_>,
    by_name: &Requirements,
    providers: &[Provider],
    expressions: &Expressions,
) -> Vec<(Match, Arc<Rule>)> {
    let section = root.key("routes");
    let reserved = reserved_headers(root, raw).except(credential_headers(providers));
    if !section.check_len(raw.routes.len(), ROUTES_MAX) {
        return Vec::new();
    }
    let mut shared = SharedHeaders::new(&section, raw, reserved);
    let (mut routes, mut ids) = (Vec::new(), BTreeSet::new());
    let rollouts = RouteRollouts::new(raw);
    let defaults = root.key("route_defaults");
    refuse_empty_policy(&defaults.key("allow"), &raw.route_defaults.allow);
    for (index, route) in raw.routes.iter().enumerate() {
        let field = section.index(index);
        if check_name(&field.key("id"), &route.id) && !ids.insert(&route.id) {
            field.key("id").error(format!("duplicate route ID `{}`", route.id));
        }
        let issues = root.error_count();
        let mut matches = route_matches(&field.key("match"), route);
        // With its invalid parts dropped, a route would match other routes' requests.
        if root.error_count() != issues || field.key("match").is_reported() {
            matches.clear();
        }
        let access = route_access(&field.key("auth"), &route.auth, by_name, providers);
        let header_policy = header_policy(&field, raw, route, &mut shared);
        let patterns = matches.iter().map(|it| it.path.clone()).collect();
        let mut limits = limits.of_route(&field, route, access.as_ref(), patterns).into_vec();
        if route.show_quotas && route.inherit {
            // A caller who has spent a quota must still be able to see that.
            let is_default =
                |name: &str| raw.route_defaults.limits.iter().any(|it| it.name == name);
            limits.retain(|limit| !(limit.is_per_identity() && is_default(&limit.name)));
        }
        let allow = [
            expressions.policy(&defaults.key("allow"), route.inherited_allow(&raw.route_defaults)),
            expressions.policy(&field.key("allow"), &route.allow),
        ];
        let shadow = expressions.policy(&field.key("shadow_allow"), &route.shadow_allow);
        let first = version_policies(&field, &rollouts, route, expressions);
        refuse_empty_policy(&field.key("allow"), &route.allow);
        refuse_empty_allow_from(&field.key("allow_from"), route);
        let allow_from = allow_from(&field, &route.allow_from).into();
        let (Some(access), Some(header_policy)) = (access, header_policy) else { continue };
        let rule = Arc::new(Rule {
            id: route.id.as_str().into(),
            allow_from,
            sent: sent_parts(&access, providers),
            access,
            metadata_url: metadata_url(&field.key("resource"), &route.resource),
            scopes: route.scopes.iter().map(|scope| scope.as_str().into()).collect(),
            allow: allow.into_iter().flatten().collect(),
            shadow,
            header_policy,
            limits: limits.into(),
            shows_quotas: route.show_quotas,
            fails_open: route.on_unavailable == RawRouteUnavailable::Allow,
            first,
            edge_guards: edge_guards(route),
        });
        routes.extend(matches.into_iter().map(|matches| (index, matches, Arc::clone(&rule))));
    }
    if routes.len() > ROUTES_MAX {
        section.error(format!("all routes together must have at most {ROUTES_MAX} paths"));
        return Vec::new();
    }
    refuse_unreachable(&section, raw, &mut routes);
    routes.into_iter().map(|(_, matches, rule)| (matches, rule)).collect()
}

/// Reports each route, given with its index in the file, whose requests all go to another
/// route. It is removed, so that the others can still be compared.
fn refuse_unreachable(
    section: &Field<'_>,
    raw: &RawConfig,
    left: &mut Vec<(usize, Match, Arc<Rule>)>,
) {
    // More are not shown, and each costs a look at all routes.
    for _ in 0..ISSUES_MAX {
        let matches = left.iter().map(|(_, matches, _)| (matches.clone(), ()));
        let Err(UnreachableRoute { route, by }) = Routes::new(matches.collect()) else {
            return;
        };
        let by = left[by].0;
        let (route, matches, _) = left.remove(route);
        let [id, other] = [route, by].map(|index| excerpt(&raw.routes[index].id));
        let subject = match raw.routes[route].matches.path {
            RawPaths::One(_) => format!("route `{id}`"),
            RawPaths::Several(_) => format!("path `{}` of route `{id}`", matches.path),
        };
        let by = section.index(by).path();
        section.index(route).reject(
            format!("{subject} is unreachable: route `{other}` ({by}) matches all of its requests"),
            "give the two routes different `match` conditions, or remove one",
        );
    }
}

/// A template that renders no policy must not open what the policy has guarded.
fn refuse_empty_policy(field: &Field<'_>, text: &str) {
    if text.is_empty() && field.is_written() {
        field.reject_if_decoded(
            "an empty `allow` would allow all requests",
            "to allow none, write `allow: \"false\"`; to allow all, remove the key",
        );
    }
}

/// Removing the last entry must not open what the list has guarded.
fn refuse_empty_allow_from(field: &Field<'_>, route: &RawRoute) {
    if route.allow_from.is_empty() && field.is_written() {
        field.reject_if_decoded(
            "an empty `allow_from` would allow all addresses",
            "to allow none, write `auth: deny` in its place; to allow all, remove the key, or \
             override a default with `allow_from: [0.0.0.0/0, \"::/0\"]`",
        );
    }
}

/// Removing the last entry must not give a route all the requests that the list has kept from it.
fn refuse_empty_condition<T>(field: &Field<'_>, list: &[T], all: &str) {
    if list.is_empty() && field.is_written() {
        field.reject_if_decoded(
            format!("an empty `{}` would match all {all}", field.name()),
            "to match all, remove the key; to match none, remove the route",
        );
    }
}

/// One set of conditions for each valid path.
fn route_matches(field: &Field<'_>, route: &RawRoute) -> Vec<Match> {
    let raw = &route.matches;
    refuse_empty_condition(&field.key("hosts"), &raw.hosts, "hosts");
    refuse_empty_condition(&field.key("methods"), &raw.methods, "methods");
    refuse_empty_condition(&field.key("client_ips"), &raw.client_ips, "addresses");
    let mut hosts = Vec::new();
    for (field, text) in field.key("hosts").items(&raw.hosts) {
        match HostPattern::parse(text) {
            Some(host) => hosts.push(host),
            None => {
                field
                    .reject(format!("invalid host `{}`", excerpt(text)), hints::host_pattern(text));
            }
        }
    }
    for (index, method) in raw.methods.iter().enumerate() {
        let is_method = (1..=METHOD_BYTES_MAX).contains(&method.len())
            && method.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-');
        if !is_method {
            let message = format!("invalid HTTP method `{}`", excerpt(method));
            field.key("methods").index(index).reject(message, hints::method(method));
        }
    }
    let paths = path_patterns(&field.key("path"), &raw.path);
    let methods = raw.methods.iter().map(|method| method.as_str().into()).collect();
    let sources = networks(&field.key("client_ips"), &raw.client_ips);
    let headers = conditions(&field.key("headers"), &raw.headers, true);
    let query = conditions(&field.key("query"), &raw.query, false);
    let cookies = conditions(&field.key("cookies"), &raw.cookies, false);
    let path = PathPattern::default();
    let others = Match {
        hosts,
        path,
        methods,
        headers,
        cookies,
        query,
        sources,
        priority: route.priority,
        path_forms: super::path_forms(&route.allow_path_forms),
    };
    paths.into_iter().map(|path| Match { path, ..others.clone() }).collect()
}

fn path_patterns(field: &Field<'_>, raw: &RawPaths) -> Vec<PathPattern> {
    let paths = field.paths(raw);
    if paths.is_empty() {
        field.reject_if_decoded("`path` lists no path", "add a path, or omit `path` to match all");
    }
    if !field.check_len(paths.len(), PATHS_MAX) {
        return Vec::new();
    }
    let parse = |(field, text): (Field<'_>, &String)| {
        let message = || format!("invalid path pattern `{}`", excerpt(text));
        let report = |error| field.reject(message(), hints::path_pattern(text, error));
        PathPattern::parse(text).map_err(report).ok()
    };
    paths.into_iter().filter_map(parse).collect()
}

fn conditions(
    field: &Field<'_>,
    raw: &BTreeMap<String, String>,
    is_header: bool,
) -> Vec<Condition> {
    let mut conditions = Vec::new();
    for (name, text) in raw {
        let is_name = !is_header || is_header_name(name);
        match ValueMatch::parse(trim_newlines(text)).filter(|_| is_name) {
            Some(value) => {
                let name = if is_header { name.to_ascii_lowercase() } else { name.clone() };
                conditions.push(Condition { name: name.into(), value });
            }
            None if is_name => {
                let message = format!("invalid regular expression `{}`", excerpt(text));
                field.key(name).reject(message, hints::REGEX);
            }
            None => reject_header_name(&field.key(name), name),
        }
    }
    conditions
}

fn route_access(
    field: &Field<'_>,
    name: &str,
    by_name: &Requirements,
    providers: &[Provider],
) -> Option<RouteAccess> {
    let requirement = match name {
        "none" => return Some(RouteAccess::Public),
        "deny" => return Some(RouteAccess::Deny),
        _ => by_name.get(name),
    };
    let Some(requirement) = requirement else {
        if !is_declared(field, name) {
            let remedy = hints::auth(name).unwrap_or(
                "write the name of an entry in `providers` or `requirements`, `none` to allow all \
                 requests, or `deny` to deny all",
            );
            // A misspelled provider must not lead to `none`, which turns authentication off.
            let built_in = ["none", "deny"].into_iter().filter(|it| it.eq_ignore_ascii_case(name));
            let candidates = by_name.keys().map(String::as_str).chain(built_in);
            field.unknown("provider or requirement", name, candidates, remedy);
        }
        return None;
    };
    Some(RouteAccess::Required {
        providers: requirement.providers().into(),
        schemes: challenges(requirement, providers),
        requirement: requirement.clone(),
    })
}

/// The policies that pin clients to a version of the route's service.
fn version_policies(
    field: &Field<'_>,
    by_route: &RouteRollouts<'_>,
    route: &RawRoute,
    expressions: &Expressions,
) -> Box<[(Arc<str>, Arc<Policy>)]> {
    let mut first = Vec::new();
    let split = route.upstream.iter().flat_map(|upstream| &upstream.split);
    let (upstream, rollouts) = (field.key("upstream"), field.section("rollouts"));
    let section = upstream.key("split");
    for (index, version) in split.enumerate() {
        let policy = expressions.policy(&section.index(index).key("match"), &version.r#match);
        first.extend(policy.map(|policy| (version.service.as_str().into(), policy)));
    }
    for (name, rollout) in by_route.of(&route.id) {
        let policy = expressions.policy(&rollouts.key(name).key("match"), &rollout.r#match);
        first.extend(policy.map(|policy| (rollout.to.as_str().into(), policy)));
    }
    first.into()
}

fn reserved_headers(root: &Field<'_>, raw: &RawConfig) -> ReservedHeaders {
    let section = root.key("authorization");
    let names = raw.authorization.reserved_headers.iter().map(String::as_str);
    section.key("reserved_headers").check(ReservedHeaders::new(names)).unwrap_or_default()
}

/// A route's upstream headers: the global ones, with the route's overrides.
fn header_policy<'a>(
    field: &Field<'_>,
    raw: &RawConfig,
    route: &'a RawRoute,
    shared: &mut SharedHeaders<'a>,
) -> Option<HeaderPolicy> {
    let section = field.section("authorization");
    let (global, here) = (section.key("headers"), field.key("identity_headers"));
    let all: BTreeMap<_, _> = raw
        .authorization
        .headers
        .iter()
        .map(|header| (header, &global))
        .chain(route.identity_headers.iter().map(|header| (header, &here)))
        .map(|((name, value), field)| {
            (name.to_ascii_lowercase(), (trim_newlines(value), field.key(name)))
        })
        .collect();
    let (mut injections, mut removed) = (Vec::new(), Vec::new());
    for (name, (value, field)) in &all {
        if value.is_empty() {
            removed.push(name.as_str());
            continue;
        }
        check_claim_path(field, value);
        match HeaderSource::parse(value).and_then(|source| Injection::new(name, source, false)) {
            Ok(injection) => injections.push(injection),
            Err(error) => {
                let help = "set other headers in the route's `request_headers.set`; the edge \
                            handles `Host`, `Upgrade`, `X-Real-IP` and `X-Forwarded-*` itself";
                let help = matches!(error, HeaderError::Source(_) | HeaderError::Authorization(_))
                    .then_some(help);
                field.error_once(error, help);
            }
        }
    }
    here.check(shared.policy(route, &removed, injections))
}

/// Headers in which providers look for credentials.
pub(super) fn credential_headers(providers: &[Provider]) -> impl Iterator<Item = &str> {
    providers.iter().flat_map(credential_sources).filter_map(|source| match source {
        CredentialSource::Header { name, .. } => Some(&**name),
        CredentialSource::Query(_) | CredentialSource::Cookie(_) => None,
    })
}
