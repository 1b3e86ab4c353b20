//! Finds redirects that never end, for `check`, by following an example request through the routes.

use tollgate_core::path::normalize;
use tollgate_core::route::{HostPattern, Match, RouteRequest};

use crate::route_table::{Action, RouteTable};

/// Browsers give up after this many redirects (Fetch, "HTTP-redirect fetch").
const REDIRECTS_MAX: usize = 20;

/// A longer path is followed no further: a rewrite can repeat its captures.
const TARGET_BYTES_MAX: usize = 8 * 1024;

impl RouteTable {
    /// The IDs of the routes of a loop that begins at `start`, and a path that enters it. The edge
    /// listens at `ports`, and gets the requests of these `schemes`.
    pub fn redirect_loop(
        &self,
        start: &Match,
        ports: &[u16],
        schemes: &[&str],
    ) -> Option<(Vec<&str>, String)> {
        let example = start.path.example()?;
        let mut host = match start.hosts.first() {
            Some(HostPattern::Exact(host)) => host.to_string(),
            Some(HostPattern::Suffix(suffix)) => format!("x{suffix}"),
            None => String::new(),
        };
        let mut target = example.clone();
        let mut is_own_host = true;
        let mut ids = Vec::new();
        for _ in 0..REDIRECTS_MAX {
            let path = normalize(&target, self.tolerated).ok()?;
            let query = path.query.unwrap_or_default();
            let request = RouteRequest { query, ..RouteRequest::new(&host, path.matched(), "GET") };
            let (matches, route) = self.routes.find(&request)?;
            let Action::Redirect(redirect) = &route.action else { return None };
            // Only a route that names a host shows that this edge serves it.
            let leaves = !is_own_host && matches.hosts.is_empty()
                || redirect.port.is_some_and(|port| !ports.contains(&port))
                || redirect.scheme.as_deref().is_some_and(|scheme| !schemes.contains(&scheme));
            if leaves || target.len() > TARGET_BYTES_MAX {
                return None;
            }
            if !ids.contains(&&*route.id) {
                ids.push(&*route.id);
            }
            if let Some(rewrite) = &redirect.target {
                target = rewrite.apply(&matches.path, &path, path.query)?;
            }
            is_own_host = redirect.host.as_ref().is_none_or(|it| it.eq_ignore_ascii_case(&host));
            if let Some(other) = &redirect.host {
                host = other.to_ascii_lowercase();
            }
        }
        Some((ids, example))
    }
}
