//! The API keys of a client or a user, which give the quota of its next request.
//!
//! A counter knows the quota of its latest hit. The keys matter where there is no counter yet, or
//! where they have changed since.

use std::cell::RefCell;
use std::sync::Arc;

use tollgate_auth::{
    ApiKey, Client, Identity, IdentityField, KeyStatus, LimitAttribute, RouteLimit,
};
use tollgate_core::limit::{AppliedQuota, Quota, QuotaSource};
use tollgate_core::plan::Operation;
use tollgate_core::time::Wall;
use tollgate_registry::Registry;
use tollgate_service::snapshot::ActiveConfig;

/// Keys of one owner that are considered, of those that differ in their quotas.
const KEYS_MAX: usize = 8;

/// The client, user or tier that a counter belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Owner<'a> {
    client: Option<&'a str>,
    user: Option<&'a str>,
    tier: Option<&'a str>,
    /// The ID of an API key.
    key: Option<&'a str>,
}

impl<'a> Owner<'a> {
    /// The owner of an operation's counter.
    pub(crate) fn of(limit: &RouteLimit, operation: &'a Operation<'_>) -> Self {
        let values =
            limit.by.iter().filter_map(|(key, by)| Some((by, operation.named_value(key)?)));
        values.fold(Self::default(), |owner, (attribute, value)| owner.with(attribute, value))
    }

    /// Adds a value that the limit counts by.
    pub(crate) fn with(self, attribute: &LimitAttribute, value: &'a str) -> Self {
        match attribute.identity_field(value) {
            Some((IdentityField::Client, client)) => Self { client: Some(client), ..self },
            Some((IdentityField::User, user)) => Self { user: Some(user), ..self },
            Some((IdentityField::Tier, tier)) => Self { tier: Some(tier), ..self },
            _ if *attribute == LimitAttribute::Key => Self { key: Some(value), ..self },
            _ => self,
        }
    }

    /// The record of its client, or else of its key's client.
    pub(crate) fn record(
        &self,
        active: &ActiveConfig,
        key: Option<&ApiKey>,
    ) -> Option<Arc<Client>> {
        active.authorization.client(self.client.or(key.map(|key| &*key.client))?)
    }

    pub(crate) fn owns(&self, key: &ApiKey) -> bool {
        self.client.is_none_or(|client| *key.client == *client)
            && self.user.is_none_or(|user| key.user.as_deref() == Some(user))
            && self.key.is_none_or(|id| *key.id == *id)
    }
}

/// Whose quotas a report shows.
#[derive(Clone, Copy, Default)]
pub(crate) struct Caller<'a> {
    /// Replaces every counter's tier.
    pub(crate) tier: Option<&'a str>,
    /// The [`newest_keys`] of the counters' owner, if they have one owner.
    pub(crate) keys: &'a [ApiKey],
}

impl Caller<'_> {
    /// The quota of a counter whose latest hit had `applied`.
    pub(crate) fn quota(
        self,
        active: &ActiveConfig,
        operation: &Operation<'_>,
        applied: AppliedQuota,
    ) -> Quota {
        let latest = active.current_quota(operation, applied);
        let Some(named) = active.named_limit_of(operation) else { return latest };
        let route = operation.named_value("route").or_else(|| active.route_of_tier(applied.source));
        let limit =
            route.and_then(|it| active.authorization.limit(&named.name, it)).unwrap_or(named);
        let owner = Owner::of(limit, operation);
        let with_key = |key: Option<&ApiKey>| {
            let record = owner.record(active, key);
            let identity = identity(self.tier.or(owner.tier), key, record.as_ref());
            limit
                .quota_for(&identity.overrides, record.as_deref(), identity.tier.as_deref())
                .or(limit.quota)
        };
        let mut keys = self.keys.iter().filter(|key| owner.owns(key));
        let newest = keys.clone().next();
        let is_current = match self.tier {
            Some(_) => applied.source == QuotaSource::KEY && newest.is_none(),
            None if newest.is_none() || applied.source.is_tier_without_key() => true,
            None => {
                keys.any(|key| with_key(Some(key)).map(|it| it.applied()) == Some(latest.applied()))
            }
        };
        let mut quota = if is_current {
            latest
        } else {
            with_key(newest).map_or(latest, |it| latest.with_numbers_of(it))
        };
        // A top-up stores this source.
        quota.source = quota.source.through_key(!applied.source.is_tier_without_key());
        quota
    }
}

/// The owner's valid API keys, newest first, without those that give the same quotas as a newer one.
pub(crate) fn newest_keys(registry: &Registry, now: Wall, owner: Owner<'_>) -> Vec<ApiKey> {
    let newest = RefCell::new(Vec::new());
    if owner.key.or(owner.client).or(owner.user).is_some() {
        // None is listed: there may be millions.
        registry.list_keys(None, 0, |key| {
            let is_valid = key.status == KeyStatus::Active && key.expires.is_none_or(|at| at > now);
            if is_valid && owner.owns(key) {
                insert(&mut newest.borrow_mut(), key);
            }
            false
        });
    }
    newest.into_inner()
}

fn insert(keys: &mut Vec<ApiKey>, key: &ApiKey) {
    let is_alike = |other: &ApiKey| {
        (&other.client, &other.tier, &other.overrides) == (&key.client, &key.tier, &key.overrides)
    };
    if keys.iter().any(|other| is_alike(other) && other.created > key.created) {
        return;
    }
    keys.retain(|other| !is_alike(other));
    keys.insert(keys.partition_point(|other| other.created > key.created), key.clone());
    keys.truncate(KEYS_MAX);
}

/// The identity that selects the quota for this tier, key or client.
pub(crate) fn identity(
    tier: Option<&str>,
    key: Option<&ApiKey>,
    record: Option<&Arc<Client>>,
) -> Identity {
    Identity {
        tier: tier.map(Box::from).or_else(|| record?.tier.clone()).or_else(|| key?.tier.clone()),
        record: record.cloned(),
        overrides: key.map(|key| key.overrides.clone()).unwrap_or_default(),
        ..Identity::default()
    }
}

#[cfg(test)]
#[path = "quotas_tests.rs"]
mod tests;
