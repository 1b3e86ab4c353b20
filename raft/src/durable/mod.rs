//! What a group keeps on the disk, so that its node is the same node after a restart: every change of
//! its log, in segments, and its state now and then, as a snapshot.
//!
//! ```text
//! GROUP/0000000000000003.log              changes of the log; the oldest go when a snapshot has them
//! GROUP/0000000000000004.log
//! GROUP/00000000000000051234.snapshot     the state up to that entry
//! GROUP/lock                              held by the process that writes
//! ```
//!
//! [`open`] makes a log and a state of such a folder, which `openraft` goes on from. Memory keeps as
//! little of the log as without a disk; what openraft purges there, the disk still has until a
//! snapshot covers it. So a state is written down when the log has grown as long as the state is, not
//! whenever memory is short.
//!
//! What is here decides nothing about votes: [`Identity`] says whether a node may go on as the one
//! that wrote the folder.

mod change;
mod folder;
mod frame;
mod identity;
mod keeper;
mod log;
mod queue;
mod replay;
mod segments;
mod snapshots;
mod whole;
mod writer;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use tollgate_core::time::Clock;

pub use self::folder::Lock;
use self::folder::{Folder, OnDisk};
pub use self::identity::{BadIdentity, FEATURE_LEVEL, Identity, boot_id};
pub use self::keeper::{Keeper, Limits};
pub use self::log::DurableLog;
use self::queue::Queue;
use self::replay::{Replayed, replay};
use self::segments::Segments;
pub use self::snapshots::{BadFile, Snapshots};
pub use self::whole::{Whole, whole};
use self::writer::{SEGMENT_BYTES, Style, Writer};
use crate::log::{MemoryLog, Retention};
use crate::machine::{Machine, SharedMachine, StateMachine, Watcher};
use crate::snapshot::{SnapshotData, Whose, Work};
use crate::types::{NodeId, RaftVote, SnapshotMeta};

/// What a group's log outlasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Nothing: it is in memory.
    #[default]
    Memory,
    /// The process: the operating system has what is acknowledged, and the disk a second later.
    Os,
    /// A loss of power: the disk has what is acknowledged.
    Disk,
}

/// What a group is opened with.
#[derive(Clone)]
pub struct Options {
    /// Which group of which cluster.
    pub whose: Whose,
    /// What its log is to outlast.
    pub durability: Durability,
    /// How much of the log is in memory.
    pub retention: Retention,
    /// Notes when entries came.
    pub clock: Arc<dyn Clock>,
    /// Is told of entries as they are applied, those of the log that is read too.
    pub watcher: Arc<dyn Watcher>,
    /// Where files are read and written.
    pub work: Work,
}

/// A group's log and state.
pub struct Opened {
    /// What openraft writes to: for `Raft::new`.
    pub log: DurableLog,
    /// What openraft applies entries to: for `Raft::new`.
    pub store: StateMachine,
    /// The same log, to look at and to trim.
    pub memory: MemoryLog,
    /// The same state, to look at.
    pub machine: SharedMachine,
    /// What has to go on beside it.
    pub keeper: Keeper,
}

impl Opened {
    /// Has a group that is empty begin with a state that others had, as `node`.
    ///
    /// # Errors
    ///
    /// If it cannot be written, or nothing was ever applied to that state.
    pub(crate) async fn begin_with(
        &mut self,
        meta: SnapshotMeta,
        data: SnapshotData,
        node: NodeId,
    ) -> io::Result<()> {
        let last = meta.last_log_id.ok_or_else(|| io::Error::other("the state is empty"))?;
        // The next term must be a later one than that of the last entry.
        self.log.save_vote(&RaftVote::new(last.leader_id.term, node)).await?;
        self.store.install_snapshot(&meta, data).await?;
        self.log.purge(last).await?;
        self.memory.was_read();
        Ok(())
    }
}

/// Why a group was not opened.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", folder.display())]
pub struct NotOpened {
    /// The group's folder.
    pub folder: PathBuf,
    /// The reason.
    pub why: Why,
}

/// What is wrong with a group's folder.
#[derive(Debug, thiserror::Error)]
pub enum Why {
    /// Two processes would spoil it.
    #[error("another process uses this folder")]
    InUse,
    /// It is not as it was written, and no interrupted write can have left it so.
    #[error("{file} is damaged at byte {at}")]
    Damaged {
        /// Which file.
        file: String,
        /// Where the first thing begins that cannot be read.
        at: u64,
    },
    /// It is gone.
    #[error("{file} is missing")]
    Missing {
        /// Which file.
        file: String,
    },
    /// It was written by another group, or another cluster's.
    #[error("{file} is of group {} of cluster {}", whose.group, whose.cluster)]
    Stranger {
        /// Which file.
        file: String,
        /// Whose it is.
        whose: Whose,
    },
    /// No snapshot can be taken; this is what is wrong with the newest.
    #[error("{file}: {why}")]
    Snapshot {
        /// Which file.
        file: String,
        /// The reason.
        why: BadFile,
    },
    /// Neither a snapshot nor the log has it.
    #[error("the entry at {index} is missing")]
    Gap {
        /// Where it should be.
        index: u64,
    },
    /// The folder cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Opens the log and the state of a group, which are empty if `folder` is or does not exist. With
/// [`Durability::Memory`] they always are, and the folder is not looked at.
///
/// The state has every entry that was known to be committed. Entries count as received now, so that
/// log time stood still meanwhile, and runs behind real time.
///
/// # Errors
///
/// If the folder does not surely have all that was acknowledged, or cannot be used. It is left as it
/// is; [`remove`] makes room for another start.
pub async fn open(folder: &Path, options: Options) -> Result<Opened, NotOpened> {
    if options.durability == Durability::Memory {
        return Ok(in_memory(&options));
    }
    let path = folder.to_owned();
    let opened = options.work.run(move || match OnDisk::open(&path)? {
        Some(folder) => open_in(Arc::new(folder), &options, SEGMENT_BYTES),
        None => Err(Why::InUse),
    });
    opened.await.map_err(|why| NotOpened { folder: folder.to_owned(), why })
}

/// Removes a group's folder, if there is one: of a group that is over, or whose node cannot go on as
/// the one that wrote it.
///
/// # Errors
///
/// If it cannot be removed.
pub fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn in_memory(options: &Options) -> Opened {
    let Options { whose, clock, watcher, work, .. } = options;
    let memory = MemoryLog::new(Arc::clone(clock), Machine::read_stamp(whose.group));
    let machine = SharedMachine::new(Machine::of_group(whose.group));
    let store = StateMachine::new(machine.clone(), memory.clone(), Arc::clone(watcher), *work);
    let log = DurableLog::new(memory.clone(), None);
    Opened { log, store, memory, machine, keeper: Keeper::of_nothing() }
}

fn open_in(folder: Arc<dyn Folder>, options: &Options, segment_bytes: u64) -> Result<Opened, Why> {
    let Options { whose, durability, work, .. } = *options;
    let replayed = replay(&*folder, options)?;
    let Replayed { memory, machine, mut store, tail, snapshot, segments, end } = replayed;
    memory.was_read();
    // A process that was killed may have left what only the operating system has. From here on the log
    // builds upon it.
    segments.iter().try_for_each(|segment| folder.sync_file(&segments::name(segment.number)))?;
    folder.sync()?;
    let segments = Arc::new(Segments::new(folder, segments));
    let style = Style { is_synced: durability == Durability::Disk, segment_bytes };
    let (segment, offset) = end;
    let writer = Writer::after(segment, offset, Arc::clone(&segments), whose, style, tail)?;
    if let Some(snapshot) = snapshot {
        segments.forget(snapshot.last)?;
    }
    let snapshots = Arc::new(Snapshots::new(Arc::clone(&segments), whose, work, snapshot));
    store.keep_in(Arc::<Snapshots>::clone(&snapshots));
    let (queue, ended) = Queue::start(writer, tail.committed, work)?;
    let keeper = Keeper::new(options, machine.clone(), segments, snapshots, ended);
    let log = DurableLog::new(memory.clone(), Some(queue));
    Ok(Opened { log, store, memory, machine, keeper })
}

#[cfg(test)]
mod damage_tests;
#[cfg(test)]
pub(crate) mod kill;
#[cfg(test)]
mod killed_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod rig;
#[cfg(test)]
mod suite_tests;
