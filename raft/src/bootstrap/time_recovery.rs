//! Recovers a group's current time after its log is loaded from disk.
//!
//! The log records when its last entry was written, not how long ago. A node that observed that
//! entry's leader, or a later one, and has run since, knows the elapsed time. If there is none, all
//! nodes were down and only wall clocks remain: time jumps forward once, to what a majority of them
//! has reached, and never back.

use std::time::Duration;

use tollgate_core::time::{DRIFT_DIVISOR, MajorityTime, Now, Wall};

/// A node's latest observation of a group's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ObservedTime {
    /// The latest time that an entry carried.
    pub(crate) at: Now,
    /// Time since then.
    pub(crate) elapsed: Duration,
}

/// The recovered time and its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveredTime {
    /// Recovered from a node's observation.
    Observed(Now),
    /// Estimated from wall clocks, this far past the log's last time.
    Jumped(Now, Duration),
}

impl RecoveredTime {
    /// The time now.
    pub(crate) fn now(self) -> Now {
        match self {
            Self::Observed(now) | Self::Jumped(now, _) => now,
        }
    }

    /// How far time jumped.
    pub(crate) fn jump(self) -> Duration {
        match self {
            Self::Observed(_) => Duration::ZERO,
            Self::Jumped(_, by) => by,
        }
    }
}

/// Recovers the time of a group whose log ends at `last` from the members' wall clocks and
/// observations, including this node's. Returns `None` unless a majority of `members` reported.
pub(crate) fn recover_time(
    last: Now,
    reports: &[(Wall, Option<ObservedTime>)],
    members: usize,
) -> Option<RecoveredTime> {
    let clocks = MajorityTime::new(reports.iter().map(|(wall, _)| *wall).collect(), members)?;
    let observations = || reports.iter().filter_map(|(_, observed)| *observed);
    if let Some(log) = observations().map(|observed| extrapolate(observed).log).max() {
        // Only the newest stamp is sure to be from after a repair of the clock.
        let stamps = observations().map(|observed| observed.at);
        let newest = stamps.chain([last]).max_by_key(|at| at.log)?;
        return Some(RecoveredTime::Observed(newest.plus(log.since(newest.log))));
    }
    // Use the time a majority has reached, so one fast clock has no effect.
    let by = clocks.earliest.since(last.epoch);
    Some(RecoveredTime::Jumped(last.plus(by), by))
}

/// Advances an observed time as [`LogClock::resume`](tollgate_core::time::LogClock::resume) does:
/// never faster than real time, despite clock drift between machines.
fn extrapolate(ObservedTime { at, elapsed }: ObservedTime) -> Now {
    let carried = elapsed.saturating_sub(elapsed / u32::try_from(DRIFT_DIVISOR).unwrap_or(1));
    at.plus(carried)
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::LogTime;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn at(log: u64) -> Now {
        // Epoch time is a second ahead of log time here.
        Now { log: LogTime::from_nanos(log), epoch: wall(log).plus(Duration::from_secs(1)) }
    }

    fn wall(nanos: u64) -> Wall {
        Wall::from_nanos(nanos)
    }

    const LAST: u64 = 1_700_000_000_000_000_000;

    #[test]
    fn minority_cannot_recover_time() {
        assert_eq!(recover_time(at(LAST), &[(wall(LAST), None)], 3), None);
        assert_eq!(recover_time(at(LAST), &[(wall(LAST), None); 2], 5), None);
    }

    #[test]
    fn observed_time_overrides_wall_clocks() {
        let observed = ObservedTime { at: at(LAST + 5), elapsed: HOUR };
        let far = wall(LAST * 2);
        let now =
            recover_time(at(LAST), &[(far, None), (far, Some(observed)), (far, None)], 3).unwrap();
        let RecoveredTime::Observed(now) = now else { panic!("{now:?}") };
        let since = now.log.since(at(LAST).log);
        assert!(since < HOUR && since > HOUR - Duration::from_secs(4), "{since:?}");
        assert_eq!(now.epoch.since(at(LAST).epoch), since);
        // Its own log may be newer than what others observed.
        let old = ObservedTime { at: at(LAST - 7), elapsed: Duration::ZERO };
        let now = recover_time(at(LAST), &[(far, None), (far, Some(old))], 3);
        assert_eq!(now, Some(RecoveredTime::Observed(at(LAST))));
    }

    #[test]
    fn old_observation_undoes_no_repair() {
        let ahead = Now { epoch: wall(LAST * 2), ..at(LAST - 7) };
        let observed = Some(ObservedTime { at: ahead, elapsed: HOUR });
        let now = recover_time(at(LAST), &[(wall(LAST), observed); 2], 3).unwrap().now();
        assert_eq!(now, at(now.log.as_nanos()));
    }

    #[test]
    fn full_stop_uses_majority_wall_clock() {
        let later = at(LAST).epoch.plus(HOUR);
        for (walls, by) in [
            (vec![later, later.plus(HOUR * 9_000), later], HOUR),
            (vec![later.plus(HOUR), later], HOUR),
            (vec![wall(0), later, later.plus(HOUR)], HOUR),
            (vec![wall(0), later, wall(5)], Duration::ZERO),
        ] {
            let reports: Vec<_> = walls.into_iter().map(|wall| (wall, None)).collect();
            let now = Now { log: at(LAST).log.plus(by), epoch: at(LAST).epoch.plus(by) };
            assert_eq!(
                recover_time(at(LAST), &reports, 3),
                Some(RecoveredTime::Jumped(now, by)),
                "{reports:?}"
            );
        }
    }
}
