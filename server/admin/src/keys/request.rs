//! Validates the attributes of API keys.

use std::collections::BTreeMap;
use std::time::Duration;

use ipnet::IpNet;
use tollgate_admin_api::keys::{validate_count, validate_field, validate_labels};
use tollgate_admin_api::op::{CreateKeyRequest, UpdateKeyRequest};
use tollgate_auth::{
    KeyQuota, KeyStatus, Labels, QuotaOverride, RouteLimit, USER_FALLBACK_PREFIXES, parse_network,
};
use tollgate_config::{KeyQuotaText, Rate, excerpt};
use tollgate_core::time::Wall;
use tollgate_registry::{KeySpec, KeyUpdate};
use tollgate_service::snapshot::ActiveConfig;

use crate::error::{ApiError, ApiResult};

/// The longest name of a label.
const LABEL_NAME_BYTES_MAX: usize = 63;

/// Validates key requests against the active configuration's per-client limits.
pub(super) struct KeyValidator<'a> {
    personal: &'a [RouteLimit],
    now: Wall,
}

impl<'a> KeyValidator<'a> {
    pub(super) fn new(active: &'a ActiveConfig, now: Wall) -> Self {
        Self { personal: &active.authorization.personal, now }
    }

    pub(super) fn spec(&self, request: CreateKeyRequest) -> ApiResult<KeySpec> {
        let CreateKeyRequest {
            client,
            name,
            user,
            tier,
            roles,
            scopes,
            limits,
            labels,
            allow_from,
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
        if let Some(prefix) = USER_FALLBACK_PREFIXES.iter().find(|it| user.starts_with(**it)) {
            return Err(ApiError::bad_request(format!(
                "`user` cannot start with `{prefix}`, which stands for callers without a user"
            )));
        }
        let labels =
            self.labels(labels.into_iter().map(|(name, value)| (name, Some(value))).collect())?;
        let labels: Labels =
            labels.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        validate_labels(&labels).map_err(ApiError::bad_request)?;
        Ok(KeySpec {
            name: text("name", name)?,
            client: text("client", client)?,
            user: optional("user", user)?,
            tier: optional("tier", tier)?,
            roles: texts("roles", roles)?,
            scopes: texts("scopes", scopes)?,
            numbers: numbers(self.personal, limits)?,
            labels,
            allow_from: self.networks(&allow_from)?,
            expires: self.expires(expires_seconds),
        })
    }

    pub(super) fn change(&self, request: UpdateKeyRequest) -> ApiResult<KeyUpdate> {
        let UpdateKeyRequest {
            name,
            tier,
            roles,
            scopes,
            limits,
            labels,
            allow_from,
            expires_seconds,
            status,
        } = request;
        Ok(KeyUpdate {
            name: name.map(|name| text("name", name)).transpose()?,
            tier: tier.map(|tier| optional("tier", tier)).transpose()?,
            roles: roles.map(|roles| texts("roles", roles)).transpose()?,
            scopes: scopes.map(|scopes| texts("scopes", scopes)).transpose()?,
            numbers: limits.map(|limits| numbers(self.personal, limits)).transpose()?,
            labels: self.labels(labels)?,
            allow_from: allow_from.map(|texts| self.networks(&texts)).transpose()?,
            expires: expires_seconds.map(|seconds| self.expires(seconds)),
            status: status.map(KeyStatus::from),
        })
    }

    /// The labels to set, and with `None` those to remove.
    fn labels(
        &self,
        labels: BTreeMap<String, Option<String>>,
    ) -> ApiResult<BTreeMap<String, Option<String>>> {
        let label = |(name, value): (String, Option<String>)| {
            let Some(value) = optional("labels", value.unwrap_or_default())? else {
                return Ok((name, None));
            };
            Ok((label_name(name)?, Some(value.into())))
        };
        labels.into_iter().map(label).collect()
    }

    fn networks(&self, texts: &[String]) -> ApiResult<Vec<IpNet>> {
        check_count("allow_from", texts.len())?;
        let mut networks = Vec::new();
        for text in texts {
            // Its prefix would cut off the whole IPv4 address.
            let is_mapped = |it: &IpNet| it.addr().to_canonical() != it.addr();
            let network = parse_network(text).filter(|it| !is_mapped(it)).ok_or_else(|| {
                ApiError::bad_request(format!(
                    "invalid `allow_from` entry `{}`: expected an address or a network, such as \
                     `192.0.2.0/24`",
                    excerpt(text)
                ))
            })?;
            networks.push(network.trunc());
        }
        networks.sort_unstable();
        networks.dedup();
        Ok(networks)
    }

    fn expires(&self, seconds: u64) -> Option<Wall> {
        (seconds > 0).then(|| self.now.plus(Duration::from_secs(seconds)))
    }
}

/// Validates own quotas for the `personal` limits.
pub(crate) fn numbers(
    personal: &[RouteLimit],
    limits: BTreeMap<String, String>,
) -> ApiResult<Vec<QuotaOverride>> {
    check_count("limits", limits.len())?;
    let number = |(limit, text): (String, String)| {
        let KeyQuotaText(quota) = parse_quota(&limit, &text)?;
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

/// A key's label replaces its client's of the same name, so both have the same names.
/// The name of a client's label heads a column of the export.
pub(crate) fn label_name(name: String) -> ApiResult<String> {
    let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "-_./".contains(letter);
    if (1..=LABEL_NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_valid) {
        return Ok(name);
    }
    Err(ApiError::bad_request(format!(
        "invalid label `{}`: expected 1 to {LABEL_NAME_BYTES_MAX} letters, digits, `-`, `_`, `.` or `/`",
        excerpt(&name)
    )))
}

pub(super) fn parse_quota(limit: &str, text: &str) -> ApiResult<KeyQuotaText> {
    let invalid =
        |message| ApiError::bad_request(message).at(&format!("limits.{}", excerpt(limit)));
    text.parse::<KeyQuotaText>().map_err(invalid)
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
