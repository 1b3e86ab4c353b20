//! Tracks how long callers have seen a group without a leader.

use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;

/// Notes since when there is no leader.
pub(super) struct LeaderlessTimer {
    max: Duration,
    since: Mutex<Option<Monotonic>>,
}

impl LeaderlessTimer {
    /// Calls fail fast after `max` without a leader.
    pub(super) fn new(max: Duration) -> Self {
        Self { max, since: Mutex::default() }
    }

    /// Records an observation. True if calls should stop waiting for a leader.
    pub(super) fn should_fail_fast(&self, has_leader: bool, now: Monotonic) -> bool {
        let mut since = self.since.lock();
        if has_leader {
            *since = None;
            return false;
        }
        now.since(*since.get_or_insert(now)) > self.max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observed_leader_resets_the_timer() {
        let leaderless = LeaderlessTimer::new(Duration::from_nanos(10));
        let at = Monotonic::from_nanos;
        assert!(!leaderless.should_fail_fast(false, at(5)));
        assert!(!leaderless.should_fail_fast(false, at(15)));
        assert!(leaderless.should_fail_fast(false, at(16)));
        assert!(!leaderless.should_fail_fast(true, at(17)));
        assert!(!leaderless.should_fail_fast(false, at(30)));
        assert!(leaderless.should_fail_fast(false, at(41)));
    }
}
