//! Takes hits back from a durable counter: from its quota or its credits, and from its totals.

use super::{Account, WindowTotal};
use crate::limit::{Day, Quota};
use crate::time::{Now, Wall};

impl Account {
    /// Undoes a charge of `hits` at `charged_at`, also if its window has closed since.
    pub(in crate::bucket) fn roll_back(&mut self, quota: &Quota, hits: u64, charged_at: Now) {
        let is_running = charged_at.epoch >= self.window.starts;
        if self.counts(quota) {
            if charged_at.log <= self.cleared_at {
                self.refund_cleared(hits, charged_at);
            } else if is_running || self.is_endless {
                self.give_back(hits, charged_at.epoch);
            } else {
                self.refund_closed(hits, charged_at.epoch);
            }
        }
        self.retract_notices(charged_at.epoch);
        let day = Day::at(charged_at.epoch, quota.period.utc_offset);
        if is_running && self.window.hits > 0 {
            let has_day =
                self.keeps_books && self.hits_of_days(self.window.first_day..=day) >= hits;
            return self.unmeter(hits, if has_day { day } else { self.day });
        }
        if !quota.is_metered {
            return;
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
    }

    pub(super) fn refund(&mut self, quota: &Quota, hits: u64, now: Now) {
        if self.counts(quota) {
            if hits > self.spent() {
                self.cleared_at = now.log;
            }
            self.give_back(hits, now.epoch);
        }
        self.unmeter(hits, self.day);
    }

    /// Lowers the hits that count against the limit. The latest ones return to the credits that
    /// have paid them.
    pub(super) fn give_back(&mut self, hits: u64, charged_at: Wall) {
        let hits = self.refund_expiring(hits, charged_at);
        self.hits = self.hits.saturating_sub(hits);
        let to_start = self.start_paid_until.saturating_sub(self.hits);
        self.start_spent = self.start_spent.saturating_sub(to_start).min(self.hits);
        let marks = [&mut self.hits_at_top_up, &mut self.start_paid_until];
        for mark in marks.into_iter().chain(&mut self.hits_before_day) {
            *mark = self.hits.min(*mark);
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
