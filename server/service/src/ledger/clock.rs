//! Compares the counters' clock with the machines', and sets it.

use tollgate_core::time::{MajorityTime, Wall};
use tollgate_core::time_range::TimeRange;

use super::{Backend, ClockError, Ledger, ReplicatedClock};

impl Ledger {
    /// The time by the machines' clocks: a single node's own, or that of a cluster's majority.
    ///
    /// # Errors
    /// [`ClockError::NoMajority`].
    pub fn agreed_time(&self) -> Result<Wall, ClockError> {
        let Some(clock) = self.cluster_clock() else { return Ok(self.clock.wall()) };
        clock.majority().and_then(MajorityTime::agreed).ok_or(ClockError::NoMajority)
    }

    /// The time for credentials and blocks: this machine's, unless other machines contradict it.
    #[inline]
    pub fn time_range(&self) -> TimeRange {
        if let Some(nodes) = self.nodes() {
            return nodes.time.now(&*self.clock);
        }
        self.cluster_clock().map_or_else(|| self.clock.wall().into(), ReplicatedClock::time_range)
    }

    /// Whether [`Self::time_range`] rests on several clocks.
    pub(crate) fn has_majority_time(&self) -> bool {
        let is_heard = |clock: &dyn ReplicatedClock| clock.majority().is_some();
        self.cluster_clock().is_some_and(is_heard) && self.voters() > 1
    }

    /// The time that dates records: the earliest of [`Self::time_range`].
    pub fn wall(&self) -> Wall {
        self.time_range().earliest
    }

    /// The counters' time; in a cluster, that of the group which is farthest from `wall`.
    pub fn farthest_time(&self, wall: Wall) -> Wall {
        let farthest = self.cluster_clock().and_then(|clock| clock.farthest_from(wall));
        farthest.unwrap_or_else(|| self.now().epoch)
    }

    /// Steps the counters' clock to [`Self::agreed_time`].
    pub(crate) async fn set_clock(&self) -> Result<(), ClockError> {
        if let Some(clock) = self.cluster_clock() {
            return clock.set().await;
        }
        if let Some(local) = self.local() {
            let _guard = local.clock_change.lock();
            let from = self.local_now().epoch;
            self.time.set_epoch(self.clock.monotonic(), self.clock.wall());
            for shard in &local.shards {
                shard.lock().set_clock(from, self.local_now());
            }
        }
        Ok(())
    }

    pub(crate) fn cluster_clock(&self) -> Option<&dyn ReplicatedClock> {
        let Backend::Replicated(store) = &self.backend else { return None };
        store.clock()
    }
}
