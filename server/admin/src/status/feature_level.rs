//! Names the limits that a cluster of a lower feature level cannot apply as configured.

use std::collections::BTreeSet;

use tollgate_auth::Tier;
use tollgate_core::limit::{Bound, Limit, SMALL_MAX};
use tollgate_service::snapshot::ActiveConfig;

/// Below feature level 10: one message for each effect, with the first limit that suffers it.
pub(super) fn below_10(active: &ActiveConfig) -> Vec<String> {
    let (mut held, mut overdraft, mut large) = (None, None, None);
    for (_, limit) in active.limits.limits() {
        let Bound::Limited(quota) = limit.bound else { continue };
        let name = limit.name.as_deref().unwrap_or(&limit.path);
        held = held.or(quota.is_concurrent().then_some(name));
        overdraft = overdraft.or(limit.overdraft.then_some(name));
        large = large.or(quota.is_large().then_some(name));
    }
    let authorization = &active.authorization;
    let routes = authorization.table.routes.iter();
    let of_routes = routes.flat_map(|(_, route)| authorization.authorizer.limits(&route.id));
    let is_large = |tier: &Tier| tier.quota.is_large();
    let named = authorization.named.iter().map(|it| (it, it.tiers.iter().any(is_large)));
    let of_routes = of_routes.map(|it| (it, it.tiers.of_route().iter().any(is_large)));
    for (limit, is_large) in named.chain(of_routes) {
        held = held.or(limit.hold.is_some().then_some(&*limit.name));
        large = large.or(is_large.then_some(&*limit.name));
    }
    let cut = format!("is cut to {SMALL_MAX}, because larger numbers need");
    let effects = [
        (held, "returns 503, because `concurrent` and costs from the response need"),
        (overdraft, "records no debt, because `overdraft` needs"),
        (large, &*cut),
    ];
    let help = "upgrade all members, and remove `cluster.max_feature_level`";
    effects
        .into_iter()
        .filter_map(|(name, effect)| {
            Some(format!("limit `{}` {effect} feature level 10; {help}", name?))
        })
        .collect()
}

/// Below feature level 21: the first limit that has one of its keys, and the number of others.
pub(super) fn below_21(active: &ActiveConfig) -> Option<String> {
    let own = active.limits.limits().filter_map(|(_, limit)| {
        let Bound::Limited(quota) = limit.bound else { return None };
        let keys = [
            ("rollover", quota.rollover.is_some()),
            ("thresholds", limit.thresholds.is_some()),
            ("max_values", quota.values_max > 0),
        ];
        Some((limit.name.as_deref()?, keys.into_iter().find(|(_, is_set)| *is_set)?.0))
    });
    let (routes, authorizer) =
        (&active.authorization.table.routes, &active.authorization.authorizer);
    let of_routes = routes.iter().flat_map(|(_, route)| authorizer.limits(&route.id));
    let paired = of_routes.filter(|it| it.overflow.is_paired()).map(|it| (&*it.name, "else"));
    let mut all = own.chain(paired);
    let (name, key) = all.next()?;
    let others: BTreeSet<_> = all.map(|(other, _)| other).filter(|other| *other != name).collect();
    let more = match others.len() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some(format!(
        "limit `{name}`{more} returns 503, because `{key}` needs feature level 21; upgrade all \
         members, and remove `cluster.max_feature_level`"
    ))
}

/// Below feature level 11: the effect on calendar, credit and metered limits.
pub(super) fn below_11(active: &ActiveConfig) -> Option<String> {
    let mut named = active.authorization.named.iter();
    let effect = match named.find(|limit| limit.quota.is_some_and(|quota| quota.is_long_term())) {
        Some(limit) => format!(
            "limit `{}` returns 503, because calendar, credit and metered limits need",
            limit.name
        ),
        None if active.responses.calendar_month => {
            "a month has 30 days, because calendar months need".to_owned()
        }
        None => return None,
    };
    Some(format!(
        "{effect} feature level 11; upgrade all members, and remove `cluster.max_feature_level`"
    ))
}

/// Below feature level 21: the effect on limits that ban.
pub(super) fn without_bans(active: &ActiveConfig) -> Option<String> {
    let bans = |limit: &&Limit| matches!(limit.bound, Bound::Limited(quota) if quota.bans());
    let limit = active.limits.limits().map(|(_, it)| it).filter(bans).min_by_key(|it| it.shadow)?;
    let effect = if limit.shadow { "records no bans" } else { "returns 503" };
    Some(format!(
        "limit `{}` {effect}, because `penalty.min` needs feature level 21; upgrade all members, \
         and remove `cluster.max_feature_level`",
        limit.name.as_deref().unwrap_or(&limit.path)
    ))
}
