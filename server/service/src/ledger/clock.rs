//! Compares the counters' clock with the machines', and sets it.

use tollgate_core::time::{MajorityTime, Wall};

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

    /// The time that dates and expires records: this machine's, unless the majority contradicts it.
    /// Between clocks that disagree, the counters' clock decides.
    pub fn wall(&self) -> Wall {
        let own = self.clock.wall();
        let Some(majority) = self.cluster_clock().and_then(ReplicatedClock::majority) else {
            return own;
        };
        majority.correct(own, self.now().epoch)
    }

    /// [`Self::wall`] for a request: it takes no lock while this machine agrees with the counters.
    #[inline]
    pub fn request_time(&self) -> Wall {
        let own = self.clock.wall();
        let is_in_doubt = matches!(self.backend, Backend::Replicated(_))
            && self.now().epoch.abs_diff(own) > MajorityTime::TOLERANCE;
        if is_in_doubt { self.wall() } else { own }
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
