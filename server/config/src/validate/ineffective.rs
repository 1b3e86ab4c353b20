//! Warns of names that refer to nothing, and of routes that can serve no request.

use std::net::SocketAddr;

use tollgate_core::name_set::NameSet;
use tollgate_edge::{Action, HeaderEdits, Route};

use super::Validator;
use crate::document::KeyPath;
use crate::raw::{RawConfig, RawHeaderEdits, RawRoute};
use crate::report::excerpt;
use crate::suggest::did_you_mean;

/// The year 5138 in seconds, and 1973 in milliseconds.
const SECONDS_MAX: u64 = 100_000_000_000;

impl Validator<'_> {
    pub(super) fn warn_of_ineffective(&mut self, raw: &RawConfig) {
        self.warn_of_revocations(raw);
        self.warn_of_unknown_tiers(raw);
        self.warn_of_empty_audiences(raw);
        self.warn_of_endpoints(raw);
        let listeners = &raw.listeners;
        let is_off = |address: &str| address == "off";
        let has_only_edge = is_off(&listeners.decide.address)
            && listeners.decide.socket.is_empty()
            && is_off(&listeners.http.address)
            && raw.cluster.members.is_empty()
            && raw.agent.nodes.is_empty();
        let section = KeyPath::Root.key("routes");
        for (index, route) in raw.routes.iter().enumerate() {
            let key_path = section.index(index);
            self.warn_of_unserved_route(&key_path, route, has_only_edge);
            self.warn_of_unmatched_values(&key_path, route);
            if route.require == "none" {
                self.warn_of_missing_identity(&key_path, route);
            }
        }
    }

    /// Removes the edits of identity headers, which only authorization may write, and warns of each.
    pub(super) fn drop_identity_edits(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawRoute,
        route: &mut Route,
        identity: &NameSet,
    ) {
        let mut warn = |key_path: &KeyPath<'_>, raw: &RawHeaderEdits| {
            let section = key_path.key("request_headers");
            for (key, values) in [("set", &raw.set), ("add", &raw.add)] {
                for name in values.keys().filter(|it| identity.contains(&it.to_ascii_lowercase())) {
                    let message = "has no effect: this header is reserved for the identity";
                    let help = "use another name, or take this one out of `authorization.headers`, \
                                `authorization.reserved_headers` and the route's `headers`";
                    self.warn(&section.key(key).key(name), message, help);
                }
            }
        };
        warn(key_path, &raw.request_headers);
        for (index, leg) in raw.compose.iter().flat_map(|compose| &compose.legs).enumerate() {
            warn(&key_path.key("compose").key("legs").index(index), &leg.request_headers);
        }
        let retain = |edits: &mut HeaderEdits| {
            edits.set.retain(|(name, _)| !identity.contains(name.as_str()));
            edits.add.retain(|(name, _)| !identity.contains(name.as_str()));
        };
        retain(&mut route.request_headers);
        if let Action::Compose(compose) = &mut route.action {
            compose.legs.iter_mut().for_each(|leg| retain(&mut leg.request_headers));
        }
    }

    /// Endpoints that are valid, but at which no upstream can answer.
    fn warn_of_endpoints(&mut self, raw: &RawConfig) {
        let edge = raw.listeners.edge.address.parse::<SocketAddr>().ok();
        let section = KeyPath::Root.key("upstreams");
        for (name, upstream) in &raw.upstreams {
            for (index, text) in upstream.endpoints.iter().enumerate() {
                let local = text.parse().ok().filter(|it: &SocketAddr| it.ip().is_loopback());
                let message = if text.starts_with(':') {
                    "has no host, so it gets no requests"
                } else if edge.zip(local).is_some_and(|(edge, it)| super::overlap(edge, it)) {
                    "is the edge's own address, so requests return to the edge"
                } else {
                    continue;
                };
                let help = "write the upstream's `HOST:PORT`";
                self.warn(&section.key(name).key("endpoints").index(index), message, help);
            }
        }
    }

    /// A template engine leaves an empty string where its variable was not set.
    fn warn_of_empty_audiences(&mut self, raw: &RawConfig) {
        let section = KeyPath::Root.key("providers");
        for (name, provider) in &raw.providers {
            let mut audiences = provider.jwt.iter().flat_map(|jwt| &jwt.audiences);
            if let Some(index) = audiences.position(|audience| audience.trim().is_empty()) {
                self.warn(
                    &section.key(name).key("jwt").key("audiences").index(index),
                    "is empty, so it matches no real token",
                    "write the JWT's `aud` claim exactly",
                );
            }
        }
    }

    fn warn_of_unserved_route(
        &mut self,
        key_path: &KeyPath<'_>,
        route: &RawRoute,
        has_only_edge: bool,
    ) {
        let forwards = route.upstream.is_some() || route.compose.is_some();
        let has_action = forwards || route.redirect.is_some() || route.answer.is_some();
        if !has_action && has_only_edge && route.require != "deny" {
            let message = "has no action, so the edge serves none of its requests";
            self.warn(key_path, message, "add `upstream`, `compose`, `redirect` or `answer`");
        }
        let edits = &route.request_headers;
        if !forwards
            && edits.set.len() + edits.add.len() + edits.rename.len() + edits.remove.len() > 0
        {
            self.warn(
                &key_path.key("request_headers"),
                "has no effect: it applies only to requests that the edge forwards",
                "add `upstream`; behind another proxy, edit headers in that proxy",
            );
        }
        let methods = &route.matches.methods;
        let is_rejected = |method: &String| method == "CONNECT" || method == "TRACE";
        if has_action && !methods.is_empty() && methods.iter().all(is_rejected) {
            let message = "the edge rejects `CONNECT` and `TRACE`, so it never serves this route";
            self.warn(&key_path.key("match").key("methods"), message, "list another method");
        }
    }

    /// Values that no request has.
    fn warn_of_unmatched_values(&mut self, key_path: &KeyPath<'_>, route: &RawRoute) {
        if route.matches.path.strip_prefix('~').is_some_and(cannot_match_path) {
            self.warn(
                &key_path.key("match").key("path"),
                "never matches: the expression must match the whole path, which starts with `/`",
                "start the expression with `/` or `.*`",
            );
        }
    }

    fn warn_of_revocations(&mut self, raw: &RawConfig) {
        let jwts = || raw.providers.values().filter_map(|provider| provider.jwt.as_ref());
        let issuers: Vec<_> = jwts().map(|jwt| tollgate_auth::Issuer::new(&jwt.issuer)).collect();
        // An issuer without a value may be any.
        let are_known = !self.references.lacks_issuer();
        let section = KeyPath::Root.key("authorization");
        let section = section.key("revoked");
        for (index, revocation) in raw.authorization.revoked.iter().enumerate() {
            let (key_path, name) = (section.index(index), &*revocation.issuer);
            if are_known && !issuers.iter().any(|issuer| issuer.matches(name)) {
                let message = format!(
                    "no provider has the issuer `{}`, so this entry revokes nothing",
                    excerpt(name)
                );
                let help = did_you_mean(name, jwts().map(|jwt| &*jwt.issuer));
                let help = help.unwrap_or_else(|| "write the JWT's `iss` claim exactly".to_owned());
                self.warn(&key_path.key("issuer"), message, help);
            }
            if revocation.issued_before > SECONDS_MAX {
                let message = format!(
                    "{} is thousands of years from now, so the user's future JWTs are revoked too",
                    revocation.issued_before
                );
                let help = "write the time in seconds, not milliseconds";
                self.warn(&key_path.key("issued_before"), message, help);
            }
        }
    }

    /// Without any `tiers`, a tier is only a label for headers and policies.
    fn warn_of_unknown_tiers(&mut self, raw: &RawConfig) {
        let of_routes = raw.routes.iter().flat_map(|route| route.tiers.keys());
        let tiers: Vec<_> = raw.tiers.keys().chain(of_routes).map(String::as_str).collect();
        let mut check = |key_path: &KeyPath<'_>, name: &str| {
            if name.is_empty() || tiers.is_empty() || tiers.contains(&name) {
                return;
            }
            let shown = excerpt(name);
            let message = format!("`tiers` has no `{shown}`, so each limit's own rate applies");
            let help = did_you_mean(name, tiers.iter().copied())
                .unwrap_or_else(|| format!("if that is intended, add `{shown}: {{}}` to `tiers`"));
            self.warn(key_path, message, help);
        };
        for (name, requirement) in &raw.requirements {
            let section = KeyPath::Root.key("requirements");
            check(&section.key(name).key("anonymous_tier"), &requirement.anonymous_tier);
        }
        for (name, provider) in &raw.providers {
            let Some(certificate) = &provider.certificate else { continue };
            let section = KeyPath::Root.key("providers");
            check(&section.key(name).key("certificate").key("tier"), &certificate.tier);
        }
    }

    /// A route with `require: none` reads no credential.
    fn warn_of_missing_identity(&mut self, key_path: &KeyPath<'_>, route: &RawRoute) {
        let help = "name a provider in `require`";
        if !route.scopes.is_empty() {
            let message = "with `require: none` no request has scopes, so every request gets 403";
            self.warn(&key_path.key("scopes"), message, help);
        }
        if ["identity.roles", "identity.scopes", "claims."]
            .iter()
            .any(|it| route.allow.contains(it))
        {
            let message = "with `require: none` no request has roles, scopes or claims";
            self.warn(&key_path.key("allow"), message, help);
        }
        for (index, leg) in route.compose.iter().flat_map(|compose| &compose.legs).enumerate() {
            if ["{identity.", "{claims."].iter().any(|variable| leg.path.contains(variable)) {
                let message = "with `require: none` no request has an identity, so this leg fails";
                let compose = key_path.key("compose");
                self.warn(&compose.key("legs").index(index).key("path"), message, help);
            }
        }
    }
}

/// Whether every match of a regular expression starts with a letter or digit.
fn cannot_match_path(expression: &str) -> bool {
    let mut letters = expression.trim_start_matches('^').chars();
    letters.next().is_some_and(|first| first.is_ascii_alphanumeric())
        && !letters.as_str().starts_with(['?', '*', '{'])
        && !expression.contains('|')
}

#[cfg(test)]
#[path = "ineffective_tests.rs"]
mod tests;
