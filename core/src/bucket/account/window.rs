//! Starts a durable counter's next window.
//!
//! After a change of the calendar, the next window overlaps the latest. It then starts late, and
//! carries the hits of the overlap, so that the change grants no fresh quota.

use std::ops::Range;
use std::time::Duration;

use thin_vec::ThinVec;

use super::{Account, DAYS_MAX, WindowTotal, edit};
use crate::limit::{Alignment, Day, Quota, Unit};
use crate::time::{Now, Wall};

/// The day on which daylight saving time begins.
const SHORTEST_DAY: Duration = Duration::from_secs(23 * 3_600);

impl Account {
    /// Adopts the settings of `quota`, and starts the window of `now` if the latest has ended.
    pub(super) fn advance(&mut self, quota: &Quota, now: Now) {
        (self.is_endless, self.notifies) = (quota.window.is_endless(), quota.notifies);
        self.adopt_rules(quota);
        self.expire(now.epoch);
        if quota.rollover.is_some() {
            self.rollover.get_or_insert_default();
        }
        if now.epoch < self.window.ends {
            return;
        }
        self.close(now.epoch);
        let (next, offset) = (quota.window_at(now.epoch), quota.period.utc_offset);
        if !self.is_endless {
            self.roll_over(quota, next.start);
            self.hits = self.carried_hits(quota, &next);
            let noted = self.noted & self.reached_thresholds();
            self.rearm_notices();
            self.noted = noted;
            self.hits_before_day = ThinVec::new();
        }
        let mut starts = next.start.max(self.window.ends);
        let mut is_midnight = starts == next.start && quota.window.alignment() != Alignment::Epoch;
        if !quota.legacy.precedes_level_24 {
            starts = starts.max(quota.period.billed_start(next.start, now.epoch));
            // A start that has moved by whole days is a midnight too, perhaps of another season.
            is_midnight |= self.may_move_by_days(quota) && next.end.since(starts) >= SHORTEST_DAY;
        }
        let first_day =
            if is_midnight { Day::starting_at(starts, offset) } else { Day::at(starts, offset) };
        self.window = WindowTotal { starts, ends: next.end, first_day, hits: 0 };
    }

    /// Records the hits before today, if no totals by day will have them.
    pub(super) fn note_day(&mut self, quota: &Quota, now: Now) {
        if self.may_move_by_days(quota) && !quota.is_metered {
            let today = Day::at(now.epoch, quota.period.utc_offset);
            let days = today.0.saturating_sub(self.window.first_day.0).min(DAYS_MAX - 1) + 1;
            let length = self.hits_before_day.len().max(days.into());
            edit(&mut self.hits_before_day, |days| days.resize(length, self.hits));
        }
    }

    /// The hits of the overlap, and at least its even share. Without that share, moving the billing
    /// day to just after a burst would earn a whole quota for a few days.
    fn carried_hits(&self, quota: &Quota, next: &Range<Wall>) -> u64 {
        let hits = u128::from(self.hits.min(self.limit.unwrap_or(quota.limit)));
        let overlap = self.window.ends.since(next.start).as_nanos();
        let share = (hits * overlap).div_ceil(next.end.since(next.start).as_nanos().max(1)) as u64;
        if overlap == 0 || !self.may_move_by_days(quota) {
            return share;
        }
        let first = Day::starting_at(next.start, quota.period.utc_offset);
        let before = match first.0.checked_sub(self.window.first_day.0) {
            Some(day) => self.hits_before_day.get(usize::from(day)).copied(),
            None => self.hits_before_day.first().map(|_| 0),
        };
        let made = match before {
            Some(before) => self.hits.saturating_sub(before),
            None => self.hits_of_days(first..=self.day).min(self.hits),
        };
        share.max(made)
    }

    /// Whether a billing day or `week_start` can move the window.
    fn may_move_by_days(&self, quota: &Quota) -> bool {
        self.itemizes_totals
            && quota.window.alignment() == Alignment::Calendar
            && matches!(quota.window.unit(), Unit::Week | Unit::Month)
    }
}
