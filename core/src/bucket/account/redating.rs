//! Brings a durable counter back from the future, after a repair of the clock.
//!
//! Hits with a future date move to the running window and to today, so the sum of the totals and
//! the balance stay. A node chooses the window, because replicas have no calendars.

use std::time::Duration;

use thin_vec::ThinVec;

use super::{Account, Entry, EntryKind, Span, WindowTotal, edit};
use crate::limit::{Day, Quota};
use crate::time::{LogTime, Now, Wall, saturating_nanos};

/// The offset of the easternmost zone, in minutes: no zone has a later date.
const UTC_OFFSET_MAX: i16 = 14 * 60;

/// The dates that a counter should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Redating {
    /// The running window; its hits are ignored.
    pub window: WindowTotal,
    /// The zone's offset from UTC, in minutes.
    pub utc_offset: i16,
}

impl Account {
    /// The change that this counter needs at `now`, if any. `quota` is that of its limit, if that
    /// still exists. `stale` has the calendar windows that requests carried while the clock was set.
    pub fn redating(
        &self,
        quota: Option<&Quota>,
        stale: Option<&Quota>,
        now: Wall,
    ) -> Option<Redating> {
        if self.window.ends <= now {
            return None;
        }
        let utc_offset = quota.map_or(UTC_OFFSET_MAX, |quota| quota.period.utc_offset);
        let by_calendar = quota.map(|quota| {
            let mut fresh = Self::default();
            fresh.advance(quota, Now { epoch: now, ..Now::default() });
            fresh.window
        });
        let closed_early = self.unpack_past().windows.into_iter().find(|it| it.ends > now);
        let is_stale = stale.is_some_and(|it| it.window_at(now).end == self.window.ends);
        let window = if self.window.starts > now {
            let reopened = closed_early.filter(|it| it.starts <= now);
            reopened.or(by_calendar).unwrap_or_else(|| self.window.moved_back_to(now))
        } else if let Some(right) = by_calendar.filter(|it| is_stale && it.ends != self.window.ends)
        {
            right
        } else if closed_early.is_some() || self.day > Day::at(now, utc_offset) {
            self.window
        } else {
            return None;
        };
        Some(Redating { window, utc_offset })
    }

    /// Moves later resets, refunds and purges back to `now`. Otherwise they would seem to follow
    /// new charges, whose rollbacks would then return nothing.
    pub fn cap_times(&mut self, now: LogTime) {
        let resets = self.refundable.iter_mut().flat_map(|it| [&mut it.after, &mut it.until]);
        let marks = self.marks.iter_mut().flat_map(|it| [&mut it.at, &mut it.cleared_at]);
        for at in resets.chain(marks).chain([&mut self.cleared_at, &mut self.purged_at]) {
            *at = now.min(*at);
        }
    }

    /// Applies a change, unless its window is not the running one any more.
    pub(crate) fn redate(&mut self, Redating { mut window, utc_offset }: Redating, now: Now) {
        if !(window.starts..window.ends).contains(&now.epoch) || self.window.ends <= now.epoch {
            return;
        }
        let mut history = self.history();
        history.windows.splice(..0, self.take_future_totals(now.epoch));
        window.hits = 0;
        let first_moved = history.windows.iter().find(|it| it.ends > now.epoch).map(|it| it.starts);
        for moved in history.windows.extract_if(.., |it| it.ends > now.epoch) {
            window.hits = window.hits.saturating_add(moved.hits);
            // The quota has the hits of the latest window already, and credits have all.
            if !self.is_endless && moved.starts != self.window.starts {
                self.hits = self.hits.saturating_add(moved.hits);
            }
        }
        if let Some(last) = history.windows.last().filter(|last| last.ends > window.starts) {
            window.starts = last.ends;
            window.first_day = Day::at(last.ends, utc_offset);
        }
        let day = self.day.min(Day::at(now.epoch, utc_offset));
        let moved = history.days.extract_if(.., |(other, _)| *other >= day);
        self.day_hits = moved.map(|(_, hits)| hits).fold(0, u64::saturating_add);
        self.day = day;
        self.window = window;
        self.set_past(history);
        self.redate_lines(first_moved.unwrap_or(window.starts));
        self.hits_before_day = ThinVec::new();
        self.marks = ThinVec::new();
        self.cap_times(now.log);
        edit(&mut self.notices, |all| {
            all.retain(|it| it.threshold.is_some() || it.window.ends <= now.epoch);
        });
        for notice in self.notices.iter_mut().filter(|it| it.window.ends > now.epoch) {
            notice.window = WindowTotal { hits: notice.window.hits, ..window };
        }
        self.redate_archive(now.epoch);
    }

    /// Removes the archive's windows that have not ended, and returns their lines to the counter.
    fn take_future_totals(&mut self, now: Wall) -> Vec<WindowTotal> {
        if self.archive.is_none() {
            return Vec::new();
        }
        let mut future = Vec::new();
        let totals = &mut self.archive_mut().totals;
        totals.rewrite(|all| future.extend(all.extract_if(.., |it| it.window.ends > now)));
        // The counter has the lines of the latest archived total until its next hit.
        let kept = self.all_lines();
        for line in future.iter().flat_map(|total| &total.lines) {
            if kept.iter().all(|other| other.span != line.span) {
                self.lines.push(line.clone());
            }
        }
        future.iter().map(|total| total.window).collect()
    }

    /// Moves the corrections and events of future windows to the running one, as their hits.
    fn redate_archive(&mut self, now: Wall) {
        if self.archive.is_none() {
            return;
        }
        let running = self.window;
        let today = Span::Day(self.day);
        let redate = |all: &mut Vec<Entry>| {
            all.retain(|it| it.kind != EntryKind::Total || it.window.ends <= now);
            for (number, entry) in (0..).zip(all) {
                if entry.at > now {
                    entry.at = now.plus(Duration::from_nanos(number));
                }
                if entry.window.ends > now {
                    entry.window = WindowTotal { hits: entry.window.hits, ..running };
                    entry.lines.iter_mut().for_each(|line| line.span = line.span.min(today));
                }
            }
        };
        let archive = self.archive_mut();
        for list in archive.lists_mut() {
            list.rewrite(redate);
            if let Some(lost) = &mut list.lost {
                lost.ends = lost.ends.min(running.starts);
                lost.first_day = lost.first_day.min(running.first_day);
            }
        }
    }
}

impl WindowTotal {
    /// The window of the same length that contains the earlier time `now`.
    fn moved_back_to(self, now: Wall) -> Self {
        let length = saturating_nanos(self.ends.since(self.starts)).max(1);
        let back = saturating_nanos(self.starts.since(now)).div_ceil(length).saturating_mul(length);
        let starts = Wall::from_nanos(self.starts.as_nanos().saturating_sub(back));
        let ends = starts.plus(Duration::from_nanos(length));
        Self { starts, ends, first_day: Day::at(starts, 0), hits: 0 }
    }
}
