//! Validates providers that ask an issuer about its tokens.

use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use rustls::ClientConfig;
use tollgate_auth::Requirement;
use tollgate_auth::introspection::{ClientAuth, ClientSecret, EndpointSettings, Settings, Target};
use tollgate_auth::jwks::FetchPolicy;
use tollgate_auth::jwt;
use tollgate_listen::tls::ClientTls;

use super::jwt::{claim_mapping, claim_paths, credential_sources, token_names};
use super::{Field, Inputs};
use crate::Component;
use crate::authorization::{Introspection, Provider, ProviderSettings};
use crate::quantity::Rate;
use crate::raw::lengths::PROVIDER_LIST_MAX;
use crate::raw::{RawClientAuthMethod, RawIntrospection, RawTokenBinding};
use crate::validate::secret::check_reference;

pub(super) fn validate(
    field: &Field<'_>,
    name: &str,
    raw: &RawIntrospection,
    inputs: &mut Inputs,
) -> Option<ProviderSettings> {
    let calls_max = field.key("max_requests").integer(raw.max_requests);
    let prefixes = field.key("prefixes");
    prefixes.check_len(raw.prefixes.len(), PROVIDER_LIST_MAX);
    let non_empty = |text: &str| (!text.is_empty()).then(|| text.into());
    let settings = Settings {
        claims: claims(field, name, raw),
        prefixes: prefixes.parse_items(&raw.prefixes, "the start of a token", non_empty),
        cache: field.key("cache").duration(raw.cache),
        timeout: field.key("timeout").duration(raw.timeout),
        calls_max,
        inactive_interval: inactive_interval(field, raw.invalid_token_rate),
    };
    let reach =
        FetchPolicy { insecure_http: raw.insecure_http, private_networks: raw.private_networks };
    let (key, url) = if raw.url.is_empty() { ("issuer", &raw.issuer) } else { ("url", &raw.url) };
    let url = permitted_url(&field.key(key), url, reach);
    let (client, locations) =
        (field.key("client"), credential_sources(&field.key("from"), &raw.from));
    if locations.iter().any(|location| location.has_scheme("Basic")) {
        let message = "Basic authentication carries a password, which must not go to the issuer";
        field.key("from").reject(message, "use `scheme: Bearer`, or an `api_key` provider");
    }
    let secret = client.key("secret");
    let secret = secret.check(check_reference(&raw.client.secret)).and_then(|()| {
        // A standalone edge calls no issuer, and so needs no secret.
        inputs.expand_secret(&secret, &raw.client.secret, Component::Authorizer)
    });
    if raw.client.id.is_empty() {
        client
            .key("id")
            .error_if_decoded("`id` is empty: expected Tollgate's client ID at the issuer");
    }
    let (tls, tls_fingerprint) = load_roots(field, &raw.ca, inputs)?;
    let endpoint = EndpointSettings {
        issuer: raw.issuer.as_str().into(),
        url: (!raw.url.is_empty()).then_some(url?),
        client_id: raw.client.id.as_str().into(),
        client_secret: ClientSecret(secret.unwrap_or_default().into()),
        auth: match raw.client.auth_method {
            RawClientAuthMethod::Basic => ClientAuth::Basic,
            RawClientAuthMethod::Post => ClientAuth::Post,
        },
        pooled_max: calls_max,
    };
    let endpoint = Target::Issuer(endpoint);
    let issuer =
        Introspection { settings, endpoint, reach, is_internal: false, tls, tls_fingerprint };
    Some(ProviderSettings::Introspection { locations, is_forwarded: raw.forward, issuer })
}

/// The time that each call without a valid token takes from `invalid_token_rate`.
pub(super) fn inactive_interval(field: &Field<'_>, rate: Rate) -> Duration {
    let hits = u32::try_from(rate.hits).unwrap_or(u32::MAX);
    if hits == 0 || rate.per > Duration::from_secs(60) {
        let message = format!("`invalid_token_rate` must be at least 1/m, found `{rate}`");
        field.key("invalid_token_rate").reject(message, "write a rate such as `50/s`");
    }
    rate.per / hits.max(1)
}

/// The TLS settings for a provider's `ca`, and their fingerprint.
pub(super) fn load_roots(
    field: &Field<'_>,
    ca: &str,
    inputs: &mut Inputs,
) -> Option<(Arc<ClientConfig>, u64)> {
    let ca = (!ca.is_empty()).then(|| inputs.base_dir.join(ca));
    let files = field.client_tls(ClientTls { identity: None, roots: ca });
    inputs.key_files.extend(files.files().cloned());
    let tls = field.key("ca").check(files.load())?;
    Some((tls, files.fingerprint()))
}

/// The checks and the claim mapping for an introspection response.
fn claims(field: &Field<'_>, name: &str, raw: &RawIntrospection) -> jwt::Settings {
    let is_reported = ["audiences", "clients"].iter().any(|key| field.key(key).is_reported());
    if raw.audiences.is_empty() && raw.clients.is_empty() && !is_reported {
        field.reject(
            "an introspection provider requires `audiences` or `clients`",
            "list the accepted `aud` values; for tokens without `aud`, list client IDs in `clients`",
        );
    }
    if raw.issuer.contains("/.well-known/") || raw.issuer.ends_with("/introspect") {
        let help = "set `issuer` to the tokens' `iss`; `url` takes the introspection endpoint";
        field.key("issuer").warn("this looks like an endpoint of the issuer", help);
    } else if raw.issuer.is_empty() || raw.issuer.contains(['{', '}']) {
        field.key("issuer").expected("the URL of one issuer", &raw.issuer);
    }
    jwt::Settings {
        name: name.into(),
        issuer: raw.issuer.as_str().into(),
        audiences: token_names(&field.key("audiences"), &raw.audiences, PROVIDER_LIST_MAX),
        clients: token_names(&field.key("clients"), &raw.clients, PROVIDER_LIST_MAX),
        required: required_claims(field, raw),
        is_type_required: raw.require_type.unwrap_or(raw.audiences.is_empty()),
        leeway: field.key("leeway").duration(raw.leeway),
        max_lifetime: None,
        is_binding_checked: raw.token_binding == RawTokenBinding::Verify,
        mapping: claim_mapping(&field.key("claims"), &raw.claims, false),
        ..jwt::Settings::default()
    }
}

/// No member of RFC 7662 tells a refresh token from an access token, so the operator must name one.
fn required_claims(field: &Field<'_>, raw: &RawIntrospection) -> Vec<Arc<str>> {
    let listed = raw.required_claims.as_deref();
    let mut required = claim_paths(&field.key("required_claims"), listed.unwrap_or_default());
    let is_reported =
        ["audiences", "required_claims"].iter().any(|key| field.key(key).is_reported());
    if !raw.audiences.is_empty() {
        required.push("aud".into());
    } else if listed.is_none() && raw.prefixes.is_empty() && !raw.clients.is_empty() && !is_reported
    {
        field.key("clients").reject(
            "without `audiences`, refresh tokens would pass if the issuer calls them `Bearer`",
            "if access tokens have an `aud`, add it, as in `audiences: [api]`; otherwise name a \
             member that only they have, as in `required_claims: [jti]`, or write \
             `required_claims: []` if the issuer marks its refresh tokens",
        );
    }
    required.into_iter().map(Arc::from).collect()
}

fn permitted_url(field: &Field<'_>, text: &str, reach: FetchPolicy) -> Option<Uri> {
    let url = text.parse::<Uri>().map_err(|_| field.expected("a URL", text)).ok()?;
    field.check(reach.permits(&url).map_err(|error| error.describe("introspection")))?;
    if let Some(error) = reach.address_error(&url) {
        let message = "the issuer cannot be called, so all tokens get 503";
        field.warn(message, error.describe("introspection"));
    }
    Some(url)
}

/// Refuses a requirement in which one token could go to two issuers or services.
pub(super) fn refuse_shared_tokens(field: &Field<'_>, requirement: &Requirement, all: &[Provider]) {
    let used = requirement.providers().into_iter().filter_map(|index| all.get(index));
    let issuers: Vec<_> = used
        .filter_map(|provider| match &provider.kind {
            ProviderSettings::Introspection { locations, issuer, .. } => {
                Some((&provider.name, locations, &issuer.settings.prefixes))
            }
            ProviderSettings::Http { service, calls, .. } => {
                Some((&provider.name, &service.sources, &calls.settings.prefixes))
            }
            _ => None,
        })
        .collect();
    for (at, (name, locations, prefixes)) in issuers.iter().enumerate() {
        let overlaps = |theirs: &[Box<str>]| {
            let extends = |a: &[Box<str>], b: &[Box<str>]| {
                b.is_empty() || a.iter().any(|one| b.iter().any(|other| one.starts_with(&**other)))
            };
            extends(prefixes, theirs) || extends(theirs, prefixes)
        };
        let shared = issuers[..at].iter().find(|(_, their_locations, theirs)| {
            locations.iter().any(|it| their_locations.iter().any(|other| it.overlaps(other)))
                && overlaps(theirs)
        });
        if let Some((other, ..)) = shared {
            return field.reject(
                format!("one token would go to the issuers of both `{other}` and `{name}`"),
                "give the providers different `from` locations, or two issuers `prefixes` that do \
                 not overlap",
            );
        }
    }
}
