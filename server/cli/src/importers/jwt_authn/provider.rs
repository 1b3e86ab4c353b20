//! Converts Envoy's `JwtProvider`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tollgate_config::{LEEWAY_MAX, public_issuer_claim};

use super::Field;
use super::text_set::TextSet;

const CONVERTED_FIELDS: [&str; 15] = [
    "issuer",
    "audiences",
    "subjects",
    "require_expiration",
    "max_lifetime",
    "allowed_algorithms",
    "clock_skew_seconds",
    "claim_to_headers",
    "forward_payload_header",
    "forward",
    "remote_jwks",
    "local_jwks",
    "from_headers",
    "from_params",
    "from_cookies",
];

/// Fields that have no part in the filter's decision.
const SKIPPED_FIELDS: [&str; 7] = [
    "payload_in_metadata",
    "header_in_metadata",
    "failed_status_in_metadata",
    "normalize_payload_in_metadata",
    "pad_forward_payload_header",
    "clear_route_cache",
    "jwt_cache_config",
];

const PUBLIC_KEY_ALGORITHMS: [&str; 9] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];
const SECRET_ALGORITHMS: [&str; 3] = ["HS256", "HS384", "HS512"];

/// Envoy's clock skew, which it also uses in place of 0.
const DEFAULT_SKEW_SECONDS: u64 = 60;

/// Where a request carries a JWT.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Location {
    Header(String),
    Query(String),
    Cookie(String),
}

#[derive(Clone, Debug)]
pub(super) struct Provider {
    /// The provider's name in the output.
    pub(super) name: String,
    /// Empty for any issuer.
    pub(super) issuer: String,
    pub(super) audiences: Vec<String>,
    pub(super) locations: BTreeSet<Location>,
    /// Conditions in CEL that its JWTs must meet.
    pub(super) checks: Vec<String>,
    /// The headers that it fills, each with its claim.
    pub(super) headers: BTreeMap<String, String>,
    requires_expiry: bool,
    /// The keys of `jwt` that the other fields do not decide.
    settings: Value,
}

impl Provider {
    /// Converts a provider, or names the setting that prevents it.
    pub(super) fn read(
        name: String,
        source: Field<'_>,
        note: &mut dyn FnMut(String),
    ) -> Result<Self, String> {
        let unknown = source.others(&[&CONVERTED_FIELDS[..], &SKIPPED_FIELDS].concat());
        if let Some(field) = unknown.first() {
            return Err(format!("the unknown field `{field}`"));
        }
        let (locations, from) = locations(source)?;
        let checks = checks(source)?;
        let keys = keys(source, note)?;
        let settings = json!({
            "algorithms": algorithms(source, &keys, note),
            "keys": keys,
            "from": from,
            "forward": source.get("forward").boolean() == Some(true),
            "leeway": format!("{}s", leeway(source, note)),
            // Envoy limits the time that is left, which `checks` does too.
            "max_lifetime": "0s",
        });
        let skipped = source.others(&CONVERTED_FIELDS);
        if !skipped.is_empty() {
            note(format!("skipped `{}`, on which no decision depends", skipped.join("`, `")));
        }
        if let Some(header) = source.get("forward_payload_header").text() {
            note(format!(
                "the header `{header}` of `forward_payload_header` is reserved but stays empty; \
                 send the claims that upstreams read with `authorization.headers`"
            ));
        }
        Ok(Self {
            name,
            issuer: source.get("issuer").scalar(),
            audiences: texts(source.get("audiences")),
            locations,
            checks,
            headers: claim_headers(source, note),
            requires_expiry: source.get("require_expiration").boolean() == Some(true),
            settings,
        })
    }

    /// Who chooses the names of its users.
    fn origin(&self) -> &str {
        if self.issuer.is_empty() { &self.name } else { &self.issuer }
    }

    /// The provider's section `jwt`.
    fn definition(&self, notes: &mut Vec<String>) -> Value {
        let mut note = |text: &str| notes.push(format!("provider `{}`: {text}", self.name));
        let mut jwt = self.settings.clone();
        let mut required = Vec::new();
        if self.requires_expiry {
            required.push("exp");
        }
        if !self.issuer.is_empty() {
            jwt["issuer"] = self.issuer.as_str().into();
        }
        if self.audiences.is_empty() {
            note("unlike Envoy, it rejects JWTs with an `aud` claim until you set `audiences`");
        } else {
            jwt["audiences"] = json!(self.audiences);
            required.push("aud");
        }
        jwt["required_claims"] = json!(required);
        if let Some(claim) = public_issuer_claim(&self.issuer) {
            jwt["tenants"] = json!([]);
            note(&format!(
                "anybody can get JWTs from this issuer, and `tenants: []` accepts them, as Envoy \
                 did; to accept only your own, set `tenant_claim: {claim}` and list them in \
                 `tenants`"
            ));
        }
        jwt
    }
}

/// The section `providers`. Users and clients get a prefix if there are several issuers.
pub(super) fn section(providers: &[&Provider], notes: &mut Vec<String>) -> Value {
    let mut prefixes = BTreeMap::new();
    for provider in providers {
        prefixes.entry(provider.origin()).or_insert_with(|| format!("{:.63}:", provider.name));
    }
    let mut section = json!({});
    for provider in providers {
        let mut jwt = provider.definition(notes);
        if prefixes.len() > 1 {
            let prefix = &prefixes[provider.origin()];
            jwt["claims"] = json!({"user_prefix": prefix, "client_prefix": prefix});
        }
        section[&provider.name] = json!({"jwt": jwt});
    }
    if prefixes.len() > 1 {
        let note = "added `user_prefix` and `client_prefix`, because two issuers can use one name \
                    for different callers; if equal names are the same caller, set them to `\"\"`";
        notes.push(note.to_owned());
    }
    section
}

pub(super) fn texts(list: Field<'_>) -> Vec<String> {
    list.repeated().into_iter().map(Field::scalar).collect()
}

/// Where to look for JWTs, also as the key `from`.
fn locations(source: Field<'_>) -> Result<(BTreeSet<Location>, Vec<Value>), String> {
    let mut all = BTreeSet::new();
    for header in source.get("from_headers").repeated() {
        let prefix = header.get("value_prefix").scalar();
        let scheme = prefix.trim().to_owned();
        if !scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(format!("the `value_prefix` `{prefix}`, which is not a word and a space"));
        }
        all.insert((Location::Header(header.get("name").scalar().to_ascii_lowercase()), scheme));
    }
    for name in texts(source.get("from_params")) {
        all.insert((Location::Query(name), String::new()));
    }
    for name in texts(source.get("from_cookies")) {
        all.insert((Location::Cookie(name), String::new()));
    }
    if all.is_empty() {
        all.insert((Location::Header("authorization".to_owned()), "Bearer".to_owned()));
        all.insert((Location::Query("access_token".to_owned()), String::new()));
    }
    let mut from = Vec::new();
    for (location, scheme) in &all {
        from.push(match location {
            Location::Header(name) if scheme.is_empty() => json!({"header": name}),
            Location::Header(name) => json!({"header": name, "scheme": scheme}),
            Location::Query(name) => json!({"query": name}),
            Location::Cookie(name) => json!({"cookie": name}),
        });
    }
    Ok((all.into_iter().map(|(location, _)| location).collect(), from))
}

fn checks(source: Field<'_>) -> Result<Vec<String>, String> {
    let mut checks = Vec::new();
    if source.get("subjects").is_present() {
        checks.push(match TextSet::from_matcher(source.get("subjects")) {
            Some(TextSet::Exact(text)) => format!("claims.sub == {}", json!(text)),
            Some(TextSet::Prefix(text)) => format!("claims.sub.startsWith({})", json!(text)),
            Some(set) => {
                format!("claims.sub.matches({})", json!(format!("^(?:{})$", set.to_regex())))
            }
            None => return Err("a matcher of `subjects` that has no equivalent".to_owned()),
        });
    }
    if source.get("max_lifetime").is_present() {
        let Some(seconds) = source.get("max_lifetime").seconds() else {
            return Err("a `max_lifetime` that is no duration such as `300s`".to_owned());
        };
        checks.push(format!("int(claims.exp) <= int(request.time) + {seconds}"));
    }
    Ok(checks)
}

fn leeway(source: Field<'_>, note: &mut dyn FnMut(String)) -> u64 {
    let skew = match source.get("clock_skew_seconds").number() {
        None | Some(0) => DEFAULT_SKEW_SECONDS,
        Some(skew) => skew,
    };
    let leeway = skew.min(LEEWAY_MAX.as_secs());
    if leeway < skew {
        note(format!("`clock_skew_seconds` was lowered from {skew} to {leeway}, the maximum"));
    }
    leeway
}

fn claim_headers(source: Field<'_>, note: &mut dyn FnMut(String)) -> BTreeMap<String, String> {
    let mut headers = BTreeMap::new();
    for entry in source.get("claim_to_headers").repeated() {
        let mut claim = "claims".to_owned();
        if let Some(name) = entry.get("claim_name").text() {
            claim = format!("claims.{name}");
        }
        for segment in entry.get("claim_path").repeated() {
            claim = format!("{claim}[{}]", json!(segment.get("key").scalar()));
        }
        let header = entry.get("header_name").scalar().to_ascii_lowercase();
        if let Some(replaced) = headers.insert(header.clone(), claim.clone()) {
            note(format!("the header `{header}` gets only `{claim}`, and not `{replaced}` too"));
        }
    }
    if !headers.is_empty() {
        note("unlike in Envoy, a claim that is a list or object is not sent as base64".to_owned());
    }
    headers
}

fn keys(source: Field<'_>, note: &mut dyn FnMut(String)) -> Result<Value, String> {
    let remote = source.get("remote_jwks");
    let local = source.get("local_jwks");
    if let Some(url) = remote.get("http_uri").get("uri").text() {
        return Ok(remote_keys(url, remote, note));
    }
    if let Some(file) = local.get("filename").text() {
        return Ok(json!({"file": file}));
    }
    if let Some(text) = local.get("inline_string").text() {
        if text.trim_start().starts_with('{') {
            // Envoy's own examples break a key's modulus into lines, which JSON does not allow.
            return Ok(json!({"inline": String::from_iter(text.lines().map(str::trim))}));
        }
        return Ok(json!({"inline": text}));
    }
    if let Some(encoded) = local.get("inline_bytes").text()
        && let Ok(bytes) = STANDARD.decode(encoded.trim())
        && let Ok(text) = String::from_utf8(bytes)
    {
        return Ok(json!({"inline": text}));
    }
    Err("no keys in `remote_jwks.http_uri`, or in a file or text of `local_jwks`".to_owned())
}

fn remote_keys(url: &str, remote: Field<'_>, note: &mut dyn FnMut(String)) -> Value {
    let mut keys = json!({"url": url});
    if let Some(seconds) = remote.get("cache_duration").seconds() {
        keys["refresh_interval"] = format!("{}s", seconds.clamp(10, 86_400)).into();
    }
    let is_plaintext = url.starts_with("http://");
    if is_plaintext {
        keys["insecure_http"] = true.into();
    }
    let uri = url.parse::<http::Uri>().unwrap_or_default();
    let host = uri.host().unwrap_or_default();
    let is_internal = !host.contains('.')
        || host.parse::<IpAddr>().is_ok()
        || [".local", ".internal", ".svc"].iter().any(|suffix| host.ends_with(suffix));
    let mut text = format!("keys are fetched from `{host}` itself, not from Envoy's cluster");
    if is_plaintext || is_internal {
        keys["private_networks"] = true.into();
    } else {
        text.push_str("; if its address is private, add `private_networks: true` to `keys`");
    }
    note(text);
    keys
}

/// Envoy accepts each algorithm that a key fits. A provider here has secrets or public keys.
fn algorithms(source: Field<'_>, keys: &Value, note: &mut dyn FnMut(String)) -> Vec<&'static str> {
    let inline = keys["inline"].as_str().unwrap_or_default();
    let jwks: Value = serde_json::from_str(inline).unwrap_or_default();
    let inline_keys = Field::new(&jwks).get("keys").repeated();
    let secrets = inline_keys.iter().filter(|key| key.get("kty").text() == Some("oct")).count();
    let mut algorithms = PUBLIC_KEY_ALGORITHMS.to_vec();
    if secrets > 0 && secrets == inline_keys.len() {
        algorithms = SECRET_ALGORITHMS.to_vec();
    } else if secrets > 0 {
        note("only its public keys verify JWTs; give its `oct` keys a provider".to_owned());
    } else if let Some(file) = keys["file"].as_str() {
        note(format!(
            "the guess is that `{file}` has public keys; for `oct` keys, write `algorithms: [HS256]`"
        ));
    }
    let allowed = texts(source.get("allowed_algorithms"));
    if !allowed.is_empty() {
        algorithms.retain(|name| allowed.iter().any(|it| it.eq_ignore_ascii_case(name)));
    }
    for name in allowed {
        if !algorithms.iter().any(|it| it.eq_ignore_ascii_case(&name)) {
            note(format!("JWTs with the algorithm `{name}` are rejected"));
        }
    }
    algorithms
}
