//! Validates providers and their JWT settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::jwt::{ClaimMapping, Settings, is_guid};
use tollgate_auth::{Algorithm, ApiKeySettings, CredentialSource, Issuer, has_stray_bracket};

use super::jwks::{KeyOwner, check_algorithms, key_source};
use super::{
    Field, Inputs, RESERVED_NAMES, certificate, check_name, http_provider, introspection, names,
    tenants,
};
use crate::authorization::{KeySource, Provider, ProviderSettings};
use crate::raw::lengths::{PROVIDER_LIST_MAX, PROVIDERS_MAX};
use crate::raw::{self, RawCredentialSource, RawJwt, RawTokenBinding};
use crate::report::excerpt;
use crate::validate::is_header_name;

/// Claims that a token must have unless the file says others.
const REQUIRED_CLAIMS: [&str; 4] = ["exp", "iss", "aud", "sub"];

pub(super) fn providers(
    root: &Field<'_>,
    raw: &BTreeMap<String, raw::RawProvider>,
    api_keys: &ApiKeySettings,
    inputs: &mut Inputs,
) -> Vec<Provider> {
    let section = root.key("providers");
    let mut providers = Vec::new();
    if !section.check_len(raw.len(), PROVIDERS_MAX) {
        return providers;
    }
    for (name, one) in raw {
        let field = section.key(name);
        if RESERVED_NAMES.contains(&name.as_str()) {
            field.reject(
                format!("the name `{name}` is reserved for `auth: {name}`"),
                "rename the provider",
            );
        }
        check_name(&field, name);
        let methods = [
            one.jwt.is_some(),
            one.introspection.is_some(),
            one.http.is_some(),
            one.api_key.is_some(),
            one.certificate.is_some(),
        ];
        let by = if methods.iter().filter(|is_set| **is_set).count() > 1 {
            field.reject_if_decoded(
                "a provider must have only one of `jwt`, `introspection`, `http`, `api_key` and \
                 `certificate`",
                "define one provider for each, and combine them with `requirements: {NAME: \
                 {any: [A, B]}}`",
            );
            None
        } else if let Some(jwt) = &one.jwt {
            jwt_provider(&field.key("jwt"), name, jwt, inputs)
        } else if let Some(raw) = &one.introspection {
            introspection::validate(&field.key("introspection"), name, raw, inputs)
        } else if let Some(raw) = &one.http {
            http_provider::validate(&field.key("http"), name, raw, inputs)
        } else if let Some(raw) = &one.api_key {
            Some(ProviderSettings::ApiKey {
                locations: credential_sources(&field.key("api_key").key("from"), &raw.from),
                is_forwarded: raw.forward,
                settings: ApiKeySettings { provider: name.as_str().into(), ..api_keys.clone() },
            })
        } else if let Some(raw) = &one.certificate {
            certificate::validate(&field.key("certificate"), name, raw)
        } else {
            field.reject_if_decoded(
                format!("provider `{}` has no authentication method", excerpt(name)),
                "set `jwt`, `introspection`, `http`, `api_key` or `certificate` to a mapping, such \
                 as `api_key: {}`",
            );
            None
        };
        providers.extend(by.map(|by| Provider { name: name.as_str().into(), kind: by }));
    }
    http_provider::refuse_sent_credentials(&section, &providers);
    names::reserve_prefixes(&mut providers);
    providers
}

fn jwt_provider(
    field: &Field<'_>,
    name: &str,
    raw: &RawJwt,
    inputs: &mut Inputs,
) -> Option<ProviderSettings> {
    for (key, list) in [("audiences", &raw.audiences), ("types", &raw.types)] {
        field.key(key).check_len(list.len(), PROVIDER_LIST_MAX);
    }
    let issuer = match &raw.issuer {
        Some(text) => issuer(&field.key("issuer"), text),
        None => unnamed_issuer(field, &raw.keys),
    };
    let clients = token_names(&field.key("clients"), &raw.clients, PROVIDER_LIST_MAX);
    let tenants = tenants::validate(field, raw, issuer.as_ref());
    let required = required_claims(field, raw);
    check_claim_path(&field.key("tenant_claim"), &raw.tenant_claim);
    let mapping = claim_mapping(
        &field.key("claims"),
        &raw.claims,
        issuer.as_ref().is_none_or(Issuer::has_tenants),
    );
    let algorithms = algorithms(&field.key("algorithms"), &raw.algorithms);
    let sources = credential_sources(&field.key("from"), &raw.from);
    let leeway = field.key("leeway").duration(raw.leeway);
    let lifetime = field.key("max_lifetime").duration(raw.max_lifetime);
    let owner = KeyOwner { provider: name, issuer: issuer.as_ref(), algorithms: &algorithms };
    let keys = key_source(&field.key("keys"), &raw.keys, owner, inputs);
    refuse_shared_secrets(&field.key("algorithms"), &algorithms, raw, keys.as_ref());
    let keys = keys?;
    check_algorithms(field, raw, &keys, &algorithms);
    let texts = |list: &[String]| list.iter().map(|text| text.as_str().into()).collect();
    let settings = Settings {
        name: Arc::from(name),
        issuer: issuer?,
        tenants,
        tenant_claim: raw.tenant_claim.as_str().into(),
        audiences: texts(&raw.audiences),
        clients,
        algorithms,
        types: texts(&raw.types),
        is_type_required: raw.require_type,
        leeway,
        max_lifetime: (lifetime > Duration::ZERO).then_some(lifetime),
        required,
        is_revocation_strict: raw.strict_revocation,
        is_binding_checked: raw.token_binding == RawTokenBinding::Verify,
        mapping,
    };
    Some(ProviderSettings::Token { locations: sources, is_forwarded: raw.forward, settings, keys })
}

/// `has_tenants` says whether the issuer has a tenant that prefixes can name.
pub(super) fn claim_mapping(
    section: &Field<'_>,
    raw: &raw::RawClaims,
    has_tenants: bool,
) -> ClaimMapping {
    ClaimMapping {
        user: claim_paths(&section.key("user"), &raw.user),
        email: claim_paths(&section.key("email"), &raw.email),
        client: claim_paths(&section.key("client"), &raw.client),
        tier: claim_paths(&section.key("tier"), &raw.tier),
        roles: claim_paths(&section.key("roles"), &raw.roles),
        scopes: claim_paths(&section.key("scopes"), &raw.scopes),
        limits: limit_claims(&section.key("limits"), &raw.limits),
        user_prefix: names::prefix(
            &section.key("user_prefix"),
            raw.user_prefix.as_deref(),
            has_tenants,
        ),
        client_prefix: names::prefix(
            &section.key("client_prefix"),
            raw.client_prefix.as_deref(),
            has_tenants,
        ),
    }
}

fn limit_claims(
    section: &Field<'_>,
    raw: &BTreeMap<String, Vec<String>>,
) -> BTreeMap<Box<str>, Vec<Box<str>>> {
    section.check_len(raw.len(), PROVIDER_LIST_MAX);
    let entry = |(limit, paths): (&String, &Vec<String>)| {
        (limit.as_str().into(), claim_paths(&section.key(limit), paths))
    };
    raw.iter().map(entry).collect()
}

pub(super) fn claim_paths(field: &Field<'_>, raw: &[String]) -> Vec<Box<str>> {
    for (index, path) in raw.iter().enumerate() {
        check_claim_path(&field.index(index), path);
    }
    raw.iter().map(|path| path.as_str().into()).collect()
}

/// Warns of a path in another syntax, such as JSONPath. It is a legal name that never matches.
pub(in crate::validate) fn check_claim_path(field: &Field<'_>, path: &str) {
    let name = path.strip_prefix("claims.").unwrap_or(path);
    let is_foreign = name.starts_with("$.") || name.starts_with(['/', '.', '"', '\'']);
    let is_escaped = !name.contains('[') && name.contains("\\.");
    if is_foreign || is_escaped || has_stray_bracket(name) {
        let message =
            format!("`{}` is treated as a literal claim name, not as a path", excerpt(name));
        let help =
            r#"write a claim path such as `claims.org.id`, `claims["a.b"]` or `claims.groups[0]`"#;
        field.warn(message, help);
    }
}

/// Published keys may sign for other issuers too, so only local keys identify one by themselves.
fn unnamed_issuer(field: &Field<'_>, keys: &raw::RawKeys) -> Option<Issuer> {
    if [&keys.file, &keys.inline, &keys.secret].iter().any(|source| !source.is_empty()) {
        return Some(Issuer::unnamed());
    }
    if !field.key("keys").is_reported() {
        field.key("issuer").reject_if_decoded(
            "a JWT provider that fetches its keys requires `issuer`",
            "set it to the JWTs' `iss` claim, or set `keys.file`, `keys.inline` or `keys.secret`",
        );
    }
    None
}

/// Returns `None` if the issuer is invalid.
fn issuer(field: &Field<'_>, text: &str) -> Option<Issuer> {
    let issuer = Issuer::new(text);
    // A different host would have different keys.
    let host = text.split_once("://").map_or("", |(_, rest)| rest).split('/').next();
    let message = if text.is_empty() {
        "`issuer` is empty: expected the JWTs' `iss` claim"
    } else if !issuer.has_tenants() && text.contains(['{', '}']) {
        "invalid braces in `issuer`: expected a single tenant placeholder, such as `{tenantid}`"
    } else if issuer.has_tenants() && host.is_none_or(|host| host.is_empty() || host.contains('{'))
    {
        "the tenant placeholder of `issuer` must be in the URL's path, such as \
         `https://idp.example/{tenantid}`"
    } else {
        return Some(issuer);
    };
    field.error(message);
    None
}

/// Non-empty names to match in tokens. GUIDs are case-insensitive and stored in lower case.
pub(super) fn token_names(field: &Field<'_>, raw: &[String], max: usize) -> Vec<Box<str>> {
    field.check_len(raw.len(), max);
    if let Some(index) = raw.iter().position(String::is_empty) {
        field.index(index).error(format!("an entry of `{}` is empty", field.name()));
    }
    let name = |text: &String| match is_guid(text) {
        true => text.to_ascii_lowercase().into(),
        false => text.as_str().into(),
    };
    raw.iter().map(name).collect()
}

/// The claims that a token must have. Requiring `aud` needs audiences to match it against.
fn required_claims(field: &Field<'_>, raw: &RawJwt) -> Vec<Arc<str>> {
    let is_by_client = raw.audiences.is_empty() && !raw.clients.is_empty();
    let defaults = REQUIRED_CLAIMS.iter().filter(|claim| !is_by_client || **claim != "aud");
    let defaults = defaults.filter(|claim| raw.issuer.is_some() || **claim != "iss");
    let required: Vec<Arc<str>> = match &raw.required_claims {
        Some(claims) => {
            claim_paths(&field.key("required_claims"), claims).into_iter().map(Arc::from).collect()
        }
        None => defaults.map(|claim| (*claim).into()).collect(),
    };
    // Other issuers' tokens may have an `aud`, and would all be rejected.
    let is_cognito = raw.issuer.as_ref().is_some_and(|it| it.starts_with("https://cognito-idp."));
    let lacks_audience = match &raw.required_claims {
        Some(listed) => !listed.iter().any(|claim| claim == "aud"),
        None => is_by_client && is_cognito,
    };
    let is_reported =
        ["audiences", "clients", "required_claims"].iter().any(|key| field.key(key).is_reported());
    if raw.audiences.is_empty() && !lacks_audience && !is_reported {
        let others: Vec<_> = required.iter().map(|it| &**it).filter(|it| *it != "aud").collect();
        field.key("audiences").reject(
            "a JWT provider requires `audiences`",
            format!(
                "list the accepted `aud` values, as in `audiences: [api]`; if the JWTs have no \
                 `aud`, write `required_claims: [{}]`",
                others.join(", ")
            ),
        );
    }
    required
}

fn algorithms(field: &Field<'_>, raw: &[String]) -> Vec<Algorithm> {
    if raw.is_empty() {
        field.error_if_decoded("`algorithms` must list at least one algorithm, such as `RS256`");
    }
    let mut algorithms = Vec::new();
    for (index, name) in raw.iter().enumerate().take(PROVIDER_LIST_MAX) {
        match Algorithm::from_name(name) {
            Some(algorithm) => algorithms.push(algorithm),
            None => {
                let supported = Algorithm::ALL.map(Algorithm::name);
                // The nearest spelling would be another algorithm, so list all.
                field.index(index).reject(
                    format!("unsupported JWT algorithm `{}`", excerpt(name)),
                    format!("use one of `{}`", supported.join("`, `")),
                );
            }
        }
    }
    algorithms
}

/// Anyone who can verify an HMAC can also forge one, so a public key set must never be used for
/// it.
fn refuse_shared_secrets(
    field: &Field<'_>,
    algorithms: &[Algorithm],
    raw: &RawJwt,
    keys: Option<&KeySource>,
) {
    let shared = algorithms.iter().filter(|algorithm| algorithm.is_symmetric()).count();
    let (message, help) = if shared > 0 && shared < algorithms.len() {
        (
            "`algorithms` cannot mix HMAC (`HS256`, `HS384`, `HS512`) with public-key algorithms",
            "define a separate provider for each kind of algorithm",
        )
    } else if shared > 0 && matches!(keys, Some(KeySource::Remote(_))) {
        (
            "HMAC algorithms such as `HS256` require a local secret",
            "add `keys: {secret: '${env:JWT_SECRET}'}`",
        )
    } else if shared == 0 && !raw.keys.secret.is_empty() {
        (
            "`keys.secret` requires the algorithm `HS256`, `HS384` or `HS512`",
            "set `algorithms: [HS256]`",
        )
    } else {
        return;
    };
    field.reject_if_decoded(message, help);
}

pub(super) fn credential_sources(
    field: &Field<'_>,
    raw: &[RawCredentialSource],
) -> Vec<CredentialSource> {
    if raw.is_empty() {
        field.error_if_decoded("`from` must list at least one header, cookie or query parameter");
    }
    let mut sources = Vec::new();
    for (index, RawCredentialSource { header, scheme, cookie, query }) in raw.iter().enumerate() {
        let source = match (header.as_str(), cookie.as_str(), query.as_str()) {
            (header, "", "") if is_header_name(header) => Some(CredentialSource::Header {
                name: header.to_ascii_lowercase().into(),
                scheme: (!scheme.is_empty()).then(|| scheme.as_str().into()),
            }),
            ("", cookie, "") if is_token(cookie) && scheme.is_empty() => {
                Some(CredentialSource::Cookie(cookie.into()))
            }
            ("", "", query) if is_token(query) && scheme.is_empty() => {
                Some(CredentialSource::Query(query.into()))
            }
            _ => None,
        };
        match source {
            Some(source) if !sources.contains(&source) => sources.push(source),
            Some(_) => {
                field.index(index).error("the same credential source is listed twice in `from`");
            }
            None => {
                field.index(index).reject_if_decoded(
                    "each entry of `from` must name exactly one valid `header`, `cookie` or \
                     `query` parameter",
                    "write separate entries, such as `[{header: apikey}, {query: apikey}]`; only \
                     `header` accepts a `scheme`",
                );
            }
        }
    }
    sources
}

/// Whether this is a cookie or parameter name that needs no escaping.
pub(super) fn is_token(name: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=PROVIDER_LIST_MAX).contains(&name.len()) && name.bytes().all(is_valid)
}
