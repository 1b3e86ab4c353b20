//! Providers, and what they want of tokens.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::jwt::{Mapping, Settings};
use tollgate_auth::{Algorithm, ApiKeySettings, Issuer, Place};

use super::keys::Whose;
use super::{TAKEN, Validator};
use crate::authorization::{KeySource, KnownBy, Provider};
use crate::document::Trail;
use crate::raw::{self, LEEWAY_MAX, LIFETIME_MAX, PROVIDERS_MAX, RawJwt, RawPlace};
use crate::report::excerpt;
use crate::validate::is_header_name;

/// Names, algorithms, places and claims that one list has.
const LISTED_MAX: usize = 64;

/// Tenants of one issuer: all are compared with a token's.
const TENANTS_MAX: usize = 1_000;

/// Claims that a token must have unless the file says others.
const REQUIRED: [&str; 4] = ["exp", "iss", "aud", "sub"];

impl Validator<'_> {
    pub(super) fn providers(
        &mut self,
        raw: &BTreeMap<String, raw::RawProvider>,
        api_keys: &ApiKeySettings,
        base_dir: &Path,
    ) -> Vec<Provider> {
        let section = Trail::Root.key("providers");
        let mut providers = Vec::new();
        if !self.is_listed(&section, raw.len(), PROVIDERS_MAX) {
            return providers;
        }
        for (name, one) in raw {
            let trail = section.key(name);
            if TAKEN.contains(&name.as_str()) {
                let message = format!("`{name}` means something else where a route requires it");
                self.issues.push(self.document.issue(&trail, message));
            }
            self.is_a_name(&trail, name);
            let by = match (&one.jwt, &one.api_key, &one.certificate) {
                (Some(jwt), None, None) => self.jwt(&trail.key("jwt"), name, jwt, base_dir),
                (None, Some(raw), None) => Some(KnownBy::ApiKey {
                    places: self.places(&trail.key("api_key").key("from"), &raw.from),
                    is_forwarded: raw.forward,
                    settings: ApiKeySettings { provider: name.as_str().into(), ..api_keys.clone() },
                }),
                (None, None, Some(certificate)) => {
                    self.certificate(&trail.key("certificate"), name, certificate)
                }
                _ => {
                    let message = "expected one of `jwt`, `api_key` and `certificate`";
                    self.refuse_whole(&trail, message);
                    None
                }
            };
            providers.extend(by.map(|by| Provider { name: name.as_str().into(), by }));
        }
        providers
    }

    fn jwt(
        &mut self,
        trail: &Trail<'_>,
        name: &str,
        raw: &RawJwt,
        base_dir: &Path,
    ) -> Option<KnownBy> {
        for (key, list) in [("audiences", &raw.audiences), ("types", &raw.types)] {
            self.is_listed(&trail.key(key), list.len(), LISTED_MAX);
        }
        let issuer = self.issuer(&trail.key("issuer"), &raw.issuer);
        let clients = self.token_names(&trail.key("clients"), &raw.clients, LISTED_MAX);
        let tenants = self.token_names(&trail.key("tenants"), &raw.tenants, TENANTS_MAX);
        let required = self.required(trail, raw);
        let algorithms = self.algorithms(&trail.key("algorithms"), &raw.algorithms);
        let places = self.places(&trail.key("from"), &raw.from);
        let leeway = self.length(&trail.key("leeway"), raw.leeway, LEEWAY_MAX);
        let lifetime = self.length(&trail.key("max_lifetime"), raw.max_lifetime, LIFETIME_MAX);
        let whose = Whose { provider: name, issuer: issuer.as_ref() };
        let keys = self.keys(&trail.key("keys"), &raw.keys, whose, base_dir)?;
        self.refuse_shared_secrets(&trail.key("algorithms"), &algorithms, raw, &keys);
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
            mapping: Mapping {
                user: texts(&raw.claims.user),
                email: texts(&raw.claims.email),
                client: texts(&raw.claims.client),
                tier: texts(&raw.claims.tier),
                roles: texts(&raw.claims.roles),
                scopes: texts(&raw.claims.scopes),
            },
        };
        Some(KnownBy::Token { places, is_forwarded: raw.forward, settings, keys })
    }

    /// Nothing, if it is wrong.
    fn issuer(&mut self, trail: &Trail<'_>, text: &str) -> Option<Issuer> {
        let issuer = Issuer::new(text);
        // Whoever has another host has other keys, too.
        let host = text.split_once("://").map_or("", |(_, rest)| rest).split('/').next();
        let message = if text.is_empty() {
            "is empty: name the issuer of the tokens"
        } else if !issuer.has_tenants() && text.contains(['{', '}']) {
            "expected one name in braces, as `{tenantid}`, where its tenants differ"
        } else if issuer.has_tenants()
            && host.is_none_or(|host| host.is_empty() || host.contains('{'))
        {
            "`{tenantid}` stands in the path of a URL, behind its host"
        } else {
            return Some(issuer);
        };
        self.issues.push(self.document.issue(trail, message));
        None
    }

    /// Names that tokens have, none of them empty. GUIDs count in any case, and are kept in one.
    fn token_names(&mut self, trail: &Trail<'_>, raw: &[String], most: usize) -> Vec<Box<str>> {
        self.is_listed(trail, raw.len(), most);
        if let Some(index) = raw.iter().position(String::is_empty) {
            let message = "is empty: no token would match";
            self.issues.push(self.document.issue(&trail.index(index), message));
        }
        let name = |text: &String| match is_guid(text) {
            true => text.to_ascii_lowercase().into(),
            false => text.as_str().into(),
        };
        raw.iter().map(name).collect()
    }

    /// Claims that a token must have. One that must say for whom it is, must be for somebody.
    fn required(&mut self, trail: &Trail<'_>, raw: &RawJwt) -> Vec<Arc<str>> {
        let is_by_client = raw.audiences.is_empty() && !raw.clients.is_empty();
        let usual = REQUIRED.iter().filter(|claim| !is_by_client || **claim != "aud");
        let required: Vec<Arc<str>> = match &raw.require {
            Some(claims) => claims.iter().map(|claim| claim.as_str().into()).collect(),
            None => usual.map(|claim| (*claim).into()).collect(),
        };
        if raw.audiences.is_empty()
            && !is_by_client
            && required.iter().any(|claim| **claim == *"aud")
            && !["audiences", "clients", "require"]
                .iter()
                .any(|key| self.document.is_told(&trail.key(key)))
        {
            let message = "is empty: which `aud` is your API's?";
            let issue = self.document.issue(&trail.key("audiences"), message);
            let help = "if the issuer's tokens have no `aud`, list in `clients` whose tokens count";
            self.issues.push(issue.with_help(help));
        }
        required
    }

    fn algorithms(&mut self, trail: &Trail<'_>, raw: &[String]) -> Vec<Algorithm> {
        if raw.is_empty() {
            self.refuse_whole(trail, "is empty: no token would be accepted");
        }
        let mut algorithms = Vec::new();
        for (index, name) in raw.iter().enumerate().take(LISTED_MAX) {
            match Algorithm::of_name(name) {
                Some(algorithm) => algorithms.push(algorithm),
                None => {
                    let known = Algorithm::ALL.map(Algorithm::name);
                    let message = format!(
                        "expected one of {}, found \"{}\"",
                        known.join(", "),
                        excerpt(name)
                    );
                    let issue = self.document.issue(&trail.index(index), message);
                    self.issues.push(issue.with_nearest(name, known));
                }
            }
        }
        algorithms
    }

    /// Whoever can check an HMAC can also make one: a set that others can read must never be used so.
    fn refuse_shared_secrets(
        &mut self,
        trail: &Trail<'_>,
        algorithms: &[Algorithm],
        raw: &RawJwt,
        keys: &KeySource,
    ) {
        let shared = algorithms.iter().filter(|algorithm| algorithm.is_symmetric()).count();
        let message = if shared > 0 && shared < algorithms.len() {
            "HS256 and its like go with no other algorithm"
        } else if shared > 0 && matches!(keys, KeySource::Fetched(_)) {
            "HS256 and its like need a secret that is configured here: `keys: {secret: …}`"
        } else if shared == 0 && !raw.keys.secret.is_empty() {
            "`keys.secret` is for HS256, HS384 and HS512"
        } else {
            return;
        };
        self.refuse_whole(trail, message);
    }

    fn places(&mut self, trail: &Trail<'_>, raw: &[RawPlace]) -> Vec<Place> {
        if raw.is_empty() {
            self.refuse_whole(trail, "is empty: no credential could be presented");
        }
        let mut places = Vec::new();
        for (index, RawPlace { header, scheme, cookie, query }) in raw.iter().enumerate() {
            let place = match (header.as_str(), cookie.as_str(), query.as_str()) {
                (header, "", "") if is_header_name(header) => Some(Place::Header {
                    name: header.to_ascii_lowercase().into(),
                    scheme: (!scheme.is_empty()).then(|| scheme.as_str().into()),
                }),
                ("", cookie, "") if is_token(cookie) && scheme.is_empty() => {
                    Some(Place::Cookie(cookie.into()))
                }
                ("", "", query) if is_token(query) && scheme.is_empty() => {
                    Some(Place::Query(query.into()))
                }
                _ => None,
            };
            match place {
                Some(place) if !places.contains(&place) => places.push(place),
                Some(_) => {
                    let message = "this place is listed twice";
                    self.issues.push(self.document.issue(&trail.index(index), message));
                }
                None => {
                    let message = "expected the name of a `header` (with its `scheme`), a `cookie` \
                                   or a parameter of the `query`";
                    self.refuse_whole(&trail.index(index), message);
                }
            }
        }
        places
    }
}

/// Whether a text is 32 hexadecimal digits in the groups of a GUID.
fn is_guid(text: &str) -> bool {
    let is_of_it = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_of_it)
}

/// Whether a cookie or parameter can be called so without being written in another way.
fn is_token(name: &str) -> bool {
    let is_of_it = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=LISTED_MAX).contains(&name.len()) && name.bytes().all(is_of_it)
}
