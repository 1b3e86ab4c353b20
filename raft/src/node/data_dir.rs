//! A node's data directory: its identity and its groups' files.
//!
//! ```text
//! DIR/lock       held by the running process
//! DIR/identity   the node that last ran here
//! DIR/groups/0   each group's storage: see `durable`
//! DIR/groups/3.deleted  the tombstone of a replica that has moved away
//! DIR/lost       groups of an earlier incarnation that this node could not resume
//! DIR/unborn     groups of an abortive incarnation, while `lost` holds a cluster's data
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use tokio::sync::Mutex;

use super::options::StartError;
use super::permissions::restrict_permissions;
use crate::durable::{
    self, DirLock, Durability, FEATURE_LEVEL, IdentityError, NodeIdentity, Tombstone,
};
use crate::group::GroupId;
use crate::meta::{ClusterId, META_GROUP};
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};
use crate::types::NodeId;

pub(super) const GROUPS: &str = "groups";
pub(super) const LOST: &str = "lost";
pub(super) const UNBORN: &str = "unborn";
/// The directory of a group while it is being deleted.
const TRASH: &str = "trash";

/// Where a node persists its state, and how durably.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataOptions {
    /// The data directory, which is created if it is missing.
    pub dir: PathBuf,
    /// The counters' durability. Group 0 always survives a power loss.
    pub durability: Durability,
}

/// What the identity file says about the previous process.
pub(super) enum PreviousRun {
    /// Nothing to resume from; with the reason, if there was state.
    Unusable(Option<String>),
    /// The node may resume if its groups are complete.
    Resumable(NodeIdentity),
}

/// The folder of this node, which no other process uses meanwhile.
pub(super) struct DataDir {
    data: DataOptions,
    /// The kernel boot id.
    boot: Option<String>,
    _lock: DirLock,
    /// Held while a group's snapshot is written.
    pub(super) snapshot_lock: Mutex<()>,
}

impl DataDir {
    /// Locks the directory for this process.
    ///
    /// # Errors
    ///
    /// If another one has it, or it cannot be used.
    pub(super) fn open(data: &DataOptions, boot: Option<String>) -> Result<Self, StartError> {
        let at = || data.dir.display().to_string();
        let lock = DirLock::try_acquire(&data.dir).map_err(|error| StartError::Dir(at(), error))?;
        let lock = lock.ok_or_else(|| StartError::InUse(at()))?;
        restrict_permissions(&data.dir);
        Ok(Self { data: data.clone(), boot, _lock: lock, snapshot_lock: Mutex::default() })
    }

    /// A group's durability.
    pub(super) fn durability_of(&self, group: GroupId) -> Durability {
        if group == META_GROUP { Durability::Disk } else { self.data.durability }
    }

    /// A group's directory, relative to the data directory.
    pub(super) fn relative_group_dir(group: GroupId) -> PathBuf {
        Path::new(GROUPS).join(group.to_string())
    }

    pub(super) fn group_dir(&self, group: GroupId) -> PathBuf {
        self.data.dir.join(Self::relative_group_dir(group))
    }

    /// The directory for a group's files that were set aside.
    pub(super) fn lost_dir(&self, group: GroupId) -> PathBuf {
        self.data.dir.join(LOST).join(group.to_string())
    }

    /// Reads the previous identity and checks whether it can be resumed.
    ///
    /// # Errors
    ///
    /// If an operator must decide what to do with the directory.
    pub(super) fn previous_run(&self, name: &str) -> Result<PreviousRun, String> {
        let at = self.data.dir.display();
        let identity = match NodeIdentity::read(&self.data.dir) {
            Ok(None) => return Ok(PreviousRun::Unusable(None)),
            Ok(Some(identity)) => identity,
            Err(corrupt @ IdentityError::Corrupt) => {
                return Ok(PreviousRun::Unusable(Some(corrupt.to_string())));
            }
            Err(error @ (IdentityError::Newer { .. } | IdentityError::Io(_))) => {
                return Err(format!("{at}: {error}"));
            }
        };
        if identity.name != name {
            let other = &identity.name;
            return Err(format!(
                "the data directory {at} belongs to node `{other}`, but this node is `{name}`; \
                 give each node its own directory"
            ));
        }
        let can_resume = identity.can_resume(true, self.data.durability, self.boot.as_deref());
        #[cfg(test)]
        let can_resume = can_resume
            || identity.durability == Durability::Os
                && bugs::is_active(InjectedBug::IgnoredIdentity);
        if !can_resume {
            let reason = match identity.durability {
                Durability::Memory => "the previous run kept its counters only in memory",
                Durability::Os | Durability::Disk => {
                    "the machine went down before everything was synced to disk"
                }
            };
            return Ok(PreviousRun::Unusable(Some(reason.into())));
        }
        Ok(PreviousRun::Resumable(identity))
    }

    /// Writes the identity file, at startup or clean shutdown.
    pub(super) fn write_identity(
        &self,
        cluster: ClusterId,
        name: &str,
        node: NodeId,
        is_clean: bool,
    ) -> io::Result<()> {
        let identity = NodeIdentity {
            cluster,
            name: name.into(),
            node,
            durability: self.data.durability,
            boot: self.boot.clone(),
            is_clean,
            feature_level: FEATURE_LEVEL,
        };
        identity.write(&self.data.dir)
    }

    /// Moves an earlier incarnation's groups aside, replacing those moved before or, if they must
    /// be kept, next to them.
    pub(super) fn set_aside(&self, keep_lost: bool) -> io::Result<()> {
        let groups = self.data.dir.join(GROUPS);
        if !groups.exists() {
            return Ok(());
        }
        let aside = self.data.dir.join(if keep_lost { UNBORN } else { LOST });
        // If the process ends in between, the groups are still where they were.
        durable::remove(&aside)?;
        fs::rename(groups, aside)
    }

    /// Whether a group has a directory; deleting one by hand loses the node's state.
    pub(super) fn has_group(&self, group: GroupId) -> bool {
        is_nonempty(&self.group_dir(group))
    }

    /// The tombstone of a group's deleted replica.
    pub(super) fn tombstone(&self, group: GroupId) -> io::Result<Option<Tombstone>> {
        Tombstone::read(&self.data.dir.join(GROUPS), &tombstone_name(group))
    }

    /// Replaces a group's files by its tombstone. A crash leaves all of them or none.
    pub(super) fn delete_group(&self, group: GroupId, tombstone: &Tombstone) -> io::Result<()> {
        if self.durability_of(group) == Durability::Memory {
            return Ok(());
        }
        let groups = self.data.dir.join(GROUPS);
        tombstone.write(&groups, &tombstone_name(group))?;
        let trash = groups.join(TRASH);
        durable::remove(&trash)?;
        if self.group_dir(group).exists() {
            fs::rename(self.group_dir(group), &trash)?;
            fs::File::open(&groups)?.sync_all()?;
        }
        durable::remove(&trash)
    }
}

fn tombstone_name(group: GroupId) -> String {
    format!("{group}.deleted")
}

fn is_nonempty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data_dir(dir: &Path, durability: Durability) -> DataDir {
        DataDir::open(&DataOptions { dir: dir.join("data"), durability }, None).unwrap()
    }

    #[test]
    fn data_dir_refuses_other_nodes() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = data_dir(dir.path(), Durability::Disk);
        assert!(matches!(DataDir::open(&data_dir.data, None), Err(StartError::InUse(_))));
        assert!(matches!(data_dir.previous_run("a"), Ok(PreviousRun::Unusable(None))));
        data_dir.write_identity(ClusterId(7), "a", 5, false).unwrap();
        assert!(matches!(
            data_dir.previous_run("a"),
            Ok(PreviousRun::Resumable(NodeIdentity { node: 5, .. }))
        ));
        let refused = data_dir.previous_run("b").err().unwrap();
        assert!(refused.contains("`a`") && refused.contains("/data"), "{refused}");
    }

    #[test]
    fn memory_durability_is_not_resumable() {
        let dir = tempfile::tempdir().unwrap();
        data_dir(dir.path(), Durability::Memory)
            .write_identity(ClusterId(7), "a", 5, true)
            .unwrap();
        let previous_run = data_dir(dir.path(), Durability::Disk).previous_run("a");
        assert!(matches!(previous_run, Ok(PreviousRun::Unusable(Some(_)))));
    }

    #[test]
    fn set_aside_replaces_previous_groups() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = data_dir(dir.path(), Durability::Disk);
        data_dir.set_aside(false).unwrap();
        for round in ["first", "second"] {
            fs::create_dir_all(data_dir.group_dir(0)).unwrap();
            assert!(!data_dir.has_group(0));
            fs::write(data_dir.group_dir(0).join(round), "").unwrap();
            assert!(data_dir.has_group(0) && !data_dir.has_group(1));
            data_dir.set_aside(false).unwrap();
            assert!(!data_dir.has_group(0));
        }
        let lost = data_dir.lost_dir(0);
        assert!(lost.join("second").exists() && !lost.join("first").exists());
        // A cluster's state survives any later failed bootstraps.
        for _ in 0..2 {
            fs::create_dir_all(data_dir.group_dir(0)).unwrap();
            data_dir.set_aside(true).unwrap();
        }
        assert!(lost.join("second").exists() && !data_dir.group_dir(0).exists());
    }
}
