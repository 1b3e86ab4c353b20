//! The cluster's time on this member, by which it chooses calendar windows, and its repair.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tollgate_core::time::{Clock, LogTime, MajorityTime, Now, Wall};
use tollgate_core::time_range::TimeRange;
use tollgate_raft::gateway::Gateway;
use tollgate_raft::group::GroupSlot;
use tollgate_raft::node::Cluster;
use tollgate_service::ledger::{ClockError, DecideError, ReplicatedClock};

/// The time until every member has noticed a step: its leader's report, a ping and its own tick.
const STEP_DELAY: Duration = Duration::from_secs(3);

/// Follows the groups' time, so that a request reads it without a lock.
pub(super) struct ClusterClock {
    cluster: Cluster,
    gateway: Arc<Gateway>,
    groups: Vec<Arc<GroupSlot>>,
    machine: Arc<dyn Clock>,
    /// The two times less the monotonic clock, in wrapping nanoseconds.
    log_offset: AtomicU64,
    epoch_offset: AtomicU64,
    may_be_guessed: AtomicBool,
}

impl ClusterClock {
    pub(super) fn new(
        cluster: Cluster,
        gateway: Arc<Gateway>,
        groups: Vec<Arc<GroupSlot>>,
    ) -> Self {
        let machine = Arc::clone(gateway.clock());
        let clock = Self {
            cluster,
            gateway,
            groups,
            machine,
            log_offset: 0.into(),
            epoch_offset: 0.into(),
            may_be_guessed: false.into(),
        };
        clock.refresh();
        clock
    }

    pub(super) fn now(&self) -> Now {
        let monotonic = self.machine.monotonic().as_nanos();
        let read = |offset: &AtomicU64| monotonic.wrapping_add(offset.load(Ordering::Relaxed));
        Now {
            log: LogTime::from_nanos(read(&self.log_offset)),
            epoch: Wall::from_nanos(read(&self.epoch_offset)),
        }
    }

    /// Reads the groups' time again. Where they differ, the nearest to the majority's counts.
    pub(super) fn refresh(&self) {
        self.cluster.refresh_time();
        let wall = self.majority().map_or_else(|| self.machine.wall(), |it| it.earliest);
        let nearest = self.running_times().min_by_key(|now| now.epoch.abs_diff(wall));
        let now = nearest.unwrap_or(Now { log: LogTime::from_nanos(wall.as_nanos()), epoch: wall });
        if now.epoch.abs_diff(self.now().epoch) > MajorityTime::TOLERANCE {
            // Their windows end at other times now.
            self.gateway.denials().clear();
        }
        let monotonic = self.machine.monotonic().as_nanos();
        self.log_offset.store(now.log.as_nanos().wrapping_sub(monotonic), Ordering::Relaxed);
        self.epoch_offset.store(now.epoch.as_nanos().wrapping_sub(monotonic), Ordering::Relaxed);
        self.may_be_guessed.store(self.cluster.is_time_guessed() != Some(false), Ordering::Release);
    }

    /// Whether a hit needs [`Self::guessed_range`], which takes locks.
    pub(super) fn may_be_guessed(&self) -> bool {
        self.may_be_guessed.load(Ordering::Acquire)
    }

    /// The range from a group's time to the latest possible one, if a guess has left them apart.
    pub(super) fn guessed_range(&self, group: usize) -> Option<TimeRange> {
        let group = self.groups.get(group)?;
        let is_unheard = || group.voter().is_none() && self.cluster.is_time_guessed() == Some(true);
        let time = self.time_range();
        let of_group = match running_time(group) {
            Some(now) => now.epoch,
            // The hit would wait for a leader, whose time may be any.
            None if is_unheard() => Wall::default(),
            None => time.earliest,
        };
        // The hit's calendar was chosen by `now`, which follows a step a little later.
        let range = TimeRange { earliest: of_group.min(self.now().epoch), ..time };
        range.is_in_doubt().then_some(range)
    }

    fn running_times(&self) -> impl Iterator<Item = Now> {
        self.groups.iter().filter_map(|group| running_time(group))
    }
}

/// A group's time, unless it may stand still, as in a report without a leader.
fn running_time(group: &GroupSlot) -> Option<Now> {
    if group.has_leader() || group.voter().is_some() { group.now() } else { None }
}

impl ReplicatedClock for ClusterClock {
    fn majority(&self) -> Option<MajorityTime> {
        self.cluster.majority_time()
    }

    fn time_range(&self) -> TimeRange {
        self.cluster.time_range()
    }

    fn farthest_from(&self, wall: Wall) -> Option<Wall> {
        self.running_times().map(|now| now.epoch).max_by_key(|epoch| epoch.abs_diff(wall))
    }

    fn set(&self) -> BoxFuture<'_, Result<(), ClockError>> {
        let gateway = Arc::clone(&self.gateway);
        let groups: Vec<_> = self.groups.iter().map(|group| group.id()).collect();
        let step = async move {
            let results = join_all(groups.into_iter().map(|id| gateway.set_clock(id))).await;
            results.iter().all(Result::is_ok)
        };
        Box::pin(async move {
            if self.cluster.on_runtime(step).await != Some(true) {
                return Err(DecideError::TimedOut.into());
            }
            tokio::time::sleep(STEP_DELAY).await;
            self.refresh();
            Ok(())
        })
    }

    fn can_confirm(&self) -> bool {
        self.cluster.can_confirm_time()
    }

    fn confirm(&self) {
        self.cluster.confirm_time();
    }
}
