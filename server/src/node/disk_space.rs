//! Warns while the data directory's volume still has the room for a compaction.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tollgate_raft::durable::available_bytes;
use tollgate_service::ledger::StoredCounters;
use tollgate_telemetry::metrics;

use crate::events::{self, log};

const INTERVAL: Duration = Duration::from_secs(10);

/// Room for what is written until a compaction ends.
const RESERVE_BYTES: u64 = 16 << 20;

/// Never returns.
pub(super) async fn watch(dir: Option<PathBuf>) {
    let Some(dir) = dir else { return std::future::pending().await };
    let mut interval = tokio::time::interval(INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut has_warned = false;
    loop {
        interval.tick().await;
        let path = dir.clone();
        let measured =
            tokio::task::spawn_blocking(move || (available_bytes(&path), needed_bytes(&path)));
        let Ok((Ok(available), needed)) = measured.await else { continue };
        metrics::set_disk_space(available, needed);
        if available < needed && !has_warned {
            log!(
                events::DISK_SPACE_LOW,
                folder = %dir.display(),
                available,
                needed,
                "the data directory is running out of disk space; enlarge its volume"
            );
        }
        // Logs grow and shrink, which must not repeat the warning.
        has_warned = available < needed || has_warned && available / 2 < needed;
    }
}

/// States are rewritten one at a time, and the largest may have doubled.
fn needed_bytes(dir: &Path) -> u64 {
    let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    let groups = list(dir.join("groups")).flat_map(list);
    let snapshots = groups.filter(|path| path.extension().is_some_and(|kind| kind == "snapshot"));
    let states = snapshots.chain(list(dir.join(StoredCounters::DIR)));
    let largest = states.filter_map(|path| Some(path.metadata().ok()?.len())).max();
    RESERVE_BYTES + 2 * largest.unwrap_or(0)
}
