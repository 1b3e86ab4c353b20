//! Reads everything in a group's directory, without writing, to continue from it under a new
//! identity.

use std::path::Path;
use std::sync::Arc;

use tollgate_core::time::Clock;

use super::dir::{Dir, DiskDir};
use super::listing::Listing;
use super::replay::{RecoveredGroup, replay};
use super::scavenge::scavenge;
use super::{Durability, OpenError, RecoveryError, StorageOptions};
use crate::log::Retention;
use crate::machine::{NoopWatcher, SharedState, StateView};
use crate::snapshot::{BlockingExecutor, GroupRef};
use crate::types::{LogId, Membership, is_unsent_recovery};

/// Which losses a reader of stored files accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tolerance {
    /// None: the files have all that was acknowledged.
    None,
    /// What a power loss does after the last sync. The result is a prefix of the log.
    UnsyncedTail,
    /// Any. The result has every intact entry, also those after a gap.
    Damage,
}

/// A group's state, read from the files that it left.
#[derive(Debug)]
pub struct SalvagedGroup {
    /// The group and cluster that wrote the files.
    pub owner: GroupRef,
    /// The last entry of the group's log.
    pub last: LogId,
    /// The state with all log entries applied, since any of the last ones may have been
    /// acknowledged.
    pub view: StateView,
    /// The term of the stored vote, and at least that of `last`.
    pub term: u64,
    /// The latest membership in the log or the snapshot, committed or not.
    pub membership: Membership,
    /// Whether the log ends with a recovery's snapshot that no other replica can have.
    pub is_unsent_recovery: bool,
    /// The damage that was tolerated. Files are named without their directory.
    pub losses: Vec<String>,
}

impl SalvagedGroup {
    pub(super) fn new(
        owner: GroupRef,
        last: LogId,
        term: u64,
        machine: &SharedState,
        losses: Vec<String>,
    ) -> Self {
        let snapshot = machine.snapshot();
        Self {
            owner,
            last,
            view: snapshot.snapshot.into_view(),
            term: term.max(last.leader_id.term),
            membership: snapshot.meta.last_membership,
            is_unsent_recovery: false,
            losses,
        }
    }
}

/// Reads a group's folder, which no other process may use meanwhile; nothing if nothing was ever
/// written there.
///
/// # Errors
///
/// If it has damage beyond `tolerance`, cannot be read, or no file tells whose it is.
pub async fn salvage(
    dir: &Path,
    clock: &Arc<dyn Clock>,
    executor: BlockingExecutor,
    tolerance: Tolerance,
) -> Result<Option<SalvagedGroup>, OpenError> {
    if !dir.is_dir() {
        return Ok(None);
    }
    let (path, clock) = (dir.to_owned(), Arc::clone(clock));
    let read = executor.run(move || read_path(&path, clock, executor, tolerance));
    read.await.map_err(|error| OpenError { dir: dir.to_owned(), reason: error })
}

/// The feature level in a folder of group 0, if that is readable. Blocks on the disk.
pub fn stored_level(dir: &Path, clock: Arc<dyn Clock>) -> Option<u32> {
    match read_path(dir, clock, BlockingExecutor::Inline, Tolerance::None).ok()??.view {
        StateView::Meta(meta) => Some(meta.spec()?.level()),
        StateView::Counters(_) => None,
    }
}

fn read_path(
    path: &Path,
    clock: Arc<dyn Clock>,
    executor: BlockingExecutor,
    tolerance: Tolerance,
) -> Result<Option<SalvagedGroup>, RecoveryError> {
    let dir = DiskDir::open_to_read(path)?.ok_or(RecoveryError::InUse)?;
    read(&dir, clock, executor, tolerance)
}

pub(super) fn read(
    dir: &dyn Dir,
    clock: Arc<dyn Clock>,
    executor: BlockingExecutor,
    tolerance: Tolerance,
) -> Result<Option<SalvagedGroup>, RecoveryError> {
    let files = Listing::new(dir)?;
    let Some(owner) = files.owner()? else { return Ok(None) };
    let options = StorageOptions {
        owner,
        durability: Durability::Disk,
        retention: Retention::default(),
        clock,
        watcher: Arc::new(NoopWatcher),
        executor,
    };
    let replayed = match replay(&files, &options, tolerance) {
        Err(damage) if tolerance == Tolerance::Damage => {
            return Ok(Some(scavenge(&files, &options, &damage)));
        }
        replayed => replayed?,
    };
    let RecoveredGroup { memory, machine, mut store, tail, lost_tail, .. } = replayed;
    let next = machine.applied().map_or(0, |applied| applied.index + 1);
    for entry in memory.range(next..) {
        store.replay(entry);
    }
    let term = tail.vote.map_or(0, |vote| vote.leader_id.term);
    let losses =
        Vec::from_iter(lost_tail.map(|cause| format!("unsynced writes are lost: {cause}")));
    Ok(machine.applied().map(|last| SalvagedGroup {
        is_unsent_recovery: is_unsent_recovery(tail.vote, Some(last)),
        ..SalvagedGroup::new(owner, last, term, &machine, losses)
    }))
}
