//! Log compaction: records a snapshot position and purges the entries it covers.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, Raft, SnapshotPolicy};
use openraft_rt::WatchReceiver as _;

use super::StateMachine;
use crate::log::{MemoryLog, Purgeable, Retention};
use crate::timing::Timing;
use crate::types::TypeConfig;

/// Interval between compaction checks.
pub const COMPACTION_INTERVAL: Duration = Duration::from_millis(250);

/// Purging less than this fraction of the minimum retained size is skipped, unless overdue.
const PURGE_MIN_DIVISOR: usize = 2;

/// Timeout for openraft to record the snapshot; the next check retries.
const BUILD_TIMEOUT: Duration = Duration::from_secs(1);

/// Milliseconds in which a follower is sent the whole of a snapshot, and installs it.
const SNAPSHOT_TIMEOUT_MILLIS: u64 = 120_000;

/// Disables count-based snapshots and purges, and leadership restore after a restart, as this store
/// requires.
pub fn configure(config: &mut Config) {
    config.snapshot_policy = SnapshotPolicy::Never;
    config.max_in_snapshot_log_to_keep = u64::MAX;
    config.install_snapshot_timeout = SNAPSHOT_TIMEOUT_MILLIS;
    config.enable_leader_restore = Some(false);
}

/// Keeps the log of a group within `retention` until the group ends. It has the same owner as the
/// group's other tasks.
pub async fn run_compaction(
    raft: Raft<TypeConfig, StateMachine>,
    log: MemoryLog,
    retention: Retention,
    timing: Arc<Timing>,
) {
    loop {
        timing.sleep(COMPACTION_INTERVAL).await;
        let purgeable = match log.purgeable(&retention) {
            Some(purgeable) if has_follower_before(&raft, purgeable.upto) => {
                log.purgeable(&retention.for_lagging_follower())
            }
            purgeable => purgeable,
        };
        let Some(purgeable) = purgeable else { continue };
        let is_little = purgeable.bytes < retention.bytes_min / PURGE_MIN_DIVISOR;
        if is_little && !purgeable.is_overdue {
            continue;
        }
        if compact(&raft, purgeable).await.is_err() {
            return;
        }
    }
}

/// Whether this node leads the group, and a follower lacks the entry `index`.
fn has_follower_before(raft: &Raft<TypeConfig, StateMachine>, index: u64) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let mut matching = metrics.replication.iter().flat_map(|all| all.values());
    matching.any(|last| last.is_none_or(|last| last.index < index))
}

/// Fails when the group has ended.
async fn compact(
    raft: &Raft<TypeConfig, StateMachine>,
    purgeable: Purgeable,
) -> Result<(), GroupStopped> {
    let upto = purgeable.upto;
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
