//! Settles a reservation: spends its actual cost and releases its holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::atomic::{Shards, release_holds, restore};
use super::charge_request::{ChargeRequest, KeyText};
use super::shard::{Shard, StoreFullError};
use crate::bucket::Outcome;
use crate::descriptor::Charge;
use crate::key::{DomainTag, HoldKey, Key};
use crate::limit::{Quota, Thresholds};
use crate::time::Now;

/// A reservation's final cost in one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// The amount reported by the commit.
    Variable,
    /// The amount given by its descriptor.
    Fixed(u64),
}

/// An operation of a reservation. It owns all that its settling needs, because the configuration
/// that it was made by may be gone by then.
#[derive(Clone, Debug, PartialEq)]
pub struct Part {
    /// The bucket's key.
    pub key: Key,
    /// The quota to enforce.
    pub quota: Quota,
    /// Whose share of the store a new bucket counts against.
    pub domain: DomainTag,
    /// The key's printable text.
    pub text: Box<str>,
    /// The caller's tier, for a metered counter.
    pub tier: Option<Arc<str>>,
    /// The limit's own thresholds, for a durable counter.
    pub thresholds: Option<Thresholds>,
    /// The reservation's cost in this bucket.
    pub cost: Cost,
    /// Whether the part has a hold; false if it was over or requested no hits.
    pub is_held: bool,
    /// Whether the limit bounds what may be spent; a shadow does not.
    pub is_enforced: bool,
    /// The limit's name, if it has one.
    pub name: Option<Arc<str>>,
    /// The limit's mode: see [`Limit::shadow`](crate::limit::Limit::shadow).
    pub shadow: bool,
    /// The limit's mode: see [`Limit::quota_mode`](crate::limit::Limit::quota_mode).
    pub quota_mode: bool,
}

impl Part {
    /// A charge of its bucket.
    pub(crate) fn request(&self, hits: u64) -> ChargeRequest<'_> {
        let (text, tier) = (KeyText::Rendered(&self.text), self.tier.as_ref());
        let (charge, thresholds) = (Charge::Hits(hits), self.thresholds.as_ref());
        let Self { key, quota, domain, .. } = self;
        ChargeRequest { key: *key, quota, charge, domain: *domain, text, tier, thresholds }
    }
}

/// The result of settling a reservation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettleOutcome {
    /// Hits that were spent.
    pub charged: u64,
    /// Further hits for which there was no capacity.
    pub uncharged: u64,
    /// An outcome per part, in order: the counts around its charge, and what remains now. Over if
    /// the part lacked capacity.
    pub outcomes: Vec<Outcome>,
}

/// Why nothing was settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettleError {
    /// The reservation's holds have expired.
    #[error("the reservation has expired")]
    Expired,
    /// A required bucket is gone and the store is full. The reservation stays open.
    #[error(transparent)]
    Refused(#[from] StoreFullError),
}

/// Spends `hits` in the current windows and releases all holds. No limit is exceeded: it spends
/// only what every enforced limit allows beyond others' holds, which covers its own hold unless a
/// limit was lowered. A quota that [overdraws](Quota::overdraws) is always charged in full.
///
/// # Errors
/// [`SettleError`]; nothing is spent then.
pub fn settle(
    shards: &mut impl Shards,
    parts: &[Part],
    hold: HoldKey,
    hits: u64,
    now: Now,
) -> Result<SettleOutcome, SettleError> {
    let needs = needs(shards, parts, hold, now)?;
    let affordable = |need: &Need| {
        let spare = need.available.unwrap_or(0).saturating_sub(need.fixed);
        spare.checked_div(need.variable).unwrap_or(u64::MAX)
    };
    let charged = needs.values().map(affordable).fold(hits, u64::min);
    let cost = |part: &Part| match part.cost {
        Cost::Variable if part.quota.overdraws() => hits,
        Cost::Variable => charged,
        Cost::Fixed(hits) => hits,
    };
    let outcomes = spend_all(shards, parts, &needs, hold, cost, now)?;
    let is_short = |part: &Part, spent: u64| match part.cost {
        Cost::Variable if part.is_enforced => {
            needs.get(&part.key).is_some_and(|n| affordable(n) < hits)
        }
        Cost::Variable => spent < charged,
        Cost::Fixed(fixed) => spent < fixed,
    };
    let mut results = Vec::with_capacity(parts.len());
    for (part, (spent, outcome)) in parts.iter().zip(outcomes) {
        let current = shard_for(shards, part.key)?.peek(part.key, &part.quota, now);
        let Outcome { before, after, .. } = outcome;
        let over = is_short(part, spent);
        let outcome = Outcome { over, before, after, retry_after: None, ..current };
        let is_exact = part.quota.overflow.is_paired() || part.quota.rollover.is_some();
        results.push(if is_exact { outcome.with_taken(&part.quota, spent) } else { outcome });
    }
    Ok(SettleOutcome { charged, uncharged: hits - charged, outcomes: results })
}

/// Releases a reservation's holds and returns what remains of each part.
///
/// # Errors
/// [`SettleError::Expired`] if it had expired; what it held is free in any case.
pub fn release(
    shards: &mut impl Shards,
    parts: &[Part],
    hold: HoldKey,
    now: Now,
) -> Result<SettleOutcome, SettleError> {
    needs(shards, parts, hold, now)?;
    release_holds(shards, parts.iter().map(|part| part.key), hold);
    let mut outcomes = Vec::with_capacity(parts.len());
    for part in parts {
        let left = shard_for(shards, part.key)?.peek(part.key, &part.quota, now);
        outcomes.push(Outcome { over: false, retry_after: None, ..left });
    }
    Ok(SettleOutcome { charged: 0, uncharged: 0, outcomes })
}

/// Moves a reservation's holds to a later expiry.
///
/// # Errors
/// [`SettleError::Expired`] if it had expired.
pub(crate) fn extend(
    shards: &mut impl Shards,
    parts: &[Part],
    from: HoldKey,
    to: HoldKey,
    now: Now,
) -> Result<(), SettleError> {
    let needs = needs(shards, parts, from, now)?;
    release_holds(shards, needs.keys().copied(), from);
    restore_holds(shards, &needs, to);
    Ok(())
}

/// The hits that a reservation holds and needs in one bucket.
#[derive(Clone, Copy, Debug, Default)]
struct Need {
    /// Hits that the reservation holds.
    own: u64,
    /// Hits that it may spend: by the strictest of its enforced limits, if there are any.
    available: Option<u64>,
    /// Hits that enforced parts of fixed cost need together.
    fixed: u64,
    /// Number of enforced parts of variable cost.
    variable: u64,
}

/// The needs of an open reservation, by bucket. An expired one is cleared.
fn needs(
    shards: &mut impl Shards,
    parts: &[Part],
    hold: HoldKey,
    now: Now,
) -> Result<BTreeMap<Key, Need>, SettleError> {
    let mut needs: BTreeMap<Key, Need> = BTreeMap::new();
    for part in parts {
        let own = shard_for(shards, part.key)?.active_hold(part.key, hold, now);
        if part.is_held && own.is_none() {
            clear_expired(shards, parts, hold, now);
            return Err(SettleError::Expired);
        }
        let need = needs.entry(part.key).or_default();
        need.own = own.unwrap_or(0);
        match part.cost {
            Cost::Variable => need.variable += u64::from(part.is_enforced),
            Cost::Fixed(hits) if part.is_enforced => need.fixed = need.fixed.saturating_add(hits),
            Cost::Fixed(_) => {}
        }
    }
    let (enforced, shadows): (Vec<_>, Vec<_>) = parts.iter().partition(|part| part.is_enforced);
    for part in enforced.into_iter().chain(shadows) {
        let Some(need) = needs.get_mut(&part.key) else { continue };
        if part.is_enforced || need.available.is_none() {
            let available = shard_for(shards, part.key)?.available(part, need.own, now);
            need.available = Some(need.available.map_or(available, |other| other.min(available)));
        }
    }
    Ok(needs)
}

/// Spends what each part needs, enforced ones first, as far as there is room. All or nothing: if
/// the store has no room for one of the buckets, all is as before.
fn spend_all(
    shards: &mut impl Shards,
    parts: &[Part],
    needs: &BTreeMap<Key, Need>,
    hold: HoldKey,
    cost: impl Fn(&Part) -> u64,
    now: Now,
) -> Result<Vec<(u64, Outcome)>, StoreFullError> {
    let available = |(key, need): (&Key, &Need)| (*key, need.available.unwrap_or(0));
    let mut left: BTreeMap<Key, u64> = needs.iter().map(available).collect();
    let mut amounts = vec![0; parts.len()];
    for is_enforced in [true, false] {
        let all = parts.iter().zip(&mut amounts);
        for (part, amount) in all.filter(|(part, _)| part.is_enforced == is_enforced) {
            let Some(left) = left.get_mut(&part.key) else { continue };
            *amount = cost(part).min(*left);
            *left -= *amount;
        }
    }
    release_holds(shards, parts.iter().map(|part| part.key), hold);
    let pinned: Vec<_> = parts.iter().map(|part| part.key).collect();
    let mut saved = Vec::with_capacity(parts.len());
    let mut outcomes = Vec::with_capacity(parts.len());
    for (part, &amount) in parts.iter().zip(&amounts) {
        let spent = shard_for(shards, part.key).and_then(|shard| {
            let before = shard.save(part.key);
            Ok((before, shard.spend(part, amount, &pinned, now)?))
        });
        match spent {
            Ok((before, outcome)) => {
                saved.push(before);
                outcomes.push((amount, outcome));
            }
            Err(refused) => {
                restore(shards, saved);
                restore_holds(shards, needs, hold);
                return Err(refused);
            }
        }
    }
    Ok(outcomes)
}

/// Releases an expired reservation's holds and updates its buckets' fill, so that they can be
/// evicted again.
fn clear_expired(shards: &mut impl Shards, parts: &[Part], hold: HoldKey, now: Now) {
    release_holds(shards, parts.iter().map(|part| part.key), hold);
    for part in parts {
        if let Some(shard) = shards.shard(part.key) {
            shard.peek(part.key, &part.quota, now);
        }
    }
}

fn restore_holds(shards: &mut impl Shards, needs: &BTreeMap<Key, Need>, hold: HoldKey) {
    for (key, need) in needs.iter().filter(|(_, need)| need.own > 0) {
        if let Some(shard) = shards.shard(*key) {
            shard.restore_hold(*key, hold, need.own);
        }
    }
}

fn shard_for(shards: &mut impl Shards, key: Key) -> Result<&mut Shard, StoreFullError> {
    shards.shard(key).ok_or(StoreFullError)
}

#[cfg(test)]
#[path = "settle_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "settle_capacity_tests.rs"]
mod room_tests;
