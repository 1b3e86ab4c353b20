//! Counters at or near their limit: the watchlist, looked up in the ledger.
//!
//! Samples only say which counters to look at. Their figures are the ledger's, so a reset shows at
//! once. A denial keeps a counter on the list for some seconds, whatever it has left.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use tollgate_admin_api::view::{EntryView, HoldState, NearCounter};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::Quota;
use tollgate_core::plan::Label;
use tollgate_core::time::Wall;
use tollgate_service::decide::Decider;
use tollgate_service::ledger::{CounterName, Groups, LedgerView};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::activity::{Collected, Watched};
use tollgate_telemetry::time_format;

use super::query::ActivityQuery;
use crate::counters::{format_key, label_contains};
use crate::limits;

/// How long the dashboard waits for counters on other members.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

/// The ledger with the watched counters; `None` if another member does not send its part in time.
pub(super) async fn read_watched(decider: &Decider) -> Option<LedgerView<'_>> {
    let mut keys = Vec::new();
    decider.activity().read(decider.clock().monotonic(), |collected| {
        collected.watchlist.retain(|key, _| {
            keys.push(key);
            true
        });
    });
    let mut read = pin!(decider.ledger().read_keys(Groups::ALL, keys));
    // A node that has all counters needs no timer.
    match (&mut read).now_or_never() {
        Some(ledger) => ledger.ok(),
        None => tokio::time::timeout(READ_TIMEOUT, read).await.ok()?.ok(),
    }
}

/// The watched counters that are still near their limit, or were denied in the last seconds. It
/// stops watching the others.
pub(super) fn near(
    decider: &Decider,
    ledger: &LedgerView<'_>,
    collected: &mut Collected,
    query: &ActivityQuery,
) -> Vec<NearCounter> {
    let (active, now) = (decider.active(), decider.now());
    let (mut rows, monotonic) = (Vec::new(), decider.clock().monotonic());
    // An agent's ledger is always empty.
    let has_buckets = decider.nodes().is_none();
    collected.watchlist.retain(|key, watched| {
        if !watched.limit.contains(&query.limit) || !label_contains(&watched.label, &query.contains)
        {
            return true;
        }
        let Some(quota) = current_quota(&active, key, watched, now.epoch) else { return false };
        let shown = limits::with_credits(quota, now, || ledger.bucket(key));
        let (number, over) = (shown.burst(), watched.over.total());
        let found =
            ledger.bucket(key).map(|mut bucket| bucket.charge(&quota, Charge::Hits(0), now));
        let held = ledger.held(key, now);
        let remaining = found.map_or(number, |found| found.remaining).saturating_sub(held);
        let spent = number.saturating_sub(remaining) as f32;
        // Another member may have reset it.
        let was_reset = has_buckets && found.is_none() && held == 0 && watched.outlasts(monotonic);
        let denied_recently = watched.is_denied_recently(monotonic) && !was_reset;
        // A limit of zero has nothing left for anybody, so it shows those who try.
        let is_near = match shown.limit {
            _ if quota.is_unlimited() => false,
            0 => over > 0,
            _ => denied_recently || spent >= number as f32 * active.responses.near_limit_ratio,
        };
        if is_near {
            let (domain, entries) = Label::parse(&watched.label).unzip();
            let hits = found.map_or(0, |found| found.before);
            let debt = active
                .with_operation(key, &watched.label, |operation| {
                    limits::debt(&active, operation.limit, &shown, hits)
                })
                .unwrap_or(0);
            rows.push(NearCounter {
                state: HoldState {
                    concurrent: quota.is_concurrent(),
                    credits: quota.window.is_endless(),
                    held,
                    debt,
                    ban_ends_after_seconds: limits::ban_seconds(&quota, now, || ledger.bucket(key)),
                },
                key: format_key(key),
                label: Label::printable(&watched.label),
                limit: watched.limit.to_string(),
                number,
                remaining: if shown.limit == 0 { 0 } else { remaining },
                reset_after_seconds: found
                    .map_or(0.0, |found| time_format::seconds(found.recovery())),
                over,
                shadow: watched.is_shadow || active.responses.modes.shadow,
                denied_recently,
                domain: domain.map(str::to_owned),
                entries: entries.into_iter().flatten().map(EntryView::from).collect(),
            });
        }
        // A follower may not have applied the charge yet, and a short window fills again.
        is_near || watched.is_recent()
    });
    rows
}

/// The quota that applies now; `None` if the counter's rule is gone.
fn current_quota(active: &ActiveConfig, key: Key, watched: &Watched, now: Wall) -> Option<Quota> {
    // A client's record may have changed since, and so may a calendar's window.
    let client = CounterName::parse(&watched.label)
        .and_then(|name| active.authorization.client(name.client()?));
    if watched.quota.is_long_term()
        && client.is_some_and(|it| it.tier.is_some() || !it.quotas.is_empty())
    {
        return active.with_operation_at(key, &watched.label, now, |operation| operation.quota);
    }
    // A label that was cut cannot be matched again.
    if watched.is_overridden || Label::parse(&watched.label).is_none() {
        return Some(watched.quota);
    }
    active.with_operation(key, &watched.label, |operation| operation.quota)
}
