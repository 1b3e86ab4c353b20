//! Takes hits back from a durable counter: from its quota or its credits, and from its totals.
//!
//! A rollback names its charge, and leaves the counter as if that had never been made. A refund
//! names none and undoes the latest hits, so it may take those of a charge that is rolled back later.

use super::{Account, WindowTotal, edit};
use crate::limit::{Day, Quota};
use crate::time::{LogTime, Now, Wall};

/// The refunds that a counter remembers.
pub const MARKS_MAX: usize = 4;

/// The hits that a refund has left. Rollbacks of earlier charges can take no more than these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The time of the refund.
    pub at: LogTime,
    /// [`Account::cleared_at`] before it.
    pub cleared_at: LogTime,
    /// The start of its window.
    pub window: Wall,
    /// What was left of [`Account::spent`].
    pub spent: u64,
    /// What was left of the window's total.
    pub total: u64,
}

impl Account {
    /// Undoes a charge of `hits` at `charged_at`, also if its window has closed since. Returns the
    /// hits that a final total still has, and that a correction must take back.
    pub(in crate::bucket) fn roll_back(
        &mut self,
        quota: &Quota,
        hits: u64,
        charged_at: Now,
    ) -> u64 {
        if charged_at.log < self.purged_at {
            return 0;
        }
        let is_running = charged_at.epoch >= self.window.starts;
        let spent = if self.counts(quota) { hits } else { 0 };
        let (spent, hits) = self.lower_marks(spent, hits, charged_at);
        if self.counts(quota) {
            let is_closed = !is_running && !self.is_endless;
            // The marks tell whether it was the closed window that was cleared.
            if charged_at.log <= self.cleared_at && !(is_closed && self.has_exact_refunds) {
                self.refund_cleared(spent, charged_at);
            } else if is_closed {
                self.refund_closed(spent, charged_at.epoch);
            } else {
                self.give_back(spent, charged_at.epoch);
            }
        }
        self.retract_notices(charged_at.epoch);
        let day = Day::at(charged_at.epoch, quota.period.utc_offset);
        if is_running && self.window.hits > 0 {
            let has_day =
                self.itemizes_totals && self.hits_of_days(self.window.first_day..=day) >= hits;
            self.unmeter(hits, if has_day { day } else { self.day });
            return 0;
        }
        if !quota.is_metered {
            return 0;
        }
        if self.has_final_totals() {
            return hits;
        }
        let lower = |window: &mut WindowTotal| {
            if (window.starts..window.ends).contains(&charged_at.epoch) {
                window.hits = window.hits.saturating_sub(hits);
            }
        };
        let closed = self.notices.iter_mut().filter(|notice| notice.threshold.is_none());
        closed.for_each(|notice| lower(&mut notice.window));
        self.edit_past(|past| past.windows.iter_mut().for_each(lower));
        self.unmeter_days(hits, day);
        0
    }

    pub(super) fn refund(&mut self, quota: &Quota, hits: u64, now: Now) {
        let (before, cleared_at) = ((self.spent(), self.window.hits), self.cleared_at);
        if self.counts(quota) {
            if hits > before.0 && !(self.has_exact_refunds && self.is_empty()) {
                self.cleared_at = now.log;
            }
            self.give_back(hits, now.epoch);
        }
        self.unmeter(hits, self.day);
        let (spent, total) = (self.spent(), self.window.hits);
        if self.has_exact_refunds && (spent, total) != before {
            let window = self.window.starts;
            self.add_mark(Mark { at: now.log, cleared_at, window, spent, total });
            let age = self.marks.first().map(|oldest| now.log.since(oldest.at));
            self.end_run(now.epoch, age.unwrap_or_default());
        }
    }

    /// The time of the latest refund or reset, from feature level 23.
    pub(crate) fn lowered_at(&self) -> Option<LogTime> {
        let latest = self.marks.last().map_or(self.cleared_at, |it| it.at.max(self.cleared_at));
        (self.has_exact_refunds && latest > LogTime::default()).then_some(latest)
    }

    pub(super) fn add_mark(&mut self, mark: Mark) {
        edit(&mut self.marks, |all| {
            all.drain(..usize::from(all.len() >= MARKS_MAX));
            all.push(mark);
        });
    }

    /// Takes a charge out of the later marks. Returns what those refunds have left of its hits in
    /// the quota, and in the totals.
    fn lower_marks(&mut self, mut spent: u64, mut total: u64, charged_at: Now) -> (u64, u64) {
        for mark in self.marks.iter_mut().filter(|mark| charged_at.log <= mark.at) {
            let is_same_window = mark.window <= charged_at.epoch;
            if mark.cleared_at < charged_at.log && (is_same_window || self.is_endless) {
                spent = spent.min(mark.spent);
                mark.spent -= spent;
            }
            if is_same_window {
                total = total.min(mark.total);
                mark.total -= total;
            }
        }
        (spent, total)
    }

    /// Lowers the hits that count against the limit. The latest ones return to the credits that
    /// have paid them.
    pub(super) fn give_back(&mut self, hits: u64, charged_at: Wall) {
        let lasting = self.refund_expiring(hits, charged_at);
        self.give_back_lasting(lasting);
    }

    /// Likewise for hits that no expiring credits have paid.
    pub(super) fn give_back_lasting(&mut self, hits: u64) {
        self.hits = self.hits.saturating_sub(hits);
        let to_start = self.start_paid_until.saturating_sub(self.hits);
        self.start_spent = self.start_spent.saturating_sub(to_start).min(self.hits);
        let positions = [&mut self.hits_at_top_up, &mut self.start_paid_until];
        for position in positions.into_iter().chain(&mut self.hits_before_day) {
            *position = self.hits.min(*position);
        }
        self.pay_debt();
    }

    /// Lowers the totals of the running window. A closed one may have been billed.
    fn unmeter(&mut self, hits: u64, day: Day) {
        let hits = hits.min(self.window.hits);
        self.window.hits -= hits;
        self.unmeter_days(hits, day);
    }

    /// Takes hits from the totals of `from`, and then of the dates before it.
    fn unmeter_days(&mut self, mut hits: u64, from: Day) {
        let mut lower = |total: &mut u64| {
            let taken = hits.min(*total);
            (*total, hits) = (*total - taken, hits - taken);
            hits
        };
        if from >= self.day && lower(&mut self.day_hits) == 0 {
            return;
        }
        self.edit_past(|past| {
            for (_, total) in past.days.iter_mut().rev().filter(|(day, _)| *day <= from) {
                lower(total);
            }
        });
    }
}
