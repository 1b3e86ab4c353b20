//! What a route protects, and on which servers.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use ipnet::IpNet;
use tollgate_auth::{Cost, Policy, Requirement, RouteAccess, RouteLimit, Rule};

use super::super::overlaps::protective_edits;
use super::super::route_rollouts::RouteRollouts;
use super::super::shared_headers::{Server, servers, upstreams};
use crate::raw::{RawConfig, RawRoute, RawUpstream};

/// A route of the file, with its guards.
pub(super) struct GuardedRoute<'a> {
    pub(super) id: &'a str,
    /// The route's position in `routes`.
    pub(super) index: usize,
    pub(super) guards: Vec<Guard<'a>>,
    /// Whether it lets no request pass.
    pub(super) denies: bool,
    /// Whether it has a fixed response or a redirect.
    pub(super) responds: bool,
    /// Whether an upstream gets its requests as they were sent.
    pub(super) forwards: bool,
    /// Its `upstream.path`, which may be empty.
    pub(super) rewrite: &'a str,
    /// The upstreams that it forwards to; `None` if the file does not tell.
    upstreams: Option<Vec<&'a str>>,
}

/// A setting that denies, counts or edits requests.
pub(super) enum Guard<'a> {
    Denial,
    Auth(&'a RouteAccess),
    AllowFrom(&'a [IpNet]),
    Scope(&'a str),
    Policy(&'a Policy),
    Limit(&'a RouteLimit),
    Edit { key: &'static str, hash: u64 },
}

/// Tells which upstreams the file gives a server in common. Other names count as other servers.
pub(super) struct Servers<'a> {
    written: &'a BTreeMap<String, RawUpstream>,
    /// Of the upstreams without variables.
    known: HashMap<&'a str, HashSet<Server>>,
}

impl<'a> GuardedRoute<'a> {
    pub(super) fn new(
        raw: &'a RawRoute,
        index: usize,
        rule: &'a Rule,
        rollouts: &RouteRollouts<'a>,
    ) -> Self {
        let denies = rule.access == RouteAccess::Deny || rule.edge_guards.rejects;
        let upstreams = if raw.upstream.is_some() { upstreams(rollouts, raw) } else { Vec::new() };
        Self {
            id: &rule.id,
            index,
            guards: if denies { vec![Guard::Denial] } else { guards(raw, rule) },
            denies,
            responds: raw.direct_response.is_some() || raw.redirect.is_some(),
            forwards: !denies && (raw.upstream.is_some() || !raw.has_action()),
            rewrite: raw.upstream.as_ref().map_or("", |forward| &forward.path),
            upstreams: if denies || !raw.has_action() { None } else { Some(upstreams) },
        }
    }

    /// The guards that `other` lacks.
    pub(super) fn guards_beyond(&self, other: &Self) -> Vec<&Guard<'a>> {
        if other.denies || self.index == other.index {
            return Vec::new();
        }
        self.guards.iter().filter(|own| !other.guards.iter().any(|it| it.includes(own))).collect()
    }
}

impl Guard<'_> {
    /// Whether a `HEAD` request of another route escapes it. The authorizer adds all other guards
    /// of the route for `GET`, and `HEAD` has no bodies to protect.
    pub(super) fn needs_own_route(&self) -> bool {
        match self {
            Self::Limit(it) => it.hold.is_some() || it.is_billed() || it.overflow.is_paired(),
            Self::Edit { key, .. } => key.contains("headers") || *key == "request_query",
            _ => false,
        }
    }

    /// Whether this guard is at least as strict as `other`.
    fn includes(&self, other: &Self) -> bool {
        match (self, other) {
            (
                Self::Auth(RouteAccess::Required { requirement: own, .. }),
                Self::Auth(RouteAccess::Required { requirement: other, .. }),
            ) => implies(own, other),
            (Self::AllowFrom(own), Self::AllowFrom(other)) => {
                own.iter().all(|network| other.iter().any(|it| it.contains(network)))
            }
            (Self::Scope(own), Self::Scope(other)) => own == other,
            (Self::Policy(own), Self::Policy(other)) => own.source() == other.source(),
            (Self::Limit(own), Self::Limit(other)) => {
                own.name == other.name
                    && (own.route_when.is_none() || own.route_when == other.route_when)
                    && own.response_cost() == other.response_cost()
                    && costs_at_least(&own.cost, &other.cost)
            }
            (Self::Edit { hash: own, .. }, Self::Edit { hash: other, .. }) => own == other,
            _ => false,
        }
    }
}

impl fmt::Display for Guard<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Denial => f.write_str("the denial"),
            Self::Auth(_) => f.write_str("the `auth`"),
            Self::AllowFrom(_) => f.write_str("the `allow_from`"),
            Self::Scope(scope) => write!(f, "the scope `{scope}`"),
            Self::Policy(_) => f.write_str("the `allow`"),
            Self::Limit(limit) => write!(f, "the limit `{}`", limit.name),
            Self::Edit { key, .. } => write!(f, "the `{key}`"),
        }
    }
}

impl<'a> Servers<'a> {
    pub(super) fn new(config: &'a RawConfig) -> Self {
        let mut known = HashMap::new();
        for (name, upstream) in &config.upstreams {
            if let Some(all) = servers(upstream) {
                known.insert(&**name, all.into_iter().collect());
            }
        }
        Self { written: &config.upstreams, known }
    }

    /// Whether a request that `taker` forwards may reach a server that `guarded` protects.
    pub(super) fn are_shared(&self, guarded: &GuardedRoute<'_>, taker: &GuardedRoute<'_>) -> bool {
        let Some(own) = &guarded.upstreams else { return true };
        let Some(others) = &taker.upstreams else { return !own.is_empty() };
        own.iter().any(|one| others.iter().any(|other| self.overlap(one, other)))
    }

    fn overlap(&self, one: &str, other: &str) -> bool {
        if one == other {
            return true;
        }
        if let Some((own, others)) = self.known.get(one).zip(self.known.get(other)) {
            return !own.is_disjoint(others);
        }
        let both = self.written.get(one).zip(self.written.get(other));
        both.is_some_and(|(own, others)| {
            own.endpoints.iter().any(|it| others.endpoints.contains(it))
        })
    }
}

fn guards<'a>(raw: &RawRoute, rule: &'a Rule) -> Vec<Guard<'a>> {
    let mut guards = Vec::new();
    if rule.access != RouteAccess::Public {
        guards.push(Guard::Auth(&rule.access));
    }
    if rule.allow_from.iter().any(|network| network.prefix_len() > 0) {
        guards.push(Guard::AllowFrom(&rule.allow_from));
    }
    guards.extend(rule.scopes.iter().map(|scope| Guard::Scope(scope)));
    guards.extend(rule.allow.iter().map(|policy| Guard::Policy(policy)));
    guards.extend(rule.limits.iter().filter(|limit| !limit.is_shadow).map(Guard::Limit));
    guards.extend(protective_edits(raw).into_iter().map(|(key, hash)| Guard::Edit { key, hash }));
    guards
}

/// Whether each caller who meets `own` also meets `other`.
fn implies(own: &Requirement, other: &Requirement) -> bool {
    match (own, other) {
        _ if own == other => true,
        (Requirement::Any(each), _) => each.iter().all(|one| implies(one, other)),
        (_, Requirement::Any(each)) => each.iter().any(|one| implies(own, one)),
        (_, Requirement::Optional(inner, _)) => implies(own, inner),
        _ => false,
    }
}

fn costs_at_least(own: &Cost, other: &Cost) -> bool {
    let hits = |cost: &Cost| match cost {
        Cost::One => Some(1),
        Cost::Fixed(hits) => Some(*hits),
        Cost::Expression(_) => None,
    };
    match (hits(own), hits(other)) {
        (Some(own), Some(other)) => own >= other,
        _ => own == other,
    }
}
