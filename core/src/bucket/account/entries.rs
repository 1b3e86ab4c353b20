//! A long list of a counter's past totals, corrections or events, in shared pages of varints.
//!
//! A change replaces only its own page, so neither a savepoint nor a journal copies the others.

use std::sync::Arc;

use super::history::{read, write};
use super::{Line, Notice, WindowTotal};
use crate::limit::{Day, Portion};
use crate::time::{NANOS_PER_SECOND, Wall};

/// Entries of one page, which then has one or two kibibytes.
pub(super) const ENTRIES_PER_PAGE: usize = 64;

// The packed kinds. A threshold's portion follows its kind.
const TOTAL: u64 = 0;
const CORRECTION: u64 = 1;
const THRESHOLD: u64 = 2;

/// A fact about one window of a counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// When it happened.
    pub at: Wall,
    /// The kind of the entry.
    pub kind: EntryKind,
    /// The window, with the hits of this entry.
    pub window: WindowTotal,
    /// The quota at the time of an event; `None` if it was unlimited, or this is no event.
    pub quota: Option<u64>,
    /// The lines of a total. A correction has one line, for the date of its charges.
    pub lines: Vec<Line>,
}

/// The kind of an [`Entry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// The window's total.
    Total,
    /// These hits, and these estimated hits, were taken back after the window had closed.
    Correction,
    /// The hits have reached this threshold.
    Threshold(Portion),
}

/// Entries in the order of their arrival.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entries {
    /// The packed entries.
    pub pages: Vec<Arc<[u8]>>,
    /// The latest window of which an entry was dropped.
    pub lost: Option<WindowTotal>,
}

impl From<Notice> for Entry {
    fn from(Notice { at, threshold, window, quota }: Notice) -> Self {
        let kind = threshold.map_or(EntryKind::Total, EntryKind::Threshold);
        Self { at, kind, window, quota, lines: Vec::new() }
    }
}

impl Entry {
    /// Whether a denial caused this event, before the hits had reached the quota.
    pub fn is_denial(&self) -> bool {
        self.kind == EntryKind::Threshold(Portion::ALL)
            && self.quota.is_some_and(|quota| quota == 0 || self.window.hits < quota)
    }
}

impl Entries {
    /// Whether these bytes are a page.
    pub fn is_page(bytes: &[u8]) -> bool {
        unpack(bytes).is_some()
    }

    /// The entries, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Entry> {
        self.pages.iter().flat_map(|page| unpack(page).unwrap_or_default())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.pages.iter().map(|page| page.len()).sum()
    }

    pub(super) fn push(&mut self, entry: Entry) {
        let mut last = self.pages.last().and_then(|page| unpack(page)).unwrap_or_default();
        if last.len() < ENTRIES_PER_PAGE {
            self.pages.pop();
        } else {
            last.clear();
        }
        last.push(entry);
        self.pages.push(pack(&last));
    }

    /// Removes the entry of this time.
    pub(super) fn remove(&mut self, at: Wall) {
        for (number, page) in self.pages.iter_mut().enumerate() {
            let mut entries = unpack(page).unwrap_or_default();
            let Some(position) = entries.iter().position(|entry| entry.at == at) else { continue };
            entries.remove(position);
            if entries.is_empty() {
                self.pages.remove(number);
            } else {
                *page = pack(&entries);
            }
            return;
        }
    }

    /// Changes any of the entries, and packs them all again.
    pub(super) fn rewrite(&mut self, change: impl FnOnce(&mut Vec<Entry>)) {
        let mut entries = Vec::from_iter(self.iter());
        change(&mut entries);
        self.pages = entries.chunks(ENTRIES_PER_PAGE).map(pack).collect();
    }

    /// Drops the oldest pages while all their windows have ended before `kept_from`, or the list
    /// exceeds `bytes_max`. Returns the number of dropped entries.
    pub(super) fn trim(&mut self, kept_from: Wall, bytes_max: usize) -> usize {
        let mut dropped = 0;
        while let [oldest, _, ..] = &self.pages[..] {
            let entries = unpack(oldest).unwrap_or_default();
            let is_expired = entries.iter().all(|entry| entry.window.ends < kept_from);
            if !is_expired && self.bytes() <= bytes_max {
                break;
            }
            let windows = entries.iter().map(|entry| entry.window);
            self.lost = windows.chain(self.lost).max_by_key(|window| window.ends);
            self.pages.remove(0);
            dropped += entries.len();
        }
        dropped
    }
}

/// Writes the number of entries, then each without its lines, and then all lines. A window's start
/// and first day are the differences to those before it, and the time counts from the window's end.
fn pack(entries: &[Entry]) -> Arc<[u8]> {
    let mut bytes = Vec::new();
    let mut lines = Vec::new();
    let mut last_starts = 0;
    let mut last_day = 0;
    write(entries.len() as u64, &mut bytes);
    for entry in entries {
        match entry.kind {
            EntryKind::Total => write(TOTAL, &mut bytes),
            EntryKind::Correction => write(CORRECTION, &mut bytes),
            EntryKind::Threshold(portion) => {
                write(THRESHOLD, &mut bytes);
                // The highest bit marks a percentage, and would take nine more bytes.
                write(portion.to_bits().rotate_left(1), &mut bytes);
            }
        }
        let starts = entry.window.starts.as_nanos() / NANOS_PER_SECOND;
        let ends = starts.max(entry.window.ends.as_nanos() / NANOS_PER_SECOND);
        write(starts.wrapping_sub(last_starts), &mut bytes);
        write(ends - starts, &mut bytes);
        write(entry.window.first_day.0.wrapping_sub(last_day).into(), &mut bytes);
        write(entry.window.hits, &mut bytes);
        write(entry.at.as_nanos().wrapping_sub(ends * NANOS_PER_SECOND), &mut bytes);
        write(entry.quota.map_or(0, |quota| quota.saturating_add(1)), &mut bytes);
        write(entry.lines.len() as u64, &mut bytes);
        lines.extend_from_slice(&entry.lines);
        last_starts = starts;
        last_day = entry.window.first_day.0;
    }
    bytes.extend(Line::pack(&lines));
    bytes.into()
}

/// Reads what [`pack`] wrote; `None` for other bytes.
fn unpack(mut bytes: &[u8]) -> Option<Vec<Entry>> {
    let count = read(&mut bytes).filter(|count| *count <= ENTRIES_PER_PAGE as u64)?;
    let wall = |seconds: u64| seconds.checked_mul(NANOS_PER_SECOND).map(Wall::from_nanos);
    let mut entries = Vec::new();
    let mut line_counts = Vec::new();
    let mut starts = 0_u64;
    let mut day = 0_u16;
    for _ in 0..count {
        let kind = match read(&mut bytes)? {
            TOTAL => EntryKind::Total,
            CORRECTION => EntryKind::Correction,
            THRESHOLD => {
                EntryKind::Threshold(Portion::from_bits(read(&mut bytes)?.rotate_right(1))?)
            }
            _ => return None,
        };
        starts = starts.wrapping_add(read(&mut bytes)?);
        let ends = wall(starts.checked_add(read(&mut bytes)?)?)?;
        day = day.wrapping_add(read(&mut bytes)?.try_into().ok()?);
        let hits = read(&mut bytes)?;
        let window = WindowTotal { starts: wall(starts)?, ends, first_day: Day(day), hits };
        let at = Wall::from_nanos(ends.as_nanos().wrapping_add(read(&mut bytes)?));
        let quota = read(&mut bytes)?.checked_sub(1);
        line_counts.push(usize::try_from(read(&mut bytes)?).ok()?);
        entries.push(Entry { at, kind, window, quota, lines: Vec::new() });
    }
    let mut lines = Line::unpack(bytes)?.into_iter();
    for (entry, count) in entries.iter_mut().zip(line_counts) {
        entry.lines = lines.by_ref().take(count).collect();
    }
    Some(entries)
}
