//! API keys, revocations and usage, as operators see them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An API key, without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKey"))]
pub struct KeyRow {
    /// Its public name: the ten digits before the last `_` of its text.
    pub id: String,
    /// What operators call it; may be empty.
    pub name: String,
    /// The application or customer that it is for.
    pub client: String,
    /// The user, if it belongs to one.
    pub user: Option<String>,
    /// What decides how much the client may.
    pub tier: Option<String>,
    /// Roles for policies.
    pub roles: Vec<String>,
    /// What it was given for.
    pub scopes: Vec<String>,
    /// Numbers of its own, by the limit's name: `{"plan": "500/m"}`.
    pub limits: BTreeMap<String, String>,
    /// `active`, `suspended` or `revoked`.
    pub status: String,
    /// When it was made.
    pub created_at: String,
    /// When it ends; absent for never.
    pub expires_at: Option<String>,
    /// Whether its time is over.
    pub is_expired: bool,
    /// The newest first. Two count at once while one takes the other's place.
    pub secrets: Vec<SecretRow>,
    /// What is doubtful about it: a tier that the configuration does not have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A secret of a key, without the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeySecret"))]
pub struct SecretRow {
    /// When it came.
    pub created_at: String,
    /// When it ends; absent for as long as the key counts.
    pub ends_at: Option<String>,
    /// It was made elsewhere.
    pub is_imported: bool,
}

/// The answer of `GET /v1/keys`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeys"))]
pub struct Keys {
    /// In the order of their IDs.
    pub keys: Vec<KeyRow>,
    /// Where the next page starts (`after=`); absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Keys end with this node: nothing keeps them.
    pub end_with_node: bool,
}

/// The answer of `POST /v1/keys` and `POST /v1/keys/ID/rotate`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyIssued"))]
pub struct KeyIssued {
    /// The key.
    pub issued: KeyRow,
    /// What its owner shows. It is never told again; absent where nothing was made.
    pub key: Option<String>,
    /// It ends with this node: nothing keeps it.
    pub end_with_node: bool,
    /// Nothing was made: this is what would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// Without the secret.
impl std::fmt::Debug for KeyIssued {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyIssued").field("issued", &self.issued).finish_non_exhaustive()
    }
}

/// The answer of `PATCH /v1/keys/ID` and `DELETE /v1/keys/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyChanged"))]
pub struct KeyChanged {
    /// The key as it was.
    pub before: KeyRow,
    /// The key as it is; absent where it was forgotten.
    pub after: Option<KeyRow>,
    /// Nothing was changed: this is what would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The answer of `POST /v1/keys/import`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeysImported"))]
pub struct KeysImported {
    /// Keys that are new here.
    pub imported: usize,
    /// Keys that were here already, and stay as they were.
    pub known: usize,
    /// What is doubtful about them: tiers that the configuration does not have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Nothing was made: this is what would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// Tokens that do not count any more: one, or all of a user that were issued before a moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Revocation"))]
pub struct RevocationRow {
    /// Its name: 64 hexadecimal digits.
    pub id: String,
    /// Whose tokens (`iss`).
    pub issuer: String,
    /// One token (`jti`).
    pub token: Option<String>,
    /// All tokens of this `sub`.
    pub user: Option<String>,
    /// The first moment whose tokens count again; goes with `user`.
    pub issued_before: Option<String>,
    /// When it was revoked.
    pub created_at: String,
    /// From then on no such token is left; absent for never.
    pub ends_at: Option<String>,
}

/// The answer of `GET /v1/revocations`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Revocations {
    /// In no particular order.
    pub revocations: Vec<RevocationRow>,
    /// There are more than are shown.
    pub is_cut: bool,
}

/// The answer of `POST /v1/revocations` and `DELETE /v1/revocations/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RevocationChanged {
    /// What counts no more; or, where it was taken away, counts again.
    pub revocation: RevocationRow,
    /// Nothing was changed: this is what would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The answer of `GET /v1/usage`: what somebody has spent, and what is left.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Usage {
    /// The client, or else the user; neither where all were asked for.
    pub client: Option<String>,
    /// The user.
    pub user: Option<String>,
    /// The tier whose numbers are shown.
    pub tier: Option<String>,
    /// One row for each named limit that counts them, and for each of its counters.
    pub limits: Vec<UsageRow>,
}

/// What is spent of one limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UsageRow {
    /// The limit's name.
    pub limit: String,
    /// What the counter is of beside the client or user: `route=orders`; empty for nothing else.
    pub of: String,
    /// Hits allowed in each window.
    pub number: u32,
    /// The window's length.
    pub window_seconds: f64,
    /// Hits that count now.
    pub hits: u64,
    /// Hits that are left now.
    pub remaining: u32,
    /// Time until nothing is spent any more.
    pub reset_after_seconds: f64,
}
