//! Leadership transfer to another member.
//!
//! openraft's own transfer stops the leader before the target has taken over. If its message is
//! lost, the group accepts no entries until an election timeout. Here the leader pauses proposals
//! for as long as the target needs, and remains leader if the transfer fails.

use std::time::Duration;

use openraft::network::{RPCOption, RaftNetworkV2 as _};
use openraft::raft::TransferLeaderRequest;
use openraft_rt::WatchReceiver as _;

use crate::group::Group;
use crate::network::NetworkFactory;
use crate::types::NodeId;

/// Interval for polling the leader state and for resending a lost message.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Why the leadership was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TransferError {
    /// This node is not the leader, or the target is not a member.
    #[error(
        "cannot transfer leadership: this node is not the leader, or the target is not a \
             member of the Raft group"
    )]
    NotLeader,
    /// This node remains leader.
    #[error("the leadership transfer timed out")]
    TimedOut,
}

impl Group {
    /// Transfers leadership to a member that is nearly caught up. Proposals are paused meanwhile,
    /// because a member that lacks an entry cannot be elected. Waiting proposals fail once the
    /// target leads, and are redirected to it.
    ///
    /// # Errors
    /// If this node is still the leader, or never was.
    pub(crate) async fn transfer_to(
        &self,
        to: NodeId,
        factory: &NetworkFactory,
    ) -> Result<(), TransferError> {
        self.is_leader().ok_or(TransferError::NotLeader)?;
        let member = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().get_node(&to).cloned()
        };
        let member = member.ok_or(TransferError::NotLeader)?;
        let _proposals_paused = self.proposal_lock.lock().await;
        // Ordered after all earlier proposals.
        let state = self.raft().with_raft_state(|state| {
            let last = state.log_ids.last().or(state.log_ids.purged()).copied();
            (*state.vote_ref(), last)
        });
        // The group's task may be waiting for the disk.
        let state = tokio::time::timeout(self.timing.lease(), state).await;
        let state = state.map_err(|_| TransferError::TimedOut)?;
        let (vote, last) = state.map_err(|_| TransferError::NotLeader)?;
        let request = TransferLeaderRequest::new(vote, to, last);
        let mut client = factory.for_group(self.id()).network(to, &member);
        let timeout = self.timing.ack_timeout();
        let transfer = async {
            // If the target's restart broke the connection, the second attempt reconnects.
            while client.transfer_leader(request.clone(), RPCOption::new(timeout)).await.is_err() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            while self.is_leader().is_some() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(timeout, transfer).await.map_err(|_| TransferError::TimedOut)
    }
}
