//! API keys, revocations and usage, as operators see them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::large;
use super::reservations::is_zero;

/// An API key, without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKey"))]
pub struct KeyRow {
    /// The public ID. In a generated key, it is the ten characters before the last `_`.
    pub id: String,
    /// A name for operators. May be empty.
    pub name: String,
    /// The application or customer that owns the key.
    pub client: String,
    /// The user, if the key belongs to one.
    pub user: Option<String>,
    /// The tier, which selects the client's limits.
    pub tier: Option<String>,
    /// Roles for policies.
    pub roles: Vec<String>,
    /// The key's scopes.
    pub scopes: Vec<String>,
    /// Quotas that override named limits for this key, such as `{"plan": "500/m", "streams": "16"}`.
    pub limits: BTreeMap<String, String>,
    /// Notes for operators and expressions.
    pub labels: BTreeMap<String, String>,
    /// The networks from which the key is accepted. If empty, all.
    pub allow_from: Vec<String>,
    /// The minute of the last recorded use. Null if none is recorded.
    pub last_used_at: Option<String>,
    /// Whether the key has no recorded use, although uses have been recorded since its creation.
    pub is_never_used: bool,
    /// `active`, `suspended` or `revoked`.
    pub status: String,
    /// The creation time.
    pub created_at: String,
    /// The expiry time. Null if the key never expires.
    pub expires_at: Option<String>,
    /// Whether the key has expired.
    pub is_expired: bool,
    /// The key's secrets, newest first. Two are valid during the overlap of a rotation.
    pub secrets: Vec<SecretRow>,
    /// Warnings about the key, such as a tier that is not configured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The metadata of an API key's secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeySecret"))]
pub struct SecretRow {
    /// The creation time.
    pub created_at: String,
    /// The expiry time. Null if the secret is valid as long as the key is.
    pub ends_at: Option<String>,
    /// Whether the secret was imported.
    pub is_imported: bool,
}

/// The response of `GET /v1/keys`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeys"))]
pub struct Keys {
    /// The keys, sorted by ID.
    pub keys: Vec<KeyRow>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Whether keys are kept in memory only, and lost on shutdown.
    pub end_with_node: bool,
    /// Warnings about the filters, such as a time for which uses were not recorded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response of `POST /v1/keys` and `POST /v1/keys/ID/rotate`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyIssued"))]
pub struct KeyIssued {
    /// The key's metadata.
    pub issued: KeyRow,
    /// The secret key that the client sends. Only this call returns it. Null in a dry run.
    pub key: Option<String>,
    /// Whether the key is kept in memory only, and lost on shutdown.
    pub end_with_node: bool,
    /// Whether an earlier call had the same idempotency key, so that this one changed nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

// Without the secret.
tollgate_core::partial_debug!(KeyIssued { issued, .. });

/// The response of `PATCH /v1/keys/ID` and `DELETE /v1/keys/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyChanged"))]
pub struct KeyChanged {
    /// The key before the change.
    pub before: KeyRow,
    /// The key after the change. Null if it was deleted.
    pub after: Option<KeyRow>,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The response of `POST /v1/keys/import`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeysImported"))]
pub struct KeysImported {
    /// The number of new keys.
    pub imported: usize,
    /// The number of keys that already existed. They are not changed.
    pub known: usize,
    /// Warnings about the keys, such as tiers that are not configured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A revocation of one JWT, or of all JWTs of a user that were issued before a given time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Revocation"))]
pub struct RevocationRow {
    /// The revocation's ID, as 64 hexadecimal digits.
    pub id: String,
    /// The issuer (`iss`).
    pub issuer: String,
    /// The `jti` of the revoked JWT.
    pub token: Option<String>,
    /// The `sub` whose JWTs are revoked.
    pub user: Option<String>,
    /// JWTs issued before this time are revoked. Only with `user`.
    pub issued_before: Option<String>,
    /// The time of the revocation.
    pub created_at: String,
    /// The time the revocation expires. Null if it never expires.
    pub ends_at: Option<String>,
}

/// The response of `GET /v1/revocations`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Revocations {
    /// The revocations, sorted by ID.
    pub revocations: Vec<RevocationRow>,
    /// Whether more revocations match than were returned.
    pub is_cut: bool,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Warnings about the filters, such as an issuer that no provider has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response of `POST /v1/revocations` and `DELETE /v1/revocations/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RevocationChanged {
    /// The revocation that was created or deleted.
    pub revocation: RevocationRow,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Warnings about a new revocation, such as an issuer that no provider has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response of `GET /v1/usage`: the used and remaining quota of a client or user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Usage {
    /// The client, if the query names one.
    pub client: Option<String>,
    /// The user, if the query names one.
    pub user: Option<String>,
    /// The tier whose quotas apply.
    pub tier: Option<String>,
    /// One row for each counter of each named limit that counts by this client or user.
    pub limits: Vec<UsageRow>,
    /// Whether more rows match than were returned.
    pub is_cut: bool,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Warnings about the query, such as a tier that is not configured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The usage of one limit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct UsageRow {
    /// The limit's name.
    pub limit: String,
    /// The counter's entries other than the queried client or user, such as `route=orders`. May be
    /// empty.
    pub of: String,
    /// Hits allowed per window.
    #[serde(flatten, with = "large::number")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub number: u64,
    /// The window's length.
    pub window_seconds: f64,
    /// `day`, `week`, `month` or `year` for a calendar window. `never` for credits, whose `number` is
    /// the balance after the latest top-up. Absent for a window of fixed length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
    /// Hits counted now.
    pub hits: u64,
    /// Hits left now.
    #[serde(flatten, with = "large::remaining")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub remaining: u64,
    /// Time until the limit is fully available again.
    pub reset_after_seconds: f64,
    /// Hits allowed at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(flatten, with = "large::burst")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "Option<u32>"))]
    pub burst: Option<u64>,
    /// Hits that reservations and leases hold. They are neither counted nor left.
    pub held: u64,
    /// Whether the limit or the node is in shadow mode, which allows hits over the limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shadow: bool,
    /// Whether the tier or API key is unlimited, so that `number` and `remaining` do not apply.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unlimited: bool,
    /// Whether it is a concurrency limit. `held` then has the slots in flight, and `hits` and the
    /// times are 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub concurrent: bool,
    /// Whether a route settles its costs from the response. `held` then includes the estimates.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub response_cost: bool,
    /// The counted hits beyond the quota, which a settlement or `overdraft` recorded.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub debt: u64,
    /// The part of `number` that has rolled over from earlier windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_over: Option<u64>,
    /// When the counter's ban ends, in RFC 3339 format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub banned_until: Option<String>,
    /// The limits that take its excess on any route.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overflows_to: Vec<String>,
    /// The limit's own thresholds, such as `50%` used or `1000` remaining.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub thresholds: Vec<String>,
}
