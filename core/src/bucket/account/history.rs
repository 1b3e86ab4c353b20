//! A metered counter's totals of closed windows and of past days.
//!
//! They change once a day and are copied with every savepoint, so a counter stores them as shared
//! varints: about a kibibyte at most.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use super::Account;
use crate::limit::Day;
use crate::time::{NANOS_PER_SECOND, Wall};

/// Closed windows that are kept here, and not in the [archive](super::Archive): a year, and the
/// same month of the year before.
pub const WINDOWS_MAX: usize = 13;

/// Days with hits that are kept beside the latest: any two months.
pub const DAYS_MAX: u16 = 62;

/// The totals of one counter, oldest first. Windows and days without hits are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The hits of each window.
    pub windows: Vec<WindowTotal>,
    /// The hits of each local date.
    pub days: Vec<(Day, u64)>,
}

/// The hits of one window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WindowTotal {
    /// The window's start.
    pub starts: Wall,
    /// The window's end, which is not part of it.
    pub ends: Wall,
    /// The local date of its start.
    pub first_day: Day,
    /// Hits, less refunds.
    pub hits: u64,
}

impl History {
    /// Reads what [`Self::pack`] wrote; `None` for other bytes.
    pub fn unpack(mut bytes: &[u8]) -> Option<Self> {
        let mut history = Self::default();
        if bytes.is_empty() {
            return Some(history);
        }
        let wall = |seconds: u64| seconds.checked_mul(NANOS_PER_SECOND).map(Wall::from_nanos);
        for _ in 0..read(&mut bytes).filter(|count| *count <= WINDOWS_MAX as u64)? {
            let starts = read(&mut bytes)?;
            history.windows.push(WindowTotal {
                starts: wall(starts)?,
                ends: wall(starts.checked_add(read(&mut bytes)?)?)?,
                first_day: Day(read(&mut bytes)?.try_into().ok()?),
                hits: read(&mut bytes)?,
            });
        }
        let mut day = 0_u16;
        while !bytes.is_empty() && history.days.len() < DAYS_MAX.into() {
            day = day.checked_add(read(&mut bytes)?.try_into().ok()?)?;
            history.days.push((Day(day), read(&mut bytes)?));
        }
        bytes.is_empty().then_some(history)
    }

    /// Adds the latest window. After the clock was set back, it may have been closed before.
    pub(super) fn add_window(&mut self, window: WindowTotal) {
        match self.windows.last_mut() {
            Some(last) if last.starts == window.starts => {
                last.hits = last.hits.saturating_add(window.hits);
            }
            _ => self.windows.extend((window.hits > 0).then_some(window)),
        }
    }

    /// Encodes the latest windows, and the latest of the days within `kept`.
    pub fn pack(mut self, kept: Range<Day>) -> Option<Arc<[u8]>> {
        self.windows.retain(|window| window.hits > 0);
        self.windows.drain(..self.windows.len().saturating_sub(WINDOWS_MAX));
        self.days.retain(|(day, hits)| *hits > 0 && kept.contains(day));
        self.days.drain(..self.days.len().saturating_sub(DAYS_MAX.into()));
        if self == Self::default() {
            return None;
        }
        let mut bytes = vec![self.windows.len() as u8];
        for WindowTotal { starts, ends, first_day, hits } in self.windows {
            let [starts, ends] = [starts, ends].map(|at| at.as_nanos() / NANOS_PER_SECOND);
            for number in [starts, ends.saturating_sub(starts), first_day.0.into(), hits] {
                write(number, &mut bytes);
            }
        }
        let mut previous = 0;
        for (Day(day), hits) in self.days {
            write(day.saturating_sub(previous).into(), &mut bytes);
            write(hits, &mut bytes);
            previous = day;
        }
        Some(bytes.into())
    }
}

impl Account {
    pub(super) fn hits_of_days(&self, days: RangeInclusive<Day>) -> u64 {
        let totals = self.history().days.into_iter().filter(|(day, _)| days.contains(day));
        totals.map(|(_, hits)| hits).fold(0, u64::saturating_add)
    }

    pub(super) fn unpack_past(&self) -> History {
        self.past.as_deref().and_then(History::unpack).unwrap_or_default()
    }

    pub(super) fn edit_past(&mut self, edit: impl FnOnce(&mut History)) {
        let mut past = self.unpack_past();
        edit(&mut past);
        self.set_past(past);
    }

    pub(super) fn set_past(&mut self, past: History) {
        let first = if self.keeps_old_days { 0 } else { self.day.0.saturating_sub(DAYS_MAX) };
        self.past = past.pack(Day(first)..self.day);
    }
}

pub(super) fn write(mut number: u64, bytes: &mut Vec<u8>) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

pub(super) fn read(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
