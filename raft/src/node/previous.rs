//! The logs of this node's earlier incarnations, which it keeps until their groups are repaired.
//!
//! They never vote again. They are read to tell the other members how far each reaches, or which of
//! its files is damaged: see `recovery`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::data_dir::{self, DataDir};
use super::groups::RunningGroups;
use super::inherited::InheritedState;
use super::inner::NodeInner;
use super::log_positions::{Positions, read_positions};
use crate::bootstrap::{StoredLog, StoredLogs};
use crate::durable::{
    self, Durability, NodeIdentity, OpenError, RecoveryError, SalvagedGroup, Tolerance,
};
use crate::events::{self, log};
use crate::group::{Group, GroupId};
use crate::machine::{GroupState, StateView};
use crate::meta::{ClusterId, ClusterSpec, GROUPS_MAX, META_GROUP};
use crate::types::{LogId, NodeId, is_unsent_recovery};

/// The files of one earlier incarnation.
#[derive(Debug, Default)]
pub(super) struct PreviousLogs {
    /// The directory that has its groups.
    dir: PathBuf,
    cluster: Option<ClusterId>,
    logs: Vec<StoredLog>,
    damage: BTreeMap<GroupId, String>,
    /// Whether other members may have stored groups of which this one has no replica.
    has_layout: bool,
    /// Whether its counters were in memory.
    was_in_memory: bool,
    positions: Positions,
}

impl NodeInner {
    /// Reads the logs that this process does not run, before peers are served.
    ///
    /// # Errors
    ///
    /// If a file cannot be read: going on without it could lose what only this node has.
    pub(super) async fn load_previous(&self) -> Result<(), String> {
        let Some(files) = &self.data_dir else { return Ok(()) };
        let dirs = files.previous_dirs();
        let mut dirs = dirs.map_err(|error| format!("cannot read the data directory: {error}"))?;
        if self.running().is_none() && files.has_run() {
            dirs.push(files.groups_dir());
        }
        let mut all = Vec::new();
        for dir in dirs {
            if !self.is_durable() {
                self.check_disposable(&dir).await?;
            }
            all.push(self.read_incarnation(files, dir).await?);
        }
        *self.previous.lock() = all;
        self.load_lost_records(files).await
    }

    async fn read_incarnation(
        &self,
        files: &DataDir,
        dir: PathBuf,
    ) -> Result<PreviousLogs, String> {
        let identity = files.identity_of(&dir);
        let known = identity.as_ref().ok();
        let mut found = PreviousLogs {
            cluster: known.map(|it| it.cluster),
            was_in_memory: known.is_some_and(|it| it.durability == Durability::Memory),
            positions: read_positions(&dir),
            dir,
            ..PreviousLogs::default()
        };
        let mut spec = None;
        for group in META_GROUP..=if self.is_durable() { GROUPS_MAX } else { META_GROUP } {
            let path = found.dir.join(group.to_string());
            let deleted = data_dir::read_tombstone(&found.dir, group);
            if !data_dir::has_log(&path) {
                if !matches!(deleted, Ok(Some(_)))
                    && is_expected(&found.dir, known, spec.as_deref(), group)
                {
                    found
                        .damage
                        .insert(group, format!("the log files of {} are missing", path.display()));
                }
                continue;
            }
            let is_unsynced = group != META_GROUP && known.is_some_and(|it| files.is_unsynced(it));
            let salvaged = match self.read_log(&path, is_unsynced).await? {
                Ok(salvaged) => salvaged,
                Err(reason) => {
                    found.damage.insert(group, reason);
                    continue;
                }
            };
            let last = salvaged.as_ref().map(|it| it.last);
            found.cluster = found.cluster.or(salvaged.as_ref().map(|it| it.owner.cluster));
            let Some(cluster) = found.cluster else { continue };
            if salvaged
                .as_ref()
                .is_some_and(|it| it.owner.cluster != cluster || it.owner.group != group)
            {
                let reason = "and the identity file belong to different groups or clusters";
                found.damage.insert(group, format!("{} {reason}", path.display()));
                continue;
            }
            if let Err(reason) = &identity
                && last.is_some()
            {
                found.damage.insert(group, reason.clone());
            }
            let is_complete = deleted.is_ok_and(|it| it.and_then(|it| it.last) <= last);
            found.logs.push(StoredLog {
                cluster,
                group,
                complete_for: known.filter(|_| is_complete).map(|it| it.node),
                is_unsynced,
                is_running: false,
                last,
                term: salvaged.as_ref().map_or(0, |it| it.term),
                members: salvaged.as_ref().map(|it| it.membership.clone()).unwrap_or_default(),
                is_unsent_recovery: salvaged.as_ref().is_some_and(|it| it.is_unsent_recovery),
            });
            if let Some(SalvagedGroup { view: StateView::Meta(meta), .. }) = salvaged {
                spec = meta.spec().cloned();
                self.inherit(InheritedState::new(last, meta));
            }
        }
        let was_durable = known.is_some_and(|it| it.durability != Durability::Memory);
        found.has_layout = was_durable && spec.is_some_and(|it| it.layout().is_some());
        Ok(found)
    }

    /// Reads a group's directory, or says how it is damaged.
    pub(super) async fn read_log(
        &self,
        dir: &Path,
        is_unsynced: bool,
    ) -> Result<Result<Option<SalvagedGroup>, String>, String> {
        let tolerance = if is_unsynced { Tolerance::UnsyncedTail } else { Tolerance::None };
        match durable::salvage(dir, &self.clock, self.executor, tolerance).await {
            Err(error @ OpenError { reason: RecoveryError::Io(_) | RecoveryError::InUse, .. }) => {
                Err(error.to_string())
            }
            read => Ok(read.map_err(|error| error.to_string())),
        }
    }

    /// The state at the end of a log that this node has reported.
    pub(super) async fn read_previous(&self, log: &StoredLog) -> Result<GroupState, String> {
        let is_same = |it: &StoredLog| {
            (it.cluster, it.group, it.last, it.is_unsynced)
                == (log.cluster, log.group, log.last, log.is_unsynced)
        };
        let dir = self
            .previous
            .lock()
            .iter()
            .find(|it| it.logs.iter().any(is_same))
            .map(|it| it.dir.join(log.group.to_string()));
        let dir = dir.ok_or("the log is no longer stored")?;
        let salvaged =
            self.read_log(&dir, log.is_unsynced).await??.filter(|it| Some(it.last) >= log.last);
        let salvaged =
            salvaged.ok_or_else(|| format!("{} has changed; restart this node", dir.display()))?;
        Ok(GroupState::from_view(salvaged.view))
    }

    /// Sets the logs of an abandoned membership aside. An old copy loses its identity first, so that
    /// no later process takes it for complete.
    pub(super) async fn keep_logs(&self, running: &RunningGroups) -> Result<(), String> {
        let Some(files) = self.data_dir.clone() else { return Ok(()) };
        let has_layout = running.membership.spec().layout().is_some();
        let mut kept = PreviousLogs {
            dir: files.groups_dir(),
            cluster: Some(running.cluster),
            has_layout,
            positions: read_positions(&files.groups_dir()),
            ..PreviousLogs::default()
        };
        let outdated = running.outdated_groups.lock().clone();
        for group in running.replicas().filter(|it| self.is_durable() || it.id() == META_GROUP) {
            let mut log = StoredLog { is_running: false, ..running_log(running, &group) };
            if outdated.contains(&group.id()) {
                let dir = files.group_dir(group.id());
                log.complete_for = None;
                kept.damage.insert(group.id(), format!("{} is an old copy", dir.display()));
            }
            kept.logs.push(log);
        }
        self.previous.lock().push(kept);
        if !outdated.is_empty() {
            self.executor
                .run(move || files.remove_identity())
                .await
                .map_err(data_dir::write_error)?;
        }
        self.set_aside().await
    }

    /// Makes room for a new incarnation. The one before it can never resume afterwards.
    pub(super) async fn set_aside(&self) -> Result<(), String> {
        let Some(files) = self.data_dir.clone() else { return Ok(()) };
        let from = files.groups_dir();
        let moved = self.executor.run(move || files.set_aside()).await;
        let Some(to) = moved.map_err(data_dir::write_error)? else { return Ok(()) };
        for previous in self.previous.lock().iter_mut().filter(|it| it.dir == from) {
            for reason in previous.damage.values_mut() {
                *reason = format!("{reason} (now in {})", to.display());
            }
            previous.dir.clone_from(&to);
        }
        Ok(())
    }

    /// Stops offering the old logs, whose groups are repaired.
    pub(super) async fn release_previous(&self) {
        let Some(files) = self.data_dir.clone() else { return };
        match self.executor.run(move || files.release_previous()).await {
            Ok(()) => self.previous.lock().clear(),
            Err(error) => {
                log!(events::DATA_NOT_MOVED, %error, "cannot move the old logs to `lost`; retrying");
            }
        }
    }

    /// This node's logs of its latest cluster.
    pub(super) fn stored_logs(&self) -> StoredLogs {
        let is_recovering = self.recovery.lock().is_recovering;
        let mut stored =
            StoredLogs { is_durable: self.is_durable(), is_recovering, ..StoredLogs::default() };
        let running = self.running();
        if let Some(running) = &running {
            stored.logs.extend(running.replicas().map(|group| running_log(running, &group)));
        }
        let previous = self.previous.lock();
        // A bootstrap that failed at once leaves empty logs, which hide nothing.
        let has_data = |it: &PreviousLogs| {
            !it.damage.is_empty() || it.logs.iter().any(|log| log.last.is_some())
        };
        let latest = previous.iter().rposition(has_data).unwrap_or(0);
        let cluster = running.map(|it| it.cluster).or_else(|| previous.get(latest)?.cluster);
        for (at, one) in previous.iter().enumerate() {
            if at >= latest || one.cluster == cluster {
                stored.logs.extend(one.logs.iter().cloned());
                stored.damage.extend(one.damage.clone());
                stored.has_counters |= one.has_layout && stored.is_durable
                    || one.logs.iter().any(|log| log.group != META_GROUP && log.last.is_some());
            }
        }
        // After a change of the durability, the counters that it lacks were never on its disk.
        if previous.last().is_some_and(|it| it.was_in_memory) {
            stored.is_durable = false;
        }
        stored
    }

    /// The last entries that this node or its earlier incarnations saw the incarnation `of` have.
    pub(super) fn known_positions(&self, of: NodeId) -> BTreeMap<GroupId, LogId> {
        let mut all = Vec::new();
        for previous in self.previous.lock().iter() {
            let own = previous.positions.range((of, META_GROUP)..=(of, GROUPS_MAX));
            all.extend(own.map(|((_, group), last)| (*group, *last)));
        }
        for group in self.running().iter().flat_map(|running| running.replicas()) {
            all.extend(group.last_known_log(of).map(|last| (group.id(), last)));
        }
        // The map keeps the last of each group.
        all.sort_unstable();
        all.into_iter().collect()
    }

    /// Whether this node keeps counters on disk.
    pub(super) fn is_durable(&self) -> bool {
        self.options.data.iter().any(|data| data.durability != Durability::Memory)
    }
}

/// Whether an incarnation must have a log of this group. Its logs exist before its identity does.
fn is_expected(
    groups: &Path,
    identity: Option<&NodeIdentity>,
    spec: Option<&ClusterSpec>,
    group: GroupId,
) -> bool {
    // Group 0's log exists before any other group's directory.
    let Some(identity) = identity else { return group == META_GROUP && groups.join("1").exists() };
    let is_holder =
        spec.is_some_and(|it| group <= it.groups() && it.is_holder(&identity.name, group));
    group == META_GROUP || is_holder && identity.durability != Durability::Memory
}

fn running_log(running: &RunningGroups, group: &Group) -> StoredLog {
    let (last, members) = group.log_end();
    let vote = group.log().vote();
    StoredLog {
        cluster: running.cluster,
        group: group.id(),
        complete_for: (!group.is_below_floor()).then_some(running.id),
        is_unsynced: false,
        is_running: true,
        last,
        term: vote.map_or(0, |vote| vote.leader_id.term),
        members,
        is_unsent_recovery: is_unsent_recovery(vote, last),
    }
}
