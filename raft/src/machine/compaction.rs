//! Log compaction: records a snapshot position and purges the entries it covers.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, Raft, SnapshotPolicy};
use openraft_rt::WatchReceiver as _;

use super::StateMachine;
use crate::log::{MemoryLog, Retention};
use crate::snapshot_progress::SnapshotProgress;
use crate::timing::Timing;
use crate::types::{NodeId, TypeConfig};

/// Interval between compaction checks.
pub const COMPACTION_INTERVAL: Duration = Duration::from_millis(250);

/// Purging less than this fraction of the minimum retained size is skipped, unless overdue.
const PURGE_MIN_DIVISOR: usize = 2;

/// The size from which a log drops the entries that all members have, whatever their age.
const REPLICATED_BYTES_MIN: usize = 512 << 10;

/// Timeout for openraft to record the snapshot; the next check retries.
const BUILD_TIMEOUT: Duration = Duration::from_secs(1);

/// Disables count-based snapshots and purges, and leadership restore after a restart, as this store
/// requires.
pub fn configure(config: &mut Config) {
    config.snapshot_policy = SnapshotPolicy::Never;
    config.max_in_snapshot_log_to_keep = u64::MAX;
    config.enable_leader_restore = Some(false);
}

/// Keeps the log of a group within `retention` until the group ends. It has the same owner as the
/// group's other tasks.
pub(crate) async fn run_compaction(
    raft: Raft<TypeConfig, StateMachine>,
    log: MemoryLog,
    retention: Retention,
    timing: Arc<Timing>,
    snapshots: Arc<SnapshotProgress>,
) {
    loop {
        timing.sleep(COMPACTION_INTERVAL).await;
        let applied = raft.metrics().borrow_watched().last_applied.map(|last| last.index);
        if log.stats().bytes > REPLICATED_BYTES_MIN
            && let Some(upto) = log.replicated().min(applied)
            && followers_before(&raft, upto).is_empty()
            && compact(&raft, upto).await.is_err()
        {
            return;
        }
        let Some(purgeable) = log.purgeable(&retention) else { continue };
        let lagging = followers_before(&raft, purgeable.upto);
        let sent = lagging.iter().filter_map(|id| snapshots.sent(*id)).map(|sent| sent.bytes);
        let purgeable = match sent.max() {
            Some(bytes) => log.purgeable(&retention.during_snapshot(bytes)),
            None if lagging.is_empty() => Some(purgeable),
            None => log.purgeable(&retention.for_lagging_follower()),
        };
        let Some(purgeable) = purgeable else { continue };
        let is_little = purgeable.bytes < retention.bytes_min / PURGE_MIN_DIVISOR;
        if is_little && !purgeable.is_overdue {
            continue;
        }
        if compact(&raft, purgeable.upto).await.is_err() {
            return;
        }
    }
}

/// The followers that lack the entry `index`, if this node leads the group.
fn followers_before(raft: &Raft<TypeConfig, StateMachine>, index: u64) -> Vec<NodeId> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let matching = metrics.replication.iter().flatten();
    matching
        .filter(|(_, last)| last.is_none_or(|last| last.index < index))
        .map(|(id, _)| *id)
        .collect()
}

/// Fails when the group has ended.
async fn compact(raft: &Raft<TypeConfig, StateMachine>, upto: u64) -> Result<(), GroupStopped> {
    raft.trigger().snapshot().await.map_err(|_| GroupStopped)?;
    let is_covered = |metrics: &openraft::RaftMetrics<TypeConfig>| {
        metrics.snapshot.is_some_and(|last| last.index >= upto)
    };
    // Entries that are not applied yet stay: openraft purges what the snapshot covers.
    let _ = raft
        .wait(Some(BUILD_TIMEOUT))
        .metrics(is_covered, "waiting for a snapshot before purging the Raft log")
        .await;
    raft.trigger().purge_log(upto).await.map_err(|_| GroupStopped)
}

struct GroupStopped;
