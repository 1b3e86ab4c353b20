//! Logs the changes in a member's status: a lost majority, and new leadership.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use tollgate_raft::group::GroupStatus;
use tollgate_raft::status::ClusterStatus;

use super::diagnostics::quorum_loss;
use crate::events::{self, log};

/// The status as it was last logged.
#[derive(Default)]
pub(super) struct StatusLog {
    /// Seconds for which this node has reached no majority of the members.
    no_quorum_secs: AtomicU32,
    /// The groups that this node led a second ago, one bit each.
    led: AtomicU64,
}

/// Seconds without a majority before it is logged, so that one late reply does not count.
const NO_QUORUM_LOG_SECS: u32 = 2;

impl StatusLog {
    /// Logs each group that this node has begun to lead, so that each change is in one log.
    pub(super) fn log_new_leadership(&self, status: &ClusterStatus) {
        let bit = |group: &GroupStatus| 1_u64.rotate_left(group.id);
        let led = || status.groups.iter().filter(|group| group.state == "leader");
        let before = self.led.swap(led().fold(0, |all, group| all | bit(group)), Ordering::Relaxed);
        for group in led().filter(|group| before & bit(group) == 0) {
            log!(
                events::LEADER_ELECTED,
                group = group.id,
                term = group.term,
                "this node became the leader of a Raft group"
            );
        }
    }

    /// Logs that the majority is lost, and that it is back, once each.
    pub(super) fn log_quorum_change(&self, status: &ClusterStatus) {
        let before = self.no_quorum_secs.load(Ordering::Relaxed);
        let Some(problem) = quorum_loss(status) else {
            if before >= NO_QUORUM_LOG_SECS {
                log!(events::CLUSTER_MAJORITY_BACK, "cluster quorum restored");
            }
            return self.no_quorum_secs.store(0, Ordering::Relaxed);
        };
        let now = before.saturating_add(1);
        self.no_quorum_secs.store(now, Ordering::Relaxed);
        if now == NO_QUORUM_LOG_SECS {
            log!(events::CLUSTER_MAJORITY_LOST, "{problem}");
        }
    }
}
