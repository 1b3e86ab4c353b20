//! Validates the cookie that keeps a client on one endpoint or version.

use std::collections::HashSet;
use std::fmt::Write as _;

use tollgate_core::route::HostPattern;
use tollgate_edge::StickyCookie;

use super::{Field, is_header_name};
use crate::raw::{RawConfig, RawSameSite, RawStickyCookie};

pub(super) fn validate(field: &Field<'_>, raw: &RawStickyCookie, default: &str) -> StickyCookie {
    let name = if raw.name.is_empty() { default } else { &raw.name };
    if !is_header_name(name) {
        field.key("name").expected("a cookie name such as `affinity`", name);
    }
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b';';
    if !raw.path.starts_with('/') || !raw.path.bytes().all(is_plain) {
        field.key("path").expected("a path such as `/shop`", &raw.path);
    }
    let mut attributes = format!("; Path={}", raw.path);
    // Writing to memory does not fail.
    match HostPattern::parse(raw.domain.trim_start_matches('.')) {
        _ if raw.domain.is_empty() => {}
        Some(HostPattern::Exact(domain)) => drop(write!(attributes, "; Domain={domain}")),
        _ => field.key("domain").expected("a domain such as `example.com`", &raw.domain),
    }
    let max_age = field.key("max_age").duration(raw.max_age);
    if !max_age.is_zero() {
        let _ = write!(attributes, "; Max-Age={}", max_age.as_secs().max(1));
    }
    let _ = write!(attributes, "; HttpOnly; SameSite={:?}", raw.same_site);
    // Browsers drop these cookies unless they are `Secure`.
    let needs_secure = raw.same_site == RawSameSite::None
        || ["__Secure-", "__Host-"].iter().any(|prefix| name.starts_with(prefix));
    if needs_secure && raw.secure == Some(false) {
        field.key("secure").reject(
            "browsers reject this cookie with `secure: false`",
            "remove `secure`, or use neither `same_site: none` nor a name that starts with `__`",
        );
    }
    if name.starts_with("__Host-") && (raw.path != "/" || !raw.domain.is_empty()) {
        let message =
            "browsers reject a `__Host-` cookie with a `domain` or another `path` than `/`";
        field.key("name").reject(message, "use the prefix `__Secure-`, or remove those keys");
    }
    let is_secure = raw.secure.or(needs_secure.then_some(true));
    StickyCookie { name: name.into(), attributes: attributes.into(), is_secure }
}

/// Warns of cookies that overwrite each other. Routes may share their version's cookie.
pub(super) fn warn_of_shared_names(root: &Field<'_>, raw: &RawConfig) {
    let scope = |it: &RawStickyCookie| (it.name.clone(), it.domain.clone(), it.path.clone());
    let of_routes = raw.routes.iter().filter_map(|it| it.upstream.as_ref()?.sticky_cookie.as_ref());
    let (mut used, section) = (of_routes.map(scope).collect::<HashSet<_>>(), root.key("upstreams"));
    for (name, upstream) in &raw.upstreams {
        let cookie = upstream.sticky_cookie.as_ref().filter(|cookie| !cookie.name.is_empty());
        if cookie.is_some_and(|cookie| !used.insert(scope(cookie))) {
            section.key(name).key("sticky_cookie").key("name").warn(
                "another `sticky_cookie` has this name, so they overwrite each other on one host",
                "give each cookie its own `name`",
            );
        }
    }
}
