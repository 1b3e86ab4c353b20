//! A durable counter: a fixed window or a balance of credits, with its usage history.
//!
//! It has two counts. `hits` is compared with the limit, and a reset clears it. The window's total
//! is what a bill reads, and only a refund lowers it. Denied hits are in neither.

mod archive;
mod corrections;
mod credits;
mod entries;
mod expiring;
mod grants;
mod history;
mod legacy;
mod lines;
mod notice;
mod redating;
mod refund;
mod reset;
mod rollover;
mod window;

use std::sync::Arc;
use std::time::Duration;

use thin_vec::ThinVec;

pub use self::archive::{Archive, kept_days};
pub(crate) use self::corrections::EarlierCharge;
pub use self::credits::{GRANT_KEPT_MIN, GRANTS_MAX, TopUpError};
pub use self::entries::{Entries, Entry, EntryKind};
pub use self::expiring::{EXPIRIES_MAX, Expiring};
pub use self::grants::{Grant, Grants};
pub use self::history::{DAYS_MAX, History, WINDOWS_MAX, WindowTotal};
pub use self::lines::{Line, Span, Terms};
pub use self::notice::{NOTICES_MAX, Notice, OTHER_THRESHOLDS_MAX};
pub use self::redating::Redating;
pub use self::refund::{MARKS_MAX, Mark};
pub use self::reset::{RESETS_MAX, Refundable};
pub use self::rollover::Rollover;
use super::Outcome;
use crate::charge::{Charge, HITS_MAX};
use crate::limit::{Day, Quota, QuotaSource, Thresholds};
use crate::time::{LogTime, Now, Wall};

/// How long a counter's history is kept at least.
const KEPT_MIN: Duration = Duration::from_secs(DAYS_MAX as u64 * 86_400);

/// A running ledger removes a counter sooner than this after its time.
const SWEEP_DELAY_MAX: Duration = Duration::from_secs(86_400);

/// The size of a counter on which the members of all versions agree.
const ACCOUNTED_BYTES: usize = 288;

/// The state of a durable counter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// The latest window, with its metered hits until it is closed.
    pub window: WindowTotal,
    /// Hits that count against the limit.
    pub hits: u64,
    /// The limit of the latest charge; `None` if that was unlimited.
    pub limit: Option<u64>,
    /// The source of that limit.
    pub source: QuotaSource,
    /// Whether the hits are credits, which outlast the window.
    pub is_endless: bool,
    /// Whether it records notices.
    pub notifies: bool,
    /// Whether daily totals expire by their number. False under [old rules](crate::limit::LegacyRules).
    pub keeps_old_days: bool,
    /// See [`Quota::itemizes_totals`]. Once set, it stays.
    pub itemizes_totals: bool,
    /// Whether a rollback leaves the counter as if the charge had never been made. Once set, it stays.
    pub has_exact_refunds: bool,
    /// The highest limit under which a denial was noted.
    pub denied_limit: Option<u64>,
    /// The limit's own thresholds, as of the latest charge.
    pub thresholds: Option<Thresholds>,
    /// A bit for each threshold that was noted. The highest is that of the whole quota.
    pub noted: u8,
    /// The noted thresholds of each other limit in this window: a client's keys may differ in tier.
    pub other_thresholds: ThinVec<(u64, u8)>,
    /// Present if unused hits roll over.
    pub rollover: Option<Box<Rollover>>,
    /// The packed [`Expiring`] credits. The hits that they have paid are not in `hits`.
    pub expiring: Option<Arc<[u8]>>,
    /// The sum of the top-ups that do not expire.
    pub granted: i64,
    /// The part of `hits` that a starting balance has paid. Top-ups pay the rest.
    pub start_spent: u64,
    /// `hits` after the latest one that a starting balance has paid.
    pub start_paid_until: u64,
    /// The credits that were removed from a starting balance, for lack of bought ones.
    pub start_removed: u64,
    /// `hits` at the latest top-up, from which the use of the balance is measured.
    pub hits_at_top_up: u64,
    /// When hits were last cleared. A refund of an earlier charge returns only `refundable`.
    pub cleared_at: LogTime,
    /// The top-ups that were spent before each of the latest resets.
    pub refundable: ThinVec<Refundable>,
    /// The hits that the latest refunds have left, oldest first.
    pub marks: ThinVec<Mark>,
    /// Its shard's latest purge before it was created. An earlier charge was one of a purged counter.
    pub purged_at: LogTime,
    /// The hits of the previous window, if that was its first. Its rollover depends on them.
    pub first_hits: u64,
    /// The latest date with a metered charge.
    pub day: Day,
    /// The metered hits of that date.
    pub day_hits: u64,
    /// The packed [`History`] of earlier windows and dates.
    pub past: Option<Arc<[u8]>>,
    /// The lines of the latest window and date.
    pub lines: ThinVec<Line>,
    /// The packed lines of earlier ones.
    pub past_lines: Option<Arc<[u8]>>,
    /// The days for which its totals are kept. Zero under [old rules](crate::limit::LegacyRules).
    pub kept_days: u16,
    /// Present once it has more totals or events than the other fields take, or a correction.
    pub archive: Option<Arc<Archive>>,
    /// Without metering: `hits` at the start of each day of the running week or month.
    pub hits_before_day: ThinVec<u64>,
    /// The latest top-ups.
    pub grants: Option<Arc<Grants>>,
    /// The latest undelivered notices, oldest first.
    pub notices: ThinVec<Notice>,
    /// Notices that gave way to newer ones since the last acknowledgement.
    pub notices_dropped: u32,
    /// The earliest time at which it may be removed.
    pub kept_until: Wall,
}

impl Account {
    /// Continues an evictable counter that has `hits` until `ends`.
    pub(super) fn continuing(quota: &Quota, ends: Wall, hits: u64, now: Now) -> Self {
        let mut account = Self::default();
        account.advance(quota, now);
        if ends > now.epoch {
            account.hits = hits;
            account.window.ends = if account.is_endless { account.window.ends } else { ends };
        }
        account
    }

    /// Forgets all but the window, in which an evictable counter had `hits`.
    pub(crate) fn restart_with(&mut self, hits: Option<u64>) {
        let (window, hits) = (WindowTotal { hits: 0, ..self.window }, hits.unwrap_or(self.hits));
        *self = Self { window, hits, is_endless: self.is_endless, ..Self::default() };
    }

    /// Applies `charge`.
    pub(super) fn charge(&mut self, quota: &Quota, charge: Charge, now: Now) -> Outcome {
        self.advance(quota, now);
        let spends = matches!(charge, Charge::Hits(1..));
        // A peek or a refund may not know the caller's quota.
        if spends {
            self.use_limit(quota);
        }
        let (before, capacity) = (self.used(), self.capacity_under(quota));
        let over = match charge {
            Charge::Hits(hits) => {
                !quota.is_unlimited() && self.hits.saturating_add(hits) > capacity
            }
            Charge::Refund(_) => false,
        };
        match charge {
            Charge::Hits(hits) if spends && !over => self.spend(quota, hits, now),
            // A lowered limit may have put the counter past a threshold.
            Charge::Hits(_) if spends => self.note_thresholds(now.epoch),
            Charge::Hits(_) => {}
            Charge::Refund(hits) => self.refund(quota, hits, now),
        }
        let reset_after =
            if self.is_endless { Duration::ZERO } else { self.window.ends.since(now.epoch) };
        let capacity = if self.expiring.is_some() { self.capacity(quota.limit) } else { capacity };
        // Callers derive the limit of a balance from `after` and `remaining`, so debt is left out.
        let after = match quota.has_balance() {
            true => self.hits.min(capacity).saturating_sub(self.hits_at_top_up),
            false => self.hits,
        };
        let after = after.saturating_add(self.expiring_used());
        let remaining = capacity.saturating_sub(self.hits).min(HITS_MAX);
        let retry_after = over.then(|| match charge {
            Charge::Hits(hits) if quota.rollover.is_some() && hits <= quota.burst_max() => {
                reset_after + rollover::further_wait(quota, hits, remaining)
            }
            _ => reset_after,
        });
        Outcome { over, before, after, remaining, reset_after, retry_after }
    }

    /// Counts hits in the running window, whether or not they fit.
    pub(super) fn spend(&mut self, quota: &Quota, hits: u64, now: Now) {
        self.use_limit(quota);
        if let Some(rollover) = &mut self.rollover {
            rollover.has_hits |= hits > 0;
        }
        if self.counts(quota) {
            self.note_day(quota, now);
            let lasting = self.pay_from_expiring(hits, now.epoch);
            self.hits = self.hits.saturating_add(lasting);
            self.pay_from_start(self.limit, lasting);
        }
        if quota.is_metered || self.window.hits > 0 {
            let today = Day::at(now.epoch, quota.period.utc_offset);
            if today > self.day {
                let latest = (self.day, std::mem::take(&mut self.day_hits));
                self.day = today;
                self.edit_past(|past| past.days.push(latest));
            }
            self.window.hits = self.window.hits.saturating_add(hits);
            self.day_hits = self.day_hits.saturating_add(hits);
        }
        self.note_thresholds(now.epoch);
    }

    /// Moves the total of a window that has ended into the history.
    fn close(&mut self, now: Wall) {
        let window = self.window;
        if now >= window.ends && window.hits > 0 {
            self.archive_oldest_total();
            self.edit_past(|past| past.add_window(window));
            self.note(None, window.hits, now);
            self.window.hits = 0;
        }
    }

    /// The recent totals, with those of the latest window and date, and without corrections.
    pub fn history(&self) -> History {
        let mut history = self.unpack_past();
        history.add_window(self.window);
        history.days.extend(Some((self.day, self.day_hits)).filter(|(_, hits)| *hits > 0));
        history
    }

    /// Whether it has a balance or totals that would be missed.
    pub const fn has_records(&self) -> bool {
        self.is_endless || self.window.hits > 0 || self.past.is_some()
    }

    /// Whether it allows the same as a new counter.
    pub(super) fn is_unused(&self, now: Now) -> bool {
        self.hits == 0 && self.granted == 0 && self.expiring.is_none()
            || !self.is_endless && now.epoch >= self.window.ends
    }

    /// Whether storing it would keep nothing.
    pub(crate) fn is_blank(&self) -> bool {
        // A new counter would let an earlier charge's rollback take later hits.
        self.is_empty() && self.lowered_at().is_none()
    }

    /// Whether it has no hits, credits, history or notices.
    pub(crate) fn is_empty(&self) -> bool {
        (self.hits, self.granted, self.window.hits, self.day_hits) == (0, 0, 0, 0)
            && self.past.is_none()
            && self.grants.is_none()
            && self.rolled_over(u64::MAX) == 0
            && self.denied_limit.is_none()
            && !self.has_events()
    }

    /// When [`Self::sweep`] has something to do.
    pub(crate) fn due_at(&self) -> Option<Wall> {
        let expiry =
            self.expiring.as_ref().and_then(|_| Some(self.expiring().upcoming().next()?.0));
        self.ends_at().into_iter().chain(expiry).chain(self.corrections_due_at()).min()
    }

    /// When its window must be closed, or else when it may be removed.
    fn ends_at(&self) -> Option<Wall> {
        let WindowTotal { starts, ends, hits, .. } = self.window;
        if hits > 0 {
            return Some(ends);
        }
        let kept = match &self.past {
            _ if self.is_endless && !self.is_empty() || self.has_events() => return None,
            // The next window may have to carry hits of this one.
            None if self.rollover.is_none() => ends.since(starts),
            _ => {
                let mut windows = self.history().windows;
                windows.extend(self.rollover.as_ref().map(|_| self.window));
                let longest = windows.iter().map(|it| it.ends.since(it.starts)).max();
                let of_windows = longest.unwrap_or_default().saturating_mul(WINDOWS_MAX as u32);
                KEPT_MIN.max(of_windows).max(self.kept_for())
            }
        };
        Some(ends.plus(kept).max(self.kept_until))
    }

    /// Does what is due, and returns whether the counter stays.
    pub(crate) fn sweep(&mut self, now: Wall) -> bool {
        if self.corrections_due_at().is_some_and(|due| due <= now) {
            self.close_corrections(now);
            return true;
        }
        if self.expire(now) {
            self.note_thresholds(now);
        }
        if self.window.hits > 0 || self.is_endless && !self.is_empty() {
            self.close(now);
            return true;
        }
        // The clock has jumped and may be wrong, so history gets time for the repair.
        let is_late = self.due_at().is_some_and(|due| now.since(due) > SWEEP_DELAY_MAX);
        self.kept_until = now.plus(KEPT_MIN);
        is_late && (self.past.is_some() || self.rollover.is_some())
    }

    /// Bytes that it holds.
    pub(super) fn bytes(&self) -> usize {
        let shared = |len: usize| len + 2 * size_of::<usize>();
        let grants =
            |all: &Grants| if self.itemizes_totals { all.bytes() } else { all.legacy_bytes() };
        ACCOUNTED_BYTES
            + self.past.as_deref().map_or(0, |past| shared(past.len()))
            + self.past_lines.as_deref().map_or(0, |past| shared(past.len()))
            + self.archive.as_deref().map_or(0, Archive::bytes)
            + self.grants.as_deref().map_or(0, |all| shared(grants(all)))
            + self.expiring.as_deref().map_or(0, |all| shared(all.len()))
            + self.rollover.as_deref().map_or(0, size_of_val)
            + self.thresholds.as_ref().map_or(0, |_| shared(Thresholds::MAX * size_of::<u64>()))
            + self.refundable.iter().map(Refundable::bytes).sum::<usize>()
            + size_of_val(&*self.marks)
            + size_of_val(&*self.lines)
            + size_of_val(&*self.hits_before_day)
            + size_of_val(&*self.notices)
            + size_of_val(&*self.other_thresholds)
    }

    /// An unlimited tier leaves the credits for later.
    const fn counts(&self, quota: &Quota) -> bool {
        !(self.is_endless && quota.is_unlimited())
    }
}

/// A list without spare capacity.
pub fn exact_list<T>(items: impl IntoIterator<Item = T>) -> ThinVec<T> {
    let items = Vec::from_iter(items);
    let mut list = ThinVec::with_capacity(items.len());
    list.extend(items);
    list
}

/// Changes a list that is stored without spare capacity.
fn edit<T, R>(list: &mut ThinVec<T>, change: impl FnOnce(&mut ThinVec<T>) -> R) -> R {
    let result = change(list);
    list.shrink_to_fit();
    result
}

#[cfg(test)]
mod archive_tests;
#[cfg(test)]
mod books_tests;
#[cfg(test)]
mod plans_tests;
#[cfg(test)]
mod refund_tests;
#[cfg(test)]
mod tests;
