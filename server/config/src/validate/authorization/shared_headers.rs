//! Reserves a route's identity headers on every route that can reach the same server, which cannot
//! tell by which route a request came.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use tollgate_auth::{HeaderError, HeaderPolicy, Injection, ReservedHeaders};

use super::Field;
use crate::raw::{RawConfig, RawRoute, RawUpstream};
use crate::report::excerpt;
use crate::validate::endpoints;
use crate::validate::inputs::trim_newlines;

/// One bit for each of [`SharedHeaders::names`].
type Names = u128;

/// Every response to Envoy lists each name in every spelling.
const NAMES_MAX: usize = Names::BITS as usize;

/// The names that routes add with `identity_headers`, and where they arrive.
pub(super) struct SharedHeaders<'a> {
    raw: &'a RawConfig,
    reserved: ReservedHeaders,
    names: Vec<String>,
    /// The names that may arrive at any server.
    anywhere: Names,
    /// The other names, for each upstream whose servers are known.
    by_upstream: HashMap<&'a str, Names>,
    /// Policies by own headers, reserved names and written names. Equal ones share their lists.
    built: HashMap<(&'a BTreeMap<String, String>, Names, Names), HeaderPolicy>,
}

impl<'a> SharedHeaders<'a> {
    /// `section` is `routes`, and `reserved` applies to all of them.
    pub(super) fn new(section: &Field<'_>, raw: &'a RawConfig, reserved: ReservedHeaders) -> Self {
        let known = raw.upstreams.iter().filter_map(|(name, it)| Some((&**name, servers(it)?)));
        let known: HashMap<_, _> = known.collect();
        let mut shared = Self {
            raw,
            reserved,
            names: Vec::new(),
            anywhere: 0,
            by_upstream: known.keys().map(|name| (*name, 0)).collect(),
            built: HashMap::new(),
        };
        for (index, route) in raw.routes.iter().enumerate() {
            shared.add(&section.index(index).key("identity_headers"), route);
        }
        let mut by_server = HashMap::<_, Names>::new();
        for (upstream, names) in &shared.by_upstream {
            for server in &known[upstream] {
                *by_server.entry(server).or_default() |= names;
            }
        }
        for (upstream, names) in &mut shared.by_upstream {
            for server in &known[upstream] {
                *names |= by_server[server];
            }
        }
        shared
    }

    /// The policy of a route that sets `injections` and omits the identity headers in `omitted`.
    pub(super) fn policy(
        &mut self,
        route: &'a RawRoute,
        omitted: &[&str],
        injections: Vec<Injection>,
    ) -> Result<HeaderPolicy, HeaderError> {
        let trusted = self.trusted_behind(route);
        let written = trusted & self.written_by(route);
        let key = (&route.identity_headers, trusted, written);
        if let Some(policy) = self.built.get(&key) {
            return Ok(policy.clone());
        }
        let reserved = self.reserved.with(omitted)?.with(&self.list(trusted & !written))?;
        let policy = HeaderPolicy::new(&reserved, injections)?.stripping(&self.list(written))?;
        self.built.insert(key, policy.clone());
        Ok(policy)
    }

    fn add(&mut self, field: &Field<'_>, route: &RawRoute) {
        let mut names = 0;
        for (name, source) in &route.identity_headers {
            // An invalid name is an error of its own route only.
            let is_valid = self.reserved.with(&[name]).is_ok();
            if trim_newlines(source).is_empty() || !is_valid {
                continue;
            }
            if self.bit(name) == 0 && self.names.len() < NAMES_MAX {
                self.names.push(fold(name));
            }
            names |= self.bit(name);
            if self.bit(name) == 0 && !self.reserved.has(name) {
                field.key(name).warn(
                    format!(
                        "clients can send `{}` on other routes, because all `identity_headers` \
                         together have more than {NAMES_MAX} names",
                        excerpt(name)
                    ),
                    "add the name or a prefix, such as `x-org-*`, to \
                     `authorization.reserved_headers`",
                );
            }
        }
        if names == 0 {
            return;
        }
        let upstreams = upstreams(self.raw, route);
        if upstreams.is_empty() {
            self.anywhere |= names;
        }
        for upstream in upstreams {
            *self.by_upstream.get_mut(upstream).unwrap_or(&mut self.anywhere) |= names;
        }
    }

    /// The names that a server behind this route may trust.
    fn trusted_behind(&self, route: &RawRoute) -> Names {
        if self.names.is_empty() {
            return 0;
        }
        let of = |upstream| self.by_upstream.get(upstream).copied().unwrap_or(Names::MAX);
        let names = upstreams(self.raw, route).into_iter().map(of).reduce(|all, one| all | one);
        names.unwrap_or(Names::MAX) | self.anywhere
    }

    /// The names to which the route's header edits give a value.
    fn written_by(&self, route: &RawRoute) -> Names {
        let legs = route.compose.iter().flat_map(|compose| &compose.requests);
        let edits = legs.map(|leg| &leg.request_headers).chain([&route.request_headers]);
        let names = edits.flat_map(|edits| edits.set.keys().chain(edits.add.keys()));
        names.fold(0, |all, name| all | self.bit(name))
    }

    fn bit(&self, name: &str) -> Names {
        let name = fold(name);
        self.names.iter().position(|known| *known == name).map_or(0, |at| 1 << at)
    }

    fn list(&self, names: Names) -> Vec<&str> {
        let listed = self.names.iter().enumerate().filter(|(at, _)| names & 1 << at != 0);
        listed.map(|(_, name)| name.as_str()).collect()
    }
}

fn fold(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}

/// Every upstream that can get a route's requests; none if another proxy chooses it.
fn upstreams<'a>(raw: &'a RawConfig, route: &'a RawRoute) -> Vec<&'a str> {
    let mut names = Vec::new();
    if let Some(forward) = &route.upstream {
        names.push(&*forward.service);
        names.extend(forward.split.iter().map(|version| &*version.service));
        names.extend(forward.mirror.iter().map(|mirror| &*mirror.service));
        names.extend(forward.fallback.iter().map(|fallback| &*fallback.service));
    }
    if let Some(compose) = &route.compose {
        names.extend(compose.requests.iter().map(|leg| &*leg.service));
    }
    let rollouts = raw.rollouts.values().filter(|rollout| rollout.routes.contains(&route.id));
    names.extend(rollouts.map(|rollout| &*rollout.to));
    names.retain(|name| !name.is_empty());
    names
}

/// An upstream's hosts and ports, each in one spelling. `None` if an endpoint has a variable, whose
/// value on a standalone edge the deciding node cannot know.
fn servers(upstream: &RawUpstream) -> Option<Vec<(String, u16)>> {
    let server = |text: &String| {
        let address = endpoints::address(text).filter(|_| !text.contains('$'))?;
        let (host, port) = address.rsplit_once(':')?;
        let host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if ip.to_canonical().is_loopback() || ip.is_unspecified() => "localhost".into(),
            Ok(ip) => ip.to_canonical().to_string(),
            Err(_) => host.trim_end_matches('.').to_ascii_lowercase(),
        };
        Some((host, port.parse().ok()?))
    };
    upstream.endpoints.iter().map(server).collect()
}
