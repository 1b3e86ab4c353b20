//! Envoy's `JwtProvider`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tollgate_config::{LEEWAY_MAX, public_issuer_claim};

use super::{Field, skipped_fields};

/// Fields with no equivalent, and what to do instead.
const UNSUPPORTED: [(&str, &str); 6] = [
    ("forward_payload_header", "use `authorization.headers` to forward claims as headers"),
    (
        "payload_in_metadata",
        "ext_authz returns the user, client, tier and route as dynamic metadata, and the claims \
         that the context extension `tollgate.identity` lists",
    ),
    ("header_in_metadata", "Tollgate has no equivalent setting"),
    (
        "failed_status_in_metadata",
        "ext_authz returns the denial reason in the dynamic metadata field `reason`",
    ),
    ("subjects", "restrict subjects with a route policy such as `allow: claims.sub == …`"),
    ("normalize_payload_in_metadata", "Tollgate always parses the scope claim as a list"),
];

/// Fields that are translated.
const TRANSLATED: [&str; 12] = [
    "issuer",
    "audiences",
    "require_expiration",
    "max_lifetime",
    "clock_skew_seconds",
    "claim_to_headers",
    "forward",
    "remote_jwks",
    "local_jwks",
    "from_headers",
    "from_params",
    "from_cookies",
];

/// Turns a provider's name into a valid one.
pub(super) fn sanitize_name(name: &str) -> String {
    let fit = |letter: char| match letter.to_ascii_lowercase() {
        letter @ ('a'..='z' | '0'..='9' | '.' | '_' | '-') => letter,
        _ => '-',
    };
    name.chars().take(64).map(fit).collect()
}

/// One provider; headers that it sets from claims are added to `headers`.
pub(super) fn translate(
    name: &str,
    provider: &Field<'_>,
    headers: &mut Map<String, Value>,
    notes: &mut Vec<String>,
) -> Value {
    let mut note = |text: &str| notes.push(format!("provider `{name}`: {text}"));
    let issuer = provider.get("issuer").text().unwrap_or_default();
    let audiences = provider.get("audiences").texts();
    let mut require = vec!["exp", "iss", "aud", "sub"];
    if audiences.is_empty() {
        note("`audiences` is empty, so JWTs with an `aud` claim are rejected; set `audiences`");
        require.retain(|claim| *claim != "aud");
    }
    if !provider.get("require_expiration").is_true() {
        note("JWTs without an `exp` claim will be rejected, although Envoy accepted them");
    }
    let lifetime = provider.get("max_lifetime").seconds().unwrap_or(0);
    let skew = provider.get("clock_skew_seconds").number().unwrap_or(60);
    let leeway = skew.min(LEEWAY_MAX.as_secs());
    if leeway < skew {
        note(&format!("`clock_skew_seconds` was lowered from {skew} to {leeway}, the maximum"));
    }
    claim_headers(provider, headers, &mut note);
    note_skipped(provider, &mut note);
    let mut jwt = json!({
        "issuer": issuer,
        "audiences": audiences,
        "keys": keys(provider, &mut note),
        "from": sources(provider),
        "forward": provider.get("forward").is_true(),
        "leeway": format!("{leeway}s"),
        "max_lifetime": format!("{lifetime}s"),
        "required_claims": require,
    });
    if issuer.is_empty() && ["file", "inline"].iter().any(|key| jwt["keys"].get(key).is_some()) {
        require.retain(|claim| *claim != "iss");
        jwt["required_claims"] = json!(require);
        jwt.as_object_mut().map(|jwt| jwt.remove("issuer"));
    } else if issuer.is_empty() {
        note("`issuer` must be set: unlike Envoy, Tollgate requires it with fetched keys");
    }
    if jwt["keys"] == json!({}) {
        jwt.as_object_mut().map(|jwt| jwt.remove("keys"));
    }
    if let Some(claim) = public_issuer_claim(issuer) {
        jwt["tenants"] = json!([]);
        note(&format!(
            "anybody can get JWTs from this issuer, and `tenants: []` accepts them, as Envoy did; \
             to accept only your own, set `tenant_claim: {claim}` and list them in `tenants`"
        ));
    }
    json!({"jwt": jwt})
}

/// Gives each issuer's users and clients a prefix, if there are several issuers.
pub(super) fn add_prefixes(providers: &mut Map<String, Value>, notes: &mut Vec<String>) {
    let issuer = |name: &str, provider: &Value| {
        provider["jwt"]["issuer"].as_str().unwrap_or(name).to_owned()
    };
    let mut prefixes = BTreeMap::new();
    for (name, provider) in providers.iter() {
        // Names have at most as many bytes as prefixes.
        prefixes.entry(issuer(name, provider)).or_insert_with(|| format!("{name:.63}:"));
    }
    if prefixes.len() < 2 {
        return;
    }
    for (name, provider) in providers {
        let prefix = &prefixes[&issuer(name, provider)];
        provider["jwt"]["claims"] = json!({"user_prefix": prefix, "client_prefix": prefix});
    }
    let note = "added `user_prefix` and `client_prefix`, because two issuers can use one name for \
                different callers; if equal names are the same caller, set them to `\"\"`";
    notes.push(note.to_owned());
}

fn claim_headers(
    provider: &Field<'_>,
    headers: &mut Map<String, Value>,
    note: &mut dyn FnMut(&str),
) {
    for claim in provider.get("claim_to_headers").list() {
        let parts = (claim.get("header_name").text(), claim.get("claim_name").text());
        let (Some(header), Some(claim)) = parts else {
            note("skipped a `claim_to_headers` entry without `header_name` or `claim_name`");
            continue;
        };
        let source = Value::from(format!("claims.{claim}"));
        let replaced = headers.insert(header.to_ascii_lowercase(), source.clone());
        if let Some(replaced) = replaced.filter(|replaced| *replaced != source) {
            note(&format!(
                "header `{header}` is mapped to two claims; all providers will use {source} \
                 instead of {replaced}"
            ));
        }
    }
}

fn note_skipped(provider: &Field<'_>, note: &mut dyn FnMut(&str)) {
    for (field, instead) in UNSUPPORTED {
        if provider.get(field).is_present() {
            note(&format!("skipped unsupported field `{field}`; {instead}"));
        }
    }
    let known: Vec<_> = TRANSLATED.into_iter().chain(UNSUPPORTED.map(|(field, _)| field)).collect();
    let remote = provider.get("remote_jwks");
    for (source, known) in [
        (*provider, &known[..]),
        (remote, &["http_uri", "cache_duration"]),
        (remote.get("http_uri"), &["uri"]),
        (provider.get("local_jwks"), &["filename", "inline_string"]),
    ] {
        skipped_fields(source, known).for_each(|text| note(&text));
    }
    for (name, duration) in [("max_lifetime", *provider), ("cache_duration", remote)] {
        if duration.get(name).is_present() && duration.get(name).seconds().is_none() {
            note(&format!("skipped `{name}`: expected a duration in seconds, such as `300s`"));
        }
    }
}

fn keys(provider: &Field<'_>, note: &mut dyn FnMut(&str)) -> Value {
    let (remote, local) = (provider.get("remote_jwks"), provider.get("local_jwks"));
    if let Some(url) = remote.get("http_uri").get("uri").text() {
        let mut keys = json!({"url": url});
        if let Some(seconds) = remote.get("cache_duration").seconds() {
            let refresh = seconds.clamp(10, 86_400);
            if refresh != seconds {
                note(&format!(
                    "`cache_duration` was changed from {seconds}s to {refresh}s, the nearest \
                     supported value"
                ));
            }
            keys["refresh_interval"] = format!("{refresh}s").into();
        }
        if url.starts_with("http://") {
            keys["insecure_http"] = true.into();
        }
        note("if the JWKS URL is on a private network, add `keys: {private_networks: true}`");
        return keys;
    }
    if let Some(file) = local.get("filename").text() {
        return json!({"file": file});
    }
    match local.get("inline_string").text() {
        Some(text) => json!({"inline": text}),
        None => {
            note(
                "no JWKS was imported, so the signing keys will be discovered from the issuer's \
                 URL",
            );
            json!({})
        }
    }
}

/// Where to look for tokens; Envoy's defaults if unset.
fn sources(provider: &Field<'_>) -> Vec<Value> {
    let headers = provider.get("from_headers").list().filter_map(|header| {
        let name = header.get("name").text()?;
        let scheme = header.get("value_prefix").text().unwrap_or_default().trim();
        let mut source = json!({"header": name.to_ascii_lowercase()});
        if !scheme.is_empty() {
            source["scheme"] = scheme.into();
        }
        Some(source)
    });
    let params = provider.get("from_params").texts().into_iter().map(|name| json!({"query": name}));
    let cookies =
        provider.get("from_cookies").texts().into_iter().map(|name| json!({"cookie": name}));
    let sources: Vec<_> = headers.chain(params).chain(cookies).collect();
    if sources.is_empty() {
        let bearer = json!({"header": "authorization", "scheme": "Bearer"});
        return vec![bearer, json!({"query": "access_token"})];
    }
    sources
}
