//! Calendar windows as plain instants.
//!
//! Zone data differs between machines, so it never reaches a replica. The node that receives a
//! request asks a [`Calendar`] for a [`Period`], and the command carries that.

use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

use super::Window;
use crate::time::{NANOS_PER_SECOND, Wall};

/// Seconds in a day of UTC.
const DAY_SECONDS: i64 = 86_400;

/// The boundaries of one limit's windows. `tollgate-config` implements it.
pub trait Calendar: Debug + Send + Sync {
    /// The window that contains `at`, and the next one. Months start on `billing_day`, or on their
    /// last day if they are shorter.
    fn period(&self, at: Wall, billing_day: u8) -> Period;

    /// The offset from UTC at `at`, in minutes.
    fn utc_offset(&self, at: Wall) -> i16;

    /// The IANA name of its time zone.
    fn zone(&self) -> &str;
}

impl dyn Calendar {
    /// The period for a command that is sent at `now`. It reaches half a day back, so that it also
    /// covers the time of a leader whose clock is behind.
    pub fn period_for_command(&self, now: Wall, billing_day: u8) -> Period {
        let earlier = now.as_nanos().saturating_sub(DAY_SECONDS as u64 / 2 * NANOS_PER_SECOND);
        let period = self.period(Wall::from_nanos(earlier), billing_day);
        Period { utc_offset: self.utc_offset(now), ..period }
    }
}

impl PartialEq for dyn Calendar {
    fn eq(&self, other: &Self) -> bool {
        self.zone() == other.zone()
            && self.period(Wall::default(), 1) == other.period(Wall::default(), 1)
    }
}

/// Two consecutive calendar windows. A command may be executed after the first has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Period {
    /// The start of the first, the start of the second and its end, in seconds since the UNIX
    /// epoch. All are zero for a window of fixed length.
    pub boundaries: [u32; 3],
    /// The zone's offset from UTC, in minutes.
    pub utc_offset: i16,
    /// The minutes by which the first window starts late on a bill. Its quota is for its full length.
    pub delay: u16,
}

impl Period {
    /// Lets the first window start on a bill no earlier than at this boundary, if it contains that.
    pub fn delay_until(&mut self, boundary: u32) {
        let [first, second, _] = self.boundaries;
        if (first..second).contains(&boundary)
            && let Ok(minutes) = u16::try_from((boundary - first) / 60)
        {
            self.delay = self.delay.max(minutes);
        }
    }

    /// The start on a bill of the window that starts at `start` and contains `at`.
    pub(crate) fn billed_start(&self, start: Wall, at: Wall) -> Wall {
        let delayed = start.plus(Duration::from_secs(u64::from(self.delay) * 60));
        if start == wall(self.boundaries[0]) && delayed <= at { delayed } else { start }
    }

    /// A time as an element of [`Self::boundaries`].
    pub fn boundary(at: Wall) -> u32 {
        u32::try_from(at.as_nanos() / NANOS_PER_SECOND).unwrap_or(u32::MAX)
    }

    /// The window that contains `at`. Outside the period, windows have the length of `window`.
    pub fn window_at(&self, window: Window, at: Wall) -> Range<Wall> {
        let [first, second, end] = self.boundaries.map(wall);
        match at {
            _ if at < first => window.around(first, at),
            _ if at < second => first..second,
            _ if at < end => second..end,
            _ => window.around(end, at),
        }
    }
}

/// A local date, in days since 1 January 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Day(pub u16);

impl Day {
    /// The date at `at`, where the offset from UTC is this many minutes.
    pub fn at(at: Wall, utc_offset: i16) -> Self {
        let local = (at.as_nanos() / NANOS_PER_SECOND) as i64 + i64::from(utc_offset) * 60;
        Self(u16::try_from(local.max(0) / DAY_SECONDS).unwrap_or(u16::MAX))
    }

    /// The date of a local midnight. The offset may be that of another season.
    pub(crate) fn starting_at(midnight: Wall, utc_offset: i16) -> Self {
        Self::at(midnight.plus(Duration::from_secs(3 * 3_600)), utc_offset)
    }

    /// The instant at which this date starts in UTC.
    pub fn utc_start(self) -> Wall {
        Wall::from_nanos(u64::from(self.0) * DAY_SECONDS as u64 * NANOS_PER_SECOND)
    }
}

fn wall(seconds: u32) -> Wall {
    Wall::from_nanos(u64::from(seconds) * NANOS_PER_SECOND)
}
