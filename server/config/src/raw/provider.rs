//! The raw `providers` section.

use std::time::Duration;

use std::collections::BTreeMap;

use serde::Deserialize;

use super::bounded::{DAY, HOUR, Millis, SECOND, millis};
use super::{RawCertificate, RawHttpProvider, RawIntrospection, RawKeys};
use crate::macros::section;

/// The most clock skew that a JWT provider may tolerate.
pub const LEEWAY_MAX: Duration = Duration::from_secs(10 * 60);

pub(super) type Leeway = Millis<0, { millis(LEEWAY_MAX) }, { 30 * SECOND }>;

/// An authentication provider. It has exactly one of `jwt`, `introspection`, `http`, `api_key` and
/// `certificate`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(inline, extend("oneOf" = [
    { "required": ["jwt"] }, { "required": ["api_key"] }, { "required": ["certificate"] },
    { "required": ["introspection"] }, { "required": ["http"] },
])))]
pub(crate) struct RawProvider {
    /// Accepts JWTs from one issuer. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawJwt"))]
    pub(crate) jwt: Option<RawJwt>,
    /// Accepts tokens that one issuer calls active (RFC 7662). Default: none.
    ///
    /// See `docs/concepts/identity.md#opaque-tokens`.
    ///
    /// The issuer never sees an API key that Tollgate issued, or another issuer's JWT. Two such
    /// providers in one requirement need different `prefixes` or `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawIntrospection"))]
    pub(crate) introspection: Option<RawIntrospection>,
    /// Asks your own session or policy service. Default: none.
    ///
    /// See `docs/concepts/identity.md#your-own-service`.
    ///
    /// `tollgate explain` asks the service too, unless it gets an identity in place of a
    /// credential.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawHttpProvider"))]
    pub(crate) http: Option<RawHttpProvider>,
    /// Accepts API keys created or imported with `tollgate keys`. `{}` uses the defaults. Default:
    /// none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawApiKey"))]
    pub(crate) api_key: Option<RawApiKey>,
    /// Accepts client certificates that the edge or another proxy has verified. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "RawCertificate"))]
    pub(crate) certificate: Option<RawCertificate>,
    /// Former names, oldest first. Clients that list one of them accept this provider. Default:
    /// none. Range: at most {FORMER_NAMES_MAX} entries.
    ///
    /// See `docs/guides/change-plans.md`.
    #[serde(default)]
    pub(crate) renamed_from: Vec<String>,
}

/// A JWT issuer.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(extend("anyOf" = [
    { "required": ["issuer"] }, { "required": ["keys"] },
])))]
pub(crate) struct RawJwt {
    /// Exact value of the `iss` claim. Needed unless `keys` has `file`, `inline` or `secret`.
    /// Default: none.
    ///
    /// Without it, `iss` is optional and may have any value. Revocations and blocks then take the
    /// issuer `none`.
    ///
    /// It can contain `${env:NAME}` and `${file:PATH}`, and so can `audiences` and `keys.url`.
    ///
    /// `{tenantid}` in the path matches one segment, as in
    /// `https://login.microsoftonline.com/{tenantid}/v2.0`. Signing keys that the issuer publishes
    /// for one tenant apply only to that tenant.
    ///
    /// Each Amazon Cognito user pool is a separate issuer. Define one provider per pool, and
    /// combine them in a requirement with `any`.
    ///
    /// A revocation or block with the issuer `none` also covers every issuer that is new to the
    /// file, so it still applies after its provider gains one. To narrow it, repeat it for the
    /// right issuer and delete it. Until then, a reload or start without its provider is refused.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) issuer: Option<String>,
    /// Accepted values of `tenant_claim`. An empty list accepts all tenants. Default: none. Range:
    /// at most {TENANTS_MAX} entries.
    ///
    /// This key is needed if `issuer` has `{tenantid}`, if `tenant_claim` is changed, or if anybody
    /// can get tokens from the issuer, as from Google or GitHub Actions.
    ///
    /// With `[]`, any tenant of the issuer can get JWTs for your API and choose their roles. In
    /// that case, check the tenant's claim in every policy that checks a role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub(crate) tenants: Option<Vec<String>>,
    /// Claim that names the tenant, such as `org_id` for Auth0. Default: `tid`.
    ///
    /// A JWT must have this claim if `tenants` is set or `issuer` has `{tenantid}`. Its value must
    /// equal the `{tenantid}` segment of `iss`.
    #[serde(default = "tenant_claim")]
    pub(crate) tenant_claim: String,
    /// Accepted audiences. The `aud` claim must contain one of them. Default: none. Range: at most
    /// {PROVIDER_LIST_MAX} entries.
    ///
    /// This key is needed unless `required_claims` omits `aud`, or `clients` is set for Amazon
    /// Cognito. A JWT that has an `aud` never passes without it.
    #[serde(default)]
    pub(crate) audiences: Vec<String>,
    /// Accepted applications, matched against `client_id`, `azp`, `cid` and `appid`. An empty list
    /// accepts all. Default: none. Range: at most {PROVIDER_LIST_MAX} entries.
    ///
    /// A JWT needs at least one of these claims, and each one present must name a listed
    /// application. Use this key for JWTs without `aud`, such as Amazon Cognito's.
    ///
    /// It does not replace `audiences` for JWTs that have an `aud`.
    #[serde(default)]
    pub(crate) clients: Vec<String>,
    /// Source of the signing keys: at most one of `url`, `file`, `inline` and `secret`. Without
    /// one, Tollgate uses the issuer's metadata (OpenID Connect or RFC 8414).
    ///
    /// If `kid` is missing or ambiguous, Tollgate tries up to 8 keys that fit the algorithm. It
    /// skips encryption keys, unknown key types and RSA keys under 2048 bits, and logs
    /// `auth_key_left_out`. A fetched JWKS without a usable key withdraws all keys, and so does an
    /// empty JWKS in `file`.
    ///
    /// Fetches use `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`; the lower-case variables take
    /// precedence. The proxy URL may contain credentials. Loopback addresses also use the proxy
    /// unless `NO_PROXY` lists them.
    #[serde(default)]
    pub(crate) keys: RawKeys,
    /// Accepted signature algorithms: `RS256`, `RS384`, `RS512`, `PS256`, `PS384`, `PS512`,
    /// `ES256`, `ES384`, `EdDSA`, `HS256`, `HS384` or `HS512`. Default: `[RS256, ES256]`.
    ///
    /// The `HS` algorithms cannot be mixed with others or used with fetched keys. At least one
    /// algorithm must fit a key. A secret needs 32 bytes for `HS256`, 48 for `HS384` and 64 for
    /// `HS512`.
    #[serde(default = "algorithms")]
    pub(crate) algorithms: Vec<String>,
    /// Locations of the JWT in a request. Each entry has one of `header`, `cookie` and `query`.
    /// Default: `[{header: authorization, scheme: Bearer}]`.
    #[serde(default = "bearer")]
    pub(crate) from: Vec<RawCredentialSource>,
    /// Forwards the header, cookie or query parameter that carries the JWT. Otherwise it is removed
    /// from the request. Default: false.
    #[serde(default)]
    pub(crate) forward: bool,
    /// Accepted values of the `typ` header. List only access-token types. Default: `[at+jwt, JWT]`.
    /// Range: at most {PROVIDER_LIST_MAX} entries.
    ///
    /// A JWT whose claims mark it as another kind of token is rejected, unless this list also has
    /// that kind: `id_token`, `refresh_token`, `logout+jwt` or `secevent+jwt`.
    #[serde(default = "types")]
    pub(crate) types: Vec<String>,
    /// Rejects JWTs without a `typ` header. Default: false.
    #[serde(default)]
    pub(crate) require_type: bool,
    /// Claims that a JWT must have. Default: `[exp, iss, aud, sub]`.
    ///
    /// The default omits `aud` if `clients` is set and `audiences` is not, and `iss` without
    /// `issuer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub(crate) required_claims: Option<Vec<String>>,
    /// Rejects JWTs with 503 while this node's revocations and blocks are older than
    /// `authorization.max_staleness`. Default: true.
    ///
    /// With `false`, a node that is cut off from its cluster goes on accepting JWTs, also those that
    /// were revoked or blocked in the meantime.
    #[serde(default = "super::yes")]
    pub(crate) strict_revocation: bool,
    /// Handling of JWTs that the `cnf` claim binds to a key of their holder. Default: `verify`.
    #[serde(default)]
    pub(crate) token_binding: RawTokenBinding,
    /// Tolerated clock skew for `exp`, `nbf` and `iat`. Default: 30s.
    #[serde(default)]
    pub(crate) leeway: Leeway,
    /// Maximum time from `iat` to `exp`. 0s disables the check. Default: 36h.
    ///
    /// Issuers backdate JWTs, so Tollgate tolerates one twelfth more (at most 5m), plus `leeway`.
    #[serde(default)]
    pub(crate) max_lifetime: Millis<0, { 3650 * DAY }, { 36 * HOUR }>,
    /// Claims from which the identity is read.
    ///
    /// Each key lists claims, such as `realm_access.roles` for Keycloak or
    /// `claims["https://example.com/roles"]` for Auth0. The first one present in the JWT is used;
    /// `null` and `""` count as absent.
    ///
    /// If the user, client or tier has an unusable value, such as an object, routes whose limits
    /// depend on it reject the JWT.
    #[serde(default)]
    pub(crate) claims: RawClaims,
}

/// Handling of JWTs with a `cnf` claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawTokenBinding {
    /// The client certificate must match `x5t#S256` (RFC 8705). Other bindings are rejected.
    #[default]
    Verify,
    /// They are accepted as bearer tokens. Use this if the proxy or the upstream verifies bindings.
    Ignore,
}

section! {
    /// An API key provider.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawApiKey {
        /// Locations of the API key in a request. Each entry has one of `header`, `cookie` and
        /// `query`. Default: `[{header: x-api-key}]`.
        ///
        /// With `{header: authorization, scheme: Basic}`, the key is the password. It is the user
        /// name if the password is empty, or if only the user name is a key that Tollgate issued.
        pub(crate) from: Vec<RawCredentialSource> = vec![RawCredentialSource {
            header: "x-api-key".to_owned(),
            ..RawCredentialSource::default()
        }],
        /// Forwards the header, cookie or query parameter that carries the API key. Otherwise it is
        /// removed from the request. Default: false.
        ///
        /// Without it, Tollgate's own keys are removed from these places on every route, also on
        /// public ones. Other values pass there.
        pub(crate) forward: bool,
    }
}

/// A key without a value is an accident, and must not switch a check off.
fn present<'de, D: serde::Deserializer<'de>>(value: D) -> Result<Option<String>, D::Error> {
    String::deserialize(value).map(Some)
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

pub(super) fn bearer() -> Vec<RawCredentialSource> {
    let (header, scheme) = ("authorization".to_owned(), "Bearer".to_owned());
    vec![RawCredentialSource { header, scheme, ..RawCredentialSource::default() }]
}

/// Location of a credential: one of `header`, `cookie` and `query`.
#[derive(Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawCredentialSource {
    /// Name of a header. Default: none.
    ///
    /// A header that belongs to the proxy, such as `host` or one that starts with `x-envoy`, needs
    /// `forward: true`, because the proxy may not let Tollgate remove it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) header: String,
    /// Authentication scheme that precedes the credential in `header`, such as `Bearer`. Default:
    /// none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) scheme: String,
    /// Name of a cookie. Default: none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) cookie: String,
    /// Name of a query parameter. Credentials in URLs can leak through logs and browser history.
    /// Default: none.
    ///
    /// Forward-auth proxies cannot remove a query parameter. Such requests get 400 unless the
    /// provider has `forward: true`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) query: String,
}

section! {
    /// Claims from which the identity is read.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawClaims {
        /// Claims for the user ID. Default: `[sub]`.
        pub(crate) user: Vec<String> = names(&["sub"]),
        /// Claims for the email address. An address that the issuer marks as unverified is ignored.
        /// Default: `[email]`.
        pub(crate) email: Vec<String> = names(&["email"]),
        /// Claims for the client ID: the application or customer. Default: `[azp, client_id]`.
        pub(crate) client: Vec<String> = names(&["azp", "client_id"]),
        /// Claims for the tier, which selects rates in `tiers`. Default: `[tier]`.
        pub(crate) tier: Vec<String> = names(&["tier"]),
        /// Claims for the roles. Default: `[roles]`.
        pub(crate) roles: Vec<String> = names(&["roles"]),
        /// Claims for the scopes. Default: `[scope, scp]`.
        pub(crate) scopes: Vec<String> = names(&["scope", "scp"]),
        /// Claims for the numbers of limits by `client`, `user` or `key`, such as
        /// `{plan: [rate_limit]}`. Default: none. Range: at most {PROVIDER_LIST_MAX} entries.
        ///
        /// The claim is a whole number of hits in the limit's window, and replaces the tier's
        /// quota. Without the claim, the tier's or the limit's quota applies. Any other value gives
        /// 401 on the routes that enforce the limit.
        ///
        /// The number is from 0 to 2^53, may be a string, and counts slots for a concurrency limit.
        /// An API key's or client's own quota takes precedence.
        pub(crate) limits: BTreeMap<String, Vec<String>>,
        /// Text that precedes every user ID, such as `corp:`, to keep the users of two issuers
        /// apart. Default: none. Range: at most {ID_PREFIX_BYTES_MAX} bytes.
        ///
        /// Limits, policies, blocks, logs and upstreams all see the prefixed ID. `{tenantid}` stands
        /// for that part of the issuer. `""` shares the names with other providers on purpose.
        ///
        /// See `docs/concepts/identity.md#names-from-several-providers`.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "String"))]
        pub(crate) user_prefix: Option<String>,
        /// Text that precedes every client ID, like `user_prefix`. Default: none. Range: at most
        /// {ID_PREFIX_BYTES_MAX} bytes.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "String"))]
        pub(crate) client_prefix: Option<String>,
    }
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

section! {
    /// The former prefixes of one provider.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawRetiredPrefixes {
        /// The former `user_prefix`; `""` if there was none. Default: none.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "String"))]
        pub(crate) user: Option<String>,
        /// The former `client_prefix`; `""` if there was none. Default: none.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "String"))]
        pub(crate) client: Option<String>,
    }
}
