//! Backup and restore: a backup is taken from a running node, and restored when a cluster has
//! permanently lost its majority.
//!
//! A backup has the layout of a data directory, but cannot be resumed as the node that wrote it.
//! Restoring creates a new single-node cluster, which the others join as new nodes. It can also
//! divide each group into several.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::alias::SnapshotOf;
use openraft::storage::RaftLogStorageExt as _;
use tollgate_core::replica::Selection;
use tollgate_core::time::Clock;

use super::data_dir::{DataDir, DataOptions};
use super::division::divide;
use super::groups::{RunningGroups, StoredGroups};
use super::inner::NodeInner;
use super::reads::read_remote;
use crate::bootstrap;
use crate::durable::{self, Durability, GroupStorage, NodeIdentity, SalvagedGroup};
use crate::events::{self, log};
use crate::group::{GroupId, GroupSlot};
use crate::log::Retention;
use crate::machine::{GroupState, NoopWatcher, StateView};
use crate::meta::{ClusterId, ClusterSpec, Incarnation, META_GROUP};
use crate::snapshot::{BlockingExecutor, GroupRef, SnapshotData};
use crate::types::{LogId, Member, Membership, SnapshotMeta, TypeConfig, log_id};

/// A backup to restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The backup's directory.
    pub dir: PathBuf,
    /// The groups of the new cluster, if they may differ from the backup's.
    pub groups: Option<u32>,
    /// Whether several values of a descriptor may share a counter, whose label then hides its slot.
    pub has_shared_counters: bool,
}

/// Writes the state and the unapplied entries of every group into `dir`, which must be empty or not there.
pub(super) async fn write_backup(node: &NodeInner, dir: PathBuf) -> Result<(), String> {
    let running = node.running().ok_or("this node has not joined a cluster")?;
    if dir.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        return Err(format!(
            "the snapshot directory {} is not empty; choose a new or empty directory",
            dir.display()
        ));
    }
    // This durability prevents resuming from the backup under this node's id.
    let files = DataDir::open(&DataOptions { dir, durability: Durability::Memory }, None);
    let files = files.map_err(|error| error.to_string())?;
    // A follower learns of a commit after the caller does, so the entries that it has not applied
    // belong to the backup. They are read first: compaction may purge what a snapshot covers.
    let copy = |slot: &Arc<GroupSlot>| {
        let is_everywhere = running.membership.spec().placement(slot.id()).is_none();
        let group = if is_everywhere { slot.replica() } else { slot.voter() }?;
        let next = group.machine().applied().map_or(0, |applied| applied.index + 1);
        Some((group.log().range(next..), group.machine().snapshot()))
    };
    let mut missing = Vec::new();
    for (group, copy) in (META_GROUP..).zip(running.slots.iter().map(copy).collect::<Vec<_>>()) {
        let (mut tail, snapshot) = match copy {
            Some(copy) => copy,
            None => {
                let read = read_remote(node, &running, group, 0, &Selection::All).await;
                let snapshot = read.unwrap_or_else(|reason| {
                    missing.push(reason);
                    empty_snapshot(group)
                });
                (Vec::new(), snapshot)
            }
        };
        tail.retain(|entry| {
            Some(entry.log_id.index) > snapshot.meta.last_log_id.map(|id| id.index)
        });
        let owner = GroupRef { cluster: running.cluster, group };
        let mut storage = open(&files.group_dir(group), owner, &node.clock, node.executor).await?;
        let seeded = storage.seed(snapshot.meta, snapshot.snapshot, running.id).await;
        seeded.map_err(|error| error.to_string())?;
        if !tail.is_empty() {
            storage.log.blocking_append(tail).await.map_err(|error| error.to_string())?;
        }
        close_storage(storage).await?;
    }
    let name = &node.options.name;
    files.write_identity(running.cluster, name, running.id, true).map_err(|it| it.to_string())?;
    if missing.is_empty() {
        return Ok(());
    }
    let missing = missing.join("; ");
    Err(format!("the snapshot is incomplete, and restores these groups empty: {missing}"))
}

fn empty_snapshot(group: GroupId) -> SnapshotOf<TypeConfig, SnapshotData> {
    let meta =
        SnapshotMeta { last_log_id: Some(log_id(1, 1)), last_membership: Default::default() };
    let snapshot = SnapshotData::new(GroupState::for_group(group).view());
    SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot }
}

impl NodeInner {
    /// Bootstraps a single-node cluster from the backup in `from`. The old members' names may join
    /// it.
    pub(super) async fn recover(&self, recovery: &Recovery) -> Result<Arc<RunningGroups>, String> {
        let from = &recovery.dir;
        let responses = bootstrap::hello_all(&self.peers, &self.local()).await;
        if let Some(other) = responses.values().find(|peer| peer.cluster.is_some()) {
            return Err(format!(
                "cannot use `--recover-from` while node `{}` is still running in a cluster; if \
                 that cluster has lost quorum permanently, stop the node first",
                other.name
            ));
        }
        let at = from.display();
        let identity = NodeIdentity::read(from).map_err(|error| format!("{at}: {error}"))?;
        let identity = identity.ok_or_else(|| {
            format!(
                "no cluster snapshot found in {at}; create one with `tollgate cluster snapshot \
                 DIR`"
            )
        })?;
        let id = self.state.lock().id;
        let mut cluster = [0; 16];
        (self.random)(&mut cluster).map_err(|error| error.to_string())?;
        let cluster = ClusterId(u128::from_be_bytes(cluster));
        let address = self.options.peers.get(&self.options.name).cloned().unwrap_or_default();
        let local = Incarnation { id, member: Member { name: self.options.name.clone(), address } };
        let (spec, states) = self.read_backup(recovery, identity.cluster, cluster, &local).await?;
        self.load_previous().await?;
        self.set_aside().await?;
        self.write_identity(cluster, id).await?;
        let mut storage = StoredGroups::default();
        for (group, (last, view)) in (META_GROUP..).zip(states) {
            let mut next =
                self.open_group(cluster, group).await.map_err(|error| error.to_string())?;
            let members = BTreeMap::from([(id, local.member.clone())]);
            let last_membership = Membership::new(Some(last), members.into());
            let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
            let seeded = next.seed(meta, SnapshotData::new(view), id).await;
            seeded.map_err(|error| error.to_string())?;
            storage.replicas.insert(group, next);
        }
        let running = RunningGroups::start(self, id, spec, None, storage).await?;
        self.state.lock().running = Some(Arc::clone(&running));
        log!(
            events::CLUSTER_RECOVERED,
            %cluster,
            from = %at,
            "recovered the cluster from a snapshot; start the other members with empty data \
             directories, and omit `--recover-from` at the next start"
        );
        Ok(running)
    }

    /// The spec and the groups of the new `cluster`, from the backup of the cluster `old`.
    async fn read_backup(
        &self,
        recovery: &Recovery,
        old: ClusterId,
        cluster: ClusterId,
        local: &Incarnation,
    ) -> Result<(ClusterSpec, Vec<(LogId, StateView)>), String> {
        let read = |group| self.read_backup_group(&recovery.dir, GroupRef { cluster: old, group });
        let SalvagedGroup { last, view: StateView::Meta(meta), .. } = read(META_GROUP).await?
        else {
            return Err("the snapshot contains no cluster metadata (Raft group 0)".into());
        };
        let stored = meta.spec().ok_or_else(|| {
            format!(
                "the snapshot in {} contains no list of cluster members",
                recovery.dir.display()
            )
        })?;
        let mut counters = Vec::new();
        for group in 1..=stored.groups() {
            counters.push(read(group).await.map(|it| (it.last, it.view))?);
        }
        let (spec, counters) =
            divide(stored.recovered(cluster, local.clone()), counters, recovery)?;
        let meta = (last, StateView::Meta(meta.inherited(&spec)));
        Ok((spec, std::iter::once(meta).chain(counters).collect()))
    }

    /// Reads the files of the group `owner` from the backup in `from`.
    async fn read_backup_group(
        &self,
        from: &Path,
        owner: GroupRef,
    ) -> Result<SalvagedGroup, String> {
        let (at, group) = (from.display(), owner.group);
        let dir = from.join(DataDir::relative_group_dir(group));
        if !dir.exists() {
            return Err(format!(
                "the snapshot in {at} is incomplete: Raft group {group} is missing"
            ));
        }
        let salvaged =
            durable::salvage(&dir, &self.clock, self.executor, durable::Tolerance::None).await;
        let salvaged = salvaged.map_err(|error| error.to_string())?.ok_or_else(|| {
            format!("the snapshot in {at} is incomplete: Raft group {group} is empty")
        })?;
        if salvaged.owner != owner {
            return Err(format!(
                "the snapshot in {at} is inconsistent: the files of Raft group {group} belong to a \
                 different group or cluster (cluster {})",
                salvaged.owner.cluster
            ));
        }
        Ok(salvaged)
    }
}

async fn open(
    dir: &Path,
    owner: GroupRef,
    clock: &Arc<dyn Clock>,
    executor: BlockingExecutor,
) -> Result<GroupStorage, String> {
    let options = durable::StorageOptions {
        owner,
        durability: Durability::Disk,
        retention: Retention::default(),
        clock: Arc::clone(clock),
        watcher: Arc::new(NoopWatcher),
        executor,
    };
    durable::open(dir, options).await.map_err(|error| error.to_string())
}

/// Closes a group's storage and waits for the final sync.
pub(super) async fn close_storage(storage: GroupStorage) -> Result<(), String> {
    let GroupStorage { log, store, maintenance, .. } = storage;
    drop((log, store));
    maintenance.closed().await.map_err(|error| error.to_string())
}
