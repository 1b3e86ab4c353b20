//! Reads one counter group for a report, wherever its replicas are at that moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tollgate_core::replica::{Replica, Selection};
use tollgate_raft::gateway::Gateway;
use tollgate_raft::group::{Group, GroupSlot};
use tollgate_raft::machine::StateView;
use tollgate_raft::node::Cluster;
use tollgate_service::ledger::LedgerError;

use crate::events::{self, log};

/// How long a report waits for a group's leader: longer than an election takes.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Reads a group, and never a state from before its last barrier.
pub(super) struct GroupReader {
    slot: Arc<GroupSlot>,
    /// The index of that barrier.
    barrier: AtomicU64,
}

impl GroupReader {
    pub(super) const fn new(slot: Arc<GroupSlot>) -> Self {
        Self { slot, barrier: AtomicU64::new(0) }
    }

    /// Makes later reads include every call that was answered before. Returns the barrier's index.
    pub(super) async fn catch_up(&self, gateway: &Gateway) -> Result<u64, LedgerError> {
        let before = self.barrier.load(Ordering::Relaxed);
        let committed = async {
            loop {
                match gateway.barrier(self.slot.id()).await {
                    Ok(index) => return index,
                    Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
                }
            }
        };
        let index = tokio::time::timeout(BARRIER_TIMEOUT, committed).await;
        let index = index.map_err(|_| self.unreadable())?;
        // Concurrent reports go on reading here meanwhile. If it stays behind, all read elsewhere.
        if let Some(voter) = self.slot.voter() {
            voter.wait_applied(index).await;
        }
        // A group whose replicas were all lost has started its log over.
        if index < before {
            let _ =
                self.barrier.compare_exchange(before, index, Ordering::Relaxed, Ordering::Relaxed);
        }
        self.barrier.fetch_max(index, Ordering::Relaxed);
        Ok(index)
    }

    /// This node's replica, if it is up to date. One that has just moved here is not.
    pub(super) fn local(&self) -> Option<Arc<Group>> {
        let barrier = self.barrier.load(Ordering::Relaxed);
        self.slot.voter().filter(|it| it.machine().applied().map_or(0, |id| id.index) >= barrier)
    }

    /// A copy with at least the selected part, from this node or another.
    pub(super) async fn copy(
        &self,
        cluster: &Cluster,
        selection: Selection,
    ) -> Result<Replica, LedgerError> {
        let barrier = self.barrier.load(Ordering::Relaxed);
        let view = match self.local() {
            Some(replica) => Ok(replica.machine().view()),
            None => cluster.read_remote(self.slot.id(), barrier, selection).await,
        };
        match view {
            Ok(StateView::Counters(view)) => Ok(Replica::from_view(*view)),
            Ok(StateView::Meta(_)) => Err(self.unreadable()),
            Err(error) => {
                log!(events::GROUP_NOT_READ, error, "cannot read counters from another member");
                Err(self.unreadable())
            }
        }
    }

    fn unreadable(&self) -> LedgerError {
        LedgerError::Unreadable(u8::try_from(self.slot.id()).unwrap_or(u8::MAX))
    }
}
