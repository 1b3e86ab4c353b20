//! Decides which keys and values a source line may show.
//!
//! A value is shown only if every key above it is known and none of them holds secrets. So a
//! misspelled `secret`, or an anchor under an `x-` key, hides its value too.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{SCHEMA, ratelimit};

/// Keys below which any value may be a secret. A key is one of them if it has the word as a part,
/// so that `decision_token` and future keys are covered.
const SECRET_WORDS: [&str; 5] = ["secret", "token", "pepper", "password", "credential"];

/// Further keys below which any value may be a secret. A descriptor's `value` may be an API key.
const SECRET_KEYS: [&str; 8] =
    ["inline", "key", "body", "default", "revoked", "value", "metadata", "tags"];

/// Mappings from names, which are shown, to values that may be secrets. A webhook's URL may be a
/// capability.
const HEADER_MAPS: [&str; 7] =
    ["set", "add", "headers", "identity_headers", "cookies", "query", "webhooks"];

/// Keys that hold no secret, although their name or their section suggests it.
const PUBLIC_KEYS: [&str; 7] = [
    "events",
    "invalid_token_rate",
    "issued_before",
    "issuer",
    "timeout",
    "token_binding",
    "tokens_file",
];

/// The same for keys that do hold secrets elsewhere, each with the key above it.
const PUBLIC_PAIRS: [(&str, &str); 4] = [
    ("cors", "headers"),
    ("from", "query"),
    ("ratelimit", "response_headers"),
    ("reserve", "default"),
];

/// Mappings from names that the user chooses to other names and numbers.
const PLAIN_MAPS: [&str; 3] = ["rename", "response_status", "values"];

/// Mappings in whose place people write a secret by mistake.
const SECRET_SECTIONS: [&str; 13] = [
    "introspection",
    "api_key",
    "api_keys",
    "authorization",
    "certificate",
    "jwt",
    "keys",
    "request_body",
    "request_headers",
    "request_query",
    "response_body",
    "response_headers",
    "tls",
];

/// Mappings whose keys the user chooses.
const NAMED_MAPS: [&str; 7] =
    ["limits", "members", "providers", "requirements", "retired_prefixes", "rollouts", "upstreams"];

/// A run of this many letters and digits is more likely generated than a name.
const RANDOM_CHARS_MIN: usize = 16;

/// What may be shown at a place in the document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Keys and values.
    Public,
    /// The same, in a descriptor, whose `key` is no secret.
    Descriptor,
    /// The same, where any key is valid and names a section.
    Names,
    /// The same, where any key is valid and names a tier.
    Tiers,
    /// The same, where any key is valid and has a plain value.
    Plain,
    /// Keys, but not a value that stands in place of the mapping.
    Section,
    /// Keys, but no value at any depth.
    Headers,
    /// Only known keys: the place holds secrets.
    Secret,
    /// Only known keys: the place may hold anything.
    Unknown,
}

impl Scope {
    /// The scope of the elements of a list that stands here. A route's `limits` is a list of
    /// settings, while the top-level one maps names to them.
    pub(super) fn of_elements(self) -> Self {
        if self == Self::Names { Self::Public } else { self }
    }

    /// Whether a value here may be shown.
    pub(super) fn shows(self, value: &str) -> bool {
        match self {
            _ if is_suspect(value) => false,
            Self::Public | Self::Descriptor | Self::Names | Self::Tiers | Self::Plain => true,
            Self::Section | Self::Headers | Self::Secret => is_harmless(value),
            Self::Unknown => is_harmless(value) || value.parse::<u16>().is_ok(),
        }
    }
}

/// Every key of `tollgate.yaml` and of rate-limit files, at any depth.
pub(super) struct KnownKeys(BTreeSet<String>);

impl KnownKeys {
    pub(super) fn new() -> Self {
        let mut keys = Self(ratelimit::all_keys().chain(["<<"]).map(str::to_owned).collect());
        keys.add_properties(&serde_json::from_str(SCHEMA).unwrap_or_default());
        keys
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.0.contains(key)
    }

    /// Whether a key of a mapping in `scope` may be shown.
    pub(super) fn shows(&self, scope: Scope, key: &str) -> bool {
        let is_open = !matches!(scope, Scope::Secret | Scope::Unknown);
        self.contains(key) || (is_open && !is_suspect_key(key))
    }

    /// The scope of the value of `key`, in a mapping in `scope` that stands below the key `parent`.
    pub(super) fn scope_below(&self, scope: Scope, parent: &str, key: &str) -> Scope {
        match scope {
            Scope::Secret if PUBLIC_KEYS.contains(&key) => Scope::Public,
            Scope::Headers | Scope::Secret => Scope::Secret,
            Scope::Unknown => Scope::Unknown,
            _ if key == "<<" => scope,
            Scope::Names => Scope::Section,
            Scope::Tiers => Scope::Plain,
            Scope::Plain if !self.contains(key) => Scope::Public,
            Scope::Descriptor if key == "key" => Scope::Public,
            _ if !self.contains(key) => Scope::Unknown,
            _ if PUBLIC_KEYS.contains(&key) || PUBLIC_PAIRS.contains(&(parent, key)) => {
                Scope::Public
            }
            _ if PLAIN_MAPS.contains(&key) || (parent, key) == ("claims", "limits") => Scope::Plain,
            _ if key == "tiers" => Scope::Tiers,
            _ if SECRET_WORDS.iter().any(|word| key.contains(word)) => Scope::Secret,
            _ if SECRET_KEYS.contains(&key) => Scope::Secret,
            _ if HEADER_MAPS.contains(&key) => Scope::Headers,
            _ if SECRET_SECTIONS.contains(&key) => Scope::Section,
            _ if NAMED_MAPS.contains(&key) => Scope::Names,
            _ if key == "descriptors" => Scope::Descriptor,
            _ => Scope::Public,
        }
    }

    fn add_properties(&mut self, schema: &Value) {
        let properties = schema.get("properties").and_then(Value::as_object);
        self.0.extend(properties.into_iter().flat_map(|map| map.keys().cloned()));
        let fields = schema.as_object().into_iter().flat_map(|fields| fields.values());
        for inner in fields.chain(schema.as_array().into_iter().flatten()) {
            self.add_properties(inner);
        }
    }
}

/// Whether text may be or contain a secret wherever it stands: credentials or a query in a URL, a
/// variable's default, a PEM block or a generated string.
pub(super) fn is_suspect(text: &str) -> bool {
    let is_random = |run: &str| {
        let count = |kind: fn(&u8) -> bool| run.bytes().filter(kind).count();
        let is_mixed = || count(u8::is_ascii_uppercase).min(count(u8::is_ascii_lowercase)) > 4;
        let has_digits = || (1..run.len()).contains(&count(u8::is_ascii_digit));
        run.len() >= RANDOM_CHARS_MIN && (has_digits() || is_mixed())
    };
    let has_default = |rest: &str| {
        let inner = rest.split('}').next().unwrap_or_default();
        let name = inner.strip_prefix("env:").unwrap_or(inner);
        !name.starts_with("file:") && name.contains([':', '-', '=', '|'])
    };
    ["@", ":-", "Bearer ", "Basic ", "-----"].iter().any(|mark| text.contains(mark))
        || text.split_once('?').is_some_and(|(_, query)| query.contains('='))
        || text.split("${").skip(1).any(has_default)
        || text.split(|c: char| !c.is_ascii_alphanumeric()).any(is_random)
}

/// As [`is_suspect`]. In `{secret:abc}`, the missing space makes the value a part of the key.
pub(super) fn is_suspect_key(key: &str) -> bool {
    is_suspect(key) || key.trim_start_matches(':').contains([':', '='])
}

/// Whether text is a boolean, a short number with a unit, one variable, or a field of an identity.
pub(super) fn is_harmless(text: &str) -> bool {
    const UNITS: [&str; 17] = [
        "ms", "s", "m", "h", "d", "/s", "/m", "/h", "/d", "/min", "/day", "/month", "r/s", "KB",
        "MB", "KiB", "MiB",
    ];

    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let is_quantity = (1..=4).contains(&(text.len() - unit.len())) && UNITS.contains(&unit);
    let is_name =
        |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "_./-".contains(c));
    let name = ["${env:", "${file:", "${"].iter().find_map(|open| text.strip_prefix(open));
    let is_variable = name.and_then(|name| name.strip_suffix('}')).is_some_and(is_name);
    let field = ["identity.", "claims."].iter().find_map(|root| text.strip_prefix(root));
    let is_field = field.is_some_and(is_name);
    matches!(text, "" | "true" | "false" | "null" | "off") || is_quantity || is_variable || is_field
}
