//! A leader's clock, which continues from its log's latest timestamp.

use tollgate_core::time::{Clock, LogClock, MajorityTime, Monotonic, Now, Wall};

#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};

/// A term in which this node leads.
pub(super) struct LeaderTerm {
    pub(super) term: u64,
    clock: LogClock,
    last: Now,
}

impl LeaderTerm {
    /// Starts a term. `last` is the log's latest timestamp, if any, and when it arrived. A log
    /// without one starts at the majority's time; `None` while that depends on an unknown clock.
    pub(super) fn start(
        term: u64,
        last: Option<(Now, Monotonic)>,
        majority: Option<MajorityTime>,
        clock: &dyn Clock,
    ) -> Option<Self> {
        let monotonic = clock.monotonic();
        let Some((last, received)) = last else {
            let majority = majority.filter(|it| it.is_complete || it.agreed().is_some())?;
            let clock = LogClock::new(monotonic, majority.earliest);
            return Some(Self { term, clock, last: Now::default() });
        };
        #[cfg(test)]
        if bugs::is_active(InjectedBug::LeadersWallClock) {
            return Some(Self { term, clock: LogClock::new(monotonic, clock.wall()), last });
        }
        let clock = LogClock::resume(last, monotonic.since(received), monotonic);
        Some(Self { term, clock, last })
    }

    /// The next timestamp; monotonic across terms.
    pub(super) fn stamp(&mut self, clock: &dyn Clock) -> Now {
        let Now { log, epoch } = self.clock.now(clock.monotonic());
        self.last = Now { log: log.max(self.last.log), epoch: epoch.max(self.last.epoch) };
        self.last
    }

    /// Moves epoch time toward the majority's. Called about once a second.
    pub(super) fn discipline(&self, majority: MajorityTime, clock: &dyn Clock) {
        let monotonic = clock.monotonic();
        self.clock.discipline(monotonic, majority.nearest(self.clock.now(monotonic).epoch));
    }

    /// Steps epoch time, for the next stamp and all after it.
    pub(super) fn set_clock(&mut self, wall: Wall, clock: &dyn Clock) {
        self.clock.set_epoch(clock.monotonic(), wall);
        self.last.epoch = wall;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tollgate_core::time::{LogTime, ManualClock};

    use super::*;

    const START: u64 = 1_700_000_000_000_000_000;
    const SECOND: Duration = Duration::from_secs(1);

    fn now(log: u64, epoch: u64) -> Now {
        Now { log: LogTime::from_nanos(log), epoch: Wall::from_nanos(epoch) }
    }

    #[test]
    fn first_leader_waits_for_majority_time() {
        let clock = ManualClock::starting_at(Wall::from_nanos(START * 2));
        let right = Wall::from_nanos(START);
        let start = |clocks| LeaderTerm::start(1, None, MajorityTime::new(clocks, 3), &clock);
        assert!(start(vec![clock.wall(), right]).is_none());
        let mut leadership = start(vec![clock.wall(), right, right]).unwrap();
        assert_eq!(leadership.stamp(&clock), now(START, START));
    }

    #[test]
    fn next_leader_resumes_from_latest_stamp() {
        for wall in [0, START * 2] {
            let clock = ManualClock::starting_at(Wall::from_nanos(wall));
            let last = (now(START, START + 7), clock.monotonic());
            clock.advance(SECOND * 10);
            let stamp = LeaderTerm::start(2, Some(last), None, &clock).unwrap().stamp(&clock);
            let (log, epoch) = (stamp.log.since(last.0.log), stamp.epoch.since(last.0.epoch));
            assert_eq!(log, epoch);
            assert!(log < SECOND * 10 && log > SECOND * 9, "{log:?}");
        }
    }

    #[test]
    fn stamps_are_monotonic_and_slew_slowly() {
        let clock = ManualClock::starting_at(Wall::from_nanos(0));
        let last = (now(START, START), clock.monotonic());
        let mut leadership = LeaderTerm::start(2, Some(last), None, &clock).unwrap();
        let mut before = leadership.stamp(&clock);
        for step in 0..100 {
            clock.advance(SECOND);
            if step == 50 {
                clock.step_wall_to(Wall::from_nanos(START * 2));
            }
            leadership.discipline(MajorityTime::new(vec![clock.wall()], 1).unwrap(), &clock);
            let after = leadership.stamp(&clock);
            assert!(after.log >= before.log && after.epoch >= before.epoch);
            assert_eq!(after.log.since(before.log), SECOND);
            assert!(after.epoch.since(before.epoch) <= SECOND + SECOND / 2_000);
            before = after;
        }
    }
}
