//! Tracks how long callers have seen a group without a leader.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Monotonic;

use crate::timing::Timing;

/// Calls fail fast after so many leases without a leader, which is longer than any election.
const LEASES: u32 = 5;

/// The least time for which calls wait for a leader.
const WAIT_MIN: Duration = Duration::from_secs(1);

/// Notes since when there is no leader.
pub(super) struct LeaderlessTimer {
    timing: Arc<Timing>,
    since: Mutex<Option<Monotonic>>,
}

impl LeaderlessTimer {
    pub(super) fn new(timing: Arc<Timing>) -> Self {
        Self { timing, since: Mutex::default() }
    }

    /// Records an observation. True if calls should stop waiting for a leader.
    pub(super) fn should_fail_fast(&self, has_leader: bool, now: Monotonic) -> bool {
        let mut since = self.since.lock();
        if has_leader {
            *since = None;
            return false;
        }
        now.since(*since.get_or_insert(now)) > WAIT_MIN.max(self.timing.lease() * LEASES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observed_leader_resets_the_timer() {
        let leaderless = LeaderlessTimer::new(Arc::default());
        let at = |tenths: u64| Monotonic::from_nanos(tenths * 100_000_000);
        assert!(!leaderless.should_fail_fast(false, at(5)));
        assert!(!leaderless.should_fail_fast(false, at(15)));
        assert!(leaderless.should_fail_fast(false, at(16)));
        assert!(!leaderless.should_fail_fast(true, at(17)));
        assert!(!leaderless.should_fail_fast(false, at(30)));
        assert!(leaderless.should_fail_fast(false, at(41)));
    }
}
