//! The raw `http` section of a provider.

use serde::Deserialize;

use super::bounded::{HOUR, Integer, Millis, SECOND};
use super::introspection::invalid_rate;
use super::provider::{RawClaims, RawCredentialSource};
use crate::quantity::Rate;

/// Your own session or policy service.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawHttpProvider {
    /// URL of the service. Required.
    ///
    /// It can contain `${env:NAME}` and `${file:PATH}`. Calls follow no redirect. With `http://`,
    /// they go only to private addresses, and through no proxy. Others use `HTTPS_PROXY`,
    /// `HTTP_PROXY` and `NO_PROXY`.
    pub(crate) url: String,
    /// How the service is asked. Default: `forward_auth`.
    #[serde(default)]
    pub(crate) protocol: RawServiceProtocol,
    /// Locations of the credential in a request. Each entry has one of `header`, `cookie` and
    /// `query`. Default: `[{header: authorization, scheme: Bearer}]`, or `[]` for OPA.
    ///
    /// With `[]`, the service gets no credential, and judges every request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<RawCredentialSource>"))]
    pub(crate) from: Option<Vec<RawCredentialSource>>,
    /// What the service gets beside the credential. Default: none. Range: at most
    /// {PROVIDER_LIST_MAX} entries.
    ///
    /// The entries are `method`, `scheme`, `host`, `path`, `query`, `ip`, `identity`, `header:NAME`
    /// and `cookie:NAME`. `query` needs `path`, and `identity` needs `from: []`.
    ///
    /// For OPA or with `from: []`, the default is `[method, host, path]`. With `from: []`, it also
    /// has `identity`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    pub(crate) send: Option<Vec<String>>,
    /// Members of the answer from which the identity is read, as in a JWT provider's `claims`.
    ///
    /// `header:NAME` reads a header of the answer. In one for roles or scopes, commas separate them.
    #[serde(default)]
    pub(crate) claims: RawClaims,
    /// Forwards the header, cookie or query parameter that carries the credential. Otherwise it is
    /// removed from the request. Default: false.
    #[serde(default)]
    pub(crate) forward: bool,
    /// Time for which an answer is reused, and so the longest delay of a logout. Default: 10s.
    ///
    /// The answer's `Cache-Control` can shorten it. Each node caches 32 MiB for each provider. A
    /// reload keeps the cache unless the provider changes.
    #[serde(default)]
    pub(crate) cache: Millis<0, HOUR, { 10 * SECOND }>,
    /// Timeout for a call, including its wait for `max_requests`. Default: 5s.
    #[serde(default)]
    pub(crate) timeout: Millis<100, { 30 * SECOND }, { 5 * SECOND }>,
    /// Maximum number of concurrent calls from one node. Default: 32.
    #[serde(default)]
    pub(crate) max_requests: Integer<1, 1_000, 32>,
    /// Calls from one node for unknown callers that may fail or be refused. Default: 50/s.
    ///
    /// Beyond this rate, an address that has caused such a call in the last 10s gets 503 for
    /// credentials that the node has not seen.
    #[serde(default = "invalid_rate")]
    pub(crate) invalid_token_rate: Rate,
    /// PEM file with the CAs that verify the service. Default: the system's CAs.
    #[serde(default)]
    pub(crate) ca: String,
    /// Allows `http://` to public addresses. An attacker on the network path can then read
    /// credentials and forge answers. Default: false.
    #[serde(default)]
    pub(crate) insecure_http: bool,
}

/// How a service is asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawServiceProtocol {
    /// With a `GET`, as by nginx's `auth_request`. The answer names the caller, or goes to the client.
    #[default]
    ForwardAuth,
    /// With a `POST` to the data API of Open Policy Agent. The answer's `result` decides.
    Opa,
}
