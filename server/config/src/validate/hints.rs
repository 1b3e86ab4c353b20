//! Help texts that translate the notations of other gateways into Tollgate's.
//!
//! They only explain values that validation has rejected, and never decide what is valid.

use http::HeaderName;
use tollgate_core::route::{PathPattern, PatternError};

use crate::report::excerpt;

pub(super) const REGEX: &str = "the syntax is that of Rust's `regex` crate, without look-around \
                                or backreferences; write `~(?i)…` to ignore case";

pub(super) const ONE_AUTH_NAME: &str = "write one name from `providers`; to combine providers, \
                                        define `requirements: {NAME: {any: [A, B]}}` and write \
                                        that name";

/// Help for an invalid `match.path`.
pub(super) fn path_pattern(text: &str, error: PatternError) -> String {
    let is_valid = |text: &String| PathPattern::parse(text).is_ok() && excerpt(text) == *text;
    if text.starts_with("~*") {
        return r"write `~(?i)` to ignore case, and match the whole path: `~(?i).*\.png`"
            .to_owned();
    }
    if error == PatternError::Regex {
        return REGEX.to_owned();
    }
    if let Some(pattern) = Some(translate_path(text)).filter(is_valid) {
        // `/admin*` also covers `/administration`, which a route that denies must not lose.
        let stem = text.strip_suffix('*').filter(|stem| stem.ends_with(char::is_alphanumeric));
        return match stem {
            Some(stem) => format!(
                "write `{pattern}` for this path and everything below it, or `~{stem}.*` for \
                 every path that starts with `{stem}`"
            ),
            None => format!("write `{pattern}`"),
        };
    }
    let is_regex = text.starts_with('^') || text.ends_with('$') || text.contains(['[', '\\']);
    if is_regex && text.starts_with(['^', '/']) && is_valid(&format!("~{text}")) {
        return format!(
            "write `~{text}`: a regular expression starts with `~` and must match the whole path"
        );
    }
    error.to_string()
}

/// The pattern that a path of nginx, Traefik, APISIX or OpenAPI probably means; it may be invalid.
fn translate_path(text: &str) -> String {
    let inside = |start: &str| text.strip_prefix(start)?.strip_suffix("`)");
    let prefix = inside("PathPrefix(`").or_else(|| text.strip_prefix("^~ "));
    let path = inside("Path(`").or_else(|| text.strip_prefix("= ")).unwrap_or(text);
    let unanchored = path.trim_start_matches('^').trim_end_matches('$');
    let wildcards = ["(/|$)(.*)", "(/.*)?", "(.*)", ".*", "**", "*"];
    let prefix = prefix.or_else(|| wildcards.iter().find_map(|end| unanchored.strip_suffix(end)));
    let path = prefix.unwrap_or(path);
    if path.contains(['(', '$', '+', ':']) {
        return String::new();
    }
    let segments = path.split('/').filter(|segment| !segment.is_empty()).map(|segment| {
        let name = segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
        name.map_or_else(|| segment.to_owned(), |name| format!(":{name}"))
    });
    let segments: Vec<_> = segments.chain(prefix.map(|_| "*".to_owned())).collect();
    format!("/{}", segments.join("/"))
}

/// Help for an invalid `upstream.path` or `redirect.path`.
pub(super) fn target_path(text: &str) -> Option<&'static str> {
    let is_url = text.contains("://") || text.contains("$request_uri") || text.contains("$uri");
    is_url.then_some(
        "omit `path` to keep the request's path and query; a redirect sets the rest of the URL \
         with `scheme`, `host` and `port`",
    )
}

/// Help for an invalid entry of `match.hosts`.
pub(super) fn host_pattern(text: &str) -> &'static str {
    if text == "*" {
        "omit `hosts` to match every host"
    } else if text.contains(['*', '~', '^', '{']) {
        "the only wildcard is a leading `*.`, as in `*.example.com`; regular expressions are not \
         supported in hosts"
    } else {
        "write each host as its own list entry, without scheme, port or path: `[example.com, \
         '*.example.com']`"
    }
}

/// Help for an invalid `upstream.host` or `redirect.host`.
pub(super) fn target_host(text: &str) -> &'static str {
    if text.contains(['$', '{', '%']) {
        "variables are not supported in `host`; omit the key to keep the request's host"
    } else {
        "write only the host, such as `example.com`; a redirect has the separate keys `scheme`, \
         `port` and `path`"
    }
}

/// Help for an invalid entry of `match.methods`.
pub(super) fn method(text: &str) -> String {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        format!("write the method in upper case: `{}`", excerpt(text).to_ascii_uppercase())
    } else if text.starts_with('!') {
        "negation is not supported; list the other methods, or add a route for this one".to_owned()
    } else {
        "write a list such as `[GET, POST]`, or omit `methods` to match every method".to_owned()
    }
}

/// Help for a header that no edit may name.
pub(super) fn protected_header(name: &HeaderName) -> &'static str {
    match name.as_str() {
        "host" => {
            "remove this entry: the edge forwards the client's `Host`, unless the route sets \
             `upstream.host`, or the upstream sets `host` or `health_check.host`"
        }
        "connection" | "upgrade" | "keep-alive" => {
            "remove this entry: the edge handles keep-alive and WebSocket upgrades automatically"
        }
        _ => "remove this entry",
    }
}

/// Tollgate's name for what another gateway counts requests by.
pub(super) fn limit_attribute(written: &str) -> Option<String> {
    // nginx's variables, and the spellings of expressions.
    let prefixes = [
        ("http_", "header"),
        ("request.headers.", "header"),
        ("headers.", "header"),
        ("header.", "header"),
        ("arg_", "query"),
        ("query.", "query"),
        ("cookie_", "cookie"),
        ("cookie.", "cookie"),
        ("jwt_claim_", "claim"),
        ("claims.", "claim"),
    ];
    let named = prefixes.into_iter().find_map(|(prefix, kind)| {
        let name = written.trim_start_matches('$').strip_prefix(prefix)?;
        Some(format!(
            "{kind}:{}",
            if kind == "header" { name.replace('_', "-") } else { name.into() }
        ))
    });
    let key = written.to_ascii_lowercase().replace(['$', '_', '-', '.'], "");
    let plain = match &*key {
        "remoteaddr" | "binaryremoteaddr" | "remoteaddress" | "clientip" | "sourceip"
        | "address" | "httpxforwardedfor" | "httpxrealip" => "ip",
        "consumer" | "consumername" | "credential" | "apikey" | "clientid" | "httpxapikey"
        | "httpapikey" | "identityclient" => "client",
        "sub" | "userid" | "remoteuser" | "identityuser" | "claimssub" => "user",
        "consumergroup" | "plan" => "tier",
        "routeid" => "route",
        "servername" | "httphost" | "requesthost" => "host",
        "requestmethod" => "method",
        "uri" | "requesturi" | "requestpath" | "url" => "path",
        _ => return named,
    };
    Some(plain.to_owned())
}

/// Help for an unknown name in a route's `auth` that stands for a kind of authentication.
pub(super) fn auth(name: &str) -> Option<&'static str> {
    let name = name.to_ascii_lowercase().replace(['_', '-'], "");
    Some(match name.trim_start_matches("auth").trim_end_matches("auth") {
        "false" | "off" | "no" | "public" | "anonymous" | "allow" => {
            "write `auth: none` for a route without authentication"
        }
        "key" | "apikey" => {
            "define a provider, such as `providers: {keys: {api_key: {}}}`, and write its name: \
             `auth: keys`"
        }
        "jwt" | "bearer" => {
            "define a provider, such as `providers: {idp: {jwt: {issuer: URL, audiences: \
             [NAME]}}}`, and write its name: `auth: idp`"
        }
        "basic" | "digest" | "hmac" | "ldap" => {
            "this authentication method is not supported; `providers` can verify JWTs, API keys \
             and client certificates"
        }
        _ => return None,
    })
}

#[cfg(test)]
#[path = "hints_tests.rs"]
mod tests;
