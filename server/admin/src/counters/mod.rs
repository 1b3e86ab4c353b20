//! Searches, shows and resets live counters.
//!
//! A scan looks at every slot of the ledger, a shard at a time and under that shard's lock, so what
//! it does there is cheap: compare, and copy what may be shown. It keeps a bounded number of copies
//! (the first keys of a page, the greatest of a top list), and looks up limits only for those.

mod label_text;
pub(crate) mod quotas;
mod row;
mod scan;
mod search;
mod slot_copy;
pub(crate) mod usage;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

pub(crate) use tollgate_admin_api::query::format_key;
use tollgate_admin_api::view::{CounterRow, Counters};
use tollgate_core::descriptor::Entry;
use tollgate_core::key::Key;
use tollgate_core::plan::Label;
use tollgate_core::store::{FULL, KeyRange, Slot};
use tollgate_registry::Registry;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_service::decide::{CallOptions, DecideError, Decider};
use tollgate_service::ledger::{Groups, LedgerView};
use tollgate_telemetry::activity::Collected;

use self::label_text::LabelText;
use self::quotas::Caller;
use self::scan::Holders;
pub(crate) use self::search::{Search, SortBy};
use self::slot_copy::SlotCopy;
use crate::codes;
use crate::error::ApiError;
use crate::request::Write;
use crate::reservation_alias::listed_id;
use crate::top_k::TopK;

/// The most reservations listed in a counter's row; `reservations` lists all.
const HOLDERS_MAX: usize = 10;

/// The most scans per page. A counter that looks exhausted may have recovered since its last charge
/// and is then dropped; after this many scans the page is returned short.
const SCANS_MAX: usize = 8;

type LabelFilter<'a> = dyn Fn(&str) -> bool + Sync + 'a;

/// Reads and resets counters. The registry has the API keys, which select their quotas.
#[derive(Clone, Copy)]
pub(crate) struct CounterHandler<'a> {
    pub(crate) decider: &'a Decider,
    pub(crate) registry: &'a Registry,
}

impl CounterHandler<'_> {
    /// One page of matching counters, in the order of their keys.
    pub(crate) async fn find(self, search: &Search) -> Result<Counters, DecideError> {
        let text = LabelText::new(&self.decider.active(), search.contains.as_deref().unwrap_or(""));
        self.find_where(Groups::ALL, search, &|label| text.matches(label)).await
    }

    /// The same among the counters of `groups` whose label `is_wanted` accepts. That runs
    /// under a shard's lock.
    async fn find_where(
        self,
        groups: Groups,
        search: &Search,
        is_wanted: &LabelFilter<'_>,
    ) -> Result<Counters, DecideError> {
        let mut page = Counters::default();
        let mut after = search.after;
        for _ in 0..SCANS_MAX {
            let needed = search.limit.saturating_sub(page.counters.len());
            let (found, has_more) =
                first_keys(self.decider, groups, search, is_wanted, after, needed).await?;
            after = found.last().map(|copy| copy.key);
            let rows = self
                .read_rows(
                    groups,
                    Caller { tier: search.tier.as_deref(), keys: &search.keys },
                    &found,
                )
                .await?;
            let rows = rows.into_iter().zip(&found).map(|(row, copy)| CounterRow {
                denied_recently: search.denied.contains_key(&copy.key),
                ..row
            });
            page.counters.extend(rows.filter(|row| search.matches(row)));
            page.next = after.filter(|_| has_more).map(format_key);
            if !has_more || page.counters.len() >= search.limit {
                break;
            }
        }
        Ok(page)
    }

    /// The `count` counters with the most of `by`, the greatest first.
    pub(crate) async fn top(self, by: SortBy, count: usize) -> Result<Counters, DecideError> {
        let active = self.decider.active();
        let mut best = TopK::new(count);
        scan::visit_all(self.decider, Groups::ALL, None, |slot, holders, now| {
            if holders.is_none() && slot.bucket.is_expired(now) {
                return None;
            }
            let held = holders.map_or(0, |it| it.hits);
            let measure = match by {
                SortBy::Hits => row::hits(&active, slot, now).unwrap_or(0).saturating_add(held),
                SortBy::Fill => holders.map_or(slot.fill, |it| it.fill(slot.bucket, now)).into(),
            };
            best.offer((u64::MAX - measure, slot.key), || Some(SlotCopy::new(slot, holders, now)));
            None
        })
        .await?;
        let (copies, more) = best.finish();
        Ok(Counters {
            counters: self.read_rows(Groups::ALL, Caller::default(), &copies).await?,
            more,
            ..Counters::default()
        })
    }

    /// One counter.
    pub(crate) async fn show(self, key: Key) -> Result<Option<CounterRow>, DecideError> {
        Ok(self.show_in(&self.decider.ledger().read_counter(key).await?, key))
    }

    fn show_in(self, ledger: &LedgerView<'_>, key: Key) -> Option<CounterRow> {
        self.show_for(ledger, key, Caller::default())
    }

    fn show_for(self, ledger: &LedgerView<'_>, key: Key, caller: Caller<'_>) -> Option<CounterRow> {
        if ledger.held(key, self.decider.now()) == 0 {
            ledger.bucket(key)?;
        }
        let mut found = None;
        let range = Cell::new(KeyRange::only(key));
        scan::visit(ledger, self.decider.now(), &range, |slot, holders, now| {
            found = Some(SlotCopy::new(slot, holders, now));
        });
        self.rows(ledger, caller, &[found?]).pop()
    }

    /// Resets one counter and returns it as it was.
    pub(crate) async fn reset(
        self,
        Write { actor, dry_run }: Write<'_>,
        key: Key,
    ) -> Result<Option<CounterRow>, DecideError> {
        let ledger = self.decider.ledger().read_counter(key).await?;
        let row = ledger.bucket(key).and_then(|_| self.show_in(&ledger, key));
        let Some(row) = row else { return Ok(None) };
        if dry_run {
            return Ok(Some(row));
        }
        // A row of credits omits the hits before the latest top-up, which a reset clears too.
        let spent = ledger
            .bucket(key)
            .and_then(|bucket| bucket.account().filter(|it| it.is_endless).map(|it| it.hits));
        // Without a limit, the hit count is unknown.
        let before = spent.or(row.hits).map_or_else(|| NOTHING.to_owned(), |hits| hits.to_string());
        let log = |write: fn(&AuditEvent<'_>)| {
            let (action, target, label) = (Action::CounterReset, &row.key, &row.label);
            write(&AuditEvent { who: actor, action, target, label, before: &before, after: &0 });
        };
        let is_in_doubt = |error: &DecideError| error.may_be_executed();
        let deletion = self.decider.reset_key(key, CallOptions::default());
        if audit::track(deletion, is_in_doubt, || log(audit::write_unknown)).await?.is_none() {
            return Ok(None);
        }
        log(audit::write);
        // The counter's client is no longer limited, whatever it was denied before.
        let forget = |recent: &mut Collected| recent.watchlist.retain(|other, _| other != key);
        self.decider.activity().read(self.decider.clock().monotonic(), forget);
        Ok(Some(row))
    }

    /// A reservation charges nothing, so what it holds may be all that there is of a counter.
    pub(crate) async fn not_found(self, key: Key, text: &str) -> ApiError {
        let ledger = match self.decider.ledger().read_counter(key).await {
            Ok(ledger) => ledger,
            Err(error) => return DecideError::from(error).into(),
        };
        let limit = self.show_in(&ledger, key).and_then(|row| row.limit);
        let message = match ledger.held(key, self.decider.now()) {
            0 => format!("counter `{text}` not found; it may have expired or been reset"),
            held if limit.is_some_and(|limit| limit.is_concurrent()) => format!(
                "counter `{text}` of a concurrency limit has no hits to reset, but {held} in \
                 flight; free its slots with `tollgate reservations release --key {text}`"
            ),
            held => format!(
                "counter `{text}` has no used hits, but reservations hold {held}; see `tollgate \
                 reservations list --key {text}` and `tollgate reservations release`"
            ),
        };
        ApiError::new(codes::NO_COUNTER, message)
    }

    async fn read_rows(
        self,
        groups: Groups,
        caller: Caller<'_>,
        copies: &[SlotCopy],
    ) -> Result<Vec<CounterRow>, DecideError> {
        let keys: Vec<_> = copies.iter().map(|copy| copy.key).collect();
        Ok(self.rows(&self.decider.ledger().read_keys(groups, keys).await?, caller, copies))
    }

    /// Builds the rows of slot copies, each with its effective quota.
    fn rows(
        self,
        ledger: &LedgerView<'_>,
        caller: Caller<'_>,
        copies: &[SlotCopy],
    ) -> Vec<CounterRow> {
        let active = self.decider.active();
        let keys: BTreeSet<_> = copies.iter().map(|copy| copy.key).collect();
        let mut leased = BTreeMap::new();
        ledger.visit_leases(self.decider.now(), &mut |leases, _| {
            let shown = leases.by_key.iter().filter(|(key, _)| keys.contains(key));
            leased.extend(shown.map(|(key, bucket)| (*key, bucket.clone())));
        });
        let row = |copy: &SlotCopy| {
            let now = copy.now;
            let held = ledger.held(copy.key, now);
            let row = row::build(&active, &copy.slot(), held, caller, now);
            let max = if held > 0 { HOLDERS_MAX + 1 } else { 0 };
            let holders = ledger.holders(copy.key, max, now);
            let listed = holders.iter().take(HOLDERS_MAX).map(|id| listed_id(self.decider, *id));
            let reservations = listed.map(|id| id.to_string()).collect();
            let row = CounterRow {
                reservations,
                requests: copy.holders.map_or(0, |holders| holders.requests),
                more_reservations: holders.len() > HOLDERS_MAX,
                ..row
            };
            match leased.get(&copy.key) {
                Some(bucket) => row::with_leases(row, bucket, now),
                None => row,
            }
        };
        copies.iter().map(row).collect()
    }
}

/// The first `count` candidate slots after `after`, in key order, and whether there are more.
async fn first_keys(
    decider: &Decider,
    groups: Groups,
    search: &Search,
    is_wanted: &LabelFilter<'_>,
    after: Option<Key>,
    count: usize,
) -> Result<(Vec<SlotCopy>, bool), DecideError> {
    let (mut best, now) = (TopK::new(count), decider.now());
    let mut unseen = search.denied.clone();
    let mut offer = |slot: &Slot<'_>, holders: Option<Holders>, is_denied: bool, now| {
        if after.is_some_and(|after| slot.key <= after) {
            return best.bound();
        }
        let is_full =
            || slot.fill == FULL || holders.is_some_and(|it| it.fill(slot.bucket, now) == FULL);
        let is_live = || holders.is_some() || !slot.bucket.is_expired(now);
        let is_candidate = || {
            search.domain.as_ref().is_none_or(|domain| Label::is_in_domain(slot.text, domain))
                && (is_denied || ((!search.over || is_full()) && is_live()))
                && is_wanted(slot.text)
        };
        best.offer(slot.key, || is_candidate().then(|| SlotCopy::new(slot, holders, now)));
        best.bound()
    };
    scan::visit_all(decider, groups, after, |slot, holders, now| {
        offer(slot, holders, unseen.remove(&slot.key).is_some(), now)
    })
    .await?;
    // The counter of a short window is freed within seconds of a denial.
    let active = decider.active();
    for (key, label) in unseen {
        if let Some(copy) = label.and_then(|label| SlotCopy::fresh(&active, key, &label, now)) {
            offer(&copy.slot(), None, true, now);
        }
    }
    Ok(best.finish())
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

/// Entries as `key=value key=value`.
pub(crate) fn format_entries<'a>(entries: impl Iterator<Item = &'a Entry<'a>>) -> String {
    Vec::from_iter(entries.map(|Entry { key, value }| format!("{key}={value}"))).join(" ")
}

#[cfg(test)]
mod tests;
