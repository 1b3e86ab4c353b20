//! Finds the reasons why a replay may differ from what the file would really do.

use std::collections::BTreeSet;

use tollgate_auth::{Identity, LoggedRequest, RouteAccess, Rule};
use tollgate_config::Config;
use tollgate_core::route::Match;
use tollgate_core::text::counted;

/// Names that a warning lists.
const NAMES_MAX: usize = 5;

/// The causes that no line shows.
pub(super) const DIFFERING: &str = "if this file wrote the log, the differing verdicts depend on \
    timing, or on what the log lacks: earlier hits, own quotas of keys and clients, or method overrides";

/// Warnings about the routes that need something which these lines lack.
pub(super) fn of_routes(config: &Config, known: &LoggedRequest, names_routes: bool) -> Vec<String> {
    let routes = |test: &dyn Fn(&Match, &Rule) -> bool| {
        let found =
            config.authorization.routes.iter().filter(|(matcher, rule)| test(matcher, rule));
        let mut ids: Vec<_> = found.map(|(_, rule)| &*rule.id).collect();
        ids.dedup();
        list("route", &ids)
    };
    let by_host = routes(&|matcher, _| !known.has_host && !matcher.hosts.is_empty());
    let by_header = routes(&|matcher, _| {
        let is_unknown = matcher.headers.iter().any(|it| !known.has_header(&it.name))
            || !matcher.cookies.is_empty() && !known.has_header("cookie")
            || !matcher.query.is_empty() && !known.has_query;
        is_unknown && !names_routes
    });
    let by_caller =
        routes(&|_, rule| !known.has_caller && matches!(rule.access, RouteAccess::Required { .. }));
    let by_policy = routes(&|_, rule| {
        let caller =
            Identity { is_anonymous: rule.access == RouteAccess::Public, ..Identity::default() };
        !rule.scopes.is_empty()
            || rule.allow.iter().any(|it| known.missing_for_policy(it, &caller).is_some())
    });
    let policies = match names_routes {
        true => "they deny only the requests that the log shows as denied by one",
        false => "they deny nothing here",
    };
    [
        by_host.map(|it| format!("the log has no hosts, which select {it}; pass `--host`")),
        by_header.map(|it| format!("the log lacks the headers, cookies or queries that select {it}")),
        by_caller.map(|it| {
            format!("the log names no callers, so on {it} every request without a 401 counts as authenticated")
        }),
        by_policy.map(|it| format!("the log cannot evaluate the scopes or policies of {it}; {policies}")),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// "the route `a`", or "the routes `a`, `b` and 3 more"; `None` without names.
pub(super) fn list(noun: &str, names: &[&str]) -> Option<String> {
    let shown = names[..names.len().min(NAMES_MAX)].join("`, `");
    match names.len() {
        0 => None,
        1 => Some(format!("the {noun} `{shown}`")),
        2..=NAMES_MAX => Some(format!("the {noun}s `{shown}`")),
        count => Some(format!("the {noun}s `{shown}` and {}", counted(count - NAMES_MAX, "other"))),
    }
}

/// A warning about the limits whose numbers come from tokens.
pub(super) fn of_claims(config: &Config) -> Option<String> {
    let tokens = config.authorization.providers.iter().filter_map(|provider| provider.claims());
    let names = BTreeSet::from_iter(tokens.flat_map(|it| it.mapping.limits.keys()).map(|it| &**it));
    let limits = list("limit", &Vec::from_iter(names))?;
    Some(format!("the log has no claims, so tokens get the default numbers of {limits}"))
}
