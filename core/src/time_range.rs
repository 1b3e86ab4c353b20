//! The time by which credentials and blocks expire, when several machines' clocks have a say.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::time::{Clock, MajorityTime, Monotonic, Wall};

const TOLERANCE: Duration = MajorityTime::TOLERANCE;

/// An older reading no longer overrules this machine's clock, because the monotonic clock that
/// carries it forward misses a suspend.
const READING_AGE_MAX: Duration = Duration::from_secs(10);

/// The current time. Its two ends differ only if nobody can tell which of two clocks is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeRange {
    /// The time that has surely come. It ends blocks, and dates new credentials.
    pub earliest: Wall,
    /// The time that may have come. It ends credentials, and dates the end of new blocks.
    pub latest: Wall,
}

impl From<Wall> for TimeRange {
    fn from(time: Wall) -> Self {
        Self { earliest: time, latest: time }
    }
}

impl TimeRange {
    /// The smallest range that contains this one and `time`.
    pub fn including(self, time: Wall) -> Self {
        Self { earliest: self.earliest.min(time), latest: self.latest.max(time) }
    }

    /// Whether the clocks disagree.
    pub fn is_in_doubt(self) -> bool {
        self.latest.since(self.earliest) > TOLERANCE
    }
}

/// The latest reading of the other machines' clocks, which requests use without a lock.
#[derive(Debug, Default)]
pub struct SharedTime {
    /// The ends of the range less the monotonic clock, in wrapping nanoseconds.
    offsets: [AtomicU64; 2],
    /// A monotonic time, [`Self::UNKNOWN`] or [`Self::OWN_CLOCK`].
    fresh_until: AtomicU64,
}

impl SharedTime {
    const UNKNOWN: u64 = 0;
    const OWN_CLOCK: u64 = 1;

    /// Stores the reading that was taken `at` that time.
    pub fn update(&self, range: TimeRange, at: Monotonic) {
        for (offset, end) in self.offsets.iter().zip([range.earliest, range.latest]) {
            offset.store(end.as_nanos().wrapping_sub(at.as_nanos()), Ordering::Relaxed);
        }
        self.fresh_until.store(at.plus(READING_AGE_MAX).as_nanos(), Ordering::Release);
    }

    /// Forgets the reading, because no other machine tells the time.
    pub fn use_own_clock(&self) {
        self.fresh_until.store(Self::OWN_CLOCK, Ordering::Release);
    }

    /// Whether neither [`Self::update`] nor [`Self::use_own_clock`] was called yet.
    pub fn is_unknown(&self) -> bool {
        self.fresh_until.load(Ordering::Relaxed) == Self::UNKNOWN
    }

    /// This machine's time, unless the others contradict it.
    #[inline]
    pub fn now(&self, clock: &dyn Clock) -> TimeRange {
        let own = clock.wall();
        let fresh_until = self.fresh_until.load(Ordering::Acquire);
        if fresh_until <= Self::OWN_CLOCK {
            return own.into();
        }
        let at = clock.monotonic();
        let reading = self.reading(at);
        if !reading.including(own).is_in_doubt() {
            own.into()
        } else if at.as_nanos() > fresh_until {
            reading.including(own)
        } else if reading.is_in_doubt() {
            reading
        } else {
            reading.earliest.into()
        }
    }

    fn reading(&self, at: Monotonic) -> TimeRange {
        // The ends may come from two updates, and then be in either order.
        let [one, other] = self.offsets.each_ref().map(|offset| {
            Wall::from_nanos(at.as_nanos().wrapping_add(offset.load(Ordering::Relaxed)))
        });
        TimeRange::from(one).including(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::{ManualClock, NANOS_PER_SECOND};

    fn range([earliest, latest]: [u64; 2]) -> TimeRange {
        let wall = |seconds| Wall::from_nanos(seconds * NANOS_PER_SECOND);
        TimeRange { earliest: wall(earliest), latest: wall(latest) }
    }

    #[test]
    fn one_clock_decides_only_while_it_is_alone() {
        let clock = ManualClock::starting_at(range([500, 500]).earliest);
        let time = SharedTime::default();
        assert_eq!(time.now(&clock), range([500, 500]));
        for (case, reading, expected) in [
            ("confirmed", [498, 501], [500, 500]),
            ("beside a slow clock", [100, 500], [100, 500]),
            ("beside a fast clock", [500, 900], [500, 900]),
            ("overruled", [900, 901], [900, 900]),
        ] {
            time.update(range(reading), clock.monotonic());
            assert_eq!(time.now(&clock), range(expected), "{case}");
        }
    }

    #[test]
    fn old_reading_overrules_no_clock() {
        let clock = ManualClock::starting_at(range([500, 500]).earliest);
        let time = SharedTime::default();
        time.update(range([100, 100]), clock.monotonic());
        clock.advance(Duration::from_secs(10));
        assert_eq!(time.now(&clock), range([110, 110]));
        clock.advance(Duration::from_secs(1));
        assert_eq!(time.now(&clock), range([111, 511]));
        time.use_own_clock();
        assert_eq!(time.now(&clock), range([511, 511]));
    }
}
