//! The progress of the snapshots that a group's leader sends.
//!
//! A snapshot may take any time while its frames flow. So its timeout, the retention of the entries
//! after it, and the patience with a move all follow this record.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::Instant as _;
use parking_lot::Mutex;

use crate::types::{Instant, NodeId};

/// Longest wait for a follower to take the next frame, or to install the snapshot after the last.
pub(crate) const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The latest snapshot to each follower of one group.
#[derive(Debug, Default)]
pub(crate) struct SnapshotProgress(Mutex<BTreeMap<NodeId, Sent>>);

/// The part of a snapshot that was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) bytes: usize,
    /// All frames are sent, so the follower installs them.
    pub(crate) is_complete: bool,
    at: Instant,
}

impl SnapshotProgress {
    /// Records that the connection has taken a frame, or with `None` the end.
    pub(crate) fn record(&self, to: NodeId, frame_bytes: Option<usize>) {
        let mut all = self.0.lock();
        let before = all.get(&to).map_or(0, |sent| sent.bytes);
        let bytes = before.saturating_add(frame_bytes.unwrap_or(0));
        all.insert(to, Sent { bytes, is_complete: frame_bytes.is_none(), at: Instant::now() });
    }

    /// Forgets a snapshot that has failed or is superseded.
    pub(crate) fn forget(&self, to: NodeId) {
        self.0.lock().remove(&to);
    }

    /// The snapshot that a follower is receiving, or has just received.
    pub(crate) fn sent(&self, to: NodeId) -> Option<Sent> {
        let mut all = self.0.lock();
        all.retain(|_, sent| sent.at.elapsed() < SNAPSHOT_STALL_TIMEOUT);
        all.get(&to).copied()
    }

    /// Completes once nothing was recorded for [`SNAPSHOT_STALL_TIMEOUT`].
    pub(crate) async fn stalled(&self, to: NodeId) {
        tokio::time::sleep(SNAPSHOT_STALL_TIMEOUT).await;
        while let Some(sent) = self.sent(to) {
            tokio::time::sleep(SNAPSHOT_STALL_TIMEOUT.saturating_sub(sent.at.elapsed())).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_lack_of_progress_times_out() {
        let progress = SnapshotProgress::default();
        let mut stalled = std::pin::pin!(progress.stalled(1));
        for _ in 0..20 {
            assert!(timeout(SNAPSHOT_STALL_TIMEOUT / 2, &mut stalled).await.is_err());
            progress.record(1, Some(10));
        }
        assert_eq!(progress.sent(1).unwrap().bytes, 200);
        assert!(timeout(SNAPSHOT_STALL_TIMEOUT * 2, stalled).await.is_ok());
    }
}
