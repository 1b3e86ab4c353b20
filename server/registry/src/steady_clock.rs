//! Tells whether a record's time has really passed, so that a clock that jumps ahead deletes none.
//!
//! A block that has ended stays without effect, and applies again when the clock is corrected.

use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::{Clock, MajorityTime, Monotonic, Wall};

use crate::{BLOCKS_MAX, Registry};

/// With more records, the wall clock alone decides: nodes that restart often would never get room.
const CROWDED_RECORDS: usize = BLOCKS_MAX / 2;

/// Notices steps of the wall clock.
pub(crate) struct SteadyClock(Mutex<Reading>);

struct Reading {
    wall: Wall,
    at: Monotonic,
    steady_since: Monotonic,
}

impl SteadyClock {
    pub(crate) fn new(clock: &dyn Clock) -> Self {
        let at = clock.monotonic();
        Self(Mutex::new(Reading { wall: clock.wall(), at, steady_since: at }))
    }

    /// How long the wall clock has run without a step.
    fn observe(&self, wall: Wall, at: Monotonic) -> Duration {
        let mut last = self.0.lock();
        let has_stepped =
            wall.abs_diff(last.wall.plus(at.since(last.at))) > MajorityTime::TOLERANCE;
        *last =
            Reading { wall, at, steady_since: if has_stepped { at } else { last.steady_since } };
        at.since(last.steady_since)
    }
}

impl Registry {
    /// Tests whether a record with this start and end may be deleted. If the clock has been steady
    /// for that long, the record is either older or was timed by the same clock.
    pub(crate) fn expiry_test(&self, now: Wall) -> impl Fn(Wall, Wall) -> bool + use<> {
        let steady = self.steady_clock.observe(now, self.clock.monotonic());
        let is_crowded = self.records().len() > CROWDED_RECORDS;
        move |created, until| until <= now && (is_crowded || until.since(created) <= steady)
    }
}
