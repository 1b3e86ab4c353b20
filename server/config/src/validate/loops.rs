//! Warns of the loops that the file alone shows. The edge ends the others at run time.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use tollgate_edge::{Action, RouteTable};

use super::Field;
use crate::raw::RawConfig;
use crate::report::excerpt;
use crate::spelling::listen_address;

/// Endpoints at which the edge itself listens.
pub(super) fn warn_of_endpoints(root: &Field<'_>, raw: &RawConfig) {
    let section = root.key("upstreams");
    for (name, upstream) in &raw.upstreams {
        for (index, text) in upstream.endpoints.iter().enumerate() {
            let address = super::endpoints::address(text).unwrap_or_default();
            let Some(address) = listen_address(&address.to_ascii_lowercase()) else { continue };
            let is_local = address.ip().is_loopback() || address.ip().is_unspecified();
            let is_own = |edge| edge == address || is_local && super::overlap(edge, address);
            if edge_addresses(raw).any(is_own) {
                section.key(name).key("endpoints").index(index).warn(
                    format!("endpoint `{text}` is the edge's own address, so requests would loop"),
                    "give the edge and the upstream different ports",
                );
            }
        }
    }
}

/// Redirects that lead back to themselves.
pub(super) fn warn_of_redirects(section: &Field<'_>, raw: &RawConfig, table: &RouteTable) {
    let edge = &raw.listeners.edge;
    let ports: Vec<_> = edge_addresses(raw).map(|address| address.port()).collect();
    let all_tls = edge.additional_addresses.iter().map(|it| &it.tls).chain([&edge.tls]);
    let schemes: Vec<_> =
        all_tls.map(|tls| if tls.is_enabled() { "https" } else { "http" }).collect();
    let indices: HashMap<_, _> = raw.routes.iter().map(|route| &*route.id).zip(0..).collect();
    let mut reported = HashSet::new();
    for (matches, route) in table.routes.iter() {
        if let Action::Redirect(_) = route.action
            && !reported.contains(&*route.id)
            && let Some((ids, path)) = table.redirect_loop(matches, &ports, &schemes)
            && let Some(index) = indices.get(&*route.id).filter(|_| ids[0] == &*route.id)
        {
            let (path, names) = (excerpt(&path), ids.join("`, `"));
            section.index(*index).key("redirect").warn(
                format!("a request for `{path}` is redirected in a loop, by `{names}`"),
                "add a route that serves the target; for HTTPS, use the listener's \
                 `redirect_to_https`",
            );
            reported.extend(ids);
        }
    }
}

fn edge_addresses(raw: &RawConfig) -> impl Iterator<Item = SocketAddr> {
    let edge = &raw.listeners.edge;
    let all = edge.additional_addresses.iter().map(|it| &it.address).chain([&edge.address]);
    all.filter_map(|address| listen_address(address))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::validate::testing::{assert_issues, parse_in};

    #[test]
    fn only_certain_loops_are_reported() {
        for (first, second, loops) in [
            ("match: {path: /a}, redirect: {path: /b}", "redirect: {path: /a}", true),
            ("match: {path: /a/*}, redirect: {path: /a/b/*}", "upstream: own", true),
            ("match: {hosts: ['*.a']}, redirect: {host: www.a}", "upstream: own", true),
            ("match: {path: /a}, redirect: {port: 81}", "upstream: own", true),
            ("match: {path: /a}, redirect: {path: /b}", "upstream: own", false),
            ("match: {path: /a}, redirect: {host: elsewhere}", "redirect: {scheme: https}", false),
            ("match: {path: /a}, redirect: {port: 82}", "upstream: own", false),
        ] {
            let text = format!(
                "listeners: {{edge: {{address: ':80', additional_addresses: [{{address: '10.0.0.1:81'}}]}}}}
upstreams: {{own: {{endpoints: ['10.0.0.1:81', '10.0.0.2:80']}}}}
routes: [{{id: a, auth: none, {first}}}, {{id: b, auth: none, {second}}}]"
            );
            let expected = ["upstreams.own.endpoints[0]", "routes[0].redirect"];
            let found = parse_in(&text, Path::new("")).unwrap().warnings;
            assert_issues(&found, &expected[..=usize::from(loops)]);
        }
    }
}
