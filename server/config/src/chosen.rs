//! Limits of which one client can make any number of counters.
//!
//! A limit has a counter for each value that it counts by. Addresses and identities are what they are, but
//! a client writes the host and the method itself. That bounds nothing, unless another limit of the same
//! requests refuses it first: who is denied by one limit makes no counter of another.
//!
//! Only routes say who chooses a value. What proxies and services send as descriptors is theirs to bound.

use std::fmt;
use std::sync::Arc;

use tollgate_auth::{Charged, Fact, Wants};
use tollgate_core::route::{HostPattern, Match};

use super::{Config, named};

/// A limit by something that clients choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chosen {
    /// The limit's name.
    pub limit: Arc<str>,
    /// Which of the keys in `by` they choose.
    pub(crate) index: usize,
    key: Arc<str>,
    /// Where it counts.
    place: String,
}

impl Chosen {
    /// What bounds the counters.
    pub(crate) const HELP: &'static str =
        "list a limit by `ip` or `client` beside it, which bounds what one client can make";
}

impl fmt::Display for Chosen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "limit `{}` counts by `{}`, which clients choose: at {} one client can make as many \
             counters as the ledger can hold",
            self.limit, self.key, self.place
        )
    }
}

impl Config {
    /// Limits by what clients choose that no other limit bounds, each with the first place where it counts.
    pub fn chosen_by_clients(&self) -> Vec<Chosen> {
        let authorization = &self.authorization;
        let mut found = Vec::new();
        // What denies every request denies those to routes, too.
        if self.are_bounded(&authorization.before, None) {
            return found;
        }
        self.choose(
            &authorization.before,
            None,
            || "`authorization.limits`".to_owned(),
            &mut found,
        );
        let failed = || "`authorization.failed_limits`".to_owned();
        self.choose(&authorization.failed, None, failed, &mut found);
        for (matches, rule) in &authorization.routes {
            if rule.wants != Wants::Deny {
                let place = || format!("route `{}`", rule.id);
                self.choose(&rule.limits, Some(matches), place, &mut found);
            }
        }
        found
    }

    /// Adds those of `limits`, which are charged together, that are not known yet.
    fn choose(
        &self,
        limits: &[Charged],
        matches: Option<&Match>,
        place: impl Fn() -> String,
        found: &mut Vec<Chosen>,
    ) {
        if self.are_bounded(limits, matches) {
            return;
        }
        for limit in limits {
            let mut by = limit.by.iter().enumerate();
            let chosen = by.find(|(_, (_, fact))| is_chosen(*fact, matches));
            let Some((index, (key, _))) = chosen else { continue };
            if !found.iter().any(|other| other.limit == limit.name) {
                let (limit, key) = (Arc::clone(&limit.name), Arc::clone(key));
                found.push(Chosen { limit, index, key, place: place() });
            }
        }
    }

    /// Whether one of these limits, which are charged together, bounds what a client can make of the others.
    fn are_bounded(&self, limits: &[Charged], matches: Option<&Match>) -> bool {
        limits.iter().any(|limit| {
            let is_enforced =
                named::find(&self.limits, &limit.name).is_some_and(|(l, _)| !l.shadow);
            is_enforced && !limit.by.iter().any(|(_, fact)| is_chosen(*fact, matches))
        })
    }
}

/// Whether clients choose it freely; `matches` says what the route takes, if there is one.
fn is_chosen(fact: Fact, matches: Option<&Match>) -> bool {
    let is_one = |host: &HostPattern| matches!(host, HostPattern::Exact(_));
    match fact {
        Fact::Host => matches.is_none_or(|m| m.hosts.is_empty() || !m.hosts.iter().all(is_one)),
        Fact::Method => matches.is_none_or(|m| m.methods.is_empty()),
        Fact::Ip | Fact::User | Fact::Client | Fact::Tier | Fact::Provider | Fact::Route => false,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// The limits that are warned of, each with its place.
    fn warned(sections: &str) -> Vec<String> {
        let text = format!(
            "\
limits:
  host: {{by: [host], limit: 1, window: 1m}}
  both: {{by: [client, host], limit: 1, window: 1m}}
  method: {{by: [method], limit: 1, window: 1m}}
  ip: {{by: [ip], limit: 1, window: 1m}}
  watched: {{by: [ip], limit: 1, window: 1m, shadow: true}}
{sections}
"
        );
        let config = Config::parse("t.yaml", &text, Path::new("")).unwrap();
        let found = config.chosen_by_clients();
        found.iter().map(|one| format!("{} {} {}", one.limit, one.index, one.place)).collect()
    }

    fn route(rest: &str) -> String {
        format!("routes: [{{id: a, require: none, {rest}}}]")
    }

    #[test]
    fn a_limit_by_what_clients_choose_is_found() {
        for (rest, found) in [
            ("match: {path: /a}, limits: [host]", "host 0 route `a`"),
            ("match: {path: /a, hosts: [a.b, '*.a.b']}, limits: [host]", "host 0 route `a`"),
            ("match: {path: /a}, limits: [both]", "both 1 route `a`"),
            ("match: {path: /a}, limits: [method]", "method 0 route `a`"),
            // One that refuses nobody bounds nothing.
            ("match: {path: /a}, limits: [watched, host]", "host 0 route `a`"),
        ] {
            assert_eq!(warned(&route(rest)), [found], "{rest}");
        }
        let everywhere = "authorization: {limits: [host], failed_limits: [host, method]}";
        let found = ["host 0 `authorization.limits`", "method 0 `authorization.failed_limits`"];
        assert_eq!(warned(everywhere), found);
    }

    #[test]
    fn a_limit_that_another_one_bounds_is_no_news() {
        let open = route("match: {path: /a}, limits: [host]");
        for sections in [
            route("match: {path: /a}, limits: [ip]"),
            route("match: {path: /a}, limits: [host, ip]"),
            route("match: {path: /a, methods: [GET]}, limits: [method]"),
            route("match: {path: /a, hosts: [a.b, c.d]}, limits: [host]"),
            format!("{open}\nauthorization: {{limits: [ip]}}"),
            "routes: [{id: a, match: {path: /a}, require: deny, limits: [host]}]".to_owned(),
            // Nobody says who chooses what services ask about.
            String::new(),
        ] {
            assert_eq!(warned(&sections), [""; 0], "{sections}");
        }
    }
}
