//! Selects the response headers that denials and errors get too.
//!
//! Security headers only restrict a browser, so they always apply. Others must be listed: on a
//! denial, `Cache-Control` would get it cached, and `Set-Cookie` would reach a stranger.

use std::collections::HashMap;
use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use tollgate_edge::{HeaderEdits, HeaderTemplate, Route};

use super::Field;
use crate::raw::{RawConfig, RawHeaderEdits};
use crate::report::excerpt;

/// The beginnings of the names of security headers.
const SECURITY_HEADERS: [&str; 14] = [
    "content-security-policy",
    "cross-origin-",
    "expect-ct",
    "feature-policy",
    "origin-agent-cluster",
    "permissions-policy",
    "referrer-policy",
    "strict-transport-security",
    "x-content-type-options",
    "x-dns-prefetch-control",
    "x-download-options",
    "x-frame-options",
    "x-permitted-cross-domain-policies",
    "x-xss-protection",
];

/// Those of a route's written headers that all its responses get.
pub(super) fn always_headers(
    route: &Field<'_>,
    raw: &RawHeaderEdits,
    edits: &HeaderEdits,
) -> Box<[(HeaderName, HeaderTemplate)]> {
    let written = || edits.set.iter().chain(&edits.add);
    let section = route.key("response_headers");
    for (field, listed) in section.key("always").items(&raw.always) {
        let mut edited = raw.set.keys().chain(raw.add.keys()).chain(&raw.remove);
        let is_edited = edited.any(|name| name.eq_ignore_ascii_case(listed));
        if !is_edited && !written().any(|(name, _)| name == listed.as_str()) {
            let message = format!("header `{}` has no value", excerpt(listed));
            field.warn(message, "give it one in `set` or `add`");
        }
    }
    written().filter(|(name, _)| is_always(name, raw)).cloned().collect()
}

/// The headers for requests without a route: the defaults that have no placeholder. Defaults are
/// validated as parts of routes, so their values come from there.
pub(super) fn unrouted_headers(raw: &RawConfig, built: &HashMap<Arc<str>, Route>) -> HeaderMap {
    let defaults = &raw.route_defaults.response_headers;
    let mut headers = HeaderMap::new();
    for default @ (name, _) in defaults.set.iter().chain(&defaults.add) {
        let heir = raw.routes.iter().find(|route| {
            let own = &route.response_headers;
            own.set.iter().chain(&own.add).any(|edit| edit == default)
        });
        let Some(heir) = heir.and_then(|heir| built.get(&*heir.id)) else { continue };
        if let Some((name, value)) = heir.always_headers.iter().find(|it| it.0 == name.as_str())
            && let Some(value) = value.fixed().filter(|_| is_always(name, defaults))
        {
            headers.insert(name, value.clone());
        }
    }
    headers
}

fn is_always(name: &HeaderName, raw: &RawHeaderEdits) -> bool {
    SECURITY_HEADERS.iter().any(|start| name.as_str().starts_with(start))
        || raw.always.iter().any(|listed| name == listed.as_str())
}
