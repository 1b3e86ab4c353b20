//! Whether a group's files can be written.
//!
//! openraft stops a group for good at the first storage error. So a running group retries a failed
//! write instead of reporting it, and acknowledges nothing meanwhile. The node reads the fault
//! here, and leaves the group to its peers until the write succeeds.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::{Clock, Monotonic};

use crate::events::{self, log};
use crate::snapshot::GroupRef;

/// The pause before a failed write is repeated.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A write to the log that takes longer counts as a fault.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The same for a periodic sync, which may have much more to write.
const SYNC_STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The disk operations that fail and recover independently.
#[derive(Clone, Copy)]
pub(crate) enum DiskOperation {
    /// Appending to the log.
    Write,
    /// The periodic sync of a log that is not synced with each write.
    Sync,
    /// Storing a leader's snapshot.
    Install,
}

/// The state of one group's disk.
pub(crate) struct DiskHealth {
    owner: GroupRef,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The error of each [`DiskOperation`]'s last attempt.
    errors: [Option<String>; 3],
    /// When the write in progress began.
    writing_since: Option<Monotonic>,
    /// When the sync in progress began.
    syncing_since: Option<Monotonic>,
    is_retrying: bool,
}

impl DiskHealth {
    pub(crate) fn new(owner: GroupRef, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { owner, clock, state: Mutex::default() })
    }

    /// Why the group cannot write; `None` if it can.
    pub(crate) fn fault(&self) -> Option<String> {
        let state = self.state.lock();
        let stall = |since: Option<Monotonic>, limit: Duration| {
            let since = since?;
            let is_stalled = self.clock.monotonic().since(since) > limit;
            is_stalled.then(|| format!("a disk write did not finish within {limit:?}"))
        };
        let error = state.errors.iter().flatten().next().cloned();
        error
            .or_else(|| stall(state.writing_since, STALL_TIMEOUT))
            .or_else(|| stall(state.syncing_since, SYNC_STALL_TIMEOUT))
    }

    /// Notes the start of a sync, which lasts until its result is recorded.
    pub(crate) fn begin_sync(&self) {
        self.state.lock().syncing_since = Some(self.clock.monotonic());
    }

    /// Whether failed writes are repeated. Before a group starts and while it stops, they fail.
    pub(crate) fn is_retrying(&self) -> bool {
        self.state.lock().is_retrying
    }

    pub(crate) fn set_retrying(&self, is_retrying: bool) {
        self.state.lock().is_retrying = is_retrying;
    }

    /// Runs a write to the log, and records its result. After a failure, only a retry may follow:
    /// what is written after a hole is lost with it.
    pub(crate) fn write(&self, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        {
            let mut state = self.state.lock();
            let [write_error, sync_error, _] = &state.errors;
            let write_error = write_error.as_ref().filter(|_| !state.is_retrying);
            if let Some(error) = write_error.or(sync_error.as_ref()).cloned() {
                state.errors[DiskOperation::Write as usize] = Some(error.clone());
                return Err(io::Error::other(format!("cannot write the Raft log: {error}")));
            }
            state.writing_since = Some(self.clock.monotonic());
        }
        let result = write();
        self.state.lock().writing_since = None;
        self.record(DiskOperation::Write, &result);
        result
    }

    /// Records the result of an attempt, and logs the start and the end of a fault.
    pub(crate) fn record(&self, operation: DiskOperation, result: &io::Result<()>) {
        let (mut state, group) = (self.state.lock(), self.owner.group);
        if matches!(operation, DiskOperation::Sync) {
            state.syncing_since = None;
        }
        let was_healthy = state.errors.iter().all(Option::is_none);
        state.errors[operation as usize] = result.as_ref().err().map(ToString::to_string);
        let is_healthy = state.errors.iter().all(Option::is_none);
        drop(state);
        let advice =
            "cannot write to the data directory; retrying until the disk is repaired or has space";
        match (result, operation) {
            (Err(error), DiskOperation::Sync) if was_healthy => {
                log!(events::LOG_NOT_SYNCED, group, %error, "{advice}");
            }
            (Err(error), _) if was_healthy => {
                log!(events::LOG_NOT_WRITTEN, group, %error, "{advice}");
            }
            (Ok(()), _) if is_healthy && !was_healthy => {
                log!(events::DISK_RECOVERED, group, "writes to the data directory succeed again");
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::ManualClock;

    use super::*;
    use crate::meta::ClusterId;

    #[test]
    fn hanging_sync_is_a_fault() {
        let clock = Arc::new(ManualClock::default());
        let owner = GroupRef { cluster: ClusterId::from_bytes(&[1; 16]).unwrap(), group: 1 };
        let health = DiskHealth::new(owner, Arc::clone(&clock) as _);
        health.begin_sync();
        assert_eq!(health.fault(), None);
        clock.advance(2 * SYNC_STALL_TIMEOUT);
        assert!(health.fault().is_some());
        health.record(DiskOperation::Sync, &Ok(()));
        assert_eq!(health.fault(), None);
    }
}
