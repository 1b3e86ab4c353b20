//! Which numbers decide a counter: the limit's own, those of a tier, or those of an API key.
//!
//! A counter keeps none, so that it counts on when they change. Its label says whom it counts, and their
//! newest API key which numbers they have. Of those without a key, a token may have told the tier: the
//! numbers are theirs then that fit what the last charge left.

use std::cell::RefCell;
use std::collections::HashMap;

use tollgate_auth::{ApiKey, Charged, Fact, Identity, KeyStatus};
use tollgate_core::descriptor::Override;
use tollgate_core::limit::{NAMED_DOMAIN, Quota};
use tollgate_core::plan::Label;
use tollgate_core::store::Slot;
use tollgate_core::time::Wall;
use tollgate_registry::Registry;
use tollgate_service::decide::Active;

/// Whom a counter counts by itself.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Owner<'a> {
    client: Option<&'a str>,
    user: Option<&'a str>,
    tier: Option<&'a str>,
}

impl<'a> Owner<'a> {
    /// The same, of whom a limit counts this value.
    pub(super) fn with(self, fact: Fact, value: &'a str) -> Self {
        match fact {
            Fact::Client => match value.strip_prefix("user:") {
                Some(user) => Self { user: Some(user), ..self },
                None => Self { client: Some(value), ..self },
            },
            Fact::User => Self { user: Some(value), ..self },
            Fact::Tier => Self { tier: Some(value).filter(|tier| !tier.is_empty()), ..self },
            _ => self,
        }
    }

    fn has(&self, key: &ApiKey) -> bool {
        self.client.is_none_or(|client| *key.client == *client)
            && self.user.is_none_or(|user| key.user.as_deref() == Some(user))
    }
}

/// For the counter of each label, the numbers that may decide it, the likeliest first; none, if it is no
/// named limit's. `tier` stands in for everybody's.
pub(super) fn of_labels<'l>(
    active: &Active,
    registry: &Registry,
    now: Wall,
    tier: Option<&str>,
    labels: impl Iterator<Item = &'l str>,
) -> Vec<Vec<Quota>> {
    let counted: Vec<_> = labels.map(|label| counted(active, label)).collect();
    let owner = |counted: &Option<(_, _)>| counted.map(|(_, owner)| owner).unwrap_or_default();
    let owners: Vec<_> = counted.iter().map(owner).collect();
    let keys = newest_keys(registry, now, &owners);
    let numbers = |(counted, key): (Option<(&Charged, Owner<'_>)>, _)| match counted {
        Some((limit, owner)) => numbers_of(limit, tier.or(owner.tier), key),
        None => Vec::new(),
    };
    counted.into_iter().zip(keys).map(numbers).collect()
}

/// Of the numbers that may decide a counter, the first that fit what is noted of its last charge, or else
/// the first; `own` are its limit's.
pub(super) fn deciding(slot: &Slot<'_>, own: &Quota, numbers: &[Quota]) -> Quota {
    let fits = numbers.iter().find(|quota| slot.may_have_met(quota));
    let quota = fits.or(numbers.first()).unwrap_or(own);
    Quota { counts_refused: own.counts_refused, ..*quota }
}

/// The newest API key that counts of each owner. Reads every key once, however many owners there are.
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
            let is_newer = newest[at].as_ref().is_none_or(|known| known.created <= key.created);
            if is_newer && owners[at].has(key) {
                newest[at] = Some(key.clone());
            }
        }
    };
    if !by_name.is_empty() {
        // None is listed: there may be millions.
        registry.list_keys(None, 0, |key| {
            if key.status == KeyStatus::Active && key.expires.is_none_or(|end| end > now) {
                note(key);
            }
            false
        });
    }
    newest.into_inner()
}

/// The limit that counts under a label, and whom it counts there.
fn counted<'a>(active: &'a Active, label: &'a str) -> Option<(&'a Charged, Owner<'a>)> {
    let (_, entries) = Label::parse(label).filter(|(domain, _)| *domain == NAMED_DOMAIN)?;
    let (name, values) = entries.split_first()?;
    let is_it = |one: &&Charged| *one.name == *name.value;
    let mut limit = active.authorization.named.iter().find(is_it)?;
    let mut owner = Owner::default();
    for ((_, fact), entry) in limit.by.iter().zip(values) {
        owner = owner.with(*fact, entry.value);
        if *fact == Fact::Route {
            // It may have numbers of its own for tiers.
            let of_route = active.authorization.authorizer.limits(entry.value).iter().find(is_it);
            limit = of_route.unwrap_or(limit);
        }
    }
    Some((limit, owner))
}

/// What decides numbers, of somebody with this tier or key; and whether either is known.
pub(super) fn identity(tier: Option<&str>, key: Option<ApiKey>) -> (Identity, bool) {
    let is_known = key.is_some() || tier.is_some();
    let ApiKey { tier: of_key, numbers, .. } = key.unwrap_or_default();
    (Identity { tier: tier.map(Box::from).or(of_key), numbers, ..Identity::default() }, is_known)
}

/// The numbers of somebody with this tier or key; of whom neither is known, all that there are.
fn numbers_of(limit: &Charged, tier: Option<&str>, key: Option<ApiKey>) -> Vec<Quota> {
    let (identity, is_known) = identity(tier, key);
    let theirs = match limit.numbers(&identity) {
        Some(Override::Numbers(quota)) => Some(quota),
        _ => limit.quota,
    };
    let tiers = limit.tiers.iter().filter(|_| !is_known).map(|tier| tier.quota);
    theirs.into_iter().chain(tiers).collect()
}

#[cfg(test)]
#[path = "numbers_tests.rs"]
mod tests;
