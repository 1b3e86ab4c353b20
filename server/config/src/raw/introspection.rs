//! The raw `introspection` section of a provider.

use std::time::Duration;

use serde::Deserialize;

use super::bounded::{HOUR, Integer, Millis, SECOND};
use super::provider::{Leeway, RawClaims, RawCredentialSource, RawTokenBinding, bearer};
use crate::quantity::Rate;

/// An issuer that is asked about its tokens.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawIntrospection {
    /// URL of the issuer. A response with another `iss` is rejected. Required.
    ///
    /// It can contain `${env:NAME}` and `${file:PATH}`, and so can `url`, `audiences` and
    /// `client.id`.
    pub(crate) issuer: String,
    /// URL of the introspection endpoint. Default: the one in the issuer's metadata.
    ///
    /// Calls use `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, and follow no redirect.
    #[serde(default)]
    pub(crate) url: String,
    /// The client as which Tollgate calls the issuer. Required.
    pub(crate) client: RawOauthClient,
    /// Accepted audiences. The response's `aud` must contain one of them. Needed unless `clients`
    /// is set. Default: none. Range: at most {PROVIDER_LIST_MAX} entries.
    ///
    /// A token that has an `aud` never passes without it.
    #[serde(default)]
    pub(crate) audiences: Vec<String>,
    /// Accepted applications, as in a JWT provider's `clients`. An empty list accepts all. Default:
    /// none. Range: at most {PROVIDER_LIST_MAX} entries.
    #[serde(default)]
    pub(crate) clients: Vec<String>,
    /// Prefixes of this issuer's tokens, such as `ory_at_`. Other tokens are not sent to it.
    /// Default: none. Range: at most {PROVIDER_LIST_MAX} entries.
    #[serde(default)]
    pub(crate) prefixes: Vec<String>,
    /// Time for which a result is reused, and so the longest delay of a revocation. Default: 30s.
    ///
    /// A result never outlives the token's `exp`, and a rejection lasts at most 5s. Each node
    /// caches 32 MiB for each provider. A reload keeps the cache unless the provider changes.
    #[serde(default)]
    pub(crate) cache: Millis<0, HOUR, { 30 * SECOND }>,
    /// Timeout for a call, including its wait for `max_requests`. Default: 5s.
    #[serde(default)]
    pub(crate) timeout: Millis<100, { 30 * SECOND }, { 5 * SECOND }>,
    /// Maximum number of concurrent calls from one node. Default: 32.
    #[serde(default)]
    pub(crate) max_requests: Integer<1, 1_000, 32>,
    /// Calls from one node that may fail or find no valid token. Default: 50/s.
    ///
    /// Beyond this rate, an address that has caused such a call in the last 10s gets 503 for tokens
    /// that the node has not seen. Other addresses have a reserve of one more second's calls.
    #[serde(default = "invalid_rate")]
    pub(crate) invalid_token_rate: Rate,
    /// Locations of the token in a request. Each entry has one of `header`, `cookie` and `query`.
    /// Default: `[{header: authorization, scheme: Bearer}]`.
    #[serde(default = "bearer")]
    pub(crate) from: Vec<RawCredentialSource>,
    /// Forwards the header, cookie or query parameter that carries the token. Otherwise it is
    /// removed from the request. Default: false.
    #[serde(default)]
    pub(crate) forward: bool,
    /// Rejects a token if the response has no `token_type`. Default: true without `audiences`.
    ///
    /// Some issuers mark a refresh token only by omitting its type and audience.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "bool"))]
    pub(crate) require_type: Option<bool>,
    /// Members that a response must have, beside the `aud` that `audiences` needs. Default: none.
    ///
    /// This key is needed without `audiences` and `prefixes`. List a member that the issuer's
    /// refresh tokens lack, such as `jti`, or write `[]` if the issuer never calls a refresh token `Bearer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub(crate) required_claims: Option<Vec<String>>,
    /// Handling of tokens that `cnf` binds to a key of their holder. Default: `verify`.
    #[serde(default)]
    pub(crate) token_binding: RawTokenBinding,
    /// Tolerated clock skew for `exp`, `nbf` and `iat`. Default: 30s.
    #[serde(default)]
    pub(crate) leeway: Leeway,
    /// Members of the response from which the identity is read, as in a JWT provider's `claims`.
    #[serde(default)]
    pub(crate) claims: RawClaims,
    /// PEM file with the CAs that verify the issuer. Default: the system's CAs.
    #[serde(default)]
    pub(crate) ca: String,
    /// Allows calls to private and loopback addresses. Default: false.
    #[serde(default)]
    pub(crate) private_networks: bool,
    /// Allows calls without TLS. An attacker on the network path can then read and forge tokens.
    /// Default: false.
    #[serde(default)]
    pub(crate) insecure_http: bool,
}

pub(super) const fn invalid_rate() -> Rate {
    Rate { hits: 50, per: Duration::from_secs(1) }
}

/// An OAuth client.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawOauthClient {
    /// The client ID. Required.
    pub(crate) id: String,
    /// The client secret, as `${file:PATH}` or `${env:NAME}`. Required.
    pub(crate) secret: String,
    /// How the ID and secret are sent. Default: `basic`.
    #[serde(default)]
    pub(crate) auth_method: RawClientAuthMethod,
}

/// How an OAuth client authenticates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawClientAuthMethod {
    /// In the `Authorization` header (`client_secret_basic`).
    #[default]
    Basic,
    /// In the request's body (`client_secret_post`).
    Post,
}
