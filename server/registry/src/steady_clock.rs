//! Tells whether a record's time has really passed, so that a clock that jumps ahead deletes none.
//!
//! A block that has ended stays without effect, and applies again when the clock is corrected.

use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::{Clock, MajorityTime, Monotonic, Wall};
use tollgate_raft::meta::RECORDS_SPARE;

use crate::Registry;

/// Notices steps of the wall clock.
pub(crate) struct SteadyClock {
    start: (Wall, Monotonic),
    last: Mutex<Reading>,
}

struct Reading {
    wall: Wall,
    at: Monotonic,
    steady_since: Monotonic,
}

impl SteadyClock {
    pub(crate) fn new(clock: &dyn Clock) -> Self {
        let at = clock.monotonic();
        let wall = clock.wall();
        Self { start: (wall, at), last: Mutex::new(Reading { wall, at, steady_since: at }) }
    }

    /// How long the wall clock has run without a step.
    fn observe(&self, wall: Wall, at: Monotonic) -> Duration {
        let mut last = self.last.lock();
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
    ///
    /// Nodes that restart more often would fill up. So a write that `needs_room` also trusts the
    /// clock of the start, but no step since.
    pub(crate) fn expiry_test(
        &self,
        now: Wall,
        needs_room: bool,
    ) -> impl Fn(Wall, Wall) -> bool + use<> {
        let at = self.clock.monotonic();
        let steady = self.steady_clock.observe(now, at);
        let (wall, started) = self.steady_clock.start;
        let without_steps = wall.plus(at.since(started));
        // With a margin, because creating an API key sweeps nothing.
        let needs_room =
            needs_room || self.store.get().is_some_and(|it| it.is_full_with(RECORDS_SPARE));
        move |created, until| {
            until <= now && (until.since(created) <= steady || needs_room && until <= without_steps)
        }
    }
}
