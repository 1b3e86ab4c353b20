//! Background maintenance of a group's files: periodic sync, snapshots and shutdown.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Mutex;
use tollgate_core::time::{Clock, Monotonic};

use super::rewrite::rewrite;
use super::segments::Segments;
use super::snapshots::SnapshotFiles;
use super::write_queue::{CloseReceiver, WriteQueue};
use super::writer::SEGMENT_BYTES;
use super::{StorageOptions, log_allowance};
use crate::events::{self, log};
use crate::group::GroupId;
use crate::log::MemoryLog;
use crate::machine::SharedState;
use crate::meta::META_GROUP;
use crate::snapshot::BlockingExecutor;
use crate::timing::Timing;

/// The pause between syncs of what is acknowledged without one. It leaves the disk a quarter of the
/// second that a power loss may cost.
pub const SYNC_INTERVAL: Duration = Duration::from_millis(750);

/// Interval for checking snapshot thresholds.
const PERIOD: Duration = Duration::from_secs(1);

/// Wait after a snapshot that could not be written.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// How much log may accumulate on disk before a snapshot is written.
///
/// Disk use is thus at most two snapshots, plus log up to the threshold, plus what arrives during a
/// snapshot. A volume with little room lowers the threshold: see [`log_allowance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotThresholds {
    /// Log size that is always allowed: one or two seconds of replay.
    pub log_bytes: u64,
    /// The log may be as long as the state divided by this, so that states are not written much
    /// faster than logs.
    pub state_divisor: u64,
    /// Partial segments allowed. Every process start opens one.
    pub segments: usize,
    /// Maximum age of the log replayed after a restart.
    pub age: Duration,
}

impl Default for SnapshotThresholds {
    fn default() -> Self {
        let age = Duration::from_secs(3_600);
        Self { log_bytes: 256 << 20, state_divisor: 1, segments: 16, age }
    }
}

impl SnapshotThresholds {
    /// Thresholds for a running group. Group 0's are lower: replaying a record needs a lookup among
    /// millions, and loading one from a snapshot does not.
    pub fn for_group(group: GroupId) -> Self {
        match group {
            META_GROUP => Self { log_bytes: 16 << 20, state_divisor: 8, ..Self::default() },
            _ => Self::default(),
        }
    }

    /// Thresholds for group 0 at shutdown, so that the next replay is fast.
    fn at_shutdown() -> Self {
        Self { log_bytes: 1 << 20, state_divisor: 16, ..Self::default() }
    }

    /// Whether a snapshot is due.
    fn is_exceeded(&self, segments: usize, log: u64, state: u64, age: Duration) -> bool {
        let full = usize::try_from(log / SEGMENT_BYTES).unwrap_or(usize::MAX);
        log > self.log_bytes.max(state / self.state_divisor)
            || segments > self.segments.saturating_add(full)
            || age > self.age
    }
}

/// Looks after the files of one group.
pub struct Maintenance(Option<Inner>);

struct Inner {
    machine: SharedState,
    memory: MemoryLog,
    segments: Arc<Segments>,
    snapshots: Arc<SnapshotFiles>,
    wake_writer: Box<dyn Fn() + Send + Sync>,
    closed: CloseReceiver,
    clock: Arc<dyn Clock>,
    executor: BlockingExecutor,
}

impl Maintenance {
    pub(super) fn noop() -> Self {
        Self(None)
    }

    pub(super) fn new(
        options: &StorageOptions,
        machine: SharedState,
        memory: MemoryLog,
        segments: Arc<Segments>,
        snapshots: Arc<SnapshotFiles>,
        queue: &WriteQueue,
        closed: CloseReceiver,
    ) -> Self {
        let StorageOptions { ref clock, executor, .. } = *options;
        let clock = Arc::clone(clock);
        let wake_writer = Box::new(queue.waker());
        Self(Some(Inner {
            machine,
            memory,
            segments,
            snapshots,
            wake_writer,
            closed,
            clock,
            executor,
        }))
    }

    /// Syncs the log and writes snapshots until the group shuts down. Groups that share
    /// `snapshot_lock` snapshot one at a time, because a view being written retains overwritten
    /// data.
    pub async fn run(
        &self,
        limits: SnapshotThresholds,
        snapshot_lock: &Mutex<()>,
        timing: &Timing,
    ) {
        let Some(inner) = &self.0 else { return };
        tokio::select! {
            () = inner.wait_closed() => {}
            () = inner.sync_loop(timing) => {}
            () = inner.snapshot_loop(limits, snapshot_lock, timing) => {}
        }
    }

    /// Snapshots group 0 if the next start would have a long replay. Call it after
    /// [`Self::closed`]: even if it fails, the log has everything.
    ///
    /// # Errors
    ///
    /// If it could not be written. The one before it is still there.
    pub async fn compact(&self) -> io::Result<()> {
        match &self.0 {
            Some(inner)
                if inner.is_due(SnapshotThresholds::at_shutdown(), inner.clock.monotonic()) =>
            {
                inner.write_snapshot().await
            }
            _ => Ok(()),
        }
    }

    /// Writes a snapshot now, due or not: it loads faster than the log replays.
    ///
    /// # Errors
    ///
    /// If it could not be written. The one before it is still there.
    pub async fn write_snapshot(&self) -> io::Result<()> {
        match &self.0 {
            Some(inner) => inner.write_snapshot().await,
            None => Ok(()),
        }
    }

    /// Replaces the files that were lost in the last moments, if the log is [closed](Self::closed).
    ///
    /// # Errors
    ///
    /// If the new files could not be written.
    pub async fn repair(&self) -> io::Result<()> {
        let is_closed = |inner: &&Inner| matches!(*inner.closed.borrow(), Some(Ok(())));
        let Some(inner) = self.0.as_ref().filter(is_closed) else { return Ok(()) };
        inner.check_files().await;
        if inner.segments.has_lost() || inner.snapshots.is_lost() {
            inner.write_snapshot().await?;
        }
        if !inner.segments.has_lost() {
            return Ok(());
        }
        let segments = Arc::clone(&inner.segments);
        let memory = inner.memory.clone();
        let snapshot = inner.snapshots.latest().map(|file| file.last);
        inner.executor.run(move || rewrite(&segments, &memory, snapshot)).await
    }

    /// Waits for the final sync, which starts when openraft drops the log after `Raft::shutdown`.
    ///
    /// # Errors
    ///
    /// If a write failed. The shutdown is then not clean.
    pub async fn closed(&self) -> io::Result<()> {
        let Some(inner) = &self.0 else { return Ok(()) };
        inner.wait_closed().await;
        match &*inner.closed.borrow() {
            Some(Ok(())) => Ok(()),
            Some(Err(reason)) => Err(io::Error::other(reason.clone())),
            None => {
                Err(io::Error::other("the thread that writes the Raft log stopped unexpectedly"))
            }
        }
    }
}

impl Inner {
    async fn wait_closed(&self) {
        let _ = self.closed.clone().wait_for(Option::is_some).await;
    }

    /// With `disk`, only the file `end` is left to sync.
    async fn sync_loop(&self, timing: &Timing) {
        loop {
            timing.sleep(SYNC_INTERVAL).await;
            if !self.segments.is_dirty() {
                continue;
            }
            let segments = Arc::clone(&self.segments);
            // The group's `DiskHealth` has the result.
            let _ = self.executor.run(move || segments.sync_with_end()).await;
        }
    }

    async fn snapshot_loop(
        &self,
        limits: SnapshotThresholds,
        snapshot_lock: &Mutex<()>,
        timing: &Timing,
    ) {
        let mut since = self.clock.monotonic();
        let mut size = None;
        self.check_files().await;
        loop {
            timing.sleep(PERIOD).await;
            self.check_files().await;
            let has_grown = size.replace(self.segments.size()) != size;
            let is_crowded = has_grown && self.fit_to_volume().await;
            if !is_crowded && !self.is_due(limits, since) {
                continue;
            }
            let _guard = snapshot_lock.lock().await;
            since = self.clock.monotonic();
            if let Err(error) = self.write_snapshot().await {
                log!(
                    events::SNAPSHOT_NOT_WRITTEN,
                    %error,
                    "cannot write a Raft snapshot to the data directory"
                );
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Looks for files that another program has changed.
    async fn check_files(&self) {
        let segments = Arc::clone(&self.segments);
        let snapshots = Arc::clone(&self.snapshots);
        let check = move || {
            segments.check_files();
            snapshots.check_file();
        };
        self.executor.run(check).await;
        if self.segments.is_last_failed() && self.segments.health.fault().is_none() {
            (self.wake_writer)();
        }
    }

    /// Whether a snapshot would replace a file that a start cannot rely on.
    fn needs_repair(&self) -> bool {
        self.snapshots.is_lost()
            || self.machine.applied().is_some_and(|last| self.segments.covers_failed(last))
    }

    /// Sizes the segments by the room on the volume. True if the log has outgrown its share.
    async fn fit_to_volume(&self) -> bool {
        let dir = Arc::clone(&self.segments.folder);
        let Some(available) = self.executor.run(move || dir.available_bytes()).await else {
            return false;
        };
        let state = self.snapshots.latest().map_or(0, |file| file.bytes);
        let allowance = log_allowance(available, state);
        // A snapshot frees only closed segments.
        self.segments.segment_bytes_max.store(allowance / 4, Ordering::Relaxed);
        // A snapshot that cannot fit would only fill the volume for the other groups.
        available > state
            && self
                .machine
                .applied()
                .is_some_and(|last| self.segments.covered_bytes(last) > allowance)
    }

    async fn write_snapshot(&self) -> io::Result<()> {
        let snapshot = self.machine.snapshot();
        match snapshot.meta.last_log_id {
            Some(_) => self.snapshots.write(snapshot.meta, snapshot.snapshot).await,
            None => Ok(()),
        }
    }

    fn is_due(&self, limits: SnapshotThresholds, since: Monotonic) -> bool {
        let latest = self.snapshots.latest();
        let is_new =
            self.machine.applied().map(|last| last.index) > latest.map(|file| file.last.index);
        let state = latest.map_or(0, |file| file.bytes);
        let age = self.clock.monotonic().since(since);
        let (segments, log_bytes) = self.segments.size();
        is_new && limits.is_exceeded(segments, log_bytes, state, age) || self.needs_repair()
    }
}

#[cfg(test)]
#[path = "maintenance_tests.rs"]
mod tests;
