//! Time as values: three kinds of instant that cannot be mixed up, and the clock that combines
//! them.
//!
//! All are unsigned nanoseconds. Nothing here reads a clock; `tollgate-runtime` owns the real one
//! and tests own a [`ManualClock`].

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// Nanoseconds in a second.
pub const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The largest correction that [`LogClock`] makes, in parts per million of the elapsed time.
///
/// It bounds how much faster than real time an epoch-aligned window can turn: 0.05 %.
pub const SLEW_PPM_MAX: u64 = 500;

/// Caps the elapsed time credited to one correction, at twice the usual interval. Otherwise the
/// whole correction for an hour's suspend would apply at once and end a new window early.
const SLEW_SPAN_MAX: Duration = Duration::from_secs(2);

/// [`LogClock::resume`] discards 1/N of the time it carries over. Healthy clocks drift apart by at
/// most a tenth of that.
pub const DRIFT_DIVISOR: u64 = 1_000;

macro_rules! instant {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u64);

        impl $name {
            /// The instant that lies `nanos` nanoseconds after this kind's origin.
            pub const fn from_nanos(nanos: u64) -> Self {
                Self(nanos)
            }

            /// Nanoseconds since this kind's origin.
            pub const fn as_nanos(self) -> u64 {
                self.0
            }

            /// Adds a duration, saturating on overflow.
            pub fn plus(self, duration: Duration) -> Self {
                Self(self.0.saturating_add(saturating_nanos(duration)))
            }

            /// How long `earlier` lies in the past, or zero if it does not.
            pub const fn since(self, earlier: Self) -> Duration {
                Duration::from_nanos(self.0.saturating_sub(earlier.0))
            }

            /// The time between the two, whichever is earlier.
            pub const fn abs_diff(self, other: Self) -> Duration {
                Duration::from_nanos(self.0.abs_diff(other.0))
            }
        }
    };
}

instant! {
    /// A reading of a process's monotonic clock. Its origin means nothing outside the process.
    Monotonic
}
instant! {
    /// A reading of the wall clock, since the UNIX epoch. It may step in either direction.
    Wall
}
instant! {
    /// Time as the ledger sees it: never runs faster than real time and never steps.
    LogTime
}

/// A duration in nanoseconds, or the greatest `u64` (584 years) if it is longer.
pub fn saturating_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// The two instants that a decision needs, read once per decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// For refill and for everything that only cares how much time went by.
    pub log: LogTime,
    /// For windows that are aligned with the UNIX epoch: log time plus an offset that follows the
    /// wall clock slowly.
    pub epoch: Wall,
}

impl Now {
    /// Both instants, this much later.
    pub fn plus(self, duration: Duration) -> Self {
        Self { log: self.log.plus(duration), epoch: self.epoch.plus(duration) }
    }
}

/// The range in which the median of the members' wall clocks lies, whatever the unknown ones read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MajorityTime {
    /// The latest time that a majority has reached.
    pub earliest: Wall,
    /// The earliest time that a majority has not passed.
    pub latest: Wall,
    /// Whether every member's clock is known.
    pub is_complete: bool,
}

impl MajorityTime {
    /// Clocks that differ by no more than this agree.
    pub const TOLERANCE: Duration = Duration::from_secs(5);

    /// Combines the clocks of some of the `members`; `None` unless they are a majority.
    pub fn new(mut clocks: Vec<Wall>, members: usize) -> Option<Self> {
        clocks.sort_unstable();
        let minority = members.max(clocks.len()) / 2;
        let latest = *clocks.get(minority)?;
        let earliest = *clocks.iter().nth_back(minority)?;
        Some(Self { earliest, latest, is_complete: clocks.len() >= members })
    }

    /// The time, unless it depends on which of the clocks is wrong.
    pub fn agreed(self) -> Option<Wall> {
        (self.latest.since(self.earliest) <= Self::TOLERANCE).then_some(self.earliest)
    }

    /// The time in the range that is nearest to `time`.
    pub fn nearest(self, time: Wall) -> Wall {
        time.max(self.earliest).min(self.latest)
    }
}

/// A time source.
pub trait Clock: Send + Sync {
    /// The monotonic clock now.
    fn monotonic(&self) -> Monotonic;
    /// The wall clock now.
    fn wall(&self) -> Wall;
}

/// Combines the monotonic and wall clocks into [`Now`], so that a wall clock step in either
/// direction cannot open a window twice.
///
/// Log time starts at the wall clock of the moment of creation and advances with the monotonic
/// clock. The offset to the wall clock is corrected by [`LogClock::discipline`], at most
/// [`SLEW_PPM_MAX`] of the elapsed time a call, and a millisecond at most. A correction backwards
/// makes epoch time stand still until it is reached again, so it never runs backwards.
#[derive(Debug)]
pub struct LogClock {
    origin: Monotonic,
    origin_log: LogTime,
    offset_nanos: AtomicI64,
    disciplined_at: AtomicU64,
    /// Epoch time just before the latest backward correction.
    floor_nanos: AtomicU64,
}

impl LogClock {
    /// A clock that agrees with `wall` at `monotonic`.
    pub fn new(monotonic: Monotonic, wall: Wall) -> Self {
        Self {
            origin: monotonic,
            origin_log: LogTime(wall.0),
            offset_nanos: AtomicI64::new(0),
            disciplined_at: AtomicU64::new(monotonic.0),
            floor_nanos: AtomicU64::new(0),
        }
    }

    /// Continues another clock. `last` is its latest reading, and `elapsed` the time since then by
    /// this process's monotonic clock, which now reads `monotonic`.
    ///
    /// Starts at `last` plus `elapsed`, less 1/[`DRIFT_DIVISOR`] for drift, and keeps the epoch
    /// offset. So neither time runs faster than real time or falls behind `last`, whose two times
    /// must be less than 292 years apart. [`Self::discipline`] closes the remaining gap to the wall
    /// clock.
    pub fn resume(last: Now, elapsed: Duration, monotonic: Monotonic) -> Self {
        let elapsed = saturating_nanos(elapsed);
        let carried = Duration::from_nanos(elapsed - elapsed.div_ceil(DRIFT_DIVISOR));
        let offset = i128::from(last.epoch.0) - i128::from(last.log.0);
        let bound = |limit: i64| i64::try_from(offset).unwrap_or(limit);
        Self {
            origin: monotonic,
            origin_log: last.log.plus(carried),
            offset_nanos: AtomicI64::new(bound(if offset < 0 { i64::MIN } else { i64::MAX })),
            disciplined_at: AtomicU64::new(monotonic.0),
            floor_nanos: AtomicU64::new(last.epoch.0),
        }
    }

    /// The time of a decision taken at `monotonic`.
    pub fn now(&self, monotonic: Monotonic) -> Now {
        let log = self.origin_log.plus(monotonic.since(self.origin));
        // Acquire: a reader that sees a backward correction also sees the floor set before it.
        let offset = self.offset_nanos.load(Ordering::Acquire);
        let floor = self.floor_nanos.load(Ordering::Relaxed);
        Now { log, epoch: Wall(log.0.saturating_add_signed(offset).max(floor)) }
    }

    /// Steps epoch time to `wall`, in either direction. It must not overlap [`Self::discipline`].
    pub fn set_epoch(&self, monotonic: Monotonic, wall: Wall) {
        let offset = wall.0.wrapping_sub(self.now(monotonic).log.0).cast_signed();
        self.floor_nanos.store(0, Ordering::Relaxed);
        self.offset_nanos.store(offset, Ordering::Release);
    }

    /// Moves the offset toward the wall clock. Called by one owner, about once a second.
    pub fn discipline(&self, monotonic: Monotonic, wall: Wall) {
        let before = Monotonic(self.disciplined_at.swap(monotonic.0, Ordering::Relaxed));
        let elapsed = saturating_nanos(monotonic.since(before).min(SLEW_SPAN_MAX));
        let step_max = (elapsed / 1_000_000).saturating_mul(SLEW_PPM_MAX);
        let step_max = i64::try_from(step_max).unwrap_or(i64::MAX);
        let epoch = self.now(monotonic).epoch;
        let error = i128::from(wall.0) - i128::from(epoch.0);
        let step = error.clamp(-i128::from(step_max), i128::from(step_max));
        let step = i64::try_from(step).unwrap_or(0);
        if step < 0 {
            self.floor_nanos.fetch_max(epoch.0, Ordering::Relaxed);
        }
        self.offset_nanos.fetch_add(step, Ordering::Release);
    }
}

/// A manually advanced clock.
#[derive(Debug, Default)]
pub struct ManualClock {
    monotonic: AtomicU64,
    wall: AtomicU64,
}

impl ManualClock {
    /// A clock whose monotonic reading is zero and whose wall reading is `wall`.
    pub fn starting_at(wall: Wall) -> Self {
        Self { monotonic: AtomicU64::new(0), wall: AtomicU64::new(wall.0) }
    }

    /// Moves both readings forward.
    pub fn advance(&self, by: Duration) {
        let nanos = saturating_nanos(by);
        self.monotonic.fetch_add(nanos, Ordering::Relaxed);
        self.wall.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Steps the wall clock alone, as an administrator or a time daemon would.
    pub fn step_wall_to(&self, wall: Wall) {
        self.wall.store(wall.0, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic(self.monotonic.load(Ordering::Relaxed))
    }

    fn wall(&self) -> Wall {
        Wall(self.wall.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
#[path = "time_tests.rs"]
mod tests;
