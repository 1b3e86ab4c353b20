//! Builds a counter's row by finding the limit it belongs to.
//!
//! A counter keeps only the source of its quota, so that a reload keeps counts and changes numbers:
//! [`ActiveConfig::with_operation`] finds its limit anew.

use std::cmp::Reverse;

use tollgate_admin_api::query::format_key;
use tollgate_admin_api::view::{CounterRow, EntryView, LeaseRow, LimitRow};
use tollgate_core::bucket::{Bucket, Outcome};
use tollgate_core::descriptor::Charge;
use tollgate_core::lease::Lease;
use tollgate_core::limit::{Domain, Quota, QuotaSource};
use tollgate_core::plan::Label;
use tollgate_core::store::{FULL, LeasedBucket, Slot};
use tollgate_core::time::Now;
use tollgate_service::ledger::is_silent;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format;

use super::quotas::Caller;
use crate::limits;

/// The most leases listed in a counter's row.
const LEASES_MAX: usize = 10;

/// A counter's current row; reservations hold `held` hits.
pub(crate) fn build(
    active: &ActiveConfig,
    slot: &Slot<'_>,
    held: u64,
    caller: Caller<'_>,
    now: Now,
) -> CounterRow {
    let parsed = Label::parse(slot.text);
    let mut debt = 0;
    let mut quota_unknown = false;
    let mut ban = None;
    let matched = active.with_operation_at(slot.key, slot.text, now.epoch, |operation| {
        let quota = caller.quota(active, operation, slot.quota);
        quota_unknown = slot.quota.source == QuotaSource::UNKNOWN
            && slot.quota.numbers != quota.applied().numbers
            && quota.source == QuotaSource::LIMIT
            && active
                .named_limit_of(operation)
                .is_some_and(|it| it.is_per_identity() || !it.tiers.is_empty());
        let found = peek(slot.bucket, &quota, now);
        ban = slot.bucket.ban_left(&quota, now);
        let quota = limits::with_credits(quota, now, || Some(slot.bucket.clone()));
        let row: Option<LimitRow> = operation.limit.map(|limit| {
            let domain = parsed.as_ref().map_or("", |(domain, _)| domain);
            limits::row_with_quota(domain, limit, &quota)
        });
        debt = limits::debt(active, operation.limit, &quota, found.before);
        (row, found)
    });
    let (limit, outcome) = matched.map_or((None, None), |(limit, outcome)| (limit, Some(outcome)));
    let domain = parsed.as_ref().map(|(domain, _)| (*domain).to_owned());
    let has_prefix = |domain: &&Domain| Label::is_in_domain(slot.text, domain.name());
    let has_credits = slot.bucket.account().is_some_and(|account| account.is_endless);
    let resetting =
        outcome.filter(|_| !has_credits && !limit.as_ref().is_some_and(LimitRow::is_concurrent));
    let by_prefix = || active.limits.domains().find(has_prefix);
    CounterRow {
        key: format_key(slot.key),
        label: Label::printable(slot.text),
        domain: domain.or_else(|| by_prefix().map(|domain| domain.name().to_string())),
        entries: parsed.map(|(_, entries)| entries.into_iter().map(EntryView::from).collect()),
        shadow: active.responses.modes.shadow || limit.as_ref().is_some_and(|limit| limit.shadow),
        limit,
        hits: outcome.map(|outcome| outcome.before),
        remaining: outcome.map(|outcome| outcome.remaining.saturating_sub(held)),
        held,
        debt,
        quota_unknown,
        banned_until: ban.map(|left| time_format::rfc3339(now.epoch.plus(left))),
        reset_after_seconds: resetting.map(|outcome| time_format::seconds(outcome.recovery())),
        fill_percent: percent(slot.fill),
        ..CounterRow::default()
    }
}

/// Adds a counter's leases to its row.
pub(crate) fn with_leases(row: CounterRow, bucket: &LeasedBucket, now: Now) -> CounterRow {
    let leased = bucket.held(now);
    let open = if leased > 0 { bucket.book.leases() } else { &[] };
    let lease_row = |lease: &Lease| LeaseRow {
        holder: lease.holder.to_string(),
        hits: lease.held,
        spent: lease.spent,
        silent: is_silent(lease, now),
        ends_after_seconds: time_format::seconds(lease.expires_at.since(now.log)),
    };
    let mut leases: Vec<_> = open.iter().map(lease_row).collect();
    let stranded = leases.iter().filter(|lease| lease.silent).map(|lease| lease.hits).sum();
    leases.sort_by_key(|lease| Reverse(lease.hits));
    let more_leases = leases.len() > LEASES_MAX;
    leases.truncate(LEASES_MAX);
    let unleased = |left: u64| left.saturating_sub(leased);
    let remaining = row.remaining.map(unleased);
    CounterRow { remaining, leased, stranded, leases, more_leases, ..row }
}

/// The current hits. Matching the limit is slow, so scans skip it where they can.
pub(crate) fn hits(active: &ActiveConfig, slot: &Slot<'_>, now: Now) -> Option<u64> {
    if let Some(hits) = slot.bucket.hits_without_quota(now) {
        return Some(hits);
    }
    active.with_operation(slot.key, slot.text, |operation| {
        peek(slot.bucket, &operation.quota, now).before
    })
}

fn peek(bucket: &Bucket, quota: &Quota, now: Now) -> Outcome {
    bucket.clone().charge(quota, Charge::Hits(0), now)
}

fn percent(fill: u8) -> u8 {
    if fill == FULL { 100 } else { u8::try_from(u16::from(fill) * 100 / 255).unwrap_or(99) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_spent_limit_is_full() {
        assert_eq!((percent(0), percent(127), percent(254), percent(FULL)), (0, 49, 99, 100));
    }
}
