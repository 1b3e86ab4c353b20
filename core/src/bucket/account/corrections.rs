//! Takes hits back from a closed window without changing its total, which may be on an invoice.
//!
//! A correction stays open for a few seconds, and takes the other refunds of the same line and
//! date. So the backlog of an outage becomes one row and one event, and not thousands.

use std::time::Duration;

use super::archive::HISTORY_BYTES_MAX;
use super::entries::ENTRIES_PER_PAGE;
use super::{Account, Entry, EntryKind, Line, Span, Terms, WindowTotal};
use crate::limit::{Day, Quota};
use crate::time::{Now, Wall};

/// How long a correction stays open.
const OPEN_FOR: Duration = Duration::from_secs(5);

/// An earlier charge that is corrected now.
pub(crate) struct EarlierCharge<'a> {
    pub(crate) quota: &'a Quota,
    pub(crate) terms: Terms,
    pub(crate) at: Now,
}

impl Account {
    /// Undoes a charge of `hits` in the quota, the totals and their lines.
    pub(crate) fn refund_charge(&mut self, charge: &EarlierCharge<'_>, hits: u64, now: Wall) {
        self.close_before_correcting(charge.quota, now);
        let before = self.clone();
        let of_closed = self.roll_back(charge.quota, hits, charge.at);
        self.itemize(&before, &charge.terms);
        if of_closed > 0 {
            self.correct(charge, of_closed, 0, now);
        }
    }

    /// Changes how many hits of a charge count as estimated.
    pub(crate) fn reestimate(&mut self, charge: &EarlierCharge<'_>, hits: i64, now: Wall) {
        self.close_before_correcting(charge.quota, now);
        let is_running = charge.at.epoch >= self.window.starts && self.window.hits > 0;
        if is_running || !self.has_final_totals() {
            let utc_offset = charge.quota.period.utc_offset;
            self.mark_estimated(&charge.terms, hits, charge.at.epoch, utc_offset);
        } else if hits < 0 {
            self.correct(charge, 0, hits.unsigned_abs(), now);
        }
    }

    /// The totals of the latest windows less their corrections, oldest first.
    pub fn corrected_windows(&self) -> Vec<WindowTotal> {
        let mut windows = self.history().windows;
        let Some(oldest) = windows.first().map(|window| window.starts) else { return windows };
        for correction in self.corrections_since(oldest) {
            if let Some(own) = windows.iter_mut().find(|it| it.starts == correction.window.starts) {
                own.hits = own.hits.saturating_sub(correction.window.hits);
            }
        }
        windows.retain(|window| window.hits > 0);
        windows
    }

    /// The lines of a total less its corrections.
    pub(crate) fn corrected_lines(&self, total: &Entry) -> Vec<Line> {
        let WindowTotal { starts, hits, .. } = total.window;
        let mut lines = Line::of_total(&total.lines, Span::window(starts), hits);
        let own = self.corrections_since(starts).filter(|it| it.window.starts == starts);
        for taken in own.flat_map(|correction| correction.lines) {
            if let Some(line) = lines.iter_mut().find(|line| line.terms == taken.terms) {
                line.hits = line.hits.saturating_sub(taken.hits);
                line.estimated = line.estimated.saturating_sub(taken.estimated);
            }
        }
        lines.retain(|line| line.hits > 0);
        lines
    }

    /// The hits that are left of the closed window that contains `at`.
    pub(crate) fn closed_hits(&self, at: Wall) -> u64 {
        let Some(WindowTotal { starts, hits, .. }) = self.closed_total(at).map(|it| it.window)
        else {
            return 0;
        };
        let own = self.corrections_since(starts).filter(|it| it.window.starts == starts);
        own.map(|correction| correction.window.hits).fold(hits, u64::saturating_sub)
    }

    /// When the open corrections become final.
    #[inline]
    pub(super) fn corrections_due_at(&self) -> Option<Wall> {
        let oldest = self.archive.as_ref()?.open_corrections.iter().next()?;
        Some(oldest.at.plus(OPEN_FOR))
    }

    /// Makes the open corrections final, and records their events.
    pub(super) fn close_corrections(&mut self, now: Wall) {
        for correction in std::mem::take(&mut self.archive_mut().open_corrections).iter() {
            let kept_from = self.kept_from(correction.window);
            let corrections = &mut self.archive_mut().corrections;
            corrections.push(correction.clone());
            corrections.trim(kept_from, HISTORY_BYTES_MAX);
            if self.notifies {
                let at = self.next_event_time(now);
                self.archive_event(Entry { at, ..correction });
            }
        }
    }

    /// An export calls a window closed as soon as it has ended, which is before its sweep.
    fn close_before_correcting(&mut self, quota: &Quota, now: Wall) {
        self.adopt_final_totals(quota);
        if self.has_final_totals() {
            self.close(now);
        }
    }

    /// The corrections that were made at this time or later.
    fn corrections_since(&self, since: Wall) -> impl Iterator<Item = Entry> {
        self.archive.iter().flat_map(move |archive| {
            let closed = archive.corrections.iter().rev().take_while(move |it| it.at >= since);
            archive.open_corrections.iter().chain(closed)
        })
    }

    /// Takes `hits` from the charge's closed window, and `measured` from its estimated hits. The
    /// line with the charge's terms goes first, and then the latest ones.
    fn correct(&mut self, charge: &EarlierCharge<'_>, mut hits: u64, mut measured: u64, now: Wall) {
        let span = Span::Day(Day::at(charge.at.epoch, charge.quota.period.utc_offset));
        let Some(total) = self.closed_total(charge.at.epoch) else {
            // The total of the date outlasts those of very short windows.
            if let Some(window) = self.lost_window_of(charge) {
                let terms = Some(charge.terms.clone());
                self.add_correction(window, Line { span, terms, hits, estimated: measured }, now);
            }
            return;
        };
        let mut lines = self.corrected_lines(&total);
        lines.sort_by_key(|line| line.terms.as_ref() == Some(&charge.terms));
        for line in lines.into_iter().rev() {
            let taken = hits.min(line.hits);
            let still_estimated = line.estimated.saturating_sub(measured).min(line.hits - taken);
            let estimated = line.estimated - still_estimated;
            if taken > 0 || estimated > 0 {
                let line = Line { span, terms: line.terms, hits: taken, estimated };
                self.add_correction(total.window, line, now);
            }
            hits -= taken;
            measured = 0;
        }
    }

    fn lost_window_of(&self, charge: &EarlierCharge<'_>) -> Option<WindowTotal> {
        if charge.at.epoch >= self.lost_window()?.ends {
            return None;
        }
        let window = charge.quota.window_at(charge.at.epoch);
        let starts = charge.quota.period.billed_start(window.start, charge.at.epoch);
        let first_day = Day::at(starts, charge.quota.period.utc_offset);
        Some(WindowTotal { starts, ends: window.end, first_day, hits: 0 })
    }

    fn add_correction(&mut self, window: WindowTotal, line: Line, now: Wall) {
        let mut is_full = false;
        self.archive_mut().open_corrections.rewrite(|open| {
            for Entry { window: other, lines, .. } in open.iter_mut() {
                if let [same] = &mut lines[..]
                    && other.starts == window.starts
                    && same.span == line.span
                    && same.terms == line.terms
                {
                    same.hits = same.hits.saturating_add(line.hits);
                    same.estimated = same.estimated.saturating_add(line.estimated);
                    other.hits = same.hits;
                    return;
                }
            }
            let window = WindowTotal { hits: line.hits, ..window };
            let kind = EntryKind::Correction;
            open.push(Entry { at: now, kind, window, quota: None, lines: vec![line] });
            is_full = open.len() >= ENTRIES_PER_PAGE;
        });
        if is_full {
            self.close_corrections(now);
        }
    }
}
