//! Searches, shows and resets live counters.
//!
//! A scan looks at every slot of the ledger, a shard at a time and under that shard's lock, so what
//! it does there is cheap: compare, and copy what may be shown. It keeps a bounded number of copies
//! (the first keys of a page, the greatest of a top list), and looks up limits only for those.

mod quotas;
pub(crate) mod row;
mod search;
mod slot_copy;
pub(crate) mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use tollgate_admin_api::view::{CounterRow, Counters};
use tollgate_core::key::Key;
use tollgate_core::plan::Label;
use tollgate_core::store::{FULL, Slot};
use tollgate_registry::Registry;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_service::decide::{CallOptions, DecideError, Decider};
use tollgate_telemetry::activity::Collected;

use self::slot_copy::{SlotCopy, TopK};

/// Rows of one page or top list.
pub(crate) const ROWS_MAX: usize = 1_000;

/// The most reservations listed in a counter's row; `reservations` lists all.
const HOLDERS_MAX: usize = 10;

/// The most scans per page. A counter that looks exhausted may have recovered since its last charge
/// and is then dropped; after this many scans the page is returned short.
const SCANS_MAX: usize = 8;

/// What to look for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    /// Only counters of this domain.
    pub(crate) domain: Option<String>,
    /// Only counters whose label has this text.
    pub(crate) contains: Option<String>,
    /// Only counters with nothing left, and those in `denied`.
    pub(crate) over: bool,
    /// The counters that denied a request in the last seconds, with their labels if complete.
    pub(crate) denied: BTreeMap<Key, Option<Box<str>>>,
    /// Only counters after this key.
    pub(crate) after: Option<Key>,
    /// Rows of the page.
    pub(crate) limit: usize,
    /// As if everybody had this tier.
    pub(crate) tier: Option<String>,
}

/// What a top list is ordered by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SortBy {
    /// Hits that count now.
    Hits,
    /// The part of the limit that was spent after the last charge.
    Fill,
}

/// One page of matching counters, in the order of their keys.
pub(crate) fn find(decider: &Decider, registry: &Registry, search: &Search) -> Counters {
    find_where(decider, registry, search, &|_| true)
}

/// The same among the counters whose label `is_wanted` accepts. It runs under a shard's lock.
pub(crate) fn find_where(
    decider: &Decider,
    registry: &Registry,
    search: &Search,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Counters {
    let mut page = Counters::default();
    let mut after = search.after;
    for _ in 0..SCANS_MAX {
        let needed = search.limit.saturating_sub(page.counters.len());
        let mut found = first_keys(decider, search, is_wanted, after, needed + 1);
        let is_last = found.len() <= needed;
        found.truncate(needed);
        after = found.last().map(|copy| copy.key);
        let rows = rows(decider, registry, search.tier.as_deref(), &found);
        let rows = rows.into_iter().zip(&found).map(|(row, copy)| CounterRow {
            denied_recently: search.denied.contains_key(&copy.key),
            ..row
        });
        page.counters.extend(rows.filter(|row| matches_search(row, search)));
        page.next = if is_last { None } else { after.map(row::format_key) };
        if is_last || page.counters.len() >= search.limit {
            break;
        }
    }
    page
}

/// The `count` counters with the most of `by`, the greatest first.
pub(crate) fn top(decider: &Decider, registry: &Registry, by: SortBy, count: usize) -> Counters {
    let (active, now) = (decider.active(), decider.now());
    let mut best = TopK::new(count + 1);
    decider.ledger().visit(now, |slot, now| {
        if slot.bucket.is_expired(now) {
            return;
        }
        let measure = match by {
            SortBy::Hits => row::hits(&active, slot, now).unwrap_or(0),
            SortBy::Fill => u64::from(slot.fill),
        };
        best.offer((u64::MAX - measure, slot.key), slot, now);
    });
    let mut copies = best.into_copies();
    let more = copies.len() > count;
    copies.truncate(count);
    Counters { counters: rows(decider, registry, None, &copies), more, ..Counters::default() }
}

/// One counter.
pub(crate) fn show(decider: &Decider, registry: &Registry, key: Key) -> Option<CounterRow> {
    decider.ledger().bucket(key)?;
    let mut found = None;
    decider.ledger().visit(decider.now(), |slot, now| {
        if slot.key == key {
            found = Some(SlotCopy::new(slot, now));
        }
    });
    rows(decider, registry, None, &[found?]).pop()
}

/// Resets one counter and returns it as it was.
pub(crate) async fn reset(
    decider: &Decider,
    registry: &Registry,
    key: Key,
    actor: &Actor,
) -> Result<Option<CounterRow>, DecideError> {
    let Some(row) = show(decider, registry, key) else { return Ok(None) };
    // Without a limit, the hit count is unknown.
    let before = row.hits.map_or_else(|| NOTHING.to_owned(), |hits| hits.to_string());
    let log = |write: fn(&AuditEvent<'_>)| {
        let (action, target, label) = (Action::CounterReset, &row.key, &row.label);
        write(&AuditEvent { who: actor, action, target, label, before: &before, after: &0 });
    };
    let is_in_doubt = |error: &DecideError| error.may_be_executed();
    let deletion = decider.reset_key(key, CallOptions::default());
    if audit::track(deletion, is_in_doubt, || log(audit::write_unknown)).await?.is_none() {
        return Ok(None);
    }
    log(audit::write);
    // Its client is no longer limited, whatever it was denied before.
    let forget = |recent: &mut Collected| recent.watchlist.retain(|other, _| other != key);
    decider.activity().read(decider.clock().monotonic(), forget);
    Ok(Some(row))
}

/// Builds the rows of slot copies, each with its effective quota.
fn rows(
    decider: &Decider,
    registry: &Registry,
    tier: Option<&str>,
    copies: &[SlotCopy],
) -> Vec<CounterRow> {
    let (active, now) = (decider.active(), decider.clock().wall());
    let labels = copies.iter().map(|copy| &*copy.text);
    let numbers = quotas::candidates(&active, registry, now, tier, labels);
    let keys: BTreeSet<_> = copies.iter().map(|copy| copy.key).collect();
    let mut leased = BTreeMap::new();
    decider.ledger().visit_leases(decider.now(), &mut |leases, _| {
        let shown = leases.by_key.iter().filter(|(key, _)| keys.contains(key));
        leased.extend(shown.map(|(key, bucket)| (*key, bucket.clone())));
    });
    let row = |(copy, numbers): (&SlotCopy, Vec<_>)| {
        let (ledger, now) = (decider.ledger(), copy.now);
        let held = ledger.held(copy.key, now);
        let row = row::row(&active, &copy.slot(), held, numbers.as_slice(), now);
        let max = if held > 0 { HOLDERS_MAX + 1 } else { 0 };
        let holders = ledger.holders(copy.key, max, now);
        let reservations = holders.iter().take(HOLDERS_MAX).map(ToString::to_string).collect();
        let row =
            CounterRow { reservations, more_reservations: holders.len() > HOLDERS_MAX, ..row };
        match leased.get(&copy.key) {
            Some(bucket) => row::with_leases(row, bucket, now),
            None => row,
        }
    };
    copies.iter().zip(numbers).map(row).collect()
}

/// The first `count` candidate slots after `after`, in key order.
fn first_keys(
    decider: &Decider,
    search: &Search,
    is_wanted: &dyn Fn(&str) -> bool,
    after: Option<Key>,
    count: usize,
) -> Vec<SlotCopy> {
    let (mut best, ledger, now) = (TopK::new(count), decider.ledger(), decider.now());
    let mut unseen = search.denied.clone();
    let mut offer = |slot: &Slot<'_>, is_denied: bool, now| {
        let rank = (0, slot.key);
        let is_candidate = after.is_none_or(|after| slot.key > after)
            && best.admits(rank)
            && search.domain.as_ref().is_none_or(|domain| Label::is_in_domain(slot.text, domain))
            && (is_denied || ((!search.over || slot.fill == FULL) && !slot.bucket.is_expired(now)))
            && search.contains.as_ref().is_none_or(|part| label_contains(slot.text, part))
            && is_wanted(slot.text);
        if is_candidate {
            best.offer(rank, slot, now);
        }
    };
    ledger.visit(now, |slot, now| offer(slot, unseen.remove(&slot.key).is_some(), now));
    // The counter of a short window is freed within seconds of a denial.
    let active = decider.active();
    for (key, label) in unseen {
        if let Some(copy) = label.and_then(|label| SlotCopy::fresh(&active, key, &label, now)) {
            offer(&copy.slot(), true, now);
        }
    }
    best.into_copies()
}

/// The exact filter after the scan: truncated labels may share a domain prefix, and a full counter
/// may have recovered. Leased hits are not left, but their holders still allow requests.
fn matches_search(row: &CounterRow, search: &Search) -> bool {
    let is_empty = row.remaining.map_or(row.fill_percent == 100, |remaining| remaining == 0);
    let is_over = row.denied_recently || (is_empty && row.leased <= row.stranded);
    let in_domain = search.domain.is_none() || row.domain.is_none() || row.domain == search.domain;
    in_domain && (is_over || !search.over)
}

/// Whether the displayed label contains `part`, without rendering it.
pub(crate) fn label_contains(label: &str, part: &str) -> bool {
    let same = |stored: &u8, expected: &u8| DISPLAY_BYTES[usize::from(*stored)] == *expected;
    let matches_at = |window: &[u8]| window.iter().zip(part.bytes()).all(|(a, b)| same(a, &b));
    part.is_empty() || label.as_bytes().windows(part.len()).any(matches_at)
}

/// How each byte of a label is shown; those of longer characters, and those shown as a longer one,
/// stand for themselves.
static DISPLAY_BYTES: LazyLock<[u8; 256]> = LazyLock::new(|| {
    std::array::from_fn(|byte| {
        let byte = u8::try_from(byte).unwrap_or(0);
        let printable = byte.is_ascii().then(|| Label::printable(&char::from(byte).to_string()));
        match printable.as_deref().map(str::as_bytes) {
            Some(&[printable]) => printable,
            _ => byte,
        }
    })
});

#[cfg(test)]
mod tests;
