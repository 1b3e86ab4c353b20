//! The raw `providers` and `requirements` sections.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Range, range};
use crate::quantity::HumanDuration;

/// The most clock skew that a JWT provider may tolerate.
pub const LEEWAY_MAX: Duration = Duration::from_secs(10 * 60);
pub(crate) const LIFETIME_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
pub(crate) const STALE_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);
pub(crate) const REFRESH: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(24 * 60 * 60);
pub(crate) const TIMEOUT: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(30);
pub(crate) const PROVIDERS_MAX: usize = 64;
pub(crate) const LIST_LEN: Range = range(0, 64);

/// Somebody who vouches for clients: one of `jwt`, `api_key` and `certificate`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(inline, extend("oneOf" = [
    { "required": ["jwt"] }, { "required": ["api_key"] }, { "required": ["certificate"] },
])))]
pub(crate) struct RawProvider {
    /// An issuer of signed tokens (JWT).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawJwt"))]
    pub(crate) jwt: Option<RawJwt>,
    /// API keys, which `tollgate keys` makes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawApiKey"))]
    pub(crate) api_key: Option<RawApiKey>,
    /// The client's certificate, which a proxy has verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawCertificate"))]
    pub(crate) certificate: Option<RawCertificate>,
}

/// An issuer of signed tokens.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawJwt {
    /// What stands in a token's `iss`, to the letter. `{tenantid}` in its path stands for any tenant:
    /// `https://login.microsoftonline.com/{tenantid}/v2.0`. Required.
    pub(crate) issuer: String,
    /// Tenants whose tokens count, by `tenant_claim`. Default: empty, all.
    #[serde(default)]
    pub(crate) tenants: Vec<String>,
    /// The claim that names a token's tenant. It must be there if `issuer` has `{tenantid}`, and say the
    /// same, or if there are `tenants`. Default: `tid`.
    #[serde(default = "tenant_claim")]
    pub(crate) tenant_claim: String,
    /// Names of your API: a token's `aud` must have one of them. Required, unless there are `clients` or
    /// `require` lacks `aud`.
    #[serde(default)]
    pub(crate) audiences: Vec<String>,
    /// Applications whose tokens count: a token must name one of them in `client_id`, `azp`, `cid` or
    /// `appid`, and nobody else in any of these. Without `audiences`, such a token counts whatever service
    /// it is for. Default: empty, all.
    #[serde(default)]
    pub(crate) clients: Vec<String>,
    /// Where the keys come from that tokens are signed with. Default: what the issuer's
    /// `/.well-known/openid-configuration` names.
    #[serde(default)]
    pub(crate) keys: RawKeys,
    /// How tokens may be signed: `RS256`, `RS384`, `RS512`, `PS256`, `PS384`, `PS512`, `ES256`, `ES384`,
    /// `EdDSA`; with keys that are configured here also `HS256`, `HS384` and `HS512`, alone. Default:
    /// `RS256` and `ES256`.
    #[serde(default = "algorithms")]
    pub(crate) algorithms: Vec<String>,
    /// Where clients show the token. Default: the header `authorization` with the scheme `Bearer`.
    #[serde(default = "bearer")]
    pub(crate) from: Vec<RawCredentialSource>,
    /// Whether the upstream gets what carried the token: the header, the cookie or the parameter. Default: false.
    #[serde(default)]
    pub(crate) forward: bool,
    /// What may stand in a token's `typ`: name only those that are made for access, so that no other
    /// token of the issuer passes for one. Default: `at+jwt` and `JWT`.
    #[serde(default = "types")]
    pub(crate) types: Vec<String>,
    /// Whether a token must have a `typ`. Default: false.
    #[serde(default)]
    pub(crate) require_type: bool,
    /// Claims that a token must have. Default: `exp`, `iss`, `aud` and `sub`; without `aud` if there are
    /// `clients` and no `audiences`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub(crate) require: Option<Vec<String>>,
    /// Whether tokens are refused (503) while this node may not know which of them were taken back: see
    /// `authorization.max_staleness`. Default: false, they count by what it knows.
    #[serde(default)]
    pub(crate) strict_revocation: bool,
    /// How far the issuer's clock may be from this node's. Default: 30s. Range: 0s to 10m.
    #[serde(default = "leeway")]
    pub(crate) leeway: HumanDuration,
    /// The longest life of a token, from `iat` to `exp`. Because issuers date tokens back, a twelfth more is
    /// tolerated, 5 minutes at most, and the `leeway`. 0s: any. Default: 36h. Range: 0s to 3650d.
    #[serde(default = "lifetime")]
    pub(crate) max_lifetime: HumanDuration,
    /// Which claims say who somebody is.
    #[serde(default)]
    pub(crate) claims: RawClaims,
}

/// API keys: texts that clients were given.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawApiKey {
    /// Where clients show the key. Default: the header `x-api-key`.
    pub(crate) from: Vec<RawCredentialSource>,
    /// Whether the upstream gets what carried the key. Default: false.
    pub(crate) forward: bool,
}

impl Default for RawApiKey {
    fn default() -> Self {
        let source = RawCredentialSource {
            header: "x-api-key".to_owned(),
            ..RawCredentialSource::default()
        };
        Self { from: vec![source], forward: false }
    }
}

fn algorithms() -> Vec<String> {
    ["RS256", "ES256"].map(Into::into).into()
}

fn types() -> Vec<String> {
    ["at+jwt", "JWT"].map(Into::into).into()
}

fn tenant_claim() -> String {
    "tid".to_owned()
}

const fn leeway() -> HumanDuration {
    HumanDuration(Duration::from_secs(30))
}

const fn lifetime() -> HumanDuration {
    HumanDuration(Duration::from_secs(36 * 60 * 60))
}

fn bearer() -> Vec<RawCredentialSource> {
    let (header, scheme) = ("authorization".to_owned(), "Bearer".to_owned());
    vec![RawCredentialSource { header, scheme, ..RawCredentialSource::default() }]
}

/// A place of a request: one of `header`, `cookie` and `query`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawCredentialSource {
    /// A header's name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) header: String,
    /// The word before the credential in that header, as `Bearer`; empty, if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) scheme: String,
    /// A cookie's name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) cookie: String,
    /// The name of a parameter in the query. Others see it: in logs and in histories of browsers.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) query: String,
}

/// Where keys come from: nothing, or one of `url`, `file`, `inline` and `secret`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawKeys {
    /// A key set (JWKS) that is fetched, and again in time; or an issuer's
    /// `/.well-known/openid-configuration`, which names one. Default: empty.
    pub(crate) url: String,
    /// A file with a key set, a public key or a certificate in PEM, relative to the folder of this
    /// file. A change of it is noticed. Default: empty.
    pub(crate) file: String,
    /// A key set as text. Default: empty.
    pub(crate) inline: String,
    /// A secret that the issuer shares with you, for `HS256` and its like: `${file:PATH}` or
    /// `${env:NAME}`. Default: empty.
    pub(crate) secret: String,
    /// How often a fetched set is fetched again, unless its server says sooner. Default: 5m. Range: 10s
    /// to 1d.
    pub(crate) refresh: HumanDuration,
    /// For how long a fetched set is used while its server does not answer. Default: 1d. Range: 0s to
    /// 30d.
    pub(crate) stale: HumanDuration,
    /// How long the server may take to answer, all in all. Default: 5s. Range: 100ms to 30s.
    pub(crate) timeout: HumanDuration,
    /// A file with the authorities that vouch for the server of the set, in PEM. Default: empty, those of
    /// this system.
    pub(crate) ca: String,
    /// Whether the server may have a private address: one of your own network, or of this machine.
    /// Default: false.
    pub(crate) private_networks: bool,
    /// Whether the set may be fetched without TLS: whoever is on the way can then make any token.
    /// Default: false.
    pub(crate) insecure_http: bool,
}

impl Default for RawKeys {
    fn default() -> Self {
        Self {
            url: String::new(),
            file: String::new(),
            inline: String::new(),
            secret: String::new(),
            refresh: HumanDuration(Duration::from_secs(5 * 60)),
            stale: HumanDuration(Duration::from_secs(24 * 60 * 60)),
            timeout: HumanDuration(Duration::from_secs(5)),
            ca: String::new(),
            private_networks: false,
            insecure_http: false,
        }
    }
}

/// Which claims say who somebody is: names, or paths with dots as `realm_access.roles`. Of several the
/// first counts that a token has.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawClaims {
    /// The user. Default: `sub`.
    pub(crate) user: Vec<String>,
    /// The address to write to. Default: `email`.
    pub(crate) email: Vec<String>,
    /// The application or customer. Default: `azp`, `client_id`.
    pub(crate) client: Vec<String>,
    /// The tier, which decides how much the client may. Default: `tier`.
    pub(crate) tier: Vec<String>,
    /// The roles. Default: `roles`.
    pub(crate) roles: Vec<String>,
    /// What the token was given for. Default: `scope`, `scp`.
    pub(crate) scopes: Vec<String>,
}

impl Default for RawClaims {
    fn default() -> Self {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        Self {
            user: names(&["sub"]),
            email: names(&["email"]),
            client: names(&["azp", "client_id"]),
            tier: names(&["tier"]),
            roles: names(&["roles"]),
            scopes: names(&["scope", "scp"]),
        }
    }
}

/// The client's certificate, which a proxy has verified.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCertificate {
    /// Names that count: a URI, a DNS name or a subject, to the letter. A URI that ends in `/` stands for
    /// all below it: `spiffe://prod/`. Required.
    pub(crate) trust: Vec<String>,
    /// Where the proxy tells of the certificate. Default: `connection`.
    #[serde(default)]
    pub(crate) from: RawCertificateSource,
    /// Proxies that may tell of it in a header, by the name of their own certificate, their address or
    /// their network (`10.0.0.0/8`). Goes with `from: xfcc` and `from: client_cert`. Default: none.
    #[serde(default)]
    pub(crate) proxies: Vec<String>,
    /// What of the name is the user. Default: `whole`.
    #[serde(default = "whole")]
    pub(crate) user: RawNamePart,
    /// What of the name is the client. Default: `nothing`.
    #[serde(default)]
    pub(crate) client: RawNamePart,
    /// The tier of all who come so. Default: empty, none.
    #[serde(default)]
    pub(crate) tier: String,
    /// Whether the upstream gets the header that tells of the certificate. Goes with `from: xfcc` and
    /// `from: client_cert`. Default: false.
    #[serde(default)]
    pub(crate) forward: bool,
}

const fn whole() -> RawNamePart {
    RawNamePart::Whole
}

/// Where a proxy tells of the client's certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawCertificateSource {
    /// In the message that asks for the decision: the certificate of the client's own connection.
    #[default]
    Connection,
    /// In the header `x-forwarded-client-cert`, whose last element counts.
    Xfcc,
    /// In the header `client-cert` (RFC 9440).
    ClientCert,
}

/// What of a certificate's name is meant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawNamePart {
    /// Nothing.
    #[default]
    Nothing,
    /// All of it.
    Whole,
    /// What stands behind the trusted beginning.
    Rest,
}

/// Providers, put together: either `any` or `all`. Both name providers and other requirements.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawRequirement {
    /// One of these must be shown; two at once are refused. Default: none.
    pub(crate) any: Vec<String>,
    /// All of these must be shown. The first one says who it is. Default: none.
    pub(crate) all: Vec<String>,
    /// Whether a client may show nothing at all; it is anonymous then. What is shown must always be
    /// right. Default: false.
    pub(crate) allow_missing: bool,
    /// The tier of the anonymous. Goes with `allow_missing`. Default: empty, none.
    pub(crate) anonymous_tier: String,
}
