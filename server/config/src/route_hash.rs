//! A digest of what a file says of a route, by which nodes know which of their configurations an edge apart has.
//!
//! It is of `match`, `require`, `scopes`, `allow`, `limits` and `upstream`, as they stand at the route: of what they
//! name (a limit's numbers, a provider, an upstream's endpoints) nothing is in it, because a node has the newest of
//! that. Edges and nodes of different versions compare it, so its form is fixed:
//!
//! 1. The keys above and their values, as JSON without spaces. Keys stand in the order of their bytes. What is not
//!    set, or set to its default, is left out. Lists are sets: each text once, in the order of their bytes. Lengths
//!    of time and sizes are texts as `1m30s` and `10MiB`; a size that is no whole number of KiB is a number. Of
//!    `upstream`, how requests are divided and what happens when the service fails is left out, because nobody is
//!    judged by it: `split` is the names of its services.
//! 2. SHA-256 of `tollgate-route-1`, a line feed and that text.
//! 3. `1-` and the first 16 bytes in hexadecimal digits.
//!
//! A new key of a route is left out where it is not set, and so changes no digest. Whatever else changes the form
//! takes the next number: nodes that know another one find no route of theirs, and judge by its name.

use std::fmt::Write as _;
use std::sync::Arc;

use aws_lc_rs::digest;
use serde_json::{Map, Value, json};

use super::raw::{RawForward, RawMatch, RawRoute};

/// The form's number, and what the digest begins with.
const FORM: &str = "1-";
const BEGINNING: &[u8] = b"tollgate-route-1\n";

/// Bytes of the digest: nobody chooses routes to find two that are equal in it.
const BYTES: usize = 16;

/// The digest of a route.
///
/// # Errors
/// A value cannot be written as JSON; all of today's can.
pub(super) fn route_hash(route: &RawRoute) -> serde_json::Result<Arc<str>> {
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(BEGINNING);
    context.update(text(route)?.as_bytes());
    let mut hash = String::with_capacity(FORM.len() + 2 * BYTES);
    hash.push_str(FORM);
    for byte in context.finish().as_ref().iter().take(BYTES) {
        // Writing to memory does not fail.
        let _ = write!(hash, "{byte:02x}");
    }
    Ok(hash.into())
}

/// What the digest is of.
fn text(route: &RawRoute) -> serde_json::Result<String> {
    let RawRoute { matches, require, scopes, allow, limits, upstream, .. } = route;
    let upstream = upstream.as_ref().map(|forward| -> serde_json::Result<_> {
        let mut said = serde_json::to_value(forward)?;
        if let Value::Object(said) = &mut said {
            said.retain(|key, _| !["sticky", "breaker", "fallback"].contains(&key.as_str()));
            let services = forward.split.iter().map(|version| version.service.as_str());
            said.insert("split".to_owned(), services.collect());
        }
        // Its other keys have their defaults.
        let usual: RawForward = serde_json::from_value(json!({"service": ""}))?;
        Ok(set(said, &serde_json::to_value(usual)?))
    });
    let said = json!({
        "match": set(serde_json::to_value(matches)?, &serde_json::to_value(RawMatch::default())?),
        "require": require,
        "scopes": scopes,
        "allow": allow,
        "limits": limits,
        "upstream": upstream.transpose()?,
    });
    let nothing = json!({
        "match": {}, "scopes": [], "allow": "", "limits": [], "upstream": null,
    });
    let mut text = String::new();
    write(&set(said, &nothing), &mut text);
    Ok(text)
}

/// Without what is as it is `usual`ly.
fn set(said: Value, usual: &Value) -> Value {
    let Value::Object(said) = said else { return said };
    Value::Object(said.into_iter().filter(|(key, value)| usual.get(key) != Some(value)).collect())
}

fn write(value: &Value, text: &mut String) {
    match value {
        Value::Object(map) => write_object(map, text),
        Value::Array(list) => {
            let mut all: Vec<_> = list.iter().map(Value::to_string).collect();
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
