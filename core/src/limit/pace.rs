//! The clock by which a token bucket refills at exactly its rate.
//!
//! A hit rarely takes a whole number of nanoseconds: at three a second it takes 333,333,333⅓. Rounding
//! that would add an error with every hit. So a bucket counts time in ticks, which are chosen such that
//! a hit and a window both take a whole number of them. A tick lasts from one to two nanoseconds, so
//! the first nanosecond of a tick identifies it, and a bucket can store that.

use super::Quota;
use crate::time::LogTime;

/// The ticks of one rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The ticks of one hit; never zero.
    pub(crate) interval: u64,
    window_ticks: u64,
    window_nanos: u64,
}

impl Quota {
    /// The pace of `limit` hits in this quota's window.
    #[inline]
    pub(crate) fn pace(&self, limit: u64) -> Pace {
        let window_nanos = self.window.nanos();
        let limit = limit.max(1);
        if self.legacy.precedes_level_24 || limit > window_nanos {
            let interval = window_nanos.div_ceil(limit).max(1);
            return Pace { interval, window_ticks: window_nanos, window_nanos };
        }
        let interval = window_nanos / limit;
        Pace { interval, window_ticks: interval * limit, window_nanos }
    }
}

impl Pace {
    /// The whole ticks in this many nanoseconds.
    #[inline]
    pub(crate) fn ticks(self, nanos: u64) -> u64 {
        if self.window_ticks == self.window_nanos {
            return nanos;
        }
        (u128::from(nanos) * u128::from(self.window_ticks) / u128::from(self.window_nanos)) as u64
    }

    /// The nanoseconds of this many ticks, rounded up.
    #[inline]
    pub(crate) fn nanos(self, ticks: u64) -> u64 {
        if self.window_ticks == self.window_nanos {
            return ticks;
        }
        let scaled = u128::from(ticks) * u128::from(self.window_nanos);
        u64::try_from(scaled.div_ceil(self.window_ticks.into())).unwrap_or(u64::MAX)
    }

    /// The ticks from one time until another; zero if that is earlier.
    #[inline]
    pub(crate) fn between(self, from: LogTime, until: LogTime) -> u64 {
        if until <= from {
            return 0;
        }
        self.ticks(until.as_nanos()) - self.ticks(from.as_nanos())
    }

    /// The first time that is this many ticks after `from`.
    #[inline]
    pub(crate) fn after(self, from: LogTime, ticks: u64) -> LogTime {
        let tick = self.ticks(from.as_nanos()).saturating_add(ticks);
        LogTime::from_nanos(self.nanos(tick)).max(from)
    }

    /// The first time that is this many ticks before `until`.
    pub(crate) fn before(self, until: LogTime, ticks: u64) -> LogTime {
        let tick = self.ticks(until.as_nanos()).saturating_sub(ticks);
        LogTime::from_nanos(self.nanos(tick))
    }
}
