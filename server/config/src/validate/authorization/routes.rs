//! Validates routes and the identity headers sent to their upstreams.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tollgate_auth::{
    CredentialSource, HeaderPolicy, HeaderSource, Injection, Policy, Requirement, ReservedHeaders,
    RouteAccess, Rule,
};
use tollgate_core::limit::Rules;
use tollgate_core::route::{
    Condition, HostPattern, Match, PathPattern, Routes, UnreachableRoute, ValueMatch,
};

use super::{Requirements, Validator};
use crate::authorization::{Provider, ProviderSettings};
use crate::document::KeyPath;
use crate::is_header_name;
use crate::raw::{ROUTES_MAX, RawConfig, RawMatch, RawRoute, RawRouteUnavailable};
use crate::report::{ISSUES_MAX, excerpt};

/// Maximum method length; no real one is longer.
const METHOD_BYTES_MAX: usize = 32;

/// Policies by their text: a file repeats them, and each takes a moment to compile.
type PolicyCache = HashMap<String, Option<Arc<Policy>>>;

impl Validator<'_> {
    pub(super) fn routes(
        &mut self,
        raw: &RawConfig,
        limits: &Rules,
        by_name: &Requirements,
        providers: &[Provider],
    ) -> Vec<(Match, Arc<Rule>)> {
        let section = KeyPath::Root.key("routes");
        let reserved = self.reserved_headers(raw).except(credential_headers(providers));
        if !self.check_len(&section, raw.routes.len(), ROUTES_MAX) {
            return Vec::new();
        }
        self.refuse_unknown_limits(&raw.tiers, limits);
        self.warn_of_limit_uses(raw);
        let (mut routes, mut ids) = (Vec::new(), BTreeSet::new());
        let mut policies = PolicyCache::new();
        for (index, route) in raw.routes.iter().enumerate() {
            let key_path = section.index(index);
            if self.check_name(&key_path.key("id"), &route.id) && !ids.insert(&route.id) {
                let message = "another route has this id";
                self.issues.push(self.document.issue(&key_path.key("id"), message));
            }
            let issues = self.issues.as_slice().len();
            let matches = self.matches(&key_path.key("match"), &route.matches);
            // With its invalid parts dropped, a route would match other routes' requests.
            let is_valid = self.issues.as_slice().len() == issues
                && !self.document.is_reported(&key_path.key("match"));
            let matches = matches.filter(|_| is_valid);
            let require =
                self.require(&key_path.key("require"), &route.require, by_name, providers);
            let header_policy = self.header_policy(&key_path, raw, route, &reserved);
            let mut limits = self.route_limits(&key_path, route, &raw.tiers, limits);
            for limit in &mut limits {
                limit.is_shadow |= raw.ratelimit.shadow_mode;
            }
            let mut policy =
                |key: &str, text: &str| self.policy(&key_path.key(key), text, &mut policies);
            let allow = policy("allow", &route.allow);
            let shadow = policy("shadow_allow", &route.shadow_allow);
            let first = self.version_policies(&key_path, raw, route, &mut policies);
            if let (Some(matches), Some(require), Some(header_policy)) =
                (matches, require, header_policy)
            {
                let scopes = route.scopes.iter().map(|scope| scope.as_str().into()).collect();
                let id = route.id.as_str().into();
                let passes_uncounted = route.on_unavailable == RawRouteUnavailable::Allow;
                let rule = Rule {
                    id,
                    access: require,
                    scopes,
                    allow,
                    shadow,
                    header_policy,
                    limits,
                    fails_open: passes_uncounted,
                    first,
                };
                routes.push((index, matches, Arc::new(rule)));
            }
        }
        let all = routes.iter().map(|(index, matches, _)| (*index, matches)).collect();
        self.refuse_unreachable(&section, raw, all);
        routes.into_iter().map(|(_, matches, rule)| (matches, rule)).collect()
    }

    /// Reports each route, given with its index in the file, whose requests all go to another
    /// route.
    fn refuse_unreachable(
        &mut self,
        section: &KeyPath<'_>,
        raw: &RawConfig,
        mut left: Vec<(usize, &Match)>,
    ) {
        // More are not shown, and each costs a look at all routes.
        for _ in 0..ISSUES_MAX {
            let matches = left.iter().map(|(_, matches)| ((*matches).clone(), ()));
            let Err(UnreachableRoute { route, by }) = Routes::new(matches.collect()) else {
                return;
            };
            let (by, route) = (left[by].0, left.remove(route).0);
            let (id, by) = (&raw.routes[by].id, self.document.path(&section.index(by)));
            let message = format!("never matches: {by}, `{id}`, takes all of its requests");
            self.issues.push(self.document.issue(&section.index(route), message));
        }
    }

    fn matches(&mut self, key_path: &KeyPath<'_>, raw: &RawMatch) -> Option<Match> {
        let mut hosts = Vec::new();
        for (index, text) in raw.hosts.iter().enumerate() {
            match HostPattern::parse(text) {
                Some(host) => hosts.push(host),
                None => {
                    let message = format!(
                        "expected a host without a port, or `*.` and a host, found \"{}\"",
                        excerpt(text)
                    );
                    let hosts = key_path.key("hosts");
                    self.issues.push(self.document.issue(&hosts.index(index), message));
                }
            }
        }
        for (index, method) in raw.methods.iter().enumerate() {
            let is_method = (1..=METHOD_BYTES_MAX).contains(&method.len())
                && method.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-');
            if !is_method {
                let message = format!("expected a method, as `GET`, found \"{}\"", excerpt(method));
                let methods = key_path.key("methods");
                self.issues.push(self.document.issue(&methods.index(index), message));
            }
        }
        let path = PathPattern::parse(&raw.path).map_err(|error| {
            self.issues.push(self.document.issue(&key_path.key("path"), error.to_string()));
        });
        let methods = raw.methods.iter().map(|method| method.as_str().into()).collect();
        let sources = self.networks(&key_path.key("sources"), &raw.sources);
        let headers = self.conditions(&key_path.key("headers"), &raw.headers, true);
        let query = self.conditions(&key_path.key("query"), &raw.query, false);
        let cookies = self.conditions(&key_path.key("cookies"), &raw.cookies, false);
        Some(Match { hosts, path: path.ok()?, methods, headers, cookies, query, sources })
    }

    fn conditions(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &BTreeMap<String, String>,
        is_header: bool,
    ) -> Vec<Condition> {
        let mut conditions = Vec::new();
        for (name, text) in raw {
            let is_name = !is_header || is_header_name(name) && !name.contains('_');
            match ValueMatch::parse(text).filter(|_| is_name) {
                Some(value) => {
                    let name = if is_header { name.to_ascii_lowercase() } else { name.clone() };
                    conditions.push(Condition { name: name.into(), value });
                }
                None => {
                    let message = match is_name {
                        true => "`~` is followed by a regular expression for the whole value",
                        false => "expected the name of a header, without `_`",
                    };
                    self.issues.push(self.document.issue(&key_path.key(name), message));
                }
            }
        }
        conditions
    }

    fn require(
        &mut self,
        key_path: &KeyPath<'_>,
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
            if !self.is_declared(name) {
                let message = format!(
                    "`{}` is no provider and no requirement; `none` lets everybody pass, `deny` nobody",
                    excerpt(name)
                );
                let issue = self.document.issue(key_path, message);
                let candidates = by_name.keys().map(String::as_str).chain(["none", "deny"]);
                self.issues.push(issue.with_suggestion(name, candidates));
            }
            return None;
        };
        Some(RouteAccess::Required {
            providers: requirement.providers().into(),
            schemes: auth_schemes(requirement, providers),
            requirement: requirement.clone(),
        })
    }

    fn policy(
        &mut self,
        key_path: &KeyPath<'_>,
        text: &str,
        cache: &mut PolicyCache,
    ) -> Option<Arc<Policy>> {
        if text.is_empty() {
            return None;
        }
        if let Some(policy) = cache.get(text) {
            return policy.clone();
        }
        let policy = match Policy::compile(text) {
            Ok(policy) => Some(Arc::new(policy)),
            Err(error) => {
                self.issues.push(self.document.issue(key_path, error.to_string()));
                None
            }
        };
        cache.insert(text.to_owned(), policy.clone());
        policy
    }

    /// The policies that pin clients to a version of the route's service.
    fn version_policies(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawConfig,
        route: &RawRoute,
        cache: &mut PolicyCache,
    ) -> Box<[(Arc<str>, Arc<Policy>)]> {
        let mut first = Vec::new();
        let split = route.upstream.iter().flat_map(|upstream| &upstream.split);
        let (upstream, rollouts) = (key_path.key("upstream"), KeyPath::Root.key("rollouts"));
        let section = upstream.key("split");
        for (index, version) in split.enumerate() {
            let policy = self.policy(&section.index(index).key("first"), &version.first, cache);
            first.extend(policy.map(|policy| (version.service.as_str().into(), policy)));
        }
        for (name, rollout) in &raw.rollouts {
            if rollout.routes.contains(&route.id) {
                let policy = self.policy(&rollouts.key(name).key("first"), &rollout.first, cache);
                first.extend(policy.map(|policy| (rollout.to.as_str().into(), policy)));
            }
        }
        first.into()
    }

    fn reserved_headers(&mut self, raw: &RawConfig) -> ReservedHeaders {
        let section = KeyPath::Root.key("authorization");
        let names = raw.authorization.reserved_headers.iter().map(String::as_str);
        ReservedHeaders::new(names).unwrap_or_else(|error| {
            let key_path = section.key("reserved_headers");
            self.issues.push(self.document.issue(&key_path, error.to_string()));
            ReservedHeaders::default()
        })
    }

    /// A route's upstream headers: the global ones, with the route's overrides.
    fn header_policy(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawConfig,
        route: &RawRoute,
        reserved: &ReservedHeaders,
    ) -> Option<HeaderPolicy> {
        let section = KeyPath::Root.key("authorization");
        let (global, here) = (section.key("headers"), key_path.key("headers"));
        let all: BTreeMap<_, _> = raw
            .authorization
            .headers
            .iter()
            .map(|header| (header, &global))
            .chain(route.headers.iter().map(|header| (header, &here)))
            .map(|((name, value), key_path)| (name.to_ascii_lowercase(), (value, key_path)))
            .collect();
        let (mut injections, mut removed) = (Vec::new(), Vec::new());
        for (name, (value, key_path)) in &all {
            if value.is_empty() {
                removed.push(name.as_str());
                continue;
            }
            self.check_claim_path(&key_path.key(name), value);
            match HeaderSource::parse(value).and_then(|source| Injection::new(name, source, false))
            {
                Ok(injection) => injections.push(injection),
                Err(error) => self.report_once(&key_path.key(name), error.to_string()),
            }
        }
        let header_policy =
            reserved.with(&removed).and_then(|all| HeaderPolicy::new(&all, injections));
        header_policy
            .map_err(|error| self.issues.push(self.document.issue(&here, error.to_string())))
            .ok()
    }
}

/// Headers in which providers look for credentials. One with a certificate is not among them:
/// proxies write it, and not clients.
fn credential_headers(providers: &[Provider]) -> impl Iterator<Item = &str> {
    let sources = providers.iter().filter_map(|provider| match &provider.kind {
        ProviderSettings::Token { locations: sources, .. }
        | ProviderSettings::ApiKey { locations: sources, .. } => Some(sources),
        ProviderSettings::Certificate { .. } => None,
    });
    sources.flatten().filter_map(|source| match source {
        CredentialSource::Header { name, .. } => Some(&**name),
        CredentialSource::Query(_) | CredentialSource::Cookie(_) => None,
    })
}

/// The schemes to challenge a client without credentials with.
fn auth_schemes(
    requirement: &Requirement,
    providers: &[Provider],
) -> Box<[std::borrow::Cow<'static, str>]> {
    let named = requirement.providers();
    let is_token = |index: &usize| {
        providers.get(*index).is_some_and(|one| matches!(one.kind, ProviderSettings::Token { .. }))
    };
    if named.iter().any(is_token) { Box::new(["Bearer".into()]) } else { Box::default() }
}
