//! The raw `authorization` and `listeners.http.forward_auth` sections.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::bounded::{DAY, Millis, SECOND};
use crate::macros::section;
use crate::quantity::Rate;

pub(crate) const WRONG_KEYS_WINDOW: (Duration, Duration) =
    (Duration::from_secs(1), Duration::from_secs(24 * 60 * 60));

const DEFAULT_HEADERS: [(&str, &str); 5] = [
    ("x-user-id", "identity.user"),
    ("x-user-email", "identity.email"),
    ("x-user-role", "identity.roles"),
    ("x-client-id", "identity.client"),
    ("x-client-tier", "identity.tier"),
];

section! {
    /// Settings that apply to all routes.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawAuthorization {
        /// Identity headers sent to upstreams, each mapped to its source. Clients cannot set these
        /// headers. Default: `{x-user-id: identity.user, x-user-email: identity.email, x-user-role:
        /// identity.roles, x-client-id: identity.client, x-client-tier: identity.tier}`.
        ///
        /// A source is `identity.user`, `identity.email`, `identity.roles`, `identity.client`,
        /// `identity.tier`, `identity.provider`, `identity.scopes`, `identity.key_id`,
        /// `identity.certificate` (or its `.name`, `.subject` or `.fingerprint`), or a claim such
        /// as `claims.org.id` or `claims["https://example.com/roles"]`. Characters outside
        /// printable ASCII are percent-encoded. A header whose value exceeds 4096 bytes is omitted.
        ///
        /// `identity.certificate` is DER in base64, `.name` is the name that matches `trust`, and
        /// `.fingerprint` is the SHA-256 digest in hexadecimal. A CA may have copied `.subject`
        /// unchecked from the signing request. Commas separate scopes.
        ///
        /// A certificate has these values only if the route's `certificate` provider accepted it.
        /// For all but the name, Envoy needs `include_peer_certificate: true`. A standalone edge
        /// reports the subject and the whole certificate only if its own file names one of them.
        pub(crate) headers: BTreeMap<String, String> =
            DEFAULT_HEADERS.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        /// Additional headers that clients cannot send to upstreams. A trailing `*` matches any
        /// suffix. Default: `[x-auth-*]`.
        ///
        /// Spellings such as `X-Auth-Id`, `x_auth_id` and `X.Auth-Id` count as the same name. A
        /// wildcard does not cover headers from which a provider reads credentials.
        ///
        /// A name in a route's `identity_headers` is also reserved, on every route that can reach
        /// the same host and port, including through splits, rollouts, fallbacks, mirrors and
        /// subrequests. Those routes can still give it a value with `request_headers.set`.
        ///
        /// A route that names no upstream, or whose endpoints contain a variable, counts as
        /// reaching every server. A host name counts as every host with that port, and ports 80 and
        /// 443 count as one. `tollgate check` warns where only a host name reserves a header.
        pub(crate) reserved_headers: Vec<String> = vec!["x-auth-*".to_owned()],
        /// Ambiguous path forms to allow and forward unchanged. List one only if your upstreams
        /// interpret it as Tollgate does. Default: none.
        ///
        /// Requests with an unlisted form get 400, except that the edge merges `//` and resolves
        /// `..`. Except for `encoded_slash` and `semicolon`, policies must allow every
        /// interpretation of the path. A route can allow further forms.
        pub(crate) allow_path_forms: Vec<RawPathTolerance>,
        /// Whether all upstreams tell `/Admin` from `/admin`. Otherwise a request must also pass
        /// the guards of a route that it matches but for letter case. Default: false.
        ///
        /// See `docs/concepts/routes.md#other-spellings`.
        pub(crate) case_sensitive: bool,
        /// Whether an upstream may read `/admin.json` as `/admin`, as Rails does. Such a request
        /// must then pass the guards of both routes. Default: false.
        ///
        /// The key is required if a suffix would evade a guard.
        pub(crate) path_suffixes: bool,
        /// Whether an upstream may take a `POST`'s method from the form field `_method`, as Rails
        /// does. The request must then pass the guards of that method too. Default: false.
        ///
        /// The key is required if the field would evade a guard.
        pub(crate) form_methods: bool,
        /// Named limits charged for every request, before routing and authentication. They cannot
        /// read the identity, the route, path parameters or the body. Default: none. Range: at most
        /// {ROUTE_LIMITS_MAX} entries.
        pub(crate) limits: Vec<String>,
        /// Named limits charged for each invalid credential. They can read the same values as
        /// `limits`. Default: none. Range: at most {ROUTE_LIMITS_MAX} entries.
        ///
        /// A client that reaches one is rejected even with a valid credential. Many clients can
        /// share an address, so set these limits generously. Concurrent requests can each get one
        /// extra attempt.
        pub(crate) failed_limits: Vec<String>,
        /// Client addresses and networks that no limit of a route or of this section counts. Blocks
        /// still apply. Default: none. Range: at most {ALLOW_FROM_MAX} entries.
        pub(crate) exempt: Vec<String>,
        /// Addresses and networks of load balancers in front of Envoy or a forward-auth proxy. Each
        /// must append its client's address to `X-Forwarded-For`. Default: none.
        ///
        /// If the address that the proxy reports is in this list, the client's address is the
        /// rightmost one in `X-Forwarded-For` that is not. You need the list only for load
        /// balancers that the proxy's recipe does not look behind: see
        /// `docs/concepts/routes.md#the-clients-address`. The edge has its own list,
        /// `listeners.edge.trusted_proxies`.
        pub(crate) trusted_proxies: Vec<String>,
        /// Creation, storage and brute-force protection of API keys.
        pub(crate) api_keys: RawApiKeys,
        /// Time without contact to the cluster after which a node rejects requests on routes, and
        /// admin tokens, with 503. 0s disables the check. Default: 10s.
        ///
        /// The node may have missed revocations and blocks by then, so it also ends open streams.
        /// It still accepts the JWTs of a provider with `strict_revocation: false`. Requests without
        /// a credential pass if their route has `on_unavailable: allow`, or if all its limits have
        /// `allow` or `local`. The admin socket keeps working.
        pub(crate) max_staleness: Millis<0, DAY, { 10 * SECOND }>,
        /// Revoked JWTs. Each entry has `issuer` and either `id`, or `user` and `issued_before`.
        /// Default: none. Range: at most {REVOCATIONS_MAX} entries.
        ///
        /// `tollgate revocations create` does the same without a configuration change.
        pub(crate) revoked: Vec<RawRevocation>,
        /// Handling of requests from a standalone edge whose version of the route this node does
        /// not have. Default: `reject`.
        ///
        /// The node logs `route_mismatch` and counts these requests in
        /// `tollgate_route_mismatches_total`. The setting also applies to an agent's route with a
        /// limit that this node does not have.
        pub(crate) on_route_mismatch: RawRouteMismatch,
        /// Decisions that are logged as the event `decision`, with their ID and reason. Credentials
        /// and queries are never logged. Default: `denied`.
        ///
        /// With `denied`, one address or IPv6 /64 gets at most 50 lines per second. The field
        /// `suppressed` counts omitted lines.
        pub(crate) log: RawDecisionLog,
    }
}

section! {
    /// Creation, storage and brute-force protection of API keys.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawApiKeys {
        /// Prefix of new keys, by which secret scanners recognize them. It consists of letters,
        /// digits and inner underscores. Default: `tg`. Range: 1 to 32 characters.
        pub(crate) prefix: String = "tg".to_owned(),
        /// Secrets of at least 16 bytes for hashing API keys, each as `${file:PATH}` or
        /// `${env:NAME}`. Every node needs the same list. Default: none. Range: at most
        /// {PEPPERS_MAX} entries.
        ///
        /// See `docs/concepts/identity.md#storage`.
        ///
        /// New and rotated keys use the first pepper, and keys of another pepper move to it when a
        /// node accepts them. Existing keys keep working when you set the first pepper. A start or
        /// reload fails if it would remove a pepper that keys still need.
        pub(crate) peppers: Vec<String>,
        /// IDs of lost peppers whose API keys may stop working. The error about a missing pepper has
        /// its ID. Default: none.
        ///
        /// See `docs/concepts/identity.md#replace-a-pepper`.
        pub(crate) retired_peppers: Vec<String>,
        /// Response to a revoked key with the correct secret. Default: `forbidden`.
        pub(crate) revoked: RawRevokedKey,
        /// Rate of invalid keys that one address may send to a node. Further invalid keys get a
        /// delayed 429. `0/m` disables throttling. Default: `30/m`. Range: a period of 1s to 1d.
        ///
        /// Valid keys are never throttled. Unknown and expired keys count as invalid, and so do
        /// revoked keys with `revoked: unauthenticated`. An IPv6 /64 counts as one address, and so
        /// do all clients without a known address.
        ///
        /// The delay is 1s. For Envoy over gRPC, it is a quarter of the call's timeout, up to 1s.
        /// There is no delay for Envoy over HTTP, for a standalone edge, or while 64 responses are
        /// already delayed.
        pub(crate) invalid_key_rate: Rate = Rate { hits: 30, per: Duration::from_secs(60) },
        /// What callers with the admin role `billing` may put into API keys.
        ///
        /// They cannot create, change or rotate a key that has anything else, but they can suspend,
        /// revoke and delete it. An entry that ends in `*` stands for all names that start like it.
        pub(crate) billing_grants: RawBillingGrants,
    }
}

section! {
    /// What callers with the admin role `billing` may put into API keys.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawBillingGrants {
        /// Roles of API keys. Default: none. Range: at most {PROVIDER_LIST_MAX} entries.
        pub(crate) roles: Vec<String>,
        /// Scopes of API keys. Default: none. Range: at most {PROVIDER_LIST_MAX} entries.
        pub(crate) scopes: Vec<String>,
        /// Users for whom API keys act, such as `customer:*`. Default: none. Range: at most
        /// {PROVIDER_LIST_MAX} entries.
        pub(crate) users: Vec<String>,
    }
}

/// Response to a revoked API key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawRevokedKey {
    /// Status 403.
    #[default]
    Forbidden,
    /// Status 401, as for an unknown key.
    Unauthenticated,
}

/// A path form that upstreams interpret differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawPathTolerance {
    /// Allows `%2F` and `%5C` as part of a segment, as GitLab needs.
    EncodedSlash,
    /// Allows `;` as an ordinary character, for matrix parameters.
    Semicolon,
    /// Allows double encoding such as `%252F`, as Jenkins needs. The request is rejected if a
    /// second or third decoding yields `..` or another route.
    DoubleEncoding,
    /// Keeps `//`, as S3 needs. The request is rejected if merging the slashes yields another
    /// route.
    EmptySegments,
    /// Keeps `.` and `..`, as S3 needs. The request is rejected if resolving them yields another
    /// route, or if its route rewrites the path.
    DotSegments,
    /// Allows encoded control characters other than `%00`, as S3 needs. The request is rejected if
    /// removing them yields another route.
    ControlCharacters,
}

/// Handling of a route that differs between a standalone edge and a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawRouteMismatch {
    /// The node uses its newest route with the same ID, or returns 404 if it has none. Edges do
    /// not wait for this node, so one version's upstream can get requests that another allowed.
    UseLatest,
    /// The request gets 503 with `Retry-After: 1`.
    #[default]
    Reject,
}

/// Decisions that are logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawDecisionLog {
    /// No decisions.
    None,
    /// Denials, at most 100 per second.
    #[default]
    Denied,
    /// All decisions.
    All,
}

/// A revocation of one JWT, or of a user's JWTs.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawRevocation {
    /// The `iss` claim of the revoked JWTs. Required.
    ///
    /// `none` has the meaning that a JWT provider's `issuer` describes.
    pub(crate) issuer: String,
    /// The `jti` claim of one revoked JWT. Default: none.
    #[serde(default)]
    pub(crate) id: String,
    /// The `sub` claim or user ID of a user whose JWTs are revoked. Needs `issued_before`. Default:
    /// none.
    #[serde(default)]
    pub(crate) user: String,
    /// Unix time in seconds. The user's JWTs issued before this time are revoked. Default: 0.
    #[serde(default)]
    pub(crate) issued_before: u64,
}

/// Authorization over HTTP for external proxies.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawForwardAuth {
    /// Addresses and networks of proxies that may call `/auth/forward`, `/auth/nginx`,
    /// `/auth/traefik` and `/auth/envoy`. An empty list allows none. Default: none.
    ///
    /// List only your own proxies: Tollgate trusts their description of the request.
    pub(crate) proxies: Vec<String>,
    /// Handling of requests that contain an identity header or one of
    /// `authorization.reserved_headers`. Tollgate cannot make these proxies remove such headers.
    /// Default: `reject`.
    pub(crate) reserved_headers: RawReservedHeaders,
    /// Header in which these proxies send the client's certificate, for bound tokens and for
    /// providers with `from: forward_auth`. Default: none.
    ///
    /// Every proxy must overwrite this header, also if the client has no certificate. The value is
    /// PEM or base64, optionally percent-encoded; a SHA-256 fingerprint in hexadecimal; or Envoy's
    /// `x-forwarded-client-cert`.
    pub(crate) certificate_header: String,
}

/// Handling of requests that contain a reserved header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawReservedHeaders {
    /// The request gets 400, unless the header has the value that Tollgate would set.
    #[default]
    Reject,
    /// The request is accepted. Your proxy must remove or overwrite these headers, in every
    /// spelling.
    Allow,
}
