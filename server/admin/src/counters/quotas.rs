//! Finds a counter's effective quota: the limit's own, a tier's, a client's or an API key's.
//!
//! A counter stores no quota, so it survives quota changes. Its label names the owner, whose API
//! keys give the possible quotas. Without a key the tier may have come from a JWT, and a route may
//! have its own tiers. Of several possible quotas, the one consistent with the last charge is used.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use tollgate_auth::{
    ApiKey, Client, Identity, IdentityField, KeyStatus, LimitAttribute, RouteLimit,
};
use tollgate_core::descriptor::Override;
use tollgate_core::limit::{NAMED_DOMAIN, Quota};
use tollgate_core::plan::Label;
use tollgate_core::store::{FULL, Slot};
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

/// The candidate quotas of each label's counter, likeliest first; empty unless it is a named
/// limit's. `tier` overrides every owner's.
pub(crate) fn candidates<'l>(
    active: &ActiveConfig,
    registry: &Registry,
    now: Wall,
    tier: Option<&str>,
    labels: impl Iterator<Item = &'l str>,
) -> Vec<Vec<Quota>> {
    let resolved: Vec<_> = labels.map(|label| resolve_label(active, label)).collect();
    let owner = |resolved: &Option<(_, _)>| resolved.map(|(_, owner)| owner).unwrap_or_default();
    let owners: Vec<_> = resolved.iter().map(owner).collect();
    let (keys, of_routes) = (newest_keys(registry, now, &owners), route_variants(active));
    let quotas = |(resolved, keys): (Option<(&RouteLimit, Owner<'_>)>, Vec<ApiKey>)| {
        let Some((limit, owner)) = resolved else { return Vec::new() };
        // A counter that all routes share was last charged by any of them.
        let is_shared = !limit.is_keyed_by(&LimitAttribute::Route);
        let variants = of_routes.iter().copied().filter(|one| is_shared && one.name == limit.name);
        let limits = std::iter::once(limit).chain(variants);
        let record = owner.record(active, keys.first());
        limits
            .flat_map(|limit| quotas_for(limit, tier.or(owner.tier), &keys, record.as_ref()))
            .collect()
    };
    resolved.into_iter().zip(keys).map(quotas).collect()
}

/// The first candidate consistent with the counter's last charge, else the first; `own` is the
/// limit's quota.
pub(crate) fn effective(slot: &Slot<'_>, own: &Quota, quotas: &[Quota]) -> Quota {
    let fits = quotas.iter().find(|quota| slot.matches_last_charge(quota));
    let quota = fits.or(quotas.first()).unwrap_or(own);
    Quota { counts_refused: own.counts_refused, ..own.with_numbers_of(*quota) }
}

/// The quota of an exhausted window that may be in debt. Every smaller candidate is exhausted too,
/// and would overstate the debt.
pub(crate) fn largest_exhausted(slot: &Slot<'_>, quotas: &[Quota]) -> Option<Quota> {
    let windows = quotas.iter().filter(|it| slot.fill == FULL && !it.algorithm.refills_steadily());
    windows.filter(|it| slot.matches_last_charge(it)).max_by_key(|it| it.limit).copied()
}

/// The valid API keys of each owner, newest first, without those that give the same quotas as a
/// newer one. Reads every key once, however many owners there are.
pub(crate) fn newest_keys(
    registry: &Registry,
    now: Wall,
    owners: &[Owner<'_>],
) -> Vec<Vec<ApiKey>> {
    let mut by_name: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, owner) in owners.iter().enumerate() {
        if let Some(name) = owner.key.or(owner.client).or(owner.user) {
            by_name.entry(name).or_default().push(at);
        }
    }
    let newest = RefCell::new(vec![Vec::new(); owners.len()]);
    let note = |key: &ApiKey| {
        let mut newest = newest.borrow_mut();
        let names = [Some(&*key.client), key.user.as_deref(), Some(&*key.id)];
        for &at in names.iter().flatten().filter_map(|name| by_name.get(name)).flatten() {
            if owners[at].owns(key) {
                insert(&mut newest[at], key);
            }
        }
    };
    if !by_name.is_empty() {
        // None is listed: there may be millions.
        registry.list_keys(None, 0, |key| {
            if key.status == KeyStatus::Active && key.expires.is_none_or(|expiry| expiry > now) {
                note(key);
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

/// The named limits to which routes give their own tiers.
fn route_variants(active: &ActiveConfig) -> Vec<&RouteLimit> {
    let authorization = &active.authorization;
    let routes = authorization.table.routes.iter();
    let mut variants = Vec::new();
    for limit in routes.flat_map(|(_, route)| authorization.authorizer.limits(&route.id)) {
        let is_alike = |other: &RouteLimit| other.name == limit.name && other.tiers == limit.tiers;
        if !authorization.named.iter().chain(variants.iter().copied()).any(is_alike) {
            variants.push(limit);
        }
    }
    variants
}

/// The limit and owner that a label names.
fn resolve_label<'a>(
    active: &'a ActiveConfig,
    label: &'a str,
) -> Option<(&'a RouteLimit, Owner<'a>)> {
    let (_, entries) = Label::parse(label).filter(|(domain, _)| *domain == NAMED_DOMAIN)?;
    let (name, values) = entries.split_first()?;
    let has_name = |one: &&RouteLimit| *one.name == *name.value;
    let mut limit = active.authorization.named.iter().find(has_name)?;
    let mut owner = Owner::default();
    for ((_, attribute), entry) in limit.by.iter().zip(values) {
        owner = owner.with(attribute, entry.value);
        if *attribute == LimitAttribute::Route {
            // A route may have its own tier quotas.
            let of_route =
                active.authorization.authorizer.limits(entry.value).iter().find(has_name);
            limit = of_route.unwrap_or(limit);
        }
    }
    Some((limit, owner))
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

/// The quotas for this tier or these keys; all possible ones if neither is known.
fn quotas_for(
    limit: &RouteLimit,
    tier: Option<&str>,
    keys: &[ApiKey],
    record: Option<&Arc<Client>>,
) -> Vec<Quota> {
    let quota = |key: Option<&ApiKey>| match limit.override_for(&identity(tier, key, record)) {
        Some(Override::Tier(quota)) => Some(quota),
        _ => limit.quota,
    };
    if !keys.is_empty() {
        return keys.iter().map(Some).filter_map(quota).collect();
    }
    let is_known = tier.is_some()
        || record.is_some_and(|it| it.tier.is_some() || limit.client_quota(it).is_some());
    let tiers = limit.tiers.iter().filter(|_| !is_known).map(|tier| tier.quota);
    quota(None).into_iter().chain(tiers).collect()
}

#[cfg(test)]
#[path = "quotas_tests.rs"]
mod tests;
