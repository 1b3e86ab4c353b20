//! Reads everything in a group's directory, without writing, to continue from it under a new
//! identity.

use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload;
use tollgate_core::time::Clock;

use super::dir::{Dir, DiskDir};
use super::replay::{RecoveredGroup, read_owner, replay};
use super::{Durability, OpenError, RecoveryError, StorageOptions};
use crate::log::Retention;
use crate::machine::{NoopWatcher, StateView};
use crate::snapshot::{BlockingExecutor, GroupRef};
use crate::types::LogId;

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
}

/// Reads a group's folder, which no other process may use meanwhile; nothing if nothing was ever
/// written there.
///
/// # Errors
///
/// If something of it is missing or damaged, or it cannot be read.
pub async fn salvage(
    dir: &Path,
    clock: &Arc<dyn Clock>,
    executor: BlockingExecutor,
) -> Result<Option<SalvagedGroup>, OpenError> {
    if !dir.is_dir() {
        return Ok(None);
    }
    let (path, clock) = (dir.to_owned(), Arc::clone(clock));
    let read = executor.run(move || match DiskDir::open(&path)? {
        Some(dir) => read(&dir, clock, executor),
        None => Err(RecoveryError::InUse),
    });
    read.await.map_err(|error| OpenError { dir: dir.to_owned(), reason: error })
}

fn read(
    dir: &dyn Dir,
    clock: Arc<dyn Clock>,
    executor: BlockingExecutor,
) -> Result<Option<SalvagedGroup>, RecoveryError> {
    let Some(owner) = read_owner(dir)? else { return Ok(None) };
    let options = StorageOptions {
        owner,
        durability: Durability::Disk,
        retention: Retention::default(),
        clock,
        watcher: Arc::new(NoopWatcher),
        executor,
    };
    let RecoveredGroup { memory, machine, mut store, .. } = replay(dir, &options)?;
    let next = machine.applied().map_or(0, |applied| applied.index + 1);
    for entry in memory.range(next..) {
        match entry.payload {
            // The old membership does not apply to the new identity.
            EntryPayload::Membership(_) => {}
            EntryPayload::Blank | EntryPayload::Normal(_) => store.replay(entry),
        }
    }
    let last = memory.stats().last.or(machine.applied());
    Ok(last.map(|last| SalvagedGroup { owner, last, view: machine.view() }))
}
