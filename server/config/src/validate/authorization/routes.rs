//! Routes, and what their upstreams are told.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tollgate_auth::{
    HeaderSource, Injection, Place, Policy, Requirement, Reserved, Rule, Telling, Wants,
};
use tollgate_core::limit::Rules;
use tollgate_core::route::{
    Condition, HostPattern, Match, PathPattern, Routes, Unreachable, Value,
};

use super::{Shown, Validator};
use crate::authorization::{KnownBy, Provider};
use crate::document::Trail;
use crate::is_header_name;
use crate::raw::{ROUTES_MAX, RawConfig, RawMatch, RawRoute, RawRouteUnavailable};
use crate::report::{ISSUES_MAX, excerpt};

/// Bytes of a method: longer ones are nobody's.
const METHOD_BYTES_MAX: usize = 32;

/// Policies by their text: a file repeats them, and each takes a moment to compile.
type Policies = HashMap<String, Option<Arc<Policy>>>;

impl Validator<'_> {
    pub(super) fn routes(
        &mut self,
        raw: &RawConfig,
        limits: &Rules,
        shown: &Shown,
        providers: &[Provider],
    ) -> Vec<(Match, Arc<Rule>)> {
        let section = Trail::Root.key("routes");
        let reserved = self.reserved(raw).except(credentials(providers));
        if !self.is_listed(&section, raw.routes.len(), ROUTES_MAX) {
            return Vec::new();
        }
        self.refuse_unknown_limits(&raw.tiers, limits);
        let (mut routes, mut ids) = (Vec::new(), BTreeSet::new());
        let mut policies = Policies::new();
        for (index, route) in raw.routes.iter().enumerate() {
            let trail = section.index(index);
            if self.is_a_name(&trail.key("id"), &route.id) && !ids.insert(&route.id) {
                let message = "another route has this id";
                self.issues.push(self.document.issue(&trail.key("id"), message));
            }
            let issues = self.issues.as_slice().len();
            let matches = self.matches(&trail.key("match"), &route.matches);
            // Without what is wrong in it, a route would take requests of others.
            let is_whole = self.issues.as_slice().len() == issues
                && !self.document.is_told(&trail.key("match"));
            let matches = matches.filter(|_| is_whole);
            let wants = self.wants(&trail.key("require"), &route.require, shown, providers);
            let telling = self.telling(&trail, raw, route, &reserved);
            let limits = self.charged(&trail, route, &raw.tiers, limits);
            let mut policy =
                |key: &str, text: &str| self.policy(&trail.key(key), text, &mut policies);
            let allow = policy("allow", &route.allow);
            let shadow = policy("shadow_allow", &route.shadow_allow);
            let first = self.first(&trail, raw, route, &mut policies);
            if let (Some(matches), Some(wants), Some(telling)) = (matches, wants, telling) {
                let scopes = route.scopes.iter().map(|scope| scope.as_str().into()).collect();
                let id = route.id.as_str().into();
                let passes_uncounted = route.on_unavailable == RawRouteUnavailable::Allow;
                let rule = Rule {
                    id,
                    wants,
                    scopes,
                    allow,
                    shadow,
                    telling,
                    limits,
                    passes_uncounted,
                    first,
                };
                routes.push((index, matches, Arc::new(rule)));
            }
        }
        let all = routes.iter().map(|(index, matches, _)| (*index, matches)).collect();
        self.refuse_unmet(&section, raw, all);
        routes.into_iter().map(|(_, matches, rule)| (matches, rule)).collect()
    }

    /// Tells of each route, with its index in the file, that another one takes all of its requests.
    fn refuse_unmet(
        &mut self,
        section: &Trail<'_>,
        raw: &RawConfig,
        mut left: Vec<(usize, &Match)>,
    ) {
        // More are not shown, and each costs a look at all routes.
        for _ in 0..ISSUES_MAX {
            let matches = left.iter().map(|(_, matches)| ((*matches).clone(), ()));
            let Err(Unreachable { route, by }) = Routes::new(matches.collect()) else { return };
            let (by, route) = (left[by].0, left.remove(route).0);
            let (id, by) = (&raw.routes[by].id, self.document.path(&section.index(by)));
            let message = format!("never matches: {by}, `{id}`, takes all of its requests");
            self.issues.push(self.document.issue(&section.index(route), message));
        }
    }

    fn matches(&mut self, trail: &Trail<'_>, raw: &RawMatch) -> Option<Match> {
        let mut hosts = Vec::new();
        for (index, text) in raw.hosts.iter().enumerate() {
            match HostPattern::parse(text) {
                Some(host) => hosts.push(host),
                None => {
                    let message = format!(
                        "expected a host without a port, or `*.` and a host, found \"{}\"",
                        excerpt(text)
                    );
                    let hosts = trail.key("hosts");
                    self.issues.push(self.document.issue(&hosts.index(index), message));
                }
            }
        }
        for (index, method) in raw.methods.iter().enumerate() {
            let is_method = (1..=METHOD_BYTES_MAX).contains(&method.len())
                && method.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-');
            if !is_method {
                let message = format!("expected a method, as `GET`, found \"{}\"", excerpt(method));
                let methods = trail.key("methods");
                self.issues.push(self.document.issue(&methods.index(index), message));
            }
        }
        let path = PathPattern::parse(&raw.path).map_err(|wrong| {
            self.issues.push(self.document.issue(&trail.key("path"), wrong.to_string()));
        });
        let methods = raw.methods.iter().map(|method| method.as_str().into()).collect();
        let sources = self.networks(&trail.key("sources"), &raw.sources);
        let headers = self.conditions(&trail.key("headers"), &raw.headers, true);
        let query = self.conditions(&trail.key("query"), &raw.query, false);
        let cookies = self.conditions(&trail.key("cookies"), &raw.cookies, false);
        Some(Match { hosts, path: path.ok()?, methods, headers, cookies, query, sources })
    }

    fn conditions(
        &mut self,
        trail: &Trail<'_>,
        raw: &BTreeMap<String, String>,
        is_of_headers: bool,
    ) -> Vec<Condition> {
        let mut conditions = Vec::new();
        for (name, text) in raw {
            let is_name = !is_of_headers || is_header_name(name) && !name.contains('_');
            match Value::parse(text).filter(|_| is_name) {
                Some(value) => {
                    let name = if is_of_headers { name.to_ascii_lowercase() } else { name.clone() };
                    conditions.push(Condition { name: name.into(), value });
                }
                None => {
                    let message = match is_name {
                        true => "`~` is followed by a regular expression for the whole value",
                        false => "expected the name of a header, without `_`",
                    };
                    self.issues.push(self.document.issue(&trail.key(name), message));
                }
            }
        }
        conditions
    }

    fn wants(
        &mut self,
        trail: &Trail<'_>,
        name: &str,
        shown: &Shown,
        providers: &[Provider],
    ) -> Option<Wants> {
        let requirement = match name {
            "none" => return Some(Wants::Nothing),
            "deny" => return Some(Wants::Deny),
            _ => shown.get(name),
        };
        let Some(requirement) = requirement else {
            if !self.can_be_required(name) {
                let message = format!(
                    "`{}` is no provider and no requirement; `none` lets everybody pass, `deny` nobody",
                    excerpt(name)
                );
                let issue = self.document.issue(trail, message);
                let known = shown.keys().map(String::as_str).chain(["none", "deny"]);
                self.issues.push(issue.with_nearest(name, known));
            }
            return None;
        };
        Some(Wants::Shown {
            providers: requirement.providers().into(),
            schemes: schemes(requirement, providers),
            requirement: requirement.clone(),
        })
    }

    fn policy(
        &mut self,
        trail: &Trail<'_>,
        text: &str,
        known: &mut Policies,
    ) -> Option<Arc<Policy>> {
        if text.is_empty() {
            return None;
        }
        if let Some(policy) = known.get(text) {
            return policy.clone();
        }
        let policy = match Policy::compile(text) {
            Ok(policy) => Some(Arc::new(policy)),
            Err(wrong) => {
                self.issues.push(self.document.issue(trail, wrong.to_string()));
                None
            }
        };
        known.insert(text.to_owned(), policy.clone());
        policy
    }

    /// Who gets which version of a route's service before others do.
    fn first(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawConfig,
        route: &RawRoute,
        known: &mut Policies,
    ) -> Box<[(Arc<str>, Arc<Policy>)]> {
        let mut first = Vec::new();
        let split = route.upstream.iter().flat_map(|upstream| &upstream.split);
        let (upstream, rollouts) = (trail.key("upstream"), Trail::Root.key("rollouts"));
        let section = upstream.key("split");
        for (index, version) in split.enumerate() {
            let policy = self.policy(&section.index(index).key("first"), &version.first, known);
            first.extend(policy.map(|policy| (version.service.as_str().into(), policy)));
        }
        for (name, rollout) in &raw.rollouts {
            if rollout.routes.contains(&route.id) {
                let policy = self.policy(&rollouts.key(name).key("first"), &rollout.first, known);
                first.extend(policy.map(|policy| (rollout.to.as_str().into(), policy)));
            }
        }
        first.into()
    }

    fn reserved(&mut self, raw: &RawConfig) -> Reserved {
        let section = Trail::Root.key("authorization");
        let names = raw.authorization.reserved_headers.iter().map(String::as_str);
        Reserved::new(names).unwrap_or_else(|wrong| {
            let trail = section.key("reserved_headers");
            self.issues.push(self.document.issue(&trail, wrong.to_string()));
            Reserved::default()
        })
    }

    /// What the upstream of a route is told: what all are, unless the route says otherwise.
    fn telling(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawConfig,
        route: &RawRoute,
        reserved: &Reserved,
    ) -> Option<Telling> {
        let section = Trail::Root.key("authorization");
        let (everywhere, here) = (section.key("headers"), trail.key("headers"));
        let all: BTreeMap<_, _> = raw
            .authorization
            .headers
            .iter()
            .map(|header| (header, &everywhere))
            .chain(route.headers.iter().map(|header| (header, &here)))
            .map(|((name, value), trail)| (name.to_ascii_lowercase(), (value, trail)))
            .collect();
        let (mut injections, mut taken) = (Vec::new(), Vec::new());
        for (name, (value, trail)) in &all {
            if value.is_empty() {
                taken.push(name.as_str());
                continue;
            }
            match HeaderSource::parse(value).and_then(|source| Injection::new(name, source, false))
            {
                Ok(injection) => injections.push(injection),
                Err(wrong) => self.refuse_once(&trail.key(name), wrong.to_string()),
            }
        }
        let telling = reserved.with(&taken).and_then(|all| Telling::new(&all, injections));
        telling
            .map_err(|wrong| self.issues.push(self.document.issue(&here, wrong.to_string())))
            .ok()
    }
}

/// Headers in which providers look for credentials. One with a certificate is not among them: proxies write it, and
/// not clients.
fn credentials(providers: &[Provider]) -> impl Iterator<Item = &str> {
    let places = providers.iter().filter_map(|provider| match &provider.by {
        KnownBy::Token { places, .. } | KnownBy::ApiKey { places, .. } => Some(places),
        KnownBy::Certificate { .. } => None,
    });
    places.flatten().filter_map(|place| match place {
        Place::Header { name, .. } => Some(&**name),
        Place::Query(_) | Place::Cookie(_) => None,
    })
}

/// How somebody who shows nothing is told what to show.
fn schemes(
    requirement: &Requirement,
    providers: &[Provider],
) -> Box<[std::borrow::Cow<'static, str>]> {
    let named = requirement.providers();
    let is_token = |place: &usize| {
        providers.get(*place).is_some_and(|one| matches!(one.by, KnownBy::Token { .. }))
    };
    if named.iter().any(is_token) { Box::new(["Bearer".into()]) } else { Box::default() }
}
