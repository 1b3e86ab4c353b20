//! Validates providers and their JWT settings.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::jwt::{ClaimMapping, Settings};
use tollgate_auth::{Algorithm, ApiKeySettings, CredentialSource, Issuer, has_stray_bracket};

use super::jwks::KeyOwner;
use super::{RESERVED_NAMES, Validator};
use crate::authorization::{KeySource, Provider, ProviderSettings};
use crate::document::KeyPath;
use crate::raw::{
    self, LEEWAY_MAX, LIFETIME_MAX, PROVIDERS_MAX, RawCredentialSource, RawJwt, RawTokenBinding,
};
use crate::report::excerpt;
use crate::validate::is_header_name;

/// Maximum names, algorithms, sources or claims in one list.
const LIST_LEN_MAX: usize = 64;

/// Tenants of one issuer: all are compared with a token's.
const TENANTS_MAX: usize = 1_000;

/// Claims that a token must have unless the file says others.
const REQUIRED_CLAIMS: [&str; 4] = ["exp", "iss", "aud", "sub"];

impl Validator<'_> {
    pub(super) fn providers(
        &mut self,
        raw: &BTreeMap<String, raw::RawProvider>,
        api_keys: &ApiKeySettings,
        base_dir: &Path,
    ) -> Vec<Provider> {
        let section = KeyPath::Root.key("providers");
        let mut providers = Vec::new();
        if !self.check_len(&section, raw.len(), PROVIDERS_MAX) {
            return providers;
        }
        for (name, one) in raw {
            let key_path = section.key(name);
            if RESERVED_NAMES.contains(&name.as_str()) {
                let message = format!("`{name}` means something else where a route requires it");
                self.issues.push(self.document.issue(&key_path, message));
            }
            self.check_name(&key_path, name);
            let by = match (&one.jwt, &one.api_key, &one.certificate) {
                (Some(jwt), None, None) => self.jwt(&key_path.key("jwt"), name, jwt, base_dir),
                (None, Some(raw), None) => Some(ProviderSettings::ApiKey {
                    locations: self
                        .credential_sources(&key_path.key("api_key").key("from"), &raw.from),
                    is_forwarded: raw.forward,
                    settings: ApiKeySettings { provider: name.as_str().into(), ..api_keys.clone() },
                }),
                (None, None, Some(certificate)) => {
                    self.certificate(&key_path.key("certificate"), name, certificate)
                }
                (None, None, None) => {
                    let message = "expected one of `jwt`, `api_key` and `certificate` with a \
                                   value, such as `api_key: {}`";
                    self.report_section(&key_path, message);
                    None
                }
                _ => {
                    let message = "expected one of `jwt`, `api_key` and `certificate`";
                    self.report_section(&key_path, message);
                    None
                }
            };
            providers.extend(by.map(|by| Provider { name: name.as_str().into(), kind: by }));
        }
        providers
    }

    fn jwt(
        &mut self,
        key_path: &KeyPath<'_>,
        name: &str,
        raw: &RawJwt,
        base_dir: &Path,
    ) -> Option<ProviderSettings> {
        for (key, list) in [("audiences", &raw.audiences), ("types", &raw.types)] {
            self.check_len(&key_path.key(key), list.len(), LIST_LEN_MAX);
        }
        let issuer = self.issuer(&key_path.key("issuer"), &raw.issuer);
        let clients = self.token_names(&key_path.key("clients"), &raw.clients, LIST_LEN_MAX);
        let tenants = self.token_names(&key_path.key("tenants"), &raw.tenants, TENANTS_MAX);
        let required = self.required_claims(key_path, raw);
        self.check_claim_path(&key_path.key("tenant_claim"), &raw.tenant_claim);
        let mapping = self.claim_mapping(&key_path.key("claims"), &raw.claims);
        let algorithms = self.algorithms(&key_path.key("algorithms"), &raw.algorithms);
        let sources = self.credential_sources(&key_path.key("from"), &raw.from);
        let leeway = self.duration(&key_path.key("leeway"), raw.leeway, LEEWAY_MAX);
        let lifetime = self.duration(&key_path.key("max_lifetime"), raw.max_lifetime, LIFETIME_MAX);
        let owner = KeyOwner { provider: name, issuer: issuer.as_ref() };
        let keys = self.keys(&key_path.key("keys"), &raw.keys, owner, base_dir)?;
        self.refuse_shared_secrets(&key_path.key("algorithms"), &algorithms, raw, &keys);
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
        Some(ProviderSettings::Token {
            locations: sources,
            is_forwarded: raw.forward,
            settings,
            keys,
        })
    }

    fn claim_mapping(&mut self, section: &KeyPath<'_>, raw: &raw::RawClaims) -> ClaimMapping {
        ClaimMapping {
            user: self.claim_paths(&section.key("user"), &raw.user),
            email: self.claim_paths(&section.key("email"), &raw.email),
            client: self.claim_paths(&section.key("client"), &raw.client),
            tier: self.claim_paths(&section.key("tier"), &raw.tier),
            roles: self.claim_paths(&section.key("roles"), &raw.roles),
            scopes: self.claim_paths(&section.key("scopes"), &raw.scopes),
        }
    }

    fn claim_paths(&mut self, key_path: &KeyPath<'_>, raw: &[String]) -> Vec<Box<str>> {
        for (index, path) in raw.iter().enumerate() {
            self.check_claim_path(&key_path.index(index), path);
        }
        raw.iter().map(|path| path.as_str().into()).collect()
    }

    /// Warns of a path in another syntax, such as JSONPath. It is a legal name that never matches.
    pub(in crate::validate) fn check_claim_path(&mut self, key_path: &KeyPath<'_>, path: &str) {
        let name = path.strip_prefix("claims.").unwrap_or(path);
        let is_foreign = name.starts_with("$.") || name.starts_with(['/', '.', '"', '\'']);
        let is_escaped = !name.contains('[') && name.contains("\\.");
        if is_foreign || is_escaped || has_stray_bracket(name) {
            let message = format!("`{}` is read literally, as the name of a claim", excerpt(name));
            let help = r#"write a path as `claims.org.id`, `claims["a.b"]` or `claims.groups[0]`"#;
            self.warn(key_path, message, help);
        }
    }

    /// Returns `None` if the issuer is invalid.
    fn issuer(&mut self, key_path: &KeyPath<'_>, text: &str) -> Option<Issuer> {
        let issuer = Issuer::new(text);
        // A different host would have different keys.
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
        self.issues.push(self.document.issue(key_path, message));
        None
    }

    /// Non-empty names to match in tokens. GUIDs are case-insensitive and stored in lower case.
    fn token_names(&mut self, key_path: &KeyPath<'_>, raw: &[String], max: usize) -> Vec<Box<str>> {
        self.check_len(key_path, raw.len(), max);
        if let Some(index) = raw.iter().position(String::is_empty) {
            let message = "is empty: no token would match";
            self.issues.push(self.document.issue(&key_path.index(index), message));
        }
        let name = |text: &String| match is_guid(text) {
            true => text.to_ascii_lowercase().into(),
            false => text.as_str().into(),
        };
        raw.iter().map(name).collect()
    }

    /// The claims that a token must have. Requiring `aud` needs audiences to match it against.
    fn required_claims(&mut self, key_path: &KeyPath<'_>, raw: &RawJwt) -> Vec<Arc<str>> {
        let is_by_client = raw.audiences.is_empty() && !raw.clients.is_empty();
        let defaults = REQUIRED_CLAIMS.iter().filter(|claim| !is_by_client || **claim != "aud");
        let required: Vec<Arc<str>> = match &raw.require {
            Some(claims) => self
                .claim_paths(&key_path.key("require"), claims)
                .into_iter()
                .map(Arc::from)
                .collect(),
            None => defaults.map(|claim| (*claim).into()).collect(),
        };
        if raw.audiences.is_empty()
            && !is_by_client
            && required.iter().any(|claim| **claim == *"aud")
            && !["audiences", "clients", "require"]
                .iter()
                .any(|key| self.document.is_reported(&key_path.key(key)))
        {
            let message = "is empty: which `aud` is your API's?";
            let issue = self.document.issue(&key_path.key("audiences"), message);
            let help = "if the issuer's tokens have no `aud`, list in `clients` whose tokens count";
            self.issues.push(issue.with_help(help));
        }
        required
    }

    fn algorithms(&mut self, key_path: &KeyPath<'_>, raw: &[String]) -> Vec<Algorithm> {
        if raw.is_empty() {
            self.report_section(key_path, "is empty: no token would be accepted");
        }
        let mut algorithms = Vec::new();
        for (index, name) in raw.iter().enumerate().take(LIST_LEN_MAX) {
            match Algorithm::from_name(name) {
                Some(algorithm) => algorithms.push(algorithm),
                None => {
                    let supported = Algorithm::ALL.map(Algorithm::name);
                    let message = format!(
                        "expected one of {}, found \"{}\"",
                        supported.join(", "),
                        excerpt(name)
                    );
                    let issue = self.document.issue(&key_path.index(index), message);
                    self.issues.push(issue.with_suggestion(name, supported));
                }
            }
        }
        algorithms
    }

    /// Anyone who can verify an HMAC can also forge one, so a public key set must never be used for
    /// it.
    fn refuse_shared_secrets(
        &mut self,
        key_path: &KeyPath<'_>,
        algorithms: &[Algorithm],
        raw: &RawJwt,
        keys: &KeySource,
    ) {
        let shared = algorithms.iter().filter(|algorithm| algorithm.is_symmetric()).count();
        let message = if shared > 0 && shared < algorithms.len() {
            "HS256 and its like go with no other algorithm"
        } else if shared > 0 && matches!(keys, KeySource::Remote(_)) {
            "HS256 and its like need a secret that is configured here: `keys: {secret: …}`"
        } else if shared == 0 && !raw.keys.secret.is_empty() {
            "`keys.secret` is for HS256, HS384 and HS512"
        } else {
            return;
        };
        self.report_section(key_path, message);
    }

    fn credential_sources(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &[RawCredentialSource],
    ) -> Vec<CredentialSource> {
        if raw.is_empty() {
            self.report_section(key_path, "is empty: no credential could be presented");
        }
        let mut sources = Vec::new();
        for (index, RawCredentialSource { header, scheme, cookie, query }) in raw.iter().enumerate()
        {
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
                    let message = "this place is listed twice";
                    self.issues.push(self.document.issue(&key_path.index(index), message));
                }
                None => {
                    let message = "expected the name of a `header` (with its `scheme`), a `cookie` \
                                   or a parameter of the `query`";
                    self.report_section(&key_path.index(index), message);
                }
            }
        }
        sources
    }
}

/// Whether a text is 32 hexadecimal digits in the groups of a GUID.
fn is_guid(text: &str) -> bool {
    let is_valid = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(is_valid)
}

/// Whether this is a cookie or parameter name that needs no escaping.
fn is_token(name: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=LIST_LEN_MAX).contains(&name.len()) && name.bytes().all(is_valid)
}
