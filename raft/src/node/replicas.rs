//! Opens and starts one replica: openraft, and the tasks that look after its log.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::ConfigError;
use openraft::errors::RaftError;
use openraft::{Config, Raft};
use tokio_util::sync::CancellationToken;

use super::inner::NodeInner;
use crate::durable::{
    self, Durability, DurableLog, GroupStorage, Maintenance, OpenError, SnapshotThresholds,
    Tombstone,
};
use crate::group::{Group, GroupId};
use crate::log::Retention;
use crate::machine::{StateMachine, run_compaction};
use crate::meta::ClusterId;
use crate::network::{NetworkFactory, ReplicationFactory};
use crate::runtime::with_seed;
use crate::snapshot::GroupRef;
use crate::task::spawn_until;
use crate::types::{NodeId, TypeConfig};

/// Longest wait for a group's tasks to end.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The background work of one replica.
#[derive(Clone)]
pub(super) struct ReplicaTasks {
    pub(super) maintenance: Arc<Maintenance>,
    /// Ends all of it but openraft.
    pub(super) shutdown: CancellationToken,
}

impl NodeInner {
    /// Opens a group's log and state from the data directory.
    pub(super) async fn open_group(
        &self,
        cluster: ClusterId,
        group: GroupId,
    ) -> Result<GroupStorage, OpenError> {
        let files = self.data_dir.as_ref();
        let options = durable::StorageOptions {
            owner: GroupRef { cluster, group },
            durability: files.map_or(Durability::Memory, |files| files.durability_of(group)),
            retention: Retention::default(),
            clock: Arc::clone(&self.clock),
            watcher: (self.watcher)(group),
            executor: self.executor,
        };
        match files {
            Some(files) => durable::open(&files.group_dir(group), options).await,
            None => durable::open(Path::new(""), options).await,
        }
    }
}

/// Starts the replica of `factory`'s group, as the successor of a deleted one if there is one.
pub(super) async fn start_replica(
    node: &NodeInner,
    factory: NetworkFactory,
    mut opened: GroupStorage,
    deleted: Option<Tombstone>,
    shutdown: &CancellationToken,
) -> Result<(Arc<Group>, ReplicaTasks), String> {
    let (id, group, shutdown) = (factory.from, factory.group, shutdown.child_token());
    let failed =
        |error: &dyn std::fmt::Display| format!("cannot start Raft group {group}: {error}");
    if let Some(deleted) = deleted {
        opened.inherit_vote(deleted.vote).await.map_err(|error| failed(&error))?;
    }
    let GroupStorage { log, store, memory, machine, maintenance, health } = opened;
    let factory = ReplicationFactory::new(factory, machine.clone());
    let raft = new_raft(id, Arc::clone(&node.config), factory, log, store);
    let seed = node.seed.map(|seed| seed.wrapping_add(u64::from(group)));
    let raft = with_seed(seed, raft).await.map_err(|fatal| failed(&fatal))?;
    let timing = Arc::clone(node.peers.timing());
    let compaction = run_compaction(
        raft.clone(),
        memory.clone(),
        Retention::default(),
        Arc::clone(&timing),
        node.peers.snapshots(group),
    );
    spawn_until(&node.tasks, shutdown.clone(), Box::pin(compaction));
    let maintenance = Arc::new(maintenance);
    if let Some(files) = node.data_dir.clone() {
        let (task, timing) = (Arc::clone(&maintenance), Arc::clone(&timing));
        let task = async move {
            task.run(SnapshotThresholds::for_group(group), &files.snapshot_lock, &timing).await;
        };
        spawn_until(&node.tasks, shutdown.clone(), Box::pin(task));
    }
    health.set_retrying(true);
    let floor = deleted.and_then(|deleted| deleted.last);
    let (group, follow_role) = Group::new(group, raft, machine, memory, timing, health, floor);
    spawn_until(&node.tasks, shutdown.clone(), follow_role);
    Ok((Arc::new(group), ReplicaTasks { maintenance, shutdown }))
}

/// Boxed and never inlined, so that this crate compiles openraft's tasks.
#[inline(never)]
fn new_raft(
    id: NodeId,
    config: Arc<Config>,
    factory: ReplicationFactory,
    log: DurableLog,
    store: StateMachine,
) -> BoxFuture<'static, Result<Raft<TypeConfig, StateMachine>, RaftError<TypeConfig, ConfigError>>>
{
    Box::pin(Raft::new(id, config, factory, log, store))
}
