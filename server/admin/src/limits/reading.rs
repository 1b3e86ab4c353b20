//! Turns a peek at a counter into the figures that operators see: used, held and in debt.
//!
//! A peek reports slots as hits, and hits beyond a quota whether or not they are debt.

use std::collections::BTreeSet;

use tollgate_admin_api::view::HoldState;
use tollgate_core::bucket::{Bucket, Outcome};
use tollgate_core::descriptor::Charge;
use tollgate_core::limit::{Bound, Limit, NAMED_DOMAIN, Overdraft, Overflow, Quota};
use tollgate_core::time::Now;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format;

/// The figures of a counter.
pub(crate) struct Reading {
    pub(crate) hits: u64,
    pub(crate) reset_after_seconds: f64,
    pub(crate) state: HoldState,
}

impl Reading {
    /// `found` is the ledger's preview of a counter of which `held` hits are held.
    pub(crate) fn new(
        active: &ActiveConfig,
        limit: Option<&Limit>,
        quota: &Quota,
        found: &Outcome,
        held: u64,
    ) -> Self {
        if quota.is_concurrent() {
            let state = HoldState { concurrent: true, held: found.before, ..HoldState::default() };
            return Self { hits: 0, reset_after_seconds: 0.0, state };
        }
        let debt = debt(active, limit, quota, found.before);
        let credits = quota.window.is_endless();
        Self {
            hits: found.before,
            reset_after_seconds: time_format::seconds(found.recovery()),
            state: HoldState { credits, held, debt, ..HoldState::default() },
        }
    }
}

/// The quota as operators see it: with its rollover, or the balance after the latest top-up.
pub(crate) fn with_credits(
    quota: Quota,
    now: Now,
    bucket: impl FnOnce() -> Option<Bucket>,
) -> Quota {
    let Some(mut bucket) = quota.has_balance().then(bucket).flatten() else { return quota };
    bucket.charge(&quota, Charge::Hits(0), now);
    bucket.account().map_or(quota, |it| Quota { limit: it.quota_for(quota.limit), ..quota })
}

/// The seconds until the counter's ban ends, rounded up; zero without a ban.
pub(crate) fn ban_seconds(quota: &Quota, now: Now, bucket: impl FnOnce() -> Option<Bucket>) -> u64 {
    let left = quota.bans().then(bucket).flatten().and_then(|it| it.ban_left(quota, now));
    left.map_or(0, |left| left.as_secs() + u64::from(left.subsec_nanos() > 0))
}

/// The part of `hits` that is debt.
pub(crate) fn debt(active: &ActiveConfig, limit: Option<&Limit>, quota: &Quota, hits: u64) -> u64 {
    let excess = if quota.is_unlimited() { 0 } else { hits.saturating_sub(quota.burst()) };
    if excess > 0 && limit.is_some_and(|limit| records_debt(active, limit)) { excess } else { 0 }
}

/// Whether hits beyond the quota are debt. In other limits they were refused or queued, or the
/// quota was lowered.
fn records_debt(active: &ActiveConfig, limit: &Limit) -> bool {
    let is_named = limit.path.split('.').next() == Some(NAMED_DOMAIN);
    let name =
        limit.named.as_ref().map(|it| &*it.name).or(limit.name.as_deref().filter(|_| is_named));
    let is_billed = matches!(limit.bound, Bound::Limited(quota) if quota.is_billed());
    limit.wait.is_zero()
        && (limit.overdraft == Overdraft::All
            || is_billed
            || name.is_some_and(|name| has_response_cost(active, name)))
}

/// Whether a route settles the named limit from the response.
pub(crate) fn has_response_cost(active: &ActiveConfig, name: &str) -> bool {
    let routes = active.authorization.table.routes.iter();
    let mut limits =
        routes.flat_map(|(_, route)| active.authorization.authorizer.limits(&route.id));
    limits.any(|limit| limit.response_cost().is_some() && limit.has_name(name))
}

/// The limits that take the excess of the named limit on any route.
pub(crate) fn overflows_to(active: &ActiveConfig, name: &str) -> Vec<String> {
    let (routes, authorizer) =
        (&active.authorization.table.routes, &active.authorization.authorizer);
    let pairs = routes.iter().flat_map(|(_, route)| authorizer.limits(&route.id).array_windows());
    let own = pairs.filter(|[first, _]| first.overflow == Overflow::First && first.has_name(name));
    BTreeSet::from_iter(own.map(|[_, second]| second.name.to_string())).into_iter().collect()
}
