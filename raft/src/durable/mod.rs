//! A group's on-disk storage, which preserves a node's identity across restarts: a segmented
//! write-ahead log and periodic snapshots.
//!
//! ```text
//! GROUP/0000000000000003.log              changes of the log; the oldest go when a snapshot has them
//! GROUP/0000000000000004.log
//! GROUP/00000000000000051234.snapshot     the state up to that entry
//! GROUP/end                               how far the log reaches
//! GROUP/lock                              held by the process that writes
//! ```
//!
//! [`open`] rebuilds the log and state machine for `openraft` from such a directory. Memory retains
//! as little log as without a disk; entries that openraft purges stay on disk until a snapshot
//! covers them. So a snapshot is written when the log has grown as large as the state, not on every
//! purge.
//!
//! This module decides nothing about votes: [`NodeIdentity`] determines whether a node may resume
//! under its previous id.

mod dir;
mod end;
mod file_watch;
mod frame;
mod identity;
mod listing;
mod log;
mod maintenance;
mod record;
mod replay;
mod requirement;
mod rewrite;
mod salvage;
mod scavenge;
mod segments;
mod snapshots;
mod tail_watch;
mod tombstone;
mod volume;
mod write_queue;
mod writer;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use tollgate_core::time::Clock;

use self::dir::{Dir, DiskDir, TEMP_SUFFIX};
pub use self::dir::{DirLock, create_dir_synced, write_atomic};
pub use self::end::{LogEnd, LogPosition};
pub use self::file_watch::FileWatch;
pub use self::identity::{FEATURE_LEVEL, IdentityError, NodeIdentity, member_dirs};
use self::listing::Listing;
pub use self::log::DurableLog;
pub use self::maintenance::{Maintenance, SYNC_INTERVAL, SnapshotThresholds};
use self::replay::{RecoveredGroup, replay};
pub use self::requirement::DataRequirement;
pub use self::salvage::{SalvagedGroup, Tolerance, salvage, stored_level};
use self::segments::Segments;
pub use self::snapshots::{SnapshotFileError, SnapshotFiles};
pub use self::tail_watch::{TailWatch, WrittenFile};
pub(crate) use self::tombstone::Tombstone;
pub use self::volume::{available_bytes, log_allowance};
use self::write_queue::WriteQueue;
use self::writer::{SEGMENT_BYTES, SegmentWriter, WriteOptions};
use crate::disk_health::DiskHealth;
use crate::log::{MemoryLog, Retention};
use crate::machine::{ApplyWatcher, GroupState, SharedState, StateMachine};
use crate::snapshot::{BlockingExecutor, GroupRef, SnapshotData};
use crate::types::{NodeId, RaftVote, SnapshotMeta};

/// Which failures a group's log survives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// No failure: the log is in memory.
    #[default]
    Memory,
    /// The process: the operating system has what is acknowledged, and the disk a second later.
    Os,
    /// A loss of power: the disk has what is acknowledged.
    Disk,
}

/// Options for opening a group's storage.
#[derive(Clone)]
pub struct StorageOptions {
    /// The group and cluster that own the files.
    pub owner: GroupRef,
    /// Which failures the log must survive.
    pub durability: Durability,
    /// How much of the log is in memory.
    pub retention: Retention,
    /// Timestamps arriving entries.
    pub clock: Arc<dyn Clock>,
    /// Notified of applied entries, including replayed ones.
    pub watcher: Arc<dyn ApplyWatcher>,
    /// Runs the file operations.
    pub executor: BlockingExecutor,
}

/// A group's log and state.
pub struct GroupStorage {
    /// The log store, for `Raft::new`.
    pub log: DurableLog,
    /// The state machine, for `Raft::new`.
    pub store: StateMachine,
    /// The in-memory part of `log`, for reads and compaction.
    pub memory: MemoryLog,
    /// The state behind `store`, for reads.
    pub machine: SharedState,
    /// Background sync and snapshots.
    pub maintenance: Maintenance,
    pub(crate) health: Arc<DiskHealth>,
}

impl GroupStorage {
    /// Seeds an empty group with an existing snapshot, as `node`.
    ///
    /// # Errors
    ///
    /// If it cannot be written, or nothing was ever applied to that state.
    pub(crate) async fn seed(
        &mut self,
        meta: SnapshotMeta,
        data: SnapshotData,
        node: NodeId,
    ) -> io::Result<()> {
        let last = meta.last_log_id.ok_or_else(|| {
            io::Error::other("cannot initialize the Raft log from an empty snapshot")
        })?;
        // The next term must be a later one than that of the last entry.
        self.log.save_vote(&RaftVote::new(last.leader_id.term, node)).await?;
        self.store.install_snapshot(&meta, data).await?;
        self.log.purge(last).await?;
        self.memory.mark_loaded();
        Ok(())
    }

    /// Takes over the vote of a deleted replica, unless this one has voted since.
    pub(crate) async fn inherit_vote(&mut self, vote: RaftVote) -> io::Result<()> {
        match self.memory.vote() {
            Some(own) if own.leader_id.term >= vote.leader_id.term => Ok(()),
            _ => self.log.save_vote(&vote).await,
        }
    }
}

/// Why a group was not opened.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", dir.display())]
pub struct OpenError {
    /// The group's folder.
    pub dir: PathBuf,
    /// The reason.
    pub reason: RecoveryError,
}

/// Why a group cannot be recovered from its directory.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// Another process holds the lock.
    #[error("the data directory is in use by another process")]
    InUse,
    /// A file is corrupt in a way that a torn write cannot explain.
    #[error("file {file} is corrupt at byte {at}")]
    Corrupt {
        /// The file's name.
        file: String,
        /// Offset of the first unreadable data.
        at: u64,
    },
    /// The last segment has lost its end.
    #[error("file {file} ends at byte {at}, but {written} bytes were written")]
    Short {
        /// The file's name.
        file: String,
        /// The end of its last intact frame.
        at: u64,
        /// The end that was recorded.
        written: u64,
    },
    /// A required file is missing.
    #[error("file {file} is missing")]
    Missing {
        /// The file's name.
        file: String,
    },
    /// A segment was written after the file `end`.
    #[error(
        "file {file} is newer than file end, so the directory mixes two runs, as when an old copy \
         is copied over newer files"
    )]
    Mixed {
        /// The segment's name.
        file: String,
    },
    /// A file belongs to another group or cluster.
    #[error(
        "file {file} belongs to a different Raft group or cluster (group {}, cluster {})",
        owner.group,
        owner.cluster
    )]
    WrongOwner {
        /// The file's name.
        file: String,
        /// The group that wrote the file.
        owner: GroupRef,
    },
    /// The newest snapshot is unusable.
    #[error("cannot load snapshot {file}: {reason}")]
    Snapshot {
        /// The file's name.
        file: String,
        /// The reason.
        reason: SnapshotFileError,
    },
    /// An entry is in neither a snapshot nor the log.
    #[error("Raft log entry {index} is missing")]
    Gap {
        /// The missing entry's index.
        index: u64,
    },
    /// The folder cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Opens the log and the state of a group, which are empty if `dir` is or does not exist. With
/// [`Durability::Memory`] they always are, and the folder is not looked at.
///
/// The state has every entry that was known to be committed. Entries count as received now, so that
/// log time stood still meanwhile, and runs behind real time.
///
/// # Errors
///
/// If the directory is unusable or may lack acknowledged data. It is left unchanged; [`remove`]
/// clears it for a new incarnation.
pub async fn open(dir: &Path, options: StorageOptions) -> Result<GroupStorage, OpenError> {
    if options.durability == Durability::Memory {
        return Ok(in_memory(&options));
    }
    let path = dir.to_owned();
    let opened = options.executor.run(move || match DiskDir::open(&path)? {
        Some(dir) => {
            #[cfg(test)]
            let dir = full_disk::FillableDir::new(dir, path);
            open_in(Arc::new(dir), &options, SEGMENT_BYTES)
        }
        None => Err(RecoveryError::InUse),
    });
    opened.await.map_err(|reason| OpenError { dir: dir.to_owned(), reason })
}

/// Removes a group's directory, if any: the group is gone, or its node cannot resume under its
/// previous id.
///
/// # Errors
///
/// If it cannot be removed.
pub fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn in_memory(options: &StorageOptions) -> GroupStorage {
    let StorageOptions { owner, clock, watcher, executor, .. } = options;
    let memory = MemoryLog::new(Arc::clone(clock), GroupState::read_stamp(owner.group));
    let machine = SharedState::new(GroupState::for_group(owner.group));
    let store = StateMachine::new(machine.clone(), memory.clone(), Arc::clone(watcher), *executor);
    let log = DurableLog::without_disk(memory.clone());
    let health = DiskHealth::new(*owner, Arc::clone(clock));
    GroupStorage { log, store, memory, machine, maintenance: Maintenance::noop(), health }
}

fn open_in(
    dir: Arc<dyn Dir>,
    options: &StorageOptions,
    segment_bytes: u64,
) -> Result<GroupStorage, RecoveryError> {
    let StorageOptions { owner, durability, executor, .. } = *options;
    let replayed = replay(&Listing::new(&*dir)?, options, Tolerance::None)?;
    let RecoveredGroup { memory, machine, mut store, tail, snapshot, segments, end, .. } = replayed;
    memory.mark_loaded();
    // A killed process may have left data in the page cache only. Sync it before the log builds on
    // it.
    segments
        .iter()
        .try_for_each(|segment| dir.sync_file(&segments::segment_name(segment.number)))?;
    dir.sync()?;
    let newest = snapshot.map(|snapshot| snapshot.last.index);
    for name in dir.list()? {
        let is_replaced = snapshots::index(&name).is_some_and(|index| Some(index) < newest);
        if is_replaced || name.ends_with(TEMP_SUFFIX) {
            dir.remove(&name)?;
        }
    }
    let health = DiskHealth::new(owner, Arc::clone(&options.clock));
    let found = LogEnd { owner, written: end, synced: end, snapshot: newest };
    let segments = Arc::new(Segments::new(dir, segments, found, Arc::clone(&health))?);
    let write_options = WriteOptions { is_synced: durability == Durability::Disk, segment_bytes };
    let writer =
        SegmentWriter::resume_after(end, Arc::clone(&segments), owner, write_options, tail, None)?;
    segments.sync()?;
    if let Some(snapshot) = snapshot {
        segments.remove_covered(snapshot.last)?;
    }
    let snapshots = Arc::new(SnapshotFiles::new(Arc::clone(&segments), owner, executor, snapshot));
    store.set_snapshot_store(Arc::<SnapshotFiles>::clone(&snapshots));
    let (queue, closed) = WriteQueue::start(writer, tail.committed, executor)?;
    let maintenance = Maintenance::new(
        options,
        machine.clone(),
        memory.clone(),
        segments,
        snapshots,
        &queue,
        closed,
    );
    let log = DurableLog::new(memory.clone(), queue);
    Ok(GroupStorage { log, store, memory, machine, maintenance, health })
}

#[cfg(test)]
mod conformance_tests;
#[cfg(test)]
mod corruption_tests;
#[cfg(test)]
mod fixture;
#[cfg(test)]
pub(crate) mod full_disk;
#[cfg(test)]
pub(crate) mod kill;
#[cfg(test)]
mod killed_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod salvage_tests;
