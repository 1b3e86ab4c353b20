//! Validates the quotas that tiers have for named limits.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_auth::{Aliases, Tier};
use tollgate_core::limit::{Quota, QuotaSource};

use super::Field;
use crate::quantity::{HumanDuration, Rate};
use crate::quota::{QuotaSpec, TOO_FAST};
use crate::raw::{RawConfig, RawLimit, RawLimitUse, RawTierBucket, RawTierQuota, RawTiers};
use crate::report::excerpt;

/// For each limit, the names of the top-level tiers that have a quota for it.
pub(super) fn by_limit(raw: &RawConfig) -> BTreeMap<&String, Vec<&String>> {
    let mut by_limit = BTreeMap::<_, Vec<_>>::new();
    for (name, tier) in &raw.tiers {
        for limit in tier.quotas.keys() {
            by_limit.entry(limit).or_default().push(name);
        }
    }
    by_limit
}

/// The quotas that the tiers in `field` have for the limit `name`, whose own quota is `own`.
pub(super) fn of_limit<'a>(
    field: &Field<'_>,
    tiers: impl Iterator<Item = (&'a String, &'a BTreeMap<String, RawTierQuota>)>,
    aliases: &Aliases,
    route: Option<&str>,
    name: &str,
    own: &Quota,
    limit: &RawLimit,
) -> Vec<Tier> {
    let tier = |(tier, quotas): (&String, &BTreeMap<String, RawTierQuota>)| {
        let field = field.key(tier);
        let quota = tier_quota(&field.key(name), own, limit, *quotas.get(name)?)?;
        Some(Tier {
            name: tier.as_str().into(),
            quota: Quota { source: QuotaSource::tier(aliases.stored(tier), route), ..quota },
        })
    };
    tiers.filter_map(tier).collect()
}

/// A tier's quota for a limit. It uses the limit's own bucket, so usage survives a change of tier.
fn tier_quota(
    field: &Field<'_>,
    own: &Quota,
    limit: &RawLimit,
    raw: RawTierQuota,
) -> Option<Quota> {
    let window = Duration::from_nanos(own.window.nanos());
    let of_window = |hits| Rate { hits, per: window };
    let (rate, burst) = match raw {
        RawTierQuota::Unlimited(_) => return Some(own.unlimited()),
        RawTierQuota::Rate(_) | RawTierQuota::Bucket(_) if own.is_concurrent() => {
            let help = "write the number of requests in flight, such as `64`, or `unlimited`";
            field.reject("the quota of a concurrency limit must be a number", help);
            return None;
        }
        RawTierQuota::Rate(_) | RawTierQuota::Bucket(_) if let Some(name) = own.window.name() => {
            let help = "write the number of hits, such as `100000`, or `unlimited`";
            field.reject(
                format!("the quota of a limit with `window: {name}` must be a number"),
                help,
            );
            return None;
        }
        RawTierQuota::Rate(rate) => (rate, None),
        RawTierQuota::Hits(hits) => (of_window(hits), None),
        RawTierQuota::Bucket(RawTierBucket { rate, burst }) => {
            (rate.unwrap_or(of_window(own.limit)), burst)
        }
    };
    if rate.per != window {
        let window = HumanDuration(window);
        field.reject(
            format!(
                "a tier's rate must use the limit's period: expected `N/{window}`, found `{rate}`"
            ),
            "for a plan with another window, define a second limit, and choose between the two \
             with `when: \"has(identity.tier) && identity.tier == 'NAME'\"`",
        );
        return None;
    }
    if burst.is_some() {
        return QuotaSpec::replacing(own, rate.hits, burst)
            .quota(|_, message| field.error(message));
    }
    let burst = own.burst();
    if burst != own.limit && ![0, own.limit].contains(&rate.hits) {
        field.warn(
            format!("the tier changes the rate to {rate}, but keeps the limit's burst of {burst}"),
            format!("set the tier's burst explicitly, such as `{{rate: {rate}, burst: {burst}}}`"),
        );
    }
    // A queue is meant to space requests, which a larger burst would undo.
    if limit.burst == Some(own.limit) && limit.wait.is_some() && rate.hits > burst {
        field.warn(
            format!("the tier's burst is {}, because the limit's burst equals its rate", rate.hits),
            format!("set the tier's burst explicitly, such as `{{rate: {rate}, burst: {burst}}}`"),
        );
    }
    field.check(own.with_limit(rate.hits).ok_or(TOO_FAST))
}

/// Refuses a route's tiers for limits that the route does not use.
pub(super) fn refuse_unused(field: &Field<'_>, tiers: &RawTiers, limits: &[RawLimitUse]) {
    for (tier, rates) in tiers {
        for limit in rates
            .keys()
            .filter(|limit| !limits.iter().flat_map(RawLimitUse::names).any(|it| it == *limit))
        {
            let message = format!(
                "the tier sets a rate for the limit `{}`, which the route does not use",
                excerpt(limit)
            );
            let field = field.key(tier);
            field.key(limit).reject(message, "add the limit to the route's `limits`");
        }
    }
}
