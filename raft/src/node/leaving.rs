//! What a node does for the others before it ends on purpose.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::group::Group;
use crate::network::Factory;
use crate::transfer::NotTransferred;
use crate::types::NodeId;

/// Longest wait for others to lead.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Hands each group that this node leads to a member that has its entries, and waits for it to lead.
pub(super) async fn hand_over(groups: &[Arc<Group>], factory: &Factory) {
    let handed = join_all(groups.iter().map(|group| one(group, factory)));
    if tokio::time::timeout(HAND_OVER_TIMEOUT, handed).await.is_err() {
        tracing::warn!(event = "leadership_not_transferred");
    }
}

async fn one(group: &Group, factory: &Factory) {
    for turn in 0.. {
        let Some(seen) = group.seen() else { return };
        let own = group.raft().node_id();
        let votes = |id: &&NodeId| *id != own && seen.voters.contains_key(*id);
        // Whoever did not take it is tried again after all others.
        let Some(to) = seen.level.iter().filter(votes).cycle().nth(turn) else { return };
        if group.transfer_to(*to, factory).await != Err(NotTransferred::NotTaken) {
            return;
        }
    }
}
