//! Warns of names that refer to nothing, and of routes that can serve no request.

use tollgate_core::name_set::NameSet;
use tollgate_edge::{Action, HeaderEdits, Route};

use super::{Field, Inputs};
use crate::raw::{RawConfig, RawHeaderEdits, RawRoute};
use crate::report::excerpt;
use crate::suggest::did_you_mean;

/// The year 5138 in seconds, and 1973 in milliseconds.
const SECONDS_MAX: u64 = 100_000_000_000;

pub(super) fn warn_of_ineffective(root: &Field<'_>, raw: &RawConfig, inputs: &Inputs) {
    warn_of_revocations(root, raw, inputs);
    warn_of_unknown_tiers(root, raw);
    warn_of_empty_audiences(root, raw);
    warn_of_misprinted_type(root, raw);
    super::loops::warn_of_endpoints(root, raw);
    warn_of_decision_timeout(root, raw);
    super::sticky_cookie::warn_of_shared_names(root, raw);
    let listeners = &raw.listeners;
    let is_off = |address: &str| address == "off";
    let are_others_off = is_off(&listeners.grpc.address)
        && listeners.grpc.socket.is_empty()
        && is_off(&listeners.http.address);
    // A file that configures only the edge is not written for another proxy.
    let is_set = |listener| root.document().is_set(&["listeners", listener]);
    let has_edge = !listeners.edge.address.is_empty() && !is_off(&listeners.edge.address);
    let has_only_edge = (are_others_off || has_edge && !is_set("grpc") && !is_set("http"))
        && raw.cluster.members.is_empty()
        && raw.agent.nodes.is_empty();
    super::certificate_sources::warn_of_missing(root, raw, has_only_edge);
    if !has_only_edge {
        super::unremovable_headers::warn_of_edits(root, raw);
    }
    if !has_edge && !raw.routes.iter().any(RawRoute::has_action) {
        warn_of_response_headers(root, raw);
    }
    let section = root.key("routes");
    for (field, route) in section.items(&raw.routes) {
        warn_of_unserved_route(&field, route, has_only_edge);
        warn_of_unmatched_values(&field, route);
        warn_of_removed_cookie(&field, route, raw);
        if route.auth == "none" {
            warn_of_missing_identity(&field, route);
        }
    }
}

/// One warning is enough, because all routes may have the edits of `route_defaults`.
fn warn_of_response_headers(root: &Field<'_>, raw: &RawConfig) {
    let has_edits = |route: &RawRoute| {
        let edits = &route.response_headers;
        route.auth != "deny"
            && edits.set.len() + edits.add.len() + edits.rename.len() + edits.remove.len() > 0
    };
    if let Some(index) = raw.routes.iter().position(has_edits) {
        root.key("routes").index(index).key("response_headers").warn(
            "only the edge applies all of `response_headers`",
            "edit the headers in the proxy that forwards these requests; behind another proxy, \
             `remove` denies every request, and only Envoy over gRPC applies `set`",
        );
    }
}

/// Released examples have `target+jwt` in place of `at+jwt`.
fn warn_of_misprinted_type(root: &Field<'_>, raw: &RawConfig) {
    for (name, provider) in &raw.providers {
        if provider.jwt.iter().flat_map(|jwt| &jwt.types).any(|it| it == "target+jwt") {
            root.key("providers").key(name).key("jwt").key("types").warn(
                "`target+jwt` is not a type of JWT",
                "write `at+jwt`, the type of access tokens (RFC 9068)",
            );
        }
    }
}

/// A node that waits for an issuer must not look dead to a standalone edge.
fn warn_of_decision_timeout(root: &Field<'_>, raw: &RawConfig) {
    let name = &raw.listeners.edge.decision_service;
    let is_set = root.document().is_set(&["upstreams", name, "timeout"]);
    let Some(nodes) = raw.upstreams.get(name).filter(|_| is_set) else { return };
    let issuers = raw.providers.values().filter_map(|it| it.introspection.as_ref());
    let services = raw.providers.values().filter_map(|it| it.http.as_ref());
    if let Some(longest) = issuers
        .map(|it| it.timeout.unchecked.0)
        .chain(services.map(|it| it.timeout.unchecked.0))
        .max()
        .filter(|it| *it * 2 >= nodes.timeout.unchecked.0)
    {
        root.key("upstreams").key(name).key("timeout").warn(
            format!("each of its two attempts ends before a provider's `timeout` of {longest:?}"),
            "remove or raise this timeout, or lower that one; a slow issuer would look like a failed node",
        );
    }
}

fn warn_of_removed_cookie(field: &Field<'_>, route: &RawRoute, raw: &RawConfig) {
    let Some(forward) = &route.upstream else { return };
    let services = forward.split.iter().map(|it| &it.service).chain([&forward.service]);
    let mut upstreams = services.filter_map(|name| raw.upstreams.get(name));
    let is_sticky =
        forward.sticky_cookie.is_some() || upstreams.any(|it| it.sticky_cookie.is_some());
    let edits = &route.response_headers;
    let mut lost = edits.remove.iter().chain(edits.set.keys());
    if is_sticky && lost.any(|name| name.eq_ignore_ascii_case("set-cookie")) {
        let message = "editing `set-cookie` also removes the edge's `sticky_cookie`";
        field.key("response_headers").warn(message, "remove one of the two settings");
    }
}

/// Removes the edits of identity headers, which only authorization may write, and warns of each.
pub(super) fn drop_identity_edits(
    field: &Field<'_>,
    raw: &RawRoute,
    route: &mut Route,
    identity: &NameSet,
) {
    let warn = |field: &Field<'_>, raw: &RawHeaderEdits| {
        let section = field.key("request_headers");
        for (key, values) in [("set", &raw.set), ("add", &raw.add)] {
            for name in values.keys().filter(|it| identity.contains(&it.to_ascii_lowercase())) {
                let message = format!(
                    "setting `{}` has no effect because the name is reserved for identity headers",
                    excerpt(name)
                );
                let help = "use another header name, or remove this one from \
                            `authorization.headers`, `authorization.reserved_headers` and the \
                            route's `identity_headers`";
                section.key(key).key(name).warn(message, help);
            }
        }
        for (from, to) in &raw.rename {
            if identity.contains(&to.to_ascii_lowercase()) {
                let message = format!(
                    "the renamed header is removed because `{}` is reserved for identity headers",
                    excerpt(to)
                );
                section.key("rename").key(from).warn(message, "use another header name");
            }
        }
    };
    warn(field, &raw.request_headers);
    for (index, leg) in raw.compose.iter().flat_map(|compose| &compose.requests).enumerate() {
        warn(&field.key("compose").key("requests").index(index), &leg.request_headers);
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

/// A template engine leaves an empty string where its variable was not set.
fn warn_of_empty_audiences(root: &Field<'_>, raw: &RawConfig) {
    let section = root.key("providers");
    for (name, provider) in &raw.providers {
        let mut audiences = provider.jwt.iter().flat_map(|jwt| &jwt.audiences);
        if let Some(index) = audiences.position(|audience| audience.trim().is_empty()) {
            section.key(name).key("jwt").key("audiences").index(index).warn(
                "an empty entry of `audiences` matches no real JWT",
                "write the JWT's `aud` claim exactly",
            );
        }
    }
}

fn warn_of_unserved_route(field: &Field<'_>, route: &RawRoute, has_only_edge: bool) {
    let forwards = route.upstream.is_some() || route.compose.is_some();
    let has_action = route.has_action();
    if !has_action && has_only_edge && route.auth != "deny" {
        let message = format!(
            "route `{}` has no action, so the edge does not serve its requests",
            excerpt(&route.id)
        );
        field.warn(message, "add `upstream`, `compose`, `redirect` or `direct_response`");
    }
    let edits = &route.request_headers;
    if !forwards && edits.set.len() + edits.add.len() + edits.rename.len() + edits.remove.len() > 0
    {
        field.key("request_headers").warn(
            "`request_headers` has no effect because the route has no `upstream` or `compose`",
            "add `upstream`; if another proxy forwards these requests, edit the headers there",
        );
    }
    let methods = &route.matches.methods;
    let is_rejected = |method: &String| method == "CONNECT" || method == "TRACE";
    if has_action && !methods.is_empty() && methods.iter().all(is_rejected) {
        let message = "the edge rejects `CONNECT` and `TRACE`, so it never serves this route";
        field
            .key("match")
            .key("methods")
            .warn(message, "list a method other than `CONNECT` and `TRACE`");
    }
}

/// Values that no request has.
fn warn_of_unmatched_values(field: &Field<'_>, route: &RawRoute) {
    let section = field.key("match");
    for (field, path) in section.key("path").paths(&route.matches.path) {
        warn_of_path(&field, path);
    }
    // These are nginx's notations for the default server, and for a domain with its subdomains.
    for (field, host) in section.key("hosts").items(&route.matches.hosts) {
        if host == "_" || host.starts_with('.') {
            field.warn(
                format!("host `{}` is matched literally, not as a wildcard", excerpt(host)),
                "write `*.example.com` for subdomains, or omit `hosts` to match every host",
            );
        }
    }
}

fn warn_of_path(field: &Field<'_>, path: &str) {
    if !path.starts_with('~') && (path.contains('|') || path.contains(".+") || path.ends_with('$'))
    {
        field.warn(
            format!("path `{}` is matched literally, not as a regular expression", excerpt(path)),
            "start a regular expression with `~`, as in `\"~/api/(a|b)(/.*)?\"`; percent-encode \
             the character if you mean it literally",
        );
    }
    // In nginx and Kong, an expression that is anchored only at its start matches a prefix.
    if path.starts_with("~^/") && !path.ends_with(['$', '*', '+', '?']) {
        field.warn(
            "the regular expression must match the whole path, not only its start",
            "append `.*` to match a prefix, or `$` if you mean the whole path",
        );
    }
}

fn warn_of_revocations(root: &Field<'_>, raw: &RawConfig, inputs: &Inputs) {
    let names = || {
        raw.providers.iter().filter_map(|(name, provider)| {
            let opaque = provider.introspection.as_ref().map(|it| &*it.issuer);
            provider.jwt.as_ref().map(|it| it.issuer.as_deref().unwrap_or(name)).or(opaque)
        })
    };
    let issuers: Vec<_> = names().map(tollgate_auth::Issuer::new).collect();
    // An issuer without a value may be any.
    let accepts_any = raw.providers.values().flat_map(|it| &it.jwt).any(|it| it.issuer.is_none());
    let are_known = !inputs.lacks_issuer() && !accepts_any;
    let section = root.key("authorization");
    let section = section.key("revoked");
    for (index, revocation) in raw.authorization.revoked.iter().enumerate() {
        let (field, name) = (section.index(index), &*revocation.issuer);
        if are_known && name == tollgate_auth::Issuer::UNNAMED {
            let message = "a revocation for `none` in the file applies to all issuers";
            field.key("issuer").warn(message, "replace `none` with the tokens' issuer");
        } else if are_known && !issuers.iter().any(|issuer| issuer.matches(name)) {
            let message = format!(
                "the revocation has no effect because no provider has the issuer `{}`",
                excerpt(name)
            );
            let help = did_you_mean(name, names());
            let help = help.unwrap_or_else(|| {
                "write the JWT's `iss` claim exactly, or remove the entry".to_owned()
            });
            // Without any issuer, no token passes that the entry could mean.
            if issuers.is_empty() {
                field.key("issuer").warn(message, help);
            } else {
                field.key("issuer").reject_if_decoded(message, help);
            }
        }
        if revocation.issued_before > SECONDS_MAX {
            let message = format!(
                "`issued_before: {}` is thousands of years in the future, so the user's future \
                 JWTs are revoked too",
                revocation.issued_before
            );
            let help = "write the time in seconds, not milliseconds";
            field.key("issued_before").warn(message, help);
        }
    }
}

/// Without any `tiers`, a tier is only a label for headers and policies.
fn warn_of_unknown_tiers(root: &Field<'_>, raw: &RawConfig) {
    let of_routes = raw.routes.iter().flat_map(|route| route.tiers.keys());
    let former = raw.tiers.values().flat_map(|tier| &tier.renamed_from);
    let tiers: Vec<_> =
        raw.tiers.keys().chain(of_routes).chain(former).map(String::as_str).collect();
    let check = |field: &Field<'_>, name: &str| {
        if name.is_empty() || tiers.is_empty() || tiers.contains(&name) {
            return;
        }
        let shown = excerpt(name);
        let message = format!("unknown tier `{shown}`; the default quotas apply");
        let help = did_you_mean(name, tiers.iter().copied()).unwrap_or_else(|| {
            format!("define the tier under `tiers`; `{shown}: {{}}` keeps the default quotas")
        });
        field.warn(message, help);
    };
    for (name, requirement) in &raw.requirements {
        let section = root.key("requirements");
        check(&section.key(name).key("anonymous_tier"), &requirement.anonymous_tier);
    }
    for (name, provider) in &raw.providers {
        let Some(certificate) = &provider.certificate else { continue };
        let section = root.key("providers");
        check(&section.key(name).key("certificate").key("tier"), &certificate.tier);
    }
}

/// A route with `auth: none` reads no credential.
fn warn_of_missing_identity(field: &Field<'_>, route: &RawRoute) {
    let help = "name a provider in `auth`";
    if !route.scopes.is_empty() {
        let message = "`scopes` denies every request with 403, because a route with `auth: none` \
                       reads no credential";
        field.key("scopes").warn(message, help);
    }
    if ["identity.roles", "identity.scopes", "claims."].iter().any(|it| route.allow.contains(it)) {
        let message =
            "`allow` uses roles, scopes or claims, which are always empty with `auth: none`";
        field.key("allow").warn(message, help);
    }
    for (index, leg) in route.compose.iter().flat_map(|compose| &compose.requests).enumerate() {
        if ["{identity.", "{claims."].iter().any(|variable| leg.path.contains(variable)) {
            let message = "the subrequest always fails: its path uses the client's identity, but \
                           the route has `auth: none`";
            let compose = field.key("compose");
            compose.key("requests").index(index).key("path").warn(message, help);
        }
    }
}

#[cfg(test)]
#[path = "ineffective_tests.rs"]
mod tests;
