//! Validates changes of clients, and applies them.

use std::collections::BTreeMap;

use tollgate_admin_api::op::{ClientStatus, CreateClientRequest, UpdateClientRequest};
use tollgate_auth::{Client, FALLBACK_PREFIXES, LimitAttribute};
use tollgate_config::excerpt;
use tollgate_registry::CLIENT_BYTES_MAX;
use tollgate_service::snapshot::{ActiveConfig, Authorization};

use crate::error::{ApiError, ApiResult};
use crate::keys::request::{check_count, label_name, numbers, optional, text, texts};
use crate::known_names;

/// The name, and the change that makes this client of an empty one.
pub(super) fn split(request: CreateClientRequest) -> ApiResult<(Box<str>, UpdateClientRequest)> {
    let CreateClientRequest { name, tier, limits, billing_day, labels, providers } = request;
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

/// The client after this change.
pub(super) fn apply(
    change: &UpdateClientRequest,
    mut client: Client,
    active: &ActiveConfig,
) -> ApiResult<Client> {
    let authorization = &*active.authorization;
    let UpdateClientRequest { tier, limits, billing_day, labels, providers, status } =
        change.clone();
    if let Some(tier) = tier {
        let tier = optional("tier", authorization.renames.tiers.current(&tier).to_owned())?;
        // A backend may repeat a value that the file has lost since, while it changes another.
        if let Some(name) = &tier
            && tier != client.tier
        {
            known_names::require_tier(active, name)?;
        }
        client.tier = tier;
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
        let invalid =
            || ApiError::bad_request(format!("`billing_day` must be from 1 to 31, found {day}"));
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
        let providers = texts("providers", providers)?;
        for name in providers.iter().filter(|name| !client.accepts(name)) {
            known_names::require_provider(active, name)?;
        }
        client.providers = providers;
    }
    client.is_suspended = status.map_or(client.is_suspended, |it| it == ClientStatus::Suspended);
    Ok(client)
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
