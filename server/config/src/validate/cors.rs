//! Validates a route's `cors`, and brings its values into the form that browsers compare with.

use http::HeaderName;
use tollgate_edge::{Cors, Origin};

use super::Field;
use crate::raw::RawCors;
use crate::report::excerpt;

/// The methods that browsers send in upper case, however a script spells them (Fetch, "Methods").
const NORMALIZED_METHODS: [&str; 6] = ["DELETE", "GET", "HEAD", "OPTIONS", "POST", "PUT"];

pub(super) fn validate(field: &Field<'_>, raw: &RawCors) -> Cors {
    let section = field.key("origins");
    let origins = section.items(&raw.origins).filter_map(|(at, text)| cors_origin(&at, text));
    let origins = origins.collect();
    if raw.origins.is_empty() {
        section.reject_if_decoded(
            "`cors.origins` must list at least one origin",
            "add an origin such as `https://shop.example`, or `'*'` for all origins",
        );
    }
    if raw.credentials {
        warn_about_credentials(field, raw);
    }
    let methods = cors_names(field, "methods", &raw.methods);
    Cors {
        origins,
        methods: methods.into_iter().flat_map(method_spellings).collect(),
        headers: cors_names(field, "headers", &raw.headers),
        expose: cors_names(field, "expose", &raw.expose),
        credentials: raw.credentials,
        max_age: field.key("max_age").duration(raw.max_age),
    }
}

fn cors_origin(field: &Field<'_>, text: &str) -> Option<Origin> {
    let Some(origin) = Origin::parse(text) else {
        let message = format!(
            "invalid CORS origin `{}`: expected `https://HOST`, `http://HOST` or `*`",
            excerpt(text)
        );
        field.error_with_help(message, origin_help(text));
        return None;
    };
    if !origin.can_match() {
        let message = format!(
            "CORS origin `{}` never matches because its host or port is invalid",
            excerpt(text)
        );
        field.warn(message, "write an origin such as `https://shop.example:8443`");
    }
    Some(origin)
}

/// Validates the list of methods or header names under `key`.
fn cors_names(field: &Field<'_>, key: &str, all: &[String]) -> Vec<Box<str>> {
    let section = field.key(key);
    for (index, text) in all.iter().enumerate() {
        let (at, name) = (section.index(index), excerpt(text));
        if HeaderName::try_from(text).is_err() {
            at.reject(
                format!("invalid name `{name}` in `cors.{key}`"),
                "write each name as its own list entry, or `'*'` to allow all",
            );
        } else if text != "*" && text.contains('*') {
            let message = format!(
                "the `*` in `{name}` is not a wildcard: browsers compare CORS names literally"
            );
            at.warn(message, "list each name, or write `*` alone");
        } else if key == "expose" && text.eq_ignore_ascii_case("set-cookie") {
            let message = "exposing `Set-Cookie` has no effect because browsers never let scripts \
                           read this header";
            at.warn(message, "remove `Set-Cookie` from `cors.expose`");
        }
    }
    all.iter().map(|text| text.as_str().into()).collect()
}

/// Browsers refuse `*` with credentials (Fetch, "CORS protocol and credentials"). The edge
/// echoes the origin, which removes that protection.
fn warn_about_credentials(field: &Field<'_>, cors: &RawCors) {
    for (index, text) in cors.origins.iter().enumerate() {
        if Origin::parse(text).is_some_and(|origin| origin.is_unrestricted()) {
            let message = format!(
                "origin `{}` with `credentials: true` lets third-party sites act as a signed-in \
                 user and read the responses",
                excerpt(text)
            );
            let help =
                "list your own origins, such as `https://*.shop.example`, or remove `credentials`";
            field.key("origins").index(index).warn(message, help);
        }
    }
}

fn origin_help(text: &str) -> Option<&'static str> {
    if text == "null" {
        Some("any site can send the origin `null`, so only `*` without `credentials` allows it")
    } else if text.contains([',', '\\', '^', '(']) || text == ".*" {
        Some(
            "write each origin as its own list entry; regular expressions are not supported, but \
             wildcards such as `https://*.shop.example` are",
        )
    } else if !text.is_ascii() {
        Some("write the host in Punycode, as browsers send it: `xn--bcher-kva.example`")
    } else {
        let has_path = text.split_once("://").is_some_and(|(_, rest)| rest.contains('/'));
        has_path.then_some("an origin has no path: remove the `/` and what follows it")
    }
}

/// The spellings in which browsers may send a configured method. They compare methods exactly, and
/// send `patch` as the script wrote it.
fn method_spellings(method: Box<str>) -> impl Iterator<Item = Box<str>> {
    let upper: Box<str> = method.to_ascii_uppercase().into();
    let is_sent = method != upper && !NORMALIZED_METHODS.contains(&&*upper);
    std::iter::once(upper).chain(is_sent.then_some(method))
}
