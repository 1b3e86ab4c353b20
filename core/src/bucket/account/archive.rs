//! The part of a counter's past that no hit needs: older totals, corrections, and the events that
//! have waited longest.
//!
//! It is bounded by time. Its bounds in bytes protect the memory, and only windows of a few minutes
//! or less reach them. A counter knows what it has dropped, so that an export can refuse to omit it.

use std::sync::Arc;
use std::time::Duration;

use super::{Account, DAYS_MAX, Entries, Entry, EntryKind, Line, Span, WINDOWS_MAX, WindowTotal};
use crate::limit::{Alignment, Day, Quota, Unit, Window};
use crate::time::{NANOS_PER_SECOND, Wall, saturating_nanos};

/// Bytes of a counter's totals, and of its corrections: about 7,000 of each.
pub(super) const HISTORY_BYTES_MAX: usize = 128 << 10;

/// Bytes of a counter's waiting events: about 10,000.
const EVENTS_BYTES_MAX: usize = 256 << 10;

/// The accounted size of an archive without pages.
const ACCOUNTED_BYTES: usize = 272;

const DAY_SECONDS: u64 = 86_400;

/// The lists of a counter that change at most a few times in a window.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Archive {
    /// The totals of the windows before those of [`Account::past`].
    pub totals: Entries,
    /// The corrections that are final.
    pub corrections: Entries,
    /// The corrections that still take further refunds.
    pub open_corrections: Entries,
    /// The undelivered events that are not among [`Account::notices`].
    pub events: Entries,
}

impl Archive {
    /// The lists, in the order in which they are stored.
    pub const fn lists(&self) -> [&Entries; 4] {
        [&self.totals, &self.corrections, &self.open_corrections, &self.events]
    }

    /// Likewise, to change them.
    pub const fn lists_mut(&mut self) -> [&mut Entries; 4] {
        [&mut self.totals, &mut self.corrections, &mut self.open_corrections, &mut self.events]
    }

    pub(super) fn bytes(&self) -> usize {
        ACCOUNTED_BYTES + self.lists().into_iter().map(Entries::bytes).sum::<usize>()
    }
}

/// The days for which the totals of such windows are kept after their end.
pub fn kept_days(window: Window) -> u16 {
    let seconds = match window.unit() {
        _ if window.alignment() == Alignment::Epoch => window.nanos() / NANOS_PER_SECOND,
        Unit::Month => 31 * DAY_SECONDS,
        Unit::Year => 366 * DAY_SECONDS,
        _ => window.nanos() / NANOS_PER_SECOND,
    };
    let days = (seconds * WINDOWS_MAX as u64).div_ceil(DAY_SECONDS);
    u16::try_from(days).unwrap_or(u16::MAX).max(DAYS_MAX)
}

impl Account {
    /// The total of each window with its lines, oldest first. The last may still be running.
    pub fn window_totals(&self) -> Vec<Entry> {
        let mut totals = Vec::from_iter(self.archive.iter().flat_map(|it| it.totals.iter()));
        let lines = self.all_lines();
        totals.extend(self.history().windows.into_iter().map(|window| total(window, &lines)));
        totals
    }

    /// The total of the closed window that contains `at`.
    pub fn closed_total(&self, at: Wall) -> Option<Entry> {
        let recent = self.unpack_past().windows.into_iter().find(|window| at < window.ends)?;
        if recent.starts <= at {
            return Some(total(recent, &self.all_lines()));
        }
        let newest_first = self.archive.as_ref()?.totals.iter().rev();
        newest_first.take_while(|it| at < it.window.ends).find(|it| it.window.starts <= at)
    }

    /// The latest window whose total is no longer known. No earlier one can be trusted either.
    pub fn lost_window(&self) -> Option<WindowTotal> {
        if !self.has_final_totals() {
            return self.window_lost_by_number();
        }
        let archive = self.archive.as_ref()?;
        archive.totals.lost.into_iter().chain(archive.corrections.lost).max_by_key(|it| it.ends)
    }

    /// The latest date whose total may no longer be known.
    pub fn lost_day(&self) -> Option<Day> {
        let uncorrected = self.archive.as_ref().and_then(|archive| archive.corrections.lost);
        let uncorrected = uncorrected.map(|window| Day::at(window.ends, 0));
        let days = self.history().days;
        if days.len() < DAYS_MAX.into() {
            return uncorrected;
        }
        let of_days = sum(days.iter().map(|(_, hits)| *hits));
        let of_windows = sum(self.window_totals().iter().map(|total| total.window.hits));
        if of_days >= of_windows && self.lost_window().is_none() {
            return uncorrected;
        }
        days.first().map(|(oldest, _)| Day(oldest.0.saturating_sub(1))).max(uncorrected)
    }

    /// Whether a closed total never changes, and history is bounded by time.
    pub(super) const fn has_final_totals(&self) -> bool {
        self.kept_days > 0
    }

    pub(super) const fn kept_for(&self) -> Duration {
        Duration::from_secs(self.kept_days as u64 * DAY_SECONDS)
    }

    /// The end of the oldest window that is kept beside this one. A clock that is far ahead thus
    /// expires nothing until its own windows reach the archive.
    pub(super) fn kept_from(&self, newest: WindowTotal) -> Wall {
        Wall::from_nanos(newest.ends.as_nanos().saturating_sub(saturating_nanos(self.kept_for())))
    }

    pub(super) fn archive_mut(&mut self) -> &mut Archive {
        Arc::make_mut(self.archive.get_or_insert_default())
    }

    /// Migrates a counter at its first command of feature level 24.
    #[inline]
    pub(super) fn adopt_final_totals(&mut self, quota: &Quota) {
        if self.has_final_totals() || quota.legacy.precedes_level_24 || !quota.is_long_term() {
            return;
        }
        if let Some(lost) = self.window_lost_by_number() {
            self.archive_mut().totals.lost = Some(lost);
        }
        self.kept_days = kept_days(quota.window);
    }

    /// Saves the total that the running window is about to displace from [`Self::past`].
    pub(super) fn archive_oldest_total(&mut self) {
        if !self.has_final_totals() {
            return;
        }
        let windows = self.unpack_past().windows;
        let [oldest, .., newest] = windows[..] else { return };
        if windows.len() < WINDOWS_MAX || newest.starts == self.window.starts {
            return;
        }
        let entry = total(oldest, &self.all_lines());
        let kept_from = self.kept_from(oldest);
        let totals = &mut self.archive_mut().totals;
        totals.push(entry);
        totals.trim(kept_from, HISTORY_BYTES_MAX);
    }

    /// Moves a notice to the archive, because every hit writes those that stay.
    pub(super) fn archive_oldest_notice(&mut self) {
        let mut event = Entry::from(self.notices.remove(0));
        if event.kind == EntryKind::Total
            && let Some(total) = self.closed_total(event.window.starts)
        {
            event.lines = total.lines;
        }
        self.archive_event(event);
    }

    /// The node that delivers events also gives them up, so they do not expire here.
    pub(super) fn archive_event(&mut self, event: Entry) {
        let events = &mut self.archive_mut().events;
        events.push(event);
        let dropped = events.trim(Wall::default(), EVENTS_BYTES_MAX);
        self.notices_dropped = self.notices_dropped.saturating_add(dropped as u32);
    }

    /// Under the old rules, a counter forgot its fourteenth window and kept no trace of it.
    fn window_lost_by_number(&self) -> Option<WindowTotal> {
        let closed = self.unpack_past().windows;
        if closed.len() < WINDOWS_MAX {
            return None;
        }
        let history = self.history();
        let of_days = sum(history.days.iter().map(|(_, hits)| *hits));
        let of_windows = sum(history.windows.iter().map(|window| window.hits));
        if history.days.len() < DAYS_MAX.into() && of_days <= of_windows {
            return None;
        }
        let oldest = closed.first()?;
        // Daylight saving time shortens a window by up to two hours, and no month has under 28 days.
        let days = (oldest.ends.since(oldest.starts).as_secs() + 2 * 3_600) / DAY_SECONDS;
        let first_day = Day(oldest.first_day.0.saturating_sub(days.min(28) as u16));
        Some(WindowTotal { starts: Wall::default(), ends: oldest.starts, first_day, hits: 0 })
    }
}

fn total(window: WindowTotal, all: &[Line]) -> Entry {
    let span = Span::window(window.starts);
    let lines = all.iter().filter(|line| line.span == span).cloned().collect();
    Entry { at: window.ends, kind: EntryKind::Total, window, quota: None, lines }
}

fn sum(hits: impl Iterator<Item = u64>) -> u64 {
    hits.fold(0, u64::saturating_add)
}
