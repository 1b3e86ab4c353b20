//! The backup of a running cluster. It has everything that was acknowledged before it began, or fails.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::replica::{Selection, View};

use super::Cluster;
use super::inner::NodeInner;
use super::reads::read_remote;
use crate::backup::{Counters, Source};
use crate::durable::GroupStorage;
use crate::group::GroupId;
use crate::machine::StateView;
use crate::meta::{META_GROUP, MetaState};

/// Attempts to read a group, whose replicas may be moving, and the pause between them.
const READ_ATTEMPTS: u32 = 4;
const READ_INTERVAL: Duration = Duration::from_millis(500);

impl Cluster {
    /// This node's state of group 0, once there is a cluster.
    pub fn meta(&self) -> Option<MetaState> {
        self.group(META_GROUP)?.machine().read(|machine| machine.meta().cloned())
    }

    /// Begins a backup that has each counter group at least up to its entry in `barrier`. It reads
    /// one group at a time, and must be written outside of a runtime.
    ///
    /// # Errors
    ///
    /// If this node cannot prove that it has all records.
    pub async fn begin_backup(&self, barrier: Vec<u64>) -> Result<Source, String> {
        let running = self.inner.running().ok_or("this node has not joined a cluster")?;
        let meta = self.catch_up_records().await.then(|| self.meta()).flatten();
        let meta = meta.ok_or("this node reaches no quorum of Raft group 0")?;
        let node = Arc::clone(&self.inner);
        let groups = (1..).zip(barrier).map(move |(group, index)| {
            let read = read_current(Arc::clone(&node), group, index);
            let read = node.runtime.block_on(node.tasks.spawn_on(read, &node.runtime));
            read.unwrap_or_else(|_| Err("the node is shutting down".to_owned()))
        });
        let secret = running.membership.spec().key_secret();
        let counters = Counters::Groups(Box::new(groups));
        Ok(Source { secret, meta, counters, is_single: false, losses: Vec::new() })
    }
}

/// A counter group with at least the entry `index`, from any member.
async fn read_current(node: Arc<NodeInner>, group: GroupId, index: u64) -> Result<View, String> {
    let running = node.running().ok_or("this node has not joined a cluster")?;
    let mut reason = format!("no replica of Raft group {group} is up to date");
    for _ in 0..READ_ATTEMPTS {
        let read = match running.slot(group).and_then(|slot| slot.voter()) {
            Some(own) if own.wait_applied(index).await => Ok(own.machine().snapshot()),
            _ => read_remote(&node, &running, group, index, &Selection::All).await,
        };
        match read.map(|read| (read.meta.last_log_id, read.snapshot.into_view())) {
            Ok((Some(last), StateView::Counters(view))) if last.index >= index => return Ok(*view),
            Ok(_) => {}
            Err(error) => reason = error,
        }
        tokio::time::sleep(READ_INTERVAL).await;
    }
    Err(reason)
}

/// Closes a group's storage and waits for the final sync.
pub(super) async fn close_storage(storage: GroupStorage) -> Result<(), String> {
    let GroupStorage { log, store, maintenance, .. } = storage;
    drop((log, store));
    maintenance.closed().await.map_err(|error| error.to_string())
}
