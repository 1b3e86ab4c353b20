//! Starts the replicas that the layout gives this member, and deletes those that it takes away.
//!
//! Starting one is always safe, because a [`Tombstone`] keeps what its predecessor promised. One is
//! deleted only by a layout that is at least as new as any that an earlier process has seen.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::timeout;

use super::groups::{CLOSE_TIMEOUT, RunningGroups};
use super::inner::NodeInner;
use super::reconcile::Reconciler;
use super::replicas::{ReplicaTasks, STOP_TIMEOUT, start_replica};
use crate::durable::{GroupStorage, Tombstone};
use crate::election::run_timers;
use crate::events::{self, log};
use crate::group::{Group, GroupId, GroupSlot};
use crate::meta::ClusterSpec;
use crate::runtime::with_seed;
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};
use crate::task::spawn_until;
use crate::types::RaftVote;

/// Interval between checks of the layout.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after the data directory has refused a change.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Follows the layout for as long as the node runs.
pub(super) async fn hosting_loop(node: &NodeInner) {
    while !node.is_single() {
        node.peers.timing().sleep(POLL_INTERVAL).await;
        let Some(running) = node.running().filter(|running| running.is_open()) else { continue };
        if let Err(error) = running.follow_layout(node).await {
            log!(events::REPLICA_NOT_CHANGED, error, "cannot start or delete a replica; retrying");
            drop(running);
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

impl RunningGroups {
    async fn follow_layout(&self, node: &NodeInner) -> Result<(), String> {
        let is_current = self.heartbeats.is_fresh_since(self.started_at);
        let spec = self.membership.spec();
        if *self.acted_on.lock() == Some(spec.revision()) {
            return Ok(());
        }
        let _guard = node.membership_lock.lock().await;
        for slot in self.slots.iter().take_while(|_| !self.shutdown.is_cancelled()) {
            let is_holder = is_holder(&spec, &node.options.name, slot.id());
            let tasks = self.replica_tasks.lock().get(&slot.id()).cloned();
            // A deletion that has begun must be finished.
            let is_over =
                |it: &ReplicaTasks| it.shutdown.is_cancelled() || !is_holder && is_current;
            if let Some((replica, tasks)) = slot.replica().zip(tasks.filter(is_over)) {
                self.delete_replica(node, slot, replica, &tasks).await?;
            }
            if is_holder && slot.replica().is_none() {
                let storage = node.open_group(self.cluster, slot.id()).await;
                self.add_replica(node, slot.id(), storage.map_err(|it| it.to_string())?).await?;
            }
        }
        *self.acted_on.lock() = is_current.then_some(spec.revision());
        Ok(())
    }

    /// Starts a replica of a counter group.
    pub(super) async fn add_replica(
        &self,
        node: &NodeInner,
        group: GroupId,
        storage: GroupStorage,
    ) -> Result<(), String> {
        let (factory, deleted) =
            (self.factory.for_group(group), self.tombstones.lock().get(&group).copied());
        #[cfg(test)]
        let deleted = deleted.filter(|_| !bugs::is_active(InjectedBug::ForgottenTombstones));
        let (group, tasks) = start_replica(node, factory, storage, deleted, &self.shutdown).await?;
        self.install(node, group, tasks);
        Ok(())
    }

    /// Makes a replica known, and starts its election timer and its reconciliation.
    #[inline] // compiled together with `Cluster::start`
    pub(super) fn install(&self, node: &NodeInner, group: Arc<Group>, tasks: ReplicaTasks) {
        let (id, factory) = (group.id(), self.factory.for_group(group.id()));
        let reconciler = Reconciler {
            group: Arc::clone(&group),
            heartbeats: Arc::clone(&self.heartbeats),
            leader_choice: Arc::clone(&self.leader_choice),
            factory: factory.clone(),
        };
        spawn_until(&node.tasks, tasks.shutdown.clone(), Box::pin(reconciler.run()));
        let timers = run_timers(Arc::clone(&group), factory);
        let timers = self.opened.clone().cancelled_owned().then(|()| timers);
        let seed = node.seed.map(|seed| seed.wrapping_sub(u64::from(id)));
        spawn_until(&node.tasks, tasks.shutdown.clone(), with_seed(seed, Box::pin(timers)));
        self.replica_tasks.lock().insert(id, tasks);
        self.slot(id).inspect(|slot| slot.set_replica(Some(group)));
    }

    /// Stops a replica and deletes it. It stays in its slot until its tombstone is on the disk.
    async fn delete_replica(
        &self,
        node: &NodeInner,
        slot: &GroupSlot,
        replica: Arc<Group>,
        tasks: &ReplicaTasks,
    ) -> Result<(), String> {
        let group = slot.id();
        tasks.shutdown.cancel();
        replica.disk.set_retrying(false);
        let stopped = timeout(STOP_TIMEOUT, replica.raft().shutdown()).await;
        drop(stopped.map_err(|_| format!("timed out stopping Raft group {group}"))?);
        drop(timeout(CLOSE_TIMEOUT, tasks.maintenance.closed()).await);
        let voted = replica.log().vote().map(|vote| vote.leader_id);
        let (term, candidate) = voted.map_or((0, 0), |it| (it.term, it.voted_for));
        let tombstone =
            Tombstone { vote: RaftVote::new(term, candidate), last: replica.last_acked() };
        if let Some(files) = node.data_dir.clone() {
            let deleted = node.executor.run(move || files.delete_group(group, &tombstone)).await;
            deleted.map_err(|error| format!("cannot delete Raft group {group}: {error}"))?;
        }
        self.tombstones.lock().insert(group, tombstone);
        self.replica_tasks.lock().remove(&group);
        slot.set_replica(None);
        // This node no longer sees the refunds that end its cached denials.
        (node.watcher)(group).on_snapshot_installed(0);
        node.executor.dispose(replica);
        log!(events::REPLICA_DELETED, group, "deleted a replica that has moved to another member");
        Ok(())
    }
}

fn is_holder(spec: &ClusterSpec, name: &str, group: GroupId) -> bool {
    #[cfg(test)]
    if bugs::is_active(InjectedBug::EarlyDeletion) {
        return spec.placement(group).is_none_or(|placement| placement.target.contains(name));
    }
    spec.is_holder(name, group)
}
