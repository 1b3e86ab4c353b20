//! Transfers leadership before a graceful shutdown.

use std::time::Duration;

use futures_util::future::join_all;

use super::groups::RunningGroups;
use crate::events::{self, log};
use crate::group::Group;
use crate::transfer::TransferError;

/// Longest wait for others to lead, on a fast network.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Transfers each group that this node leads to a caught-up member, and waits for it to take over.
pub(super) async fn transfer_all(running: &RunningGroups) {
    let groups: Vec<_> = running.replicas().collect();
    let transfers = join_all(groups.iter().map(|group| transfer_one(group, running)));
    let timeout = running.factory.peers.timing().timeout(TRANSFER_TIMEOUT);
    if tokio::time::timeout(timeout, transfers).await.is_err() {
        log!(
            events::LEADERSHIP_NOT_TRANSFERRED,
            "timed out transferring leadership; the other members will elect a new leader"
        );
    }
}

async fn transfer_one(group: &Group, running: &RunningGroups) {
    for attempt in 0.. {
        let Some(progress) = group.leader_view() else { return };
        let successors = running
            .leader_choice
            .survey(&running.membership.spec(), group.id(), &progress)
            .successors();
        // A failed target is retried after all others.
        let Some(to) = successors.iter().cycle().nth(attempt) else { return };
        if group.transfer_to(*to, &running.factory).await != Err(TransferError::TimedOut) {
            return;
        }
    }
}
