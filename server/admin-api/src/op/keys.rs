//! The operations on API keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tollgate_auth::KeyStatus;

use crate::endpoint::{AFTER, DRY_RUN, ErrorDoc, Kind, PAGE_SIZE, Param, operations};
use crate::keys::{ExternalSecret, parse_secret, validate_secret};
use crate::view;

const NO_KEY: ErrorDoc = (404, "`no_key`: no API key has this ID.");
const ID: Param = Param::new(Kind::Text).about("The key's ID.");

operations! { KeyOperations:
    /// Lists API keys, without their secrets.
    [GET "/v1/keys", Viewer, Billing, Records, CatchUp, Rpc("ListApiKeys"),
        Rpc("ListUnusedApiKeys"), Paged("keys")]
    ListKeys {
        /// Filters by client.
        client: Option<String>,
        /// Filters by text in the client, the name or a label's `NAME=VALUE`.
        contains: Option<String>,
        /// Filters by status.
        status: Option<String> = Param::new(Kind::OneOf(&["", "active", "suspended", "revoked"])),
        /// Returns only keys that are known to be unused for this long. Time before a key's
        /// creation, or in which uses were not recorded, does not count.
        unused_seconds: usize = Param::count(0, crate::keys::UNUSED_MAX.as_secs() as usize),
        /// Returns only keys that would stop working without the peppers after the first.
        /// Default: false.
        old_pepper: bool,
        after: Option<String> = AFTER,
        limit: usize = PAGE_SIZE,
    } -> view::Keys;

    /// Creates an API key and returns its secret once.
    ///
    /// With `idempotency_key` or the header `Idempotency-Key`, a repeat returns the same key and
    /// secret. It returns 409 `idempotency_conflict` if the request differs, and 409
    /// `already_issued` if the secret cannot be returned again.
    [POST "/v1/keys", Operator, Billing, Records, Secret, Rpc("CreateApiKey")]
    CreateKey(CreateKeyRequest) { dry_run: bool = DRY_RUN } -> view::KeyIssued;

    /// Imports API keys that another system issued.
    // An import would tell the role `billing` whether a guessed key exists.
    [POST "/v1/keys/import", Operator, Records]
    ImportKeys(ImportKeysRequest) { dry_run: bool = DRY_RUN } -> view::KeysImported;

    /// Returns one API key, without its secrets.
    [GET "/v1/keys/ID", Viewer, Billing, Records, CatchUp, Rpc("GetApiKey"), Fails(NO_KEY)]
    ShowKey { id: String = ID } -> view::KeyRow;

    /// Changes the metadata or status of an API key.
    [PATCH "/v1/keys/ID", Operator, Billing, Records, Rpc("UpdateApiKey"),
        Rpc("UpdateApiKeyLabels"), Rpc("SetApiKeyNetworks"), Fails(NO_KEY)]
    ChangeKey(UpdateKeyRequest) { id: String = ID, dry_run: bool = DRY_RUN } -> view::KeyChanged;

    /// Deletes an API key.
    [DELETE "/v1/keys/ID", Operator, Billing, Records, Rpc("ForgetApiKey"), Fails(NO_KEY)]
    ForgetKey { id: String = ID, dry_run: bool = DRY_RUN } -> view::KeyChanged;

    /// Creates a new secret for an API key and returns it once.
    ///
    /// A key has at most two valid secrets. While both are valid, it can be rotated only with
    /// `overlap_seconds` 0, which invalidates both. Repeats work as in `createKey`.
    [POST "/v1/keys/ID/rotate", Operator, Billing, Records, Secret, Rpc("RotateApiKey"),
        Fails(NO_KEY)]
    RotateKey(RotateKeyRequest) { id: String = ID, dry_run: bool = DRY_RUN } -> view::KeyIssued;
}

/// The body of `POST /v1/keys`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyRequest"))]
#[serde(default, deny_unknown_fields)]
pub struct CreateKeyRequest {
    /// The application or customer that owns the key. Keys of one client share its limits.
    /// Required.
    pub client: String,
    /// A name for operators.
    pub name: String,
    /// The user, if the key belongs to one.
    pub user: String,
    /// The tier, which selects the client's limits.
    pub tier: String,
    /// Roles for policies.
    pub roles: Vec<String>,
    /// The key's scopes.
    pub scopes: Vec<String>,
    /// Quotas that override named limits which count by `client`, `user` or `key`, such as
    /// `{"plan": "500/m"}`. A quota can also be `500/m,burst=50`, `unlimited`, or a number alone
    /// for a concurrency limit, a calendar window or credits.
    #[cfg_attr(feature = "schema", schemars(extend("x-quotas" = true)))]
    pub limits: BTreeMap<String, String>,
    /// Notes for operators, which expressions read as `identity.labels`. At most 32, with 1,024
    /// bytes together.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// At most 32 addresses or networks, such as `192.0.2.0/24`, from which the key is accepted.
    /// Default: all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow_from: Vec<String>,
    /// Time until the key expires. Default: 0, which means never.
    pub expires_seconds: u64,
    /// Up to 128 printable ASCII characters. For at least 30 days, a repeat with the same admin
    /// token returns the same secret and changes nothing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub idempotency_key: String,
}

/// The body of `PATCH /v1/keys/ID`. Absent fields are not changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyChange"))]
#[serde(default, deny_unknown_fields)]
pub struct UpdateKeyRequest {
    /// A name for operators.
    pub name: Option<String>,
    /// The new tier. An empty string removes the tier.
    pub tier: Option<String>,
    /// Replaces all roles.
    pub roles: Option<Vec<String>>,
    /// Replaces all scopes.
    pub scopes: Option<Vec<String>>,
    /// Replaces all rate overrides.
    #[cfg_attr(feature = "schema", schemars(extend("x-quotas" = true)))]
    pub limits: Option<BTreeMap<String, String>>,
    /// Sets these labels and keeps the others. An empty string or null removes one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, Option<String>>,
    /// Replaces all networks. An empty list allows every address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_from: Option<Vec<String>>,
    /// Time from now until the key expires. 0 means never.
    pub expires_seconds: Option<u64>,
    /// `active`, `suspended` or `revoked`. Revocation is permanent.
    pub status: Option<RequestedStatus>,
}

/// The status of an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyStatus"))]
#[serde(rename_all = "snake_case")]
pub enum RequestedStatus {
    /// The key is accepted.
    Active,
    /// The key is rejected until it is set to `active` again.
    Suspended,
    /// The key is rejected permanently.
    Revoked,
}

/// The body of `POST /v1/keys/ID/rotate`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyRotation"))]
#[serde(default, deny_unknown_fields)]
pub struct RotateKeyRequest {
    /// Time for which the previous secret stays valid. Default: 86400 (one day). 0 invalidates it
    /// immediately.
    #[cfg_attr(feature = "schema", schemars(range(max = crate::keys::ROTATION_OVERLAP_MAX.as_secs())))]
    pub overlap_seconds: Option<u64>,
    /// Up to 128 printable ASCII characters. For at least 30 days, a repeat with the same admin
    /// token returns the same secret and changes nothing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub idempotency_key: String,
}

/// The body of `POST /v1/keys/import`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ApiKeyImport"))]
#[serde(deny_unknown_fields)]
pub struct ImportKeysRequest {
    /// The keys to import, at most 1,000.
    pub keys: Vec<ImportEntry>,
    /// Whether to accept keys that look like placeholders, such as `$KEY` or `<your-key>`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_placeholders: bool,
}

/// An API key that another system issued.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ImportedApiKey"))]
#[serde(deny_unknown_fields)]
pub struct ImportEntry {
    /// The exact secret: 8 to 1,024 printable characters, without spaces or commas.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// In place of `key`, the SHA-256 of the whole key, in hexadecimal, base64 or base64url.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sha256: String,
    /// The key's metadata.
    pub of: CreateKeyRequest,
}

impl ImportEntry {
    /// The entry for a key with this secret.
    pub fn new(secret: &ExternalSecret, of: CreateKeyRequest) -> Self {
        match secret {
            ExternalSecret::Text(text) => Self { key: text.clone(), sha256: String::new(), of },
            ExternalSecret::Sha256(it) => Self { key: String::new(), sha256: it.to_base64(), of },
        }
    }

    /// The entry's secret.
    ///
    /// # Errors
    /// Why it has no valid one. The flag admits texts that look like placeholders.
    pub fn secret(&self, allow_placeholders: bool) -> Result<ExternalSecret, String> {
        let secret = parse_secret(&self.key, &self.sha256)?;
        validate_secret(&secret, allow_placeholders)?;
        Ok(secret)
    }
}

// Omits the secret.
tollgate_core::partial_debug!(ImportEntry { of, .. });

impl From<RequestedStatus> for KeyStatus {
    fn from(status: RequestedStatus) -> Self {
        match status {
            RequestedStatus::Active => Self::Active,
            RequestedStatus::Suspended => Self::Suspended,
            RequestedStatus::Revoked => Self::Revoked,
        }
    }
}
