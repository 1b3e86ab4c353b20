//! A node's data directory: its identity and its groups' files.
//!
//! ```text
//! DIR/lock       held by the running process
//! DIR/identity   the node that last ran here
//! DIR/time-guess the last trusted time, until a majority confirms the clock: see `clocks`
//! DIR/claimants  the members whose data fences this one: see `claimants`
//! DIR/groups/0   each group's storage: see `durable`
//! DIR/groups/3.deleted  the tombstone of a replica that has moved away
//! DIR/groups/positions  how far the members' logs had reached: see `log_positions`
//! DIR/previous/N the groups and the identity of an earlier incarnation, until all are repaired
//! DIR/lost       what `previous` held at the last repair
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use tokio::sync::Mutex;
use tollgate_runtime::private_fs;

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
pub(super) const PREVIOUS: &str = "previous";
const IDENTITY: &str = "identity";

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

    pub(super) fn groups_dir(&self) -> PathBuf {
        self.data.dir.join(GROUPS)
    }

    /// Where earlier versions set a group's files aside.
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
            Err(corrupt @ (IdentityError::Corrupt | IdentityError::OlderLogs(_))) => {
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

    /// The members that have a directory beside that of the member `own`.
    pub(super) fn sibling_members(&self, own: &str) -> BTreeMap<String, PathBuf> {
        let root = self.data.dir.parent().filter(|_| self.data.dir.ends_with(own));
        root.map(durable::member_dirs).unwrap_or_default()
    }

    /// Whether an incarnation has left files that are not set aside yet.
    pub(super) fn has_run(&self) -> bool {
        self.groups_dir().exists() || self.data.dir.join(IDENTITY).exists()
    }

    /// The identity that belongs to a directory of groups, or why there is none.
    pub(super) fn identity_of(&self, groups: &Path) -> Result<NodeIdentity, String> {
        let is_aside = groups != self.groups_dir() || groups.join(IDENTITY).exists();
        let dir = if is_aside { groups } else { &self.data.dir };
        let file = dir.join(IDENTITY);
        let identity = NodeIdentity::read(dir).map_err(|error| match error {
            IdentityError::OlderLogs(_) => format!("{}: {error}", groups.display()),
            _ => format!("{}: {error}", file.display()),
        })?;
        identity.ok_or_else(|| format!("file {} is missing", file.display()))
    }

    /// Whether the machine went down before that incarnation had synced its counters.
    pub(super) fn is_unsynced(&self, identity: &NodeIdentity) -> bool {
        !identity.can_resume(true, Durability::Os, self.boot.as_deref())
    }

    pub(super) fn remove_identity(&self) -> io::Result<()> {
        fs::remove_file(self.data.dir.join(IDENTITY))
    }

    /// The groups of earlier incarnations, oldest first.
    pub(super) fn previous_dirs(&self) -> io::Result<Vec<PathBuf>> {
        let entries = match fs::read_dir(self.data.dir.join(PREVIOUS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut dirs = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        dirs.retain(|dir| number_of(dir).is_some());
        dirs.sort();
        Ok(dirs)
    }

    /// Moves the last incarnation's files to `previous`, and returns their new directory.
    pub(super) fn set_aside(&self) -> io::Result<Option<PathBuf>> {
        if !self.has_run() {
            return Ok(None);
        }
        let (groups, previous) = (self.groups_dir(), self.data.dir.join(PREVIOUS));
        let last = self.previous_dirs()?.last().and_then(|dir| number_of(dir));
        let aside = previous.join(format!("{:016x}", last.unwrap_or(0).saturating_add(1)));
        private_fs::create_dir(&groups)?;
        private_fs::create_dir(&previous)?;
        // The identity goes first, so that a crash never leaves one without its groups.
        if self.data.dir.join(IDENTITY).exists() {
            fs::rename(self.data.dir.join(IDENTITY), groups.join(IDENTITY))?;
        }
        fs::rename(groups, &aside)?;
        for dir in [&aside, &previous, &self.data.dir] {
            fs::File::open(dir)?.sync_all()?;
        }
        Ok(Some(aside))
    }

    /// Moves the earlier incarnations' files to `lost`, in the place of those moved before.
    pub(super) fn release_previous(&self) -> io::Result<()> {
        let (previous, lost) = (self.data.dir.join(PREVIOUS), self.data.dir.join(LOST));
        if !previous.exists() {
            return Ok(());
        }
        durable::remove(&lost)?;
        fs::rename(previous, lost)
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

fn number_of(previous: &Path) -> Option<u64> {
    u64::from_str_radix(previous.file_name()?.to_str()?, 16).ok()
}

/// The tombstone of a deleted replica in a directory of groups.
pub(super) fn read_tombstone(groups: &Path, group: GroupId) -> io::Result<Option<Tombstone>> {
    Tombstone::read(groups, &tombstone_name(group))
}

/// Whether a group's directory has more than what a crash during its creation leaves.
pub(super) fn has_log(dir: &Path) -> bool {
    let is_content =
        |path: PathBuf| !path.ends_with("lock") && path.extension().is_none_or(|it| it != "new");
    match fs::read_dir(dir) {
        Ok(mut entries) => entries.any(|entry| entry.map_or(true, |it| is_content(it.path()))),
        // Opening it reports the error.
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(super) fn write_error(error: io::Error) -> String {
    format!("cannot write to the data directory: {error}")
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
    fn set_aside_keeps_every_incarnation() {
        let dir = tempfile::tempdir().unwrap();
        let files = data_dir(dir.path(), Durability::Disk);
        assert_eq!(files.set_aside().unwrap(), None);
        for node in [5, 3] {
            fs::create_dir_all(files.group_dir(0)).unwrap();
            fs::write(files.group_dir(0).join("1.log"), "").unwrap();
            files.write_identity(ClusterId(7), "a", node, true).unwrap();
            assert!(has_log(&files.set_aside().unwrap().unwrap().join("0")) && !files.has_run());
        }
        let dirs = files.previous_dirs().unwrap();
        assert!(dirs.iter().map(|dir| files.identity_of(dir).unwrap().node).eq([5, 3]));
        files.release_previous().unwrap();
        assert!(files.previous_dirs().unwrap().is_empty());
        assert_eq!(fs::read_dir(files.data.dir.join(LOST)).unwrap().count(), 2);
    }
}
