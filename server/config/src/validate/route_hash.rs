//! Hash of a route's configuration. Nodes use it to tell which of their configurations a standalone
//! edge has.
//!
//! It covers `match`, `allow_from`, `auth`, `scopes`, `allow`, `limits` and `upstream` as written on
//! the route or inherited, but not what they refer to (a limit's numbers, a provider, an upstream's endpoints),
//! because the node has the newest of those. Edges and nodes of different versions compare it, so
//! the format is fixed:
//!
//! 1. The keys above and their values, as JSON without spaces. Keys stand in the order of their
//!    bytes. What is not set, or set to its default, is left out. Lists are sets: each text once,
//!    in the order of their bytes. Lengths of time and sizes are texts as `1m30s` and `10MiB`; a
//!    size that is no whole number of KiB is a number. Of `upstream`, how requests are divided and
//!    what happens when the service fails is left out, because no decision uses it: `split` is
//!    the names of its services. `auth` is spelled `require`; `FORMAT_NAMES` has the other keys
//!    that keep their first names. An entry of `limits` that has only a name is that name. The
//!    `allow` of `route_defaults` is `inherited_allow`.
//! 2. SHA-256 of `tollgate-route-1`, a line feed and that text.
//! 3. `1-` and the first 16 bytes in hexadecimal digits.
//!
//! A new route key is omitted when unset, so it changes no hash. Any other format change takes the
//! next number: nodes with a different format then find no matching hash, and apply
//! `on_route_mismatch`. `route_digests.rs` covers further settings.

use std::sync::Arc;

use aws_lc_rs::digest;
use serde_json::{Map, Value, json};
use tollgate_core::hex;

use crate::raw::{RawForward, RawLimitUse, RawMatch, RawRoute};

/// The format version, which prefixes the hash.
const FORMAT_PREFIX: &str = "1-";
const DOMAIN_SEPARATOR: &[u8] = b"tollgate-route-1\n";

/// Keys of `match` and `upstream`, with their names in the hashed text.
const FORMAT_NAMES: [(&str, &str); 3] =
    [("client_ips", "sources"), ("max_body_size", "body_bytes_max"), ("timeout", "answer_timeout")];

/// Keys of `upstream` that no decision uses.
const UNHASHED: [&str; 8] = [
    "sticky",
    "sticky_cookie",
    "skip_unhealthy",
    "mirror",
    "circuit_breaker",
    "fallback",
    "upgrades",
    "reverse_rewrite",
];

/// Digest length. Routes are not chosen by an adversary looking for collisions.
const BYTES: usize = 16;

/// The digest of a route.
///
/// # Errors
/// A value cannot be written as JSON; all of today's can.
pub(super) fn route_hash(route: &RawRoute, inherited_allow: &str) -> serde_json::Result<Arc<str>> {
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(DOMAIN_SEPARATOR);
    context.update(canonical_json(route, inherited_allow)?.as_bytes());
    Ok(format!("{FORMAT_PREFIX}{}", hex::encode(&context.finish().as_ref()[..BYTES])).into())
}

/// The text that is hashed.
fn canonical_json(route: &RawRoute, inherited_allow: &str) -> serde_json::Result<String> {
    let RawRoute { matches, allow_from, auth, scopes, allow, limits, upstream, .. } = route;
    let limits = limits.iter().map(|entry| -> serde_json::Result<_> {
        let unset = serde_json::to_value(RawLimitUse::default())?;
        let set = without_defaults(serde_json::to_value(entry)?, &unset);
        Ok(if set == json!({"name": entry.name}) { json!(entry.name) } else { set })
    });
    let upstream = upstream.as_ref().map(|forward| -> serde_json::Result<_> {
        let mut configured = serde_json::to_value(forward)?;
        if let Value::Object(configured) = &mut configured {
            configured.retain(|key, _| !UNHASHED.contains(&key.as_str()));
            let services = forward.split.iter().map(|version| version.service.as_str());
            configured.insert("split".to_owned(), services.collect());
        }
        Ok(without_defaults(configured, &serde_json::to_value(RawForward::default())?))
    });
    let configured = json!({
        "match": without_defaults(serde_json::to_value(matches)?, &serde_json::to_value(RawMatch::default())?),
        "require": auth,
        "scopes": scopes,
        "allow": allow,
        "allow_from": allow_from,
        "allow_path_forms": route.allow_path_forms,
        "inherited_allow": inherited_allow,
        "limits": limits.collect::<serde_json::Result<Vec<_>>>()?,
        "upstream": upstream.transpose()?,
        "show_quotas": route.show_quotas,
    });
    let empty = json!({
        "match": {}, "scopes": [], "allow": "", "limits": [], "upstream": null,
        "allow_from": [], "inherited_allow": "", "show_quotas": false, "allow_path_forms": [],
    });
    let mut text = String::new();
    write(&without_defaults(configured, &empty), &mut text);
    Ok(text)
}

/// Drops the entries that equal their default, and gives the others their names in the format.
fn without_defaults(configured: Value, defaults: &Value) -> Value {
    let Value::Object(configured) = configured else { return configured };
    let set = configured.into_iter().filter(|(key, value)| defaults.get(key) != Some(value));
    set.map(|(key, value)| match FORMAT_NAMES.iter().find(|(name, _)| *name == key) {
        Some((_, in_format)) => ((*in_format).to_owned(), value),
        None => (key, value),
    })
    .collect()
}

fn write(value: &Value, text: &mut String) {
    match value {
        Value::Object(map) => write_object(map, text),
        Value::Array(list) => {
            let element = |value| {
                let mut text = String::new();
                write(value, &mut text);
                text
            };
            let mut all: Vec<_> = list.iter().map(element).collect();
            all.sort_unstable();
            all.dedup();
            text.push('[');
            text.push_str(&all.join(","));
            text.push(']');
        }
        other => text.push_str(&other.to_string()),
    }
}

fn write_object(map: &Map<String, Value>, text: &mut String) {
    // In the order of their bytes, whatever order the map keeps.
    let mut keys: Vec<_> = map.iter().collect();
    keys.sort_unstable_by_key(|(key, _)| *key);
    text.push('{');
    for (at, (key, value)) in keys.into_iter().enumerate() {
        text.push_str(if at == 0 { "" } else { "," });
        text.push_str(&Value::from(key.as_str()).to_string());
        text.push(':');
        write(value, text);
    }
    text.push('}');
}

#[cfg(test)]
#[path = "route_hash_tests.rs"]
mod tests;
