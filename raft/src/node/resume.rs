//! Resumes a node under the identity stored in its data directory.

use std::io::ErrorKind;
use std::sync::Arc;

use openraft::EntryPayload;

use super::backup::close_storage;
use super::data_dir::{DataDir, PreviousRun, has_log, read_tombstone};
use super::groups::{RunningGroups, StoredGroups};
use super::inner::NodeInner;
use super::log_positions::load_log_positions;
use super::recovery::REMEDY;
use crate::durable::{GroupStorage, NodeIdentity, OpenError, RecoveryError};
use crate::events::{self, log};
use crate::group::GroupId;
use crate::meta::{ClusterSpec, META_GROUP};

impl NodeInner {
    /// Starts the stored groups under their previous id. `None` if they are absent or may lack
    /// acknowledged data: the node is then a new one.
    ///
    /// # Errors
    ///
    /// If an operator must decide what to do with the directory.
    pub(super) async fn resume(&self) -> Result<Option<Arc<RunningGroups>>, String> {
        let Some(files) = &self.data_dir else { return Ok(None) };
        let resumed = self.start_stored(files).await?;
        self.load_previous().await?;
        let why = match resumed {
            Ok(running) => return Ok(Some(running)),
            Err(why) => why,
        };
        let damage = self.stored_logs().damage;
        if self.is_single()
            && let Some(reason) = damage.values().next()
        {
            return Err(format!("{reason}; {REMEDY}"));
        }
        if let Some(error) = damage.get(&META_GROUP) {
            log!(
                events::INHERITED_STATE_UNREADABLE,
                error,
                "this node's records, such as API keys, are damaged; check the disk"
            );
        }
        self.log_inherited();
        match damage.into_values().next().or(why) {
            Some(why) if self.is_durable() => log!(
                events::DATA_NOT_RESUMED,
                why,
                "cannot resume from the data directory; starting as a new member, which keeps the \
                 old files until each Raft group is repaired from its best replica"
            ),
            Some(why) => log!(
                events::DATA_NOT_RESUMED.minor(),
                why,
                "no counters to restore from the data directory"
            ),
            None => {}
        }
        Ok(None)
    }

    /// Starts the stored groups, or says why they cannot resume, if there are any.
    async fn start_stored(
        &self,
        files: &DataDir,
    ) -> Result<Result<Arc<RunningGroups>, Option<String>>, String> {
        let identity = match files.previous_run(&self.options.name)? {
            PreviousRun::Unusable(why) => return Ok(Err(why)),
            PreviousRun::Resumable(identity) => identity,
        };
        let mut opened = StoredGroups::default();
        let spec = match self.open_all(files, &identity, &mut opened).await? {
            Ok(spec) => spec,
            Err(why) => {
                // They are read again as an earlier incarnation's.
                for group in opened.replicas.into_values() {
                    close_storage(group).await?;
                }
                return Ok(Err(Some(why)));
            }
        };
        let id = identity.node;
        self.write_identity(identity.cluster, id).await?;
        let running = RunningGroups::start(self, id, spec, None, opened).await?;
        load_log_positions(files, &running);
        let mut state = self.state.lock();
        state.replace_id(id);
        state.running = Some(Arc::clone(&running));
        Ok(Ok(running))
    }

    /// Opens everything that the node of `identity` had, or says what is missing.
    async fn open_all(
        &self,
        files: &DataDir,
        identity: &NodeIdentity,
        opened: &mut StoredGroups,
    ) -> Result<Result<ClusterSpec, String>, String> {
        if !has_log(&files.group_dir(META_GROUP)) {
            return Ok(Err("the data directory contains no Raft logs".into()));
        }
        let meta = match self.open_stored(identity, META_GROUP).await? {
            Ok(meta) => opened.replicas.entry(META_GROUP).or_insert(meta),
            Err(reason) => return Ok(Err(reason)),
        };
        let Some(spec) = stored_spec(meta).filter(|it| it.member(identity.node).is_some()) else {
            return Ok(Err("the node stopped before it had joined the cluster".into()));
        };
        self.check_level(&spec)?;
        // The stored layout may be older than the directories, so those decide what is opened.
        for group in 1..=spec.groups() {
            match read_tombstone(&files.groups_dir(), group) {
                Ok(found) => opened.tombstones.extend(found.map(|found| (group, found))),
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    return Ok(Err(error.to_string()));
                }
                Err(error) => return Err(format!("cannot read the data directory: {error}")),
            }
            if has_log(&files.group_dir(group)) {
                match self.open_stored(identity, group).await? {
                    Ok(replica) => drop(opened.replicas.insert(group, replica)),
                    Err(reason) => return Ok(Err(reason)),
                }
            } else if spec.is_holder(&identity.name, group)
                && !opened.tombstones.contains_key(&group)
            {
                return Ok(
                    Err("the log of a Raft group is missing from the data directory".into()),
                );
            }
        }
        Ok(Ok(ClusterSpec::clone(&spec)))
    }

    /// Fails if this node cannot read what the cluster writes.
    pub(super) fn check_level(&self, spec: &ClusterSpec) -> Result<(), String> {
        if spec.level() > self.options.level() {
            return Err(format!(
                "the stored data requires feature level {}, but this node supports at most {}; \
                 upgrade this node, or raise `cluster.max_feature_level`",
                spec.level(),
                self.options.level()
            ));
        }
        Ok(())
    }

    /// Opens a stored group, or says how it is damaged.
    async fn open_stored(
        &self,
        identity: &NodeIdentity,
        group: GroupId,
    ) -> Result<Result<GroupStorage, String>, String> {
        match self.open_group(identity.cluster, group).await {
            Err(error @ OpenError { reason: RecoveryError::Io(_) | RecoveryError::InUse, .. }) => {
                Err(error.to_string())
            }
            opened => Ok(opened.map_err(|error| error.to_string())),
        }
    }
}

/// The spec in a loaded group 0. The bootstrap entry's commit may be on no disk, but a cluster has
/// only one such entry and this node accepted it.
fn stored_spec(opened: &GroupStorage) -> Option<Arc<ClusterSpec>> {
    let mut meta = opened.machine.read(|machine| machine.meta().cloned())?;
    for entry in opened.memory.range(..) {
        if meta.spec().is_some() {
            break;
        }
        if let EntryPayload::Normal(data) = entry.payload {
            meta.apply(&data.0);
        }
    }
    meta.spec().cloned()
}
