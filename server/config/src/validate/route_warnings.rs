//! Warns about edge settings that are valid one by one, but unsafe or without effect together.

use std::collections::HashMap;

use ipnet::IpNet;
use serde_json::Value;
use tollgate_core::lenient_name::fold_case;
use tollgate_edge::{EdgeRules, Route, RouteTable};

use super::Field;
use super::exposure::has_edge_address;
use super::listeners::networks;
use crate::raw::{RawBodyEdits, RawConfig, RawNonJson, RawRoute};
use crate::report::excerpt;

pub(super) fn warn_about_route(field: &Field<'_>, raw: &RawRoute, route: &Route) {
    if let Some(edits) = &raw.request_body {
        warn_about_request_body(&field.key("request_body"), edits);
    }
    if let Some(edits) = raw.request_query.as_ref().filter(|edits| !edits.exact_names) {
        let names = edits.remove.iter().chain(edits.rename.keys()).chain(edits.set.keys());
        warn_about_letter_case(&field.key("request_query"), names);
    }
    if let Some(risk) = route.errors.as_ref().and_then(|format| format.injection_risk()) {
        field.key("error_format").warn(
            risk,
            "use placeholders only in JSON, plain text, or the text of an HTML or XML element, \
             with the charset UTF-8",
        );
    }
    warn_about_missing_challenge(field, raw);
    if raw.close_on_token_expiry == Some(true) && raw.auth == "none" {
        field.key("close_on_token_expiry").warn(
            "`close_on_token_expiry` has no effect on this route",
            "set it on a route that takes tokens or client certificates",
        );
    }
    let (section, edits) = (field.key("response_headers"), &raw.response_headers);
    for (key, headers) in [("set", &edits.set), ("add", &edits.add)] {
        for (name, value) in headers {
            let (lower_name, value) = (name.to_ascii_lowercase(), value.to_ascii_lowercase());
            if let Some((message, help)) = header_warning(&lower_name, &value, raw, route) {
                section.key(key).key(name).warn(message, help);
            }
        }
    }
}

/// Warns of edits that deny all requests of a route, where the file shows that another proxy gets
/// them. It is no error, because a standalone edge can serve the same routes.
pub(super) fn warn_of_edge_only_edits(section: &Field<'_>, raw: &RawConfig, table: &RouteTable) {
    if has_edge_address(raw) {
        return;
    }
    let has_proxies = !raw.listeners.http.forward_auth.proxies.is_empty();
    let rules = EdgeRules::by_route(table);
    for (index, route) in raw.routes.iter().enumerate() {
        let Some(key) = rules.get(&*route.id).and_then(|it| it.edge_only_key) else { continue };
        if has_proxies || route.upstream.is_none() {
            section.index(index).warn(
                format!("behind another proxy, `{key}` denies every request of this route"),
                "only Tollgate's edge can make that edit; make it in your proxy, and remove the key",
            );
        }
    }
}

/// A 401 that the route makes itself needs a challenge (RFC 9110 §11.6.1).
fn warn_about_missing_challenge(field: &Field<'_>, raw: &RawRoute) {
    let mut written = raw.response_headers.set.keys().chain(raw.response_headers.add.keys());
    if written.any(|name| name.eq_ignore_ascii_case("www-authenticate")) {
        return;
    }
    let message = "a 401 response needs a `WWW-Authenticate` header";
    let help = "add `response_headers: {set: {www-authenticate: Bearer}}`, or use status 403";
    if raw.direct_response.as_ref().is_some_and(|reply| reply.status.unchecked == 401) {
        field.key("direct_response").key("status").warn(message, help);
    }
    if raw.response_status.iter().any(|(from, to)| *to == 401 && from != "401") {
        field.key("response_status").warn(message, help);
    }
}

/// The networks of a `trusted_proxies` list.
pub(super) fn proxy_networks(field: &Field<'_>, raw: &[String]) -> Vec<IpNet> {
    let networks = networks(field, raw);
    if let Some(all) = networks.iter().find(|network| network.prefix_len() == 0) {
        field.warn(
            format!("`{all}` in `trusted_proxies` lets any client spoof its IP address"),
            "list only the networks of your proxies",
        );
    }
    networks
}

fn warn_about_request_body(field: &Field<'_>, edits: &RawBodyEdits) {
    let sets_variable = edits.set.values().any(has_placeholder);
    let is_guard = sets_variable || !edits.remove.is_empty() || !edits.keep.is_empty();
    if is_guard && edits.on_non_json == RawNonJson::Pass {
        field.key("on_non_json").warn(
            "with `on_non_json: pass`, a client can bypass the body edits by sending a body that \
             is not JSON",
            "use `on_non_json: reject` if the upstream relies on the edits",
        );
    }
    if !edits.exact_names {
        let pointers = edits.remove.iter().chain(edits.rename.keys()).chain(edits.set.keys());
        warn_about_letter_case(field, pointers);
    }
}

fn warn_about_letter_case<'n>(field: &Field<'_>, names: impl Iterator<Item = &'n String>) {
    let mut seen = HashMap::new();
    for name in names {
        let first = *seen.entry(fold_case(name).collect::<String>()).or_insert(name);
        if first != name {
            let (first, name) = (excerpt(first), excerpt(name));
            field.warn(
                format!(
                    "`{first}` and `{name}` refer to the same JSON field or query parameter, \
                     because names are matched without regard to case"
                ),
                "remove one of the names, or set `exact_names: true` if the upstream is \
                 case-sensitive",
            );
        }
    }
}

/// The message and help for a response header that the route writes, both in lower case.
fn header_warning(
    name: &str,
    value: &str,
    raw: &RawRoute,
    route: &Route,
) -> Option<(&'static str, &'static str)> {
    let is_shared = value.contains("public") || value.contains("s-maxage");
    let is_markup = value.contains("html") || value.contains("xml");
    let mut inserted = raw.response_body.iter().flat_map(|edits| edits.set.values());
    Some(match name {
        _ if name.starts_with("access-control-") && raw.cors.is_some() => (
            "setting an `Access-Control-*` header has no effect because the route's `cors` \
             replaces these headers",
            "remove the header edit, and use the keys of `cors`",
        ),
        "access-control-allow-origin" if value == "null" => (
            "`Access-Control-Allow-Origin: null` is unsafe: any site can send this origin from a \
             sandboxed frame",
            "list your own origins in `cors.origins`",
        ),
        "cache-control" if is_shared && route.caching.is_personal() => (
            "the edge changes this `Cache-Control` value to `private`, because the route's \
             responses depend on the client",
            "remove `public` and `s-maxage`, or set `cache_headers: keep` if all clients may \
             share a response",
        ),
        "content-type" if is_markup && (raw.compose.is_some() || inserted.any(has_placeholder)) => {
            (
                "an HTML or XML `Content-Type` allows cross-site scripting here: the edge builds \
                 the body as JSON and does not escape markup",
                "use a JSON content type, such as `application/json`",
            )
        }
        _ => return None,
    })
}

fn has_placeholder(value: &Value) -> bool {
    match value {
        Value::String(text) => text.replace("{{", "").contains('{'),
        Value::Array(all) => all.iter().any(has_placeholder),
        Value::Object(all) => all.values().any(has_placeholder),
        _ => false,
    }
}

#[cfg(test)]
#[path = "route_warnings_tests.rs"]
mod tests;
