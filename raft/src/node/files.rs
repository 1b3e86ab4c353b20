//! What a node keeps in its folder: who it is, and its groups' own files.
//!
//! ```text
//! FOLDER/lock         held by the process that runs here
//! FOLDER/identity     who ran here last
//! FOLDER/groups/0     what each group keeps: see `durable`
//! FOLDER/lost         groups of an earlier start that this node could not go on with
//! FOLDER/unborn       groups of a start of which nothing came, while `lost` has what a cluster kept
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use tokio::sync::Mutex;

use super::options::NotStarted;
use super::permissions::close_to_others;
use crate::durable::{self, BadIdentity, Durability, FEATURE_LEVEL, Identity, Lock};
use crate::group::GroupId;
use crate::meta::{ClusterId, META_GROUP};
#[cfg(test)]
use crate::sim::planted::{self, Planted};
use crate::types::NodeId;

pub(super) const GROUPS: &str = "groups";
pub(super) const LOST: &str = "lost";
pub(super) const UNBORN: &str = "unborn";

/// Where a node keeps what is to outlast its process, and how surely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data {
    /// The folder; it is made if there is none.
    pub folder: PathBuf,
    /// What the counters outlast. What group 0 knows outlasts a loss of power in any case.
    pub durability: Durability,
}

/// What an earlier process left, as far as its identity tells.
pub(super) enum Left {
    /// Nothing that a node could go on with; this is why, if there was something.
    Nothing(Option<String>),
    /// A node that may go on, if its groups have everything.
    Node(Identity),
}

/// The folder of this node, which no other process uses meanwhile.
pub(super) struct Files {
    data: Data,
    /// This run of the kernel.
    boot: Option<String>,
    _lock: Lock,
    /// Held while a group's state is written down.
    pub(super) turn: Mutex<()>,
}

impl Files {
    /// Takes the folder for this process.
    ///
    /// # Errors
    ///
    /// If another one has it, or it cannot be used.
    pub(super) fn open(data: &Data, boot: Option<String>) -> Result<Self, NotStarted> {
        let at = || data.folder.display().to_string();
        let lock = Lock::take(&data.folder).map_err(|error| NotStarted::Folder(at(), error))?;
        let lock = lock.ok_or_else(|| NotStarted::InUse(at()))?;
        close_to_others(&data.folder);
        Ok(Self { data: data.clone(), boot, _lock: lock, turn: Mutex::default() })
    }

    /// How surely a group keeps what it acknowledged.
    pub(super) fn durability_of(&self, group: GroupId) -> Durability {
        if group == META_GROUP { Durability::Disk } else { self.data.durability }
    }

    /// Where a group's files are in a folder like this one.
    pub(super) fn group_of(group: GroupId) -> PathBuf {
        Path::new(GROUPS).join(group.to_string())
    }

    /// Where a group's files are.
    pub(super) fn group(&self, group: GroupId) -> PathBuf {
        self.data.folder.join(Self::group_of(group))
    }

    /// Where a group's files are that were put aside.
    pub(super) fn lost(&self, group: GroupId) -> PathBuf {
        self.data.folder.join(LOST).join(group.to_string())
    }

    /// Who ran here last, if a node may go on as the same.
    ///
    /// # Errors
    ///
    /// If only people can say what is to become of the folder.
    pub(super) fn left(&self, name: &str) -> Result<Left, String> {
        let at = self.data.folder.display();
        let identity = match Identity::read(&self.data.folder) {
            Ok(None) => return Ok(Left::Nothing(None)),
            Ok(Some(identity)) => identity,
            Err(damaged @ BadIdentity::Damaged) => {
                return Ok(Left::Nothing(Some(damaged.to_string())));
            }
            Err(error @ (BadIdentity::Newer { .. } | BadIdentity::Io(_))) => {
                return Err(format!("{at}: {error}"));
            }
        };
        if identity.name != name {
            let other = &identity.name;
            return Err(format!("{at} is the folder of node {other}, and this one is {name}"));
        }
        let may_go_on = identity.may_go_on(true, self.data.durability, self.boot.as_deref());
        #[cfg(test)]
        let may_go_on = may_go_on
            || identity.durability == Durability::Os && planted::is(Planted::IgnoredIdentity);
        if !may_go_on {
            let why = match identity.durability {
                Durability::Memory => "its counters were in memory",
                Durability::Os | Durability::Disk => {
                    "the machine went down before everything was synced to disk"
                }
            };
            return Ok(Left::Nothing(Some(why.into())));
        }
        Ok(Left::Node(identity))
    }

    /// Notes who runs here now, or did when it ended well.
    pub(super) fn note(
        &self,
        cluster: ClusterId,
        name: &str,
        node: NodeId,
        is_clean: bool,
    ) -> io::Result<()> {
        let identity = Identity {
            cluster,
            name: name.into(),
            node,
            durability: self.data.durability,
            boot: self.boot.clone(),
            is_clean,
            feature_level: FEATURE_LEVEL,
        };
        identity.write(&self.data.folder)
    }

    /// Puts the groups of an earlier start aside, in the place of those that were put there before;
    /// if these are to be kept, beside them.
    pub(super) fn set_aside(&self, is_lost_kept: bool) -> io::Result<()> {
        let groups = self.data.folder.join(GROUPS);
        if !groups.exists() {
            return Ok(());
        }
        let aside = self.data.folder.join(if is_lost_kept { UNBORN } else { LOST });
        // If the process ends in between, the groups are still where they were.
        durable::remove(&aside)?;
        fs::rename(groups, aside)
    }

    /// Whether every group up to this one has a folder: whoever removed one by hand takes the node's
    /// memory away.
    pub(super) fn has_groups(&self, last: GroupId) -> bool {
        (META_GROUP..=last).all(|group| is_filled(&self.group(group)))
    }
}

fn is_filled(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|mut files| files.next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(folder: &Path, durability: Durability) -> Files {
        Files::open(&Data { folder: folder.join("data"), durability }, None).unwrap()
    }

    #[test]
    fn a_folder_is_one_nodes_and_another_name_is_told_so() {
        let folder = tempfile::tempdir().unwrap();
        let files = files(folder.path(), Durability::Disk);
        assert!(matches!(Files::open(&files.data, None), Err(NotStarted::InUse(_))));
        assert!(matches!(files.left("a"), Ok(Left::Nothing(None))));
        files.note(ClusterId(7), "a", 5, false).unwrap();
        assert!(matches!(files.left("a"), Ok(Left::Node(Identity { node: 5, .. }))));
        let refused = files.left("b").err().unwrap();
        assert!(refused.contains("node a") && refused.contains("data"), "{refused}");
    }

    #[test]
    fn counters_that_were_in_memory_are_not_gone_on_with() {
        let folder = tempfile::tempdir().unwrap();
        files(folder.path(), Durability::Memory).note(ClusterId(7), "a", 5, true).unwrap();
        let left = files(folder.path(), Durability::Disk).left("a");
        assert!(matches!(left, Ok(Left::Nothing(Some(_)))));
    }

    #[test]
    fn what_is_set_aside_takes_the_place_of_what_was() {
        let folder = tempfile::tempdir().unwrap();
        let files = files(folder.path(), Durability::Disk);
        files.set_aside(false).unwrap();
        for round in ["first", "second"] {
            fs::create_dir_all(files.group(0)).unwrap();
            assert!(!files.has_groups(0));
            fs::write(files.group(0).join(round), "").unwrap();
            assert!(files.has_groups(0) && !files.has_groups(1));
            files.set_aside(false).unwrap();
            assert!(!files.has_groups(0));
        }
        let lost = files.lost(0);
        assert!(lost.join("second").exists() && !lost.join("first").exists());
        // What a cluster kept stays, whatever comes to nothing after it.
        for _ in 0..2 {
            fs::create_dir_all(files.group(0)).unwrap();
            files.set_aside(true).unwrap();
        }
        assert!(lost.join("second").exists() && !files.group(0).exists());
    }
}
