//! Request bodies of the API key endpoints, and their validation.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
#[cfg(test)]
use tollgate_admin_api::keys::ROTATION_OVERLAP_MAX;
use tollgate_admin_api::keys::{validate_count, validate_field};
use tollgate_auth::{KeyQuota, KeyStatus, QuotaOverride, RouteLimit};
use tollgate_config::{KeyQuotaText, Rate};
use tollgate_core::time::Wall;
use tollgate_registry::{KeySpec, KeyUpdate};

use crate::error::{ApiError, ApiResult};

/// The body of `POST /v1/keys`.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ApiKeyRequest"))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CreateKeyRequest {
    /// The application or customer that owns the key. Keys of one client share its limits.
    /// Required.
    pub(crate) client: String,
    /// A name for operators.
    pub(crate) name: String,
    /// The user, if the key belongs to one.
    pub(crate) user: String,
    /// The tier, which selects the client's limits.
    pub(crate) tier: String,
    /// Roles for policies.
    pub(crate) roles: Vec<String>,
    /// The key's scopes.
    pub(crate) scopes: Vec<String>,
    /// Quotas that override named limits which count by `client`, `user` or `key`, such as
    /// `{"plan": "500/m"}`. A quota can also be `500/m,burst=50`, `unlimited`, or a number alone
    /// for a concurrency limit, a calendar window or credits.
    pub(crate) limits: BTreeMap<String, KeyQuotaText>,
    /// Time until the key expires. Default: 0, which means never.
    pub(crate) expires_seconds: u64,
    /// Up to 128 printable ASCII characters. For at least 30 days, a repeat with the same admin
    /// token returns the same secret and changes nothing.
    pub(crate) idempotency_key: String,
}

/// The body of `PATCH /v1/keys/ID`. Absent fields are not changed.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ApiKeyChange"))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct UpdateKeyRequest {
    /// A name for operators.
    pub(crate) name: Option<String>,
    /// The new tier. An empty string removes the tier.
    pub(crate) tier: Option<String>,
    /// Replaces all roles.
    pub(crate) roles: Option<Vec<String>>,
    /// Replaces all scopes.
    pub(crate) scopes: Option<Vec<String>>,
    /// Replaces all rate overrides.
    pub(crate) limits: Option<BTreeMap<String, KeyQuotaText>>,
    /// Time from now until the key expires. 0 means never.
    pub(crate) expires_seconds: Option<u64>,
    /// `active`, `suspended` or `revoked`. Revocation is permanent.
    pub(crate) status: Option<RequestedStatus>,
}

/// The status of an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ApiKeyStatus"))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RequestedStatus {
    /// The key is accepted.
    Active,
    /// The key is rejected until it is set to `active` again.
    Suspended,
    /// The key is rejected permanently.
    Revoked,
}

/// The body of `POST /v1/keys/ID/rotate`.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ApiKeyRotation"))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RotateKeyRequest {
    /// Time for which the previous secret stays valid. Default: 86400 (one day). 0 invalidates it
    /// immediately.
    #[cfg_attr(test, schemars(range(max = ROTATION_OVERLAP_MAX.as_secs())))]
    pub(crate) overlap_seconds: Option<u64>,
    /// Up to 128 printable ASCII characters. For at least 30 days, a repeat with the same admin
    /// token returns the same secret and changes nothing.
    pub(crate) idempotency_key: String,
}

/// The body of `POST /v1/keys/import`.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ApiKeyImport"))]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportKeysRequest {
    /// The keys to import, at most 1,000.
    pub(crate) keys: Vec<ImportEntry>,
    /// Whether to accept keys that look like placeholders, such as `$KEY` or `<your-key>`.
    #[serde(default)]
    pub(crate) allow_placeholders: bool,
}

/// An API key that another system issued.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ImportedApiKey"))]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportEntry {
    /// The exact secret: 8 to 1,024 printable characters, without spaces or commas.
    pub(crate) key: String,
    /// The key's metadata.
    pub(crate) of: CreateKeyRequest,
}

/// Omits the secret.
impl std::fmt::Debug for ImportEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImportEntry").field("of", &self.of).finish_non_exhaustive()
    }
}

impl From<RequestedStatus> for KeyStatus {
    fn from(status: RequestedStatus) -> Self {
        match status {
            RequestedStatus::Active => Self::Active,
            RequestedStatus::Suspended => Self::Suspended,
            RequestedStatus::Revoked => Self::Revoked,
        }
    }
}

/// Validates key requests against the active configuration's per-client limits.
pub(super) struct KeyValidator<'a> {
    pub(super) personal: &'a [RouteLimit],
    pub(super) now: Wall,
}

impl KeyValidator<'_> {
    pub(super) fn spec(&self, request: CreateKeyRequest) -> ApiResult<KeySpec> {
        let CreateKeyRequest {
            client,
            name,
            user,
            tier,
            roles,
            scopes,
            limits,
            expires_seconds,
            ..
        } = request;
        // A creation has taken its own out.
        if !request.idempotency_key.is_empty() {
            let message = "an import is safe to repeat without `idempotency_key`; remove it";
            return Err(ApiError::bad_request(message));
        }
        if client.is_empty() {
            return Err(ApiError::bad_request(
                "`client` is required: name the client that owns the API key",
            ));
        }
        Ok(KeySpec {
            name: text("name", name)?,
            client: text("client", client)?,
            user: optional("user", user)?,
            tier: optional("tier", tier)?,
            roles: texts("roles", roles)?,
            scopes: texts("scopes", scopes)?,
            numbers: numbers(self.personal, limits)?,
            expires: self.expires(expires_seconds),
        })
    }

    pub(super) fn change(&self, request: UpdateKeyRequest) -> ApiResult<KeyUpdate> {
        let UpdateKeyRequest { name, tier, roles, scopes, limits, expires_seconds, status } =
            request;
        Ok(KeyUpdate {
            name: name.map(|name| text("name", name)).transpose()?,
            tier: tier.map(|tier| optional("tier", tier)).transpose()?,
            roles: roles.map(|roles| texts("roles", roles)).transpose()?,
            scopes: scopes.map(|scopes| texts("scopes", scopes)).transpose()?,
            numbers: limits.map(|limits| numbers(self.personal, limits)).transpose()?,
            expires: expires_seconds.map(|seconds| self.expires(seconds)),
            status: status.map(KeyStatus::from),
        })
    }

    fn expires(&self, seconds: u64) -> Option<Wall> {
        (seconds > 0).then(|| self.now.plus(Duration::from_secs(seconds)))
    }
}

/// Validates own quotas for the `personal` limits.
pub(crate) fn numbers(
    personal: &[RouteLimit],
    limits: BTreeMap<String, KeyQuotaText>,
) -> ApiResult<Vec<QuotaOverride>> {
    check_count("limits", limits.len())?;
    let number = |(limit, KeyQuotaText(quota)): (String, KeyQuotaText)| {
        let Some(charged) = personal.iter().find(|one| one.has_name(&limit)) else {
            let names: Vec<_> = personal.iter().map(|one| &*one.name).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(ApiError::bad_request(format!(
                "cannot override limit `{limit}`: expected a limit with `client`, `user` or `key` \
                     in its `by` (available: {names})"
            )));
        };
        let number = QuotaOverride { limit: Box::from(&*charged.name), quota };
        let KeyQuota::Rate { hits, per, burst } = quota else { return Ok(number) };
        if !per.is_zero() && charged.quota.is_some_and(|own| own.is_concurrent()) {
            let message = format!(
                "`{}` is a concurrency limit; write only a number, such as `{hits}`",
                number.limit
            );
            return Err(ApiError::bad_request(message));
        }
        if let Some(window) =
            charged.quota.and_then(|own| own.window.name()).filter(|_| !per.is_zero())
        {
            let message = format!(
                "`{}` has `window: {window}`; write only a number, such as `{hits}`",
                number.limit
            );
            // Keys of earlier versions name such a window by its length.
            return if charged.accepts(&number) && window != "never" {
                Ok(number)
            } else {
                Err(ApiError::bad_request(message))
            };
        }
        if burst.is_some() && charged.quota.is_some_and(|own| own.algorithm.burst().is_none()) {
            let message = format!(
                "`burst` requires a token bucket, but limit `{}` is a window",
                number.limit
            );
            return Err(ApiError::bad_request(message));
        }
        if !charged.accepts(&number) {
            let window =
                charged.quota.map_or(per, |quota| Duration::from_nanos(quota.window.nanos()));
            let example = Rate { hits, per: window };
            if per.is_zero() {
                return Err(ApiError::bad_request(format!(
                    "`{}` counts a rate; write a number and a period, such as `{example}`",
                    number.limit
                )));
            }
            return Err(ApiError::bad_request(format!(
                "cannot override the window of limit `{}`; write the rate with the limit's \
                     window, such as `{example}`",
                number.limit
            )));
        }
        Ok(number)
    };
    limits.into_iter().map(number).collect()
}

pub(crate) fn text(field: &str, text: String) -> ApiResult<Box<str>> {
    validate_field(field, &text).map_err(ApiError::bad_request)?;
    Ok(text.into())
}

pub(crate) fn optional(field: &str, value: String) -> ApiResult<Option<Box<str>>> {
    text(field, value).map(|text| (!text.is_empty()).then_some(text))
}

pub(crate) fn texts(field: &str, values: Vec<String>) -> ApiResult<Vec<Box<str>>> {
    check_count(field, values.len())?;
    values.into_iter().map(|value| text(field, value)).collect()
}

pub(crate) fn check_count(field: &str, count: usize) -> ApiResult<()> {
    validate_count(field, count).map_err(ApiError::bad_request)
}
