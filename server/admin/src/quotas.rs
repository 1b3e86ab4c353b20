//! Finds a counter's effective quota: the limit's own, a tier's, or an API key's.
//!
//! A counter stores no quota, so it survives quota changes. Its label names the owner, whose newest
//! API key gives the quota. Without a key the tier may have come from a JWT; then the quota
//! consistent with the last charge is used.

use std::cell::RefCell;
use std::collections::HashMap;

use tollgate_auth::{ApiKey, Identity, KeyStatus, LimitAttribute, RouteLimit};
use tollgate_core::descriptor::Override;
use tollgate_core::limit::{NAMED_DOMAIN, Quota};
use tollgate_core::plan::Label;
use tollgate_core::store::Slot;
use tollgate_core::time::Wall;
use tollgate_registry::Registry;
use tollgate_service::decide::ActiveConfig;

/// The client, user or tier that a counter belongs to.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Owner<'a> {
    client: Option<&'a str>,
    user: Option<&'a str>,
    tier: Option<&'a str>,
}

impl<'a> Owner<'a> {
    /// Adds a value that the limit counts by.
    pub(super) fn with(self, fact: LimitAttribute, value: &'a str) -> Self {
        match fact {
            LimitAttribute::Client => match value.strip_prefix("user:") {
                Some(user) => Self { user: Some(user), ..self },
                None => Self { client: Some(value), ..self },
            },
            LimitAttribute::User => Self { user: Some(value), ..self },
            LimitAttribute::Tier => {
                Self { tier: Some(value).filter(|tier| !tier.is_empty()), ..self }
            }
            _ => self,
        }
    }

    fn owns(&self, key: &ApiKey) -> bool {
        self.client.is_none_or(|client| *key.client == *client)
            && self.user.is_none_or(|user| key.user.as_deref() == Some(user))
    }
}

/// The candidate quotas of each label's counter, likeliest first; empty unless it is a named
/// limit's. `tier` overrides every owner's.
pub(super) fn candidates<'l>(
    active: &ActiveConfig,
    registry: &Registry,
    now: Wall,
    tier: Option<&str>,
    labels: impl Iterator<Item = &'l str>,
) -> Vec<Vec<Quota>> {
    let resolved: Vec<_> = labels.map(|label| resolve_label(active, label)).collect();
    let owner = |resolved: &Option<(_, _)>| resolved.map(|(_, owner)| owner).unwrap_or_default();
    let owners: Vec<_> = resolved.iter().map(owner).collect();
    let keys = newest_keys(registry, now, &owners);
    let quotas = |(resolved, key): (Option<(&RouteLimit, Owner<'_>)>, _)| match resolved {
        Some((limit, owner)) => quotas_for(limit, tier.or(owner.tier), key),
        None => Vec::new(),
    };
    resolved.into_iter().zip(keys).map(quotas).collect()
}

/// The first candidate consistent with the counter's last charge, else the first; `own` is the
/// limit's quota.
pub(super) fn effective(slot: &Slot<'_>, own: &Quota, quotas: &[Quota]) -> Quota {
    let fits = quotas.iter().find(|quota| slot.matches_last_charge(quota));
    let quota = fits.or(quotas.first()).unwrap_or(own);
    Quota { counts_refused: own.counts_refused, ..*quota }
}

/// The newest valid API key of each owner. Reads every key once, however many owners there are.
pub(super) fn newest_keys(
    registry: &Registry,
    now: Wall,
    owners: &[Owner<'_>],
) -> Vec<Option<ApiKey>> {
    let mut by_name: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, owner) in owners.iter().enumerate() {
        if let Some(name) = owner.client.or(owner.user) {
            by_name.entry(name).or_default().push(at);
        }
    }
    let newest = RefCell::new(vec![None::<ApiKey>; owners.len()]);
    let note = |key: &ApiKey| {
        let mut newest = newest.borrow_mut();
        let names = [Some(&*key.client), key.user.as_deref()];
        for &at in names.iter().flatten().filter_map(|name| by_name.get(name)).flatten() {
            let is_newer = newest[at].as_ref().is_none_or(|current| current.created <= key.created);
            if is_newer && owners[at].owns(key) {
                newest[at] = Some(key.clone());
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
    for ((_, fact), entry) in limit.by.iter().zip(values) {
        owner = owner.with(*fact, entry.value);
        if *fact == LimitAttribute::Route {
            // A route may have its own tier quotas.
            let of_route =
                active.authorization.authorizer.limits(entry.value).iter().find(has_name);
            limit = of_route.unwrap_or(limit);
        }
    }
    Some((limit, owner))
}

/// The identity that selects the quota for this tier or key, and whether either is known.
pub(super) fn identity(tier: Option<&str>, key: Option<ApiKey>) -> (Identity, bool) {
    let is_known = key.is_some() || tier.is_some();
    let ApiKey { tier: of_key, overrides: numbers, .. } = key.unwrap_or_default();
    (
        Identity {
            tier: tier.map(Box::from).or(of_key),
            overrides: numbers,
            ..Identity::default()
        },
        is_known,
    )
}

/// The quota for this tier or key; all possible ones if neither is known.
fn quotas_for(limit: &RouteLimit, tier: Option<&str>, key: Option<ApiKey>) -> Vec<Quota> {
    let (identity, is_known) = identity(tier, key);
    let theirs = match limit.override_for(&identity) {
        Some(Override::Tier(quota)) => Some(quota),
        _ => limit.quota,
    };
    let tiers = limit.tiers.iter().filter(|_| !is_known).map(|tier| tier.quota);
    theirs.into_iter().chain(tiers).collect()
}

#[cfg(test)]
#[path = "quotas_tests.rs"]
mod tests;
