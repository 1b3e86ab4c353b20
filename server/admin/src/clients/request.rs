//! Request bodies of the client endpoints, and their validation.

use std::collections::BTreeMap;

use serde::Deserialize;
use tollgate_auth::{Client, FALLBACK_PREFIXES, LimitAttribute};
use tollgate_config::{KeyQuotaText, excerpt};
use tollgate_registry::CLIENT_BYTES_MAX;
use tollgate_service::snapshot::Authorization;

use crate::error::{ApiError, ApiResult};
use crate::keys::request::{check_count, numbers, optional, text, texts};

/// The longest name of a label.
const LABEL_NAME_BYTES_MAX: usize = 63;

/// The body of `POST /v1/clients`.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ClientRequest"))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CreateClientRequest {
    /// The `client` of its API keys and JWTs, of at most 128 bytes. Required.
    pub(crate) name: String,
    /// Replaces the tier of its keys and JWTs.
    pub(crate) tier: String,
    /// The client's own quotas for limits by `client`, written like those of an API key.
    pub(crate) limits: BTreeMap<String, KeyQuotaText>,
    /// The day on which its months start, from 1 to 31. Default: 0, which means the first.
    pub(crate) billing_day: u64,
    /// Notes for operators, which the usage export and webhooks repeat.
    pub(crate) labels: BTreeMap<String, String>,
    /// The providers whose credentials may name the client. Default: the API key providers, or else
    /// the only provider.
    pub(crate) providers: Option<Vec<String>>,
}

/// The body of `PUT` and `PATCH /v1/clients/NAME`. Absent fields are not changed.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ClientChange"))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct UpdateClientRequest {
    /// The new tier. An empty string or null removes the tier.
    #[serde(deserialize_with = "null_as_empty")]
    pub(crate) tier: Option<String>,
    /// Sets these quotas and keeps the others. Null removes one.
    pub(crate) limits: BTreeMap<String, Option<KeyQuotaText>>,
    /// The new billing day. 0 or null removes it.
    #[serde(deserialize_with = "null_as_empty")]
    pub(crate) billing_day: Option<u64>,
    /// Sets these labels and keeps the others. An empty string or null removes one.
    pub(crate) labels: BTreeMap<String, Option<String>>,
    /// Replaces all providers.
    pub(crate) providers: Option<Vec<String>>,
    /// `active` or `suspended`.
    pub(crate) status: Option<ClientStatus>,
}

/// The status of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum ClientStatus {
    /// The client's requests are decided as usual.
    Active,
    /// All of the client's requests are denied.
    Suspended,
}

/// The body of `POST /v1/credits`.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CreditsRequest {
    /// The name of a limit with `window: never`. Required.
    pub(crate) limit: String,
    /// Short for `values: {"client": …}`.
    pub(crate) client: String,
    /// A value for each key in the limit's `by`.
    pub(crate) values: BTreeMap<String, String>,
    /// The credits to add; negative to remove some. Required.
    pub(crate) amount: i64,
    /// Names this change, such as a payment's ID. A counter applies it once, and remembers its last
    /// 256 IDs. Required.
    pub(crate) id: String,
}

/// The body of `POST /v1/usage/delete`. At least one field is required.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "UsageDeletion"))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PurgeRequest {
    /// Only counters of the limit with this name.
    pub(crate) limit: String,
    /// Only counters of this client.
    pub(crate) client: String,
}

impl CreateClientRequest {
    /// The name, and the change that makes this client of an empty one.
    pub(super) fn split(self) -> ApiResult<(Box<str>, UpdateClientRequest)> {
        let Self { name, tier, limits, billing_day, labels, providers } = self;
        let change = UpdateClientRequest {
            tier: Some(tier),
            limits: limits.into_iter().map(|(name, quota)| (name, Some(quota))).collect(),
            billing_day: Some(billing_day),
            labels: labels.into_iter().map(|(name, value)| (name, Some(value))).collect(),
            providers,
            status: None,
        };
        Ok((client_name(name)?, change))
    }
}

impl UpdateClientRequest {
    /// The client after this change.
    pub(super) fn apply_to(
        &self,
        mut client: Client,
        authorization: &Authorization,
    ) -> ApiResult<Client> {
        let Self { tier, limits, billing_day, labels, providers, status } = self.clone();
        if let Some(tier) = tier {
            client.tier = optional("tier", authorization.renames.tiers.current(&tier).to_owned())?;
        }
        let current =
            |(name, it): (String, _)| (authorization.renames.limits.current(&name).to_owned(), it);
        let limits: BTreeMap<_, _> = limits.into_iter().map(current).collect();
        client.quotas.retain(|own| !limits.contains_key(&*own.limit));
        let set: BTreeMap<_, _> =
            limits.into_iter().filter_map(|(name, it)| Some((name, it?))).collect();
        set.keys().try_for_each(|name| check_by_client(name, authorization))?;
        client.quotas.extend(numbers(&authorization.personal, set)?);
        client.quotas.sort_by(|one, other| one.limit.cmp(&other.limit));
        check_count("limits", client.quotas.len())?;
        if let Some(day) = billing_day {
            let invalid = || {
                ApiError::bad_request(format!("`billing_day` must be from 1 to 31, found {day}"))
            };
            client.billing_day =
                Some(u8::try_from(day).ok().filter(|day| *day <= 31).ok_or_else(invalid)?)
                    .filter(|day| *day > 0);
        }
        for (name, value) in labels {
            match optional("labels", value.unwrap_or_default())? {
                Some(value) => client.labels.insert(label_name(name)?, value.into()),
                None => client.labels.remove(&name),
            };
        }
        check_count("labels", client.labels.len())?;
        if let Some(providers) = providers {
            client.providers = texts("providers", providers)?;
        }
        client.is_suspended =
            status.map_or(client.is_suspended, |it| it == ClientStatus::Suspended);
        Ok(client)
    }
}

/// Validates the name of a new record.
pub(super) fn client_name(name: String) -> ApiResult<Box<str>> {
    let problem = match &*name {
        "" => Some("is required".to_owned()),
        "." | ".." => Some(format!("cannot be `{name}`")),
        _ if name.len() > CLIENT_BYTES_MAX => {
            Some(format!("must be at most {CLIENT_BYTES_MAX} bytes, found {}", name.len()))
        }
        _ if name.trim() != name => Some("cannot start or end with a space".to_owned()),
        _ => FALLBACK_PREFIXES.iter().find(|it| name.starts_with(**it)).map(|prefix| {
            format!("cannot start with `{prefix}`, which stands for callers without a client")
        }),
    };
    if let Some(problem) = problem {
        return Err(ApiError::bad_request(format!("`name` {problem}")));
    }
    text("name", name)
}

/// In a merge patch (RFC 7396), null removes a value.
fn null_as_empty<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<Option<T>, D::Error> {
    Ok(Some(Option::deserialize(from)?.unwrap_or_default()))
}

fn check_by_client(name: &str, authorization: &Authorization) -> ApiResult<()> {
    let by_client =
        authorization.personal.iter().filter(|it| it.is_keyed_by(&LimitAttribute::Client));
    let names: Vec<_> = by_client.map(|limit| &*limit.name).collect();
    if names.contains(&name) {
        return Ok(());
    }
    let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    Err(ApiError::bad_request(format!(
        "cannot override limit `{}`: expected a limit with `client` in its `by` (available: {names})",
        excerpt(name)
    )))
}

/// A label's name heads a column of the export.
fn label_name(name: String) -> ApiResult<String> {
    let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "-_./".contains(letter);
    if (1..=LABEL_NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_valid) {
        return Ok(name);
    }
    Err(ApiError::bad_request(format!(
        "invalid label `{}`: expected 1 to {LABEL_NAME_BYTES_MAX} letters, digits, `-`, `_`, `.` or `/`",
        excerpt(&name)
    )))
}
