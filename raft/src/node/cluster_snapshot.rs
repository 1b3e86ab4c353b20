//! `tollgate cluster snapshot`: saves the newest replica of each group, with or without a quorum.
//!
//! The newest log among a majority of a group's voters has all committed entries, as in an election.
//! With fewer voters, the group may be stale. A snapshot has the layout of a data directory, but
//! cannot be resumed as the node that wrote it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use openraft::alias::SnapshotOf;
use tollgate_core::replica::Selection;

use super::backup::close_storage;
use super::data_dir::{DataDir, DataOptions};
use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::backup::DirReader;
use crate::bootstrap;
use crate::durable::{self, Durability};
use crate::group::GroupId;
use crate::log::Retention;
use crate::machine::{GroupState, NoopWatcher, StateView};
use crate::meta::{ClusterId, Incarnation, META_GROUP};
use crate::snapshot::{GroupRef, SnapshotData};
use crate::types::{LogId, Member, NodeId, SnapshotMeta, TypeConfig, log_id};

type Snapshot = SnapshotOf<TypeConfig, SnapshotData>;

/// Writes every group into `dir`, which must be empty or absent. Returns those that may be stale.
pub(super) async fn write_snapshot(node: &NodeInner, dir: PathBuf) -> Result<Vec<GroupId>, String> {
    require_empty(&dir)?;
    if let Some(reason) = node.update_fence().filter(|_| node.running().is_some()) {
        return Err(reason);
    }
    let Some(running) = node.running() else { return copy_stored(node, dir).await };
    let target = Target::open(node, dir, running.cluster)?;
    let survivors = Survivors::find(node, &running).await;
    let mut stale = Vec::new();
    let mut missing = Vec::new();
    for group in META_GROUP..=running.membership.spec().groups() {
        match survivors.read_newest(group).await {
            Some((copy, is_current)) => {
                stale.extend((!is_current).then_some(group));
                target.write(group, copy.meta, copy.snapshot).await?;
            }
            None if let Some((last, view)) = read_kept(node, running.cluster, group).await => {
                stale.push(group);
                target.write_view(group, last, view).await?;
            }
            None => {
                missing.push(group.to_string());
                target.write_view(group, log_id(1, 1), GroupState::for_group(group).view()).await?;
            }
        }
    }
    target.finish()?;
    if missing.is_empty() {
        return Ok(stale);
    }
    Err(format!(
        "the snapshot is incomplete, and restores these Raft groups empty, because no member that \
         responds runs a replica: {}; if a member still has their files, run the command there, or \
         stop the members and use `tollgate salvage`",
        missing.join(", ")
    ))
}

fn require_empty(dir: &Path) -> Result<(), String> {
    if dir.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        return Err(format!(
            "the snapshot directory {} is not empty; choose a new or empty directory",
            dir.display()
        ));
    }
    Ok(())
}

/// The best log of a group that this node keeps from an earlier incarnation.
async fn read_kept(
    node: &NodeInner,
    cluster: ClusterId,
    group: GroupId,
) -> Option<(LogId, StateView)> {
    let logs = node.stored_logs().logs.into_iter();
    let best = logs
        .filter(|log| log.cluster == cluster && log.group == group)
        .max_by_key(|log| log.last)?;
    Some((best.last?, node.read_previous(&best).await.ok()?.view()))
}

/// Saves the files of a member that waits without running its groups.
async fn copy_stored(node: &NodeInner, dir: PathBuf) -> Result<Vec<GroupId>, String> {
    let failed = |reason: String| {
        format!(
            "this node has not joined a cluster, and its files do not have every group; run the \
             command on another member, or stop the members and name their directories in \
             `--recover-from` ({reason})"
        )
    };
    let own = node.options.data.as_ref().ok_or("this node has not joined a cluster")?;
    let guard = node.membership_lock.lock().await;
    let own = std::slice::from_ref(&own.dir);
    let reader = DirReader::open(own, false, Arc::clone(&node.clock), node.executor);
    let mut reader = reader.map_err(failed)?;
    let mut copies = Vec::from_iter(reader.best(META_GROUP).await.map_err(failed)?);
    let spec = match copies.first().map(|copy| &copy.view) {
        Some(StateView::Meta(meta)) => meta.spec().cloned(),
        _ => None,
    };
    let spec = spec.ok_or_else(|| failed("Raft group 0 is empty".to_owned()))?;
    for group in 1..=spec.groups() {
        copies.extend(reader.best(group).await.map_err(failed)?);
    }
    drop(guard);
    // Reading takes long enough for another snapshot to finish there.
    require_empty(&dir)?;
    let target = Target::open(node, dir, spec.cluster())?;
    for copy in copies {
        target.write_view(copy.owner.group, copy.last, copy.view).await?;
    }
    target.finish()?;
    Ok((META_GROUP..=spec.groups()).collect())
}

/// This node and the members that respond.
struct Survivors<'a> {
    node: &'a NodeInner,
    running: &'a RunningGroups,
    members: Vec<Incarnation>,
}

impl<'a> Survivors<'a> {
    async fn find(node: &'a NodeInner, running: &'a RunningGroups) -> Self {
        let local = node.local_with_members();
        let responses = bootstrap::hello_all(&node.peers, &local).await;
        let mut members = vec![Incarnation { id: running.id, member: Member::default() }];
        for (name, address) in local.peers {
            let peer = responses.get(&name).filter(|it| it.cluster == Some(running.cluster));
            if let Some(peer) = peer.filter(|peer| peer.id != running.id) {
                members.push(Incarnation { id: peer.id, member: Member { name, address } });
            }
        }
        Self { node, running, members }
    }

    /// The newest replica of a group, and whether it has all committed entries.
    async fn read_newest(&self, group: GroupId) -> Option<(Snapshot, bool)> {
        let nothing = Selection::Keys(BTreeSet::new());
        let probes: Vec<_> = self.members.iter().map(|it| self.read(it, group, &nothing)).collect();
        let probes = join_all(probes).await;
        let mut ends = Vec::new();
        for (member, probe) in self.members.iter().zip(probes) {
            ends.extend(probe.map(|probe| (member, probe.meta.last_log_id)));
        }
        ends.sort_by_key(|(_, last)| std::cmp::Reverse(*last));
        for (member, _) in &ends {
            let Some(copy) = self.read(member, group, &Selection::All).await else { continue };
            let is_covered = |id: &&NodeId| {
                ends.iter().any(|(it, last)| it.id == **id && *last <= copy.meta.last_log_id)
            };
            let voters = copy.meta.last_membership.membership().get_joint_config();
            let is_current =
                voters.iter().all(|set| set.iter().filter(is_covered).count() * 2 > set.len());
            return Some((copy, is_current));
        }
        None
    }

    async fn read(&self, from: &Incarnation, group: GroupId, part: &Selection) -> Option<Snapshot> {
        let copy = match from.id == self.running.id {
            true => self.running.group(group)?.at_log_end(self.node.executor).await,
            false => self.running.factory.for_group(group).read_log_end(from, part).await.ok()?,
        };
        copy.meta.last_log_id.is_some().then_some(copy)
    }
}

/// The directory of a snapshot.
struct Target<'a> {
    node: &'a NodeInner,
    id: NodeId,
    cluster: ClusterId,
    files: DataDir,
}

impl<'a> Target<'a> {
    fn open(node: &'a NodeInner, dir: PathBuf, cluster: ClusterId) -> Result<Self, String> {
        // This durability prevents resuming from the snapshot under this node's id.
        let files = DataDir::open(&DataOptions { dir, durability: Durability::Memory }, None);
        let files = files.map_err(|error| error.to_string())?;
        Ok(Self { node, id: node.local().id, cluster, files })
    }

    async fn write_view(&self, group: GroupId, last: LogId, view: StateView) -> Result<(), String> {
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership: Default::default() };
        self.write(group, meta, SnapshotData::new(view)).await
    }

    async fn write(
        &self,
        group: GroupId,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), String> {
        let options = durable::StorageOptions {
            owner: GroupRef { cluster: self.cluster, group },
            durability: Durability::Disk,
            retention: Retention::default(),
            clock: Arc::clone(&self.node.clock),
            watcher: Arc::new(NoopWatcher),
            executor: self.node.executor,
        };
        let storage = durable::open(&self.files.group_dir(group), options).await;
        let mut storage = storage.map_err(|error| error.to_string())?;
        storage.seed(meta, data, self.id).await.map_err(|error| error.to_string())?;
        close_storage(storage).await
    }

    fn finish(self) -> Result<(), String> {
        let name = &self.node.options.name;
        self.files.write_identity(self.cluster, name, self.id, true).map_err(|it| it.to_string())
    }
}
