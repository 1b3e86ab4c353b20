//! Transfers leadership before a graceful shutdown.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::group::Group;
use crate::network::NetworkFactory;
use crate::transfer::TransferError;
use crate::types::NodeId;

/// Longest wait for others to lead.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Transfers each group that this node leads to a caught-up member, and waits for it to take over.
pub(super) async fn transfer_all(groups: &[Arc<Group>], factory: &NetworkFactory) {
    let transfers = join_all(groups.iter().map(|group| transfer_one(group, factory)));
    if tokio::time::timeout(TRANSFER_TIMEOUT, transfers).await.is_err() {
        // Event: The node did not transfer all of its leaderships within 1 s.
        // Action: None. The other members hold a leader election.
        tracing::warn!(event = "leadership_not_transferred");
    }
}

async fn transfer_one(group: &Group, factory: &NetworkFactory) {
    for attempt in 0.. {
        let Some(progress) = group.leader_view() else { return };
        let local = group.raft().node_id();
        let votes = |id: &&NodeId| *id != local && progress.voters.contains_key(*id);
        // A failed target is retried after all others.
        let Some(to) = progress.caught_up.iter().filter(votes).cycle().nth(attempt) else { return };
        if group.transfer_to(*to, factory).await != Err(TransferError::TimedOut) {
            return;
        }
    }
}
