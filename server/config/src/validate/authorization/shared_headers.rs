//! Reserves a route's identity headers on every route that can reach the same server, which cannot
//! tell by which route a request came.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;

use tollgate_auth::{HeaderError, HeaderPolicy, Injection, ReservedHeaders};

use super::Field;
use super::route_rollouts::RouteRollouts;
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
    rollouts: RouteRollouts<'a>,
    reserved: ReservedHeaders,
    names: Vec<String>,
    /// The names that may arrive at any server.
    anywhere: Names,
    /// The other names, for each upstream whose servers are known.
    by_upstream: HashMap<&'a str, Names>,
    /// Policies by own headers, reserved names and written names. Equal ones share their lists.
    built: HashMap<(&'a BTreeMap<String, String>, Names, Names), HeaderPolicy>,
}

/// An endpoint's host and port, in one spelling.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Server {
    host: String,
    /// Whether DNS says where the host is.
    is_name: bool,
    port: u16,
}

impl<'a> SharedHeaders<'a> {
    /// `section` is `routes`, and `reserved` applies to all of them.
    pub(super) fn new(section: &Field<'_>, raw: &'a RawConfig, reserved: ReservedHeaders) -> Self {
        let known = raw.upstreams.iter().filter_map(|(name, it)| Some((&**name, servers(it)?)));
        let known: BTreeMap<_, _> = known.collect();
        let mut shared = Self {
            raw,
            rollouts: RouteRollouts::new(raw),
            reserved,
            names: Vec::new(),
            anywhere: 0,
            by_upstream: known.keys().map(|name| (*name, 0)).collect(),
            built: HashMap::new(),
        };
        for (index, route) in raw.routes.iter().enumerate() {
            shared.add(&section.index(index).key("identity_headers"), route);
        }
        shared.share(section, &known);
        shared
    }

    /// Gives each upstream the names of all upstreams that may lead to one of its servers.
    fn share(&mut self, section: &Field<'_>, known: &BTreeMap<&'a str, Vec<Server>>) {
        let mut by_server = HashMap::<_, Names>::new();
        // By port, and by whether the host is a name.
        let mut by_port = HashMap::<_, Names>::new();
        for (upstream, servers) in known {
            for server in servers {
                *by_server.entry(server).or_default() |= self.by_upstream[upstream];
                *by_port.entry((server.port, server.is_name)).or_default() |=
                    self.by_upstream[upstream];
            }
        }
        let on_port = |port, is_name| by_port.get(&(port, is_name)).copied().unwrap_or(0);
        let used: HashSet<_> =
            self.raw.routes.iter().flat_map(|it| upstreams(&self.rollouts, it)).collect();
        let mut reported = self.anywhere;
        for (upstream, servers) in known.iter().filter(|(name, _)| used.contains(*name)) {
            let mut certain = 0;
            let mut possible = 0;
            for server in servers {
                certain |= by_server[server];
                // A name can lead to any host, as two Kubernetes Services do to the same pods.
                possible |= on_port(server.port, true) | on_port(server.port, !server.is_name);
            }
            self.warn_of_host_names(section, upstream, possible & !certain & !reported);
            reported |= possible & !certain;
            self.by_upstream.insert(upstream, certain | possible);
        }
    }

    /// The servers may well differ, and then a client's own header of that name gets lost.
    fn warn_of_host_names(&self, section: &Field<'_>, upstream: &str, names: Names) {
        for name in self.list(names).into_iter().filter(|name| !self.reserved.has(name)) {
            let Some((index, key)) =
                self.raw.routes.iter().enumerate().find_map(|(index, route)| {
                    Some((index, route.identity_headers.keys().find(|key| fold(key) == name)?))
                })
            else {
                continue;
            };
            section.index(index).key("identity_headers").key(key).warn(
                format!(
                    "`{}` is also removed from requests to upstream `{}`, which may be the same \
                     server under another host name",
                    excerpt(name),
                    excerpt(upstream)
                ),
                "confirm by adding it to `authorization.reserved_headers`, or choose a name that \
                 no client sends",
            );
        }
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
                field.key(name).reject(
                    format!(
                        "clients could send `{}` on other routes, because all `identity_headers` \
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
        let upstreams = upstreams(&self.rollouts, route);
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
        let names =
            upstreams(&self.rollouts, route).into_iter().map(of).reduce(|all, one| all | one);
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
pub(super) fn upstreams<'a>(rollouts: &RouteRollouts<'a>, route: &'a RawRoute) -> Vec<&'a str> {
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
    names.extend(rollouts.of(&route.id).map(|(_, rollout)| &*rollout.to));
    names.retain(|name| !name.is_empty());
    names
}

/// An upstream's servers. `None` if an endpoint has a variable, whose value on a standalone edge
/// the deciding node cannot know.
pub(super) fn servers(upstream: &RawUpstream) -> Option<Vec<Server>> {
    let server = |text: &String| {
        let address = endpoints::address(text).filter(|_| !text.contains('$'))?;
        let (host, port) = address.rsplit_once(':')?;
        let host: String = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if ip.to_canonical().is_loopback() || ip.is_unspecified() => "localhost".into(),
            Ok(ip) => ip.to_canonical().to_string(),
            Err(_) => host.trim_end_matches('.').to_ascii_lowercase(),
        };
        let is_name = host != "localhost" && host.parse::<IpAddr>().is_err();
        // HTTP and HTTPS usually lead to one application.
        let port = if port == "443" { 80 } else { port.parse().ok()? };
        Some(Server { host, is_name, port })
    };
    upstream.endpoints.iter().map(server).collect()
}
