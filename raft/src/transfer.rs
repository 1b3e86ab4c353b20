//! How a leader transfers its leadership to another member.
//!
//! openraft's own transfer ends the leader's part before the other's has begun. Where its message is lost,
//! the group takes no entries until somebody misses the heartbeats. Here the leader holds entries back for
//! as long as the other one needs, and goes on leading if nothing comes of it.

use std::time::Duration;

use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::TransferLeaderRequest;
use openraft_rt::WatchReceiver as _;

use crate::group::Group;
use crate::network::Factory;
use crate::types::NodeId;

/// Between two looks at who leads, and between two messages where the first did not arrive.
const LOOK_PERIOD: Duration = Duration::from_millis(2);

/// Why the leadership was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotTransferred {
    /// There is nothing to give, or nobody to give it to.
    #[error("this node does not lead the group, or the other one is no member of it")]
    NotLeader,
    /// This node leads on.
    #[error("the other node did not take the lead in time")]
    NotTaken,
}

impl Group {
    /// Transfers the leadership to another member, which has to have nearly all entries. No entry is taken
    /// meanwhile: a member that lacks one cannot lead. Entries that wait are proposed to no avail once
    /// the other one leads, and go to it.
    ///
    /// # Errors
    /// If this node leads on, or never did.
    pub(crate) async fn transfer_to(
        &self,
        to: NodeId,
        factory: &Factory,
    ) -> Result<(), NotTransferred> {
        self.is_leader().ok_or(NotTransferred::NotLeader)?;
        let member = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().get_node(&to).cloned()
        };
        let member = member.ok_or(NotTransferred::NotLeader)?;
        let _held_back = self.gate.write().await;
        // Behind every entry that was taken before.
        let state = self.raft().with_raft_state(|state| {
            let last = state.log_ids.last().or(state.log_ids.purged()).copied();
            (*state.vote_ref(), last)
        });
        let (vote, last) = state.await.map_err(|_| NotTransferred::NotLeader)?;
        let request = TransferLeaderRequest::new(vote, to, last);
        let mut way = factory.for_group(self.id()).new_heartbeat_client(to, &member).await;
        let taken = async {
            // A connection that a restart of the other node ended is made anew by the second message.
            while way.transfer_leader(request.clone(), RPCOption::new(self.lease)).await.is_err() {
                tokio::time::sleep(LOOK_PERIOD).await;
            }
            while self.is_leader().is_some() {
                tokio::time::sleep(LOOK_PERIOD).await;
            }
        };
        tokio::time::timeout(self.lease, taken).await.map_err(|_| NotTransferred::NotTaken)
    }
}
