//! What a group's files need beside the log's own writing: to reach the disk, and to end.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tollgate_core::time::{Clock, Monotonic};

use super::queue::Ended;
use super::segments::Segments;
use super::snapshots::Snapshots;
use super::writer::SEGMENT_BYTES;
use super::{Durability, Options};
use crate::group::GroupId;
use crate::machine::SharedMachine;
use crate::meta::META_GROUP;
use crate::snapshot::Work;

/// How often a log of [`Durability::Os`] is handed over to the disk, and every log is looked at.
const PERIOD: Duration = Duration::from_secs(1);

/// Wait after a snapshot that could not be written.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// How much log there may be on the disk before the state is written down.
///
/// So the disk has at most: the state twice, and as much log as this or its part of the state, with what
/// comes while the state is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of log that are never too many: a second's reading at a start, or two.
    pub log_bytes: u64,
    /// The log may be as long as the state divided by this, so that states are not written much faster
    /// than logs.
    pub state_parts: u64,
    /// Segments that are never too many, beside full ones. Every start of a process begins one.
    pub segments: usize,
    /// A log is read again after a restart from here on, at most.
    pub age: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        let age = Duration::from_secs(3_600);
        Self { log_bytes: 256 << 20, state_parts: 1, segments: 16, age }
    }
}

impl Limits {
    /// Those of a group that runs. Group 0 has records: each that is written again has to find its place
    /// among millions, and one that is read from a state does not.
    pub fn of(group: GroupId) -> Self {
        match group {
            META_GROUP => Self { log_bytes: 16 << 20, state_parts: 8, ..Self::default() },
            _ => Self::default(),
        }
    }

    /// Those of group 0 when it ends: what is left of its log is read at the next start in no time.
    fn at_end() -> Self {
        Self { log_bytes: 1 << 20, state_parts: 16, ..Self::default() }
    }

    /// Whether the state is to be written down.
    fn is_exceeded(&self, segments: usize, log: u64, state: u64, age: Duration) -> bool {
        let full = usize::try_from(log / SEGMENT_BYTES).unwrap_or(usize::MAX);
        log > self.log_bytes.max(state / self.state_parts)
            || segments > self.segments.saturating_add(full)
            || age > self.age
    }
}

/// Looks after the files of one group.
pub struct Keeper(Option<Kept>);

struct Kept {
    machine: SharedMachine,
    segments: Arc<Segments>,
    snapshots: Arc<Snapshots>,
    ended: Ended,
    durability: Durability,
    clock: Arc<dyn Clock>,
    work: Work,
}

impl Keeper {
    pub(super) fn of_nothing() -> Self {
        Self(None)
    }

    pub(super) fn new(
        options: &Options,
        machine: SharedMachine,
        segments: Arc<Segments>,
        snapshots: Arc<Snapshots>,
        ended: Ended,
    ) -> Self {
        let Options { durability, ref clock, work, .. } = *options;
        let clock = Arc::clone(clock);
        Self(Some(Kept { machine, segments, snapshots, ended, durability, clock, work }))
    }

    /// Hands the log over to the disk, and writes the state down when it is due, until the group ends.
    /// Groups that share `turn` write theirs one after another: a view that is written holds what is
    /// overwritten meanwhile.
    pub async fn run(&self, limits: Limits, turn: &Mutex<()>) {
        let Some(kept) = &self.0 else { return };
        tokio::select! {
            () = kept.has_ended() => {}
            () = kept.sync() => {}
            () = kept.write_states(limits, turn) => {}
        }
    }

    /// Writes the state of group 0 down if the next start would have much of its log to read. After
    /// [`Keeper::closed`]: whatever becomes of it, the log has everything.
    ///
    /// # Errors
    ///
    /// If it could not be written. The one before it is still there.
    pub async fn compact(&self) -> io::Result<()> {
        match &self.0 {
            Some(kept) if kept.is_due(Limits::at_end(), kept.clock.monotonic()) => {
                kept.write_state().await
            }
            _ => Ok(()),
        }
    }

    /// Writes the state down now, whether it is due or not: a start reads it faster than the log.
    ///
    /// # Errors
    ///
    /// If it could not be written. The one before it is still there.
    pub async fn write_state(&self) -> io::Result<()> {
        match &self.0 {
            Some(kept) => kept.write_state().await,
            None => Ok(()),
        }
    }

    /// Waits until everything is on the disk, which begins when openraft lets go of the log: after
    /// `Raft::shutdown`.
    ///
    /// # Errors
    ///
    /// If something could not be written. The folder is not that of a clean stop then.
    pub async fn closed(&self) -> io::Result<()> {
        let Some(kept) = &self.0 else { return Ok(()) };
        kept.has_ended().await;
        match &*kept.ended.borrow() {
            Some(Ok(())) => Ok(()),
            Some(Err(why)) => Err(io::Error::other(why.clone())),
            None => Err(io::Error::other("the log's thread is gone")),
        }
    }
}

impl Kept {
    async fn has_ended(&self) {
        let _ = self.ended.clone().wait_for(Option::is_some).await;
    }

    async fn sync(&self) {
        if self.durability == Durability::Disk {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(PERIOD).await;
            let segments = Arc::clone(&self.segments);
            if let Err(error) = self.work.run(move || segments.sync()).await {
                // The next change of the log fails, and openraft ends the group.
                tracing::error!(event = "log_not_synced", %error);
                return std::future::pending().await;
            }
        }
    }

    async fn write_states(&self, limits: Limits, turn: &Mutex<()>) {
        let mut since = self.clock.monotonic();
        loop {
            tokio::time::sleep(PERIOD).await;
            if !self.is_due(limits, since) {
                continue;
            }
            let _turn = turn.lock().await;
            since = self.clock.monotonic();
            if let Err(error) = self.write_state().await {
                tracing::error!(event = "snapshot_not_written", %error);
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }

    async fn write_state(&self) -> io::Result<()> {
        let snapshot = self.machine.snapshot();
        match snapshot.meta.last_log_id {
            Some(_) => self.snapshots.write(snapshot.meta, snapshot.snapshot).await,
            None => Ok(()),
        }
    }

    fn is_due(&self, limits: Limits, since: Monotonic) -> bool {
        let latest = self.snapshots.latest();
        let is_new =
            self.machine.applied().map(|last| last.index) > latest.map(|kept| kept.last.index);
        let state = latest.map_or(0, |kept| kept.bytes);
        let age = self.clock.monotonic().since(since);
        if !is_new {
            return false;
        }
        let (segments, log_bytes) = self.segments.size();
        limits.is_exceeded(segments, log_bytes, state, age)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use openraft::EntryPayload;
    use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};

    use super::super::rig::Frail;
    use super::*;
    use crate::types::{Data, Entry, log_id};

    /// So many entries, all of them committed, whose process has ended.
    async fn written(frail: &Frail, entries: u64) {
        let mut opened = frail.open(Durability::Disk).expect("whole");
        for index in 0..entries {
            let payload = EntryPayload::Normal(Data(Bytes::from(vec![7; 400])));
            let entry = Entry { log_id: log_id(1, index), payload };
            opened.log.blocking_append([entry]).await.expect("appended");
        }
        opened.log.save_committed(Some(log_id(1, entries - 1))).await.expect("noted");
        drop(opened.log);
        opened.keeper.closed().await.expect("closed");
    }

    fn bytes(frail: &Frail) -> usize {
        frail.names().iter().map(|name| frail.content(name).len()).sum()
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_log_gives_way_to_a_state() {
        let frail = Frail::default();
        written(&frail, 100).await;
        let opened = frail.open(Durability::Disk).expect("whole");
        let long = bytes(&frail);
        let (limits, turn) = (Limits { log_bytes: 20_000, ..Limits::default() }, Mutex::default());
        let is_short = async {
            while !frail.names().iter().any(|name| name.ends_with(".snapshot")) {
                tokio::time::sleep(PERIOD).await; // tidy: virtual time
            }
        };
        tokio::select! {
            () = opened.keeper.run(limits, &turn) => panic!("the group goes on"),
            () = is_short => {}
        }
        assert!(bytes(&frail) < long / 2, "{} of {long}", bytes(&frail));
        drop(opened);
        let opened = frail.open(Durability::Disk).expect("whole");
        assert_eq!(opened.machine.applied(), Some(log_id(1, 99)));
    }

    #[test]
    fn a_state_is_written_when_the_log_is_longer_than_it_or_old_or_in_many_pieces() {
        let age = Duration::from_secs(60);
        let limits = Limits { log_bytes: 100, state_parts: 1, segments: 3, age };
        let young = Duration::from_secs(60);
        assert!(!limits.is_exceeded(3, 100, 0, young));
        assert!(limits.is_exceeded(3, 101, 0, young));
        assert!(!limits.is_exceeded(3, 101, 200, young));
        assert!(limits.is_exceeded(3, 201, 200, young));
        assert!(limits.is_exceeded(4, 1, 0, young));
        assert!(limits.is_exceeded(1, 1, 0, Duration::from_secs(61)));
        assert!(Limits { state_parts: 2, ..limits }.is_exceeded(3, 101, 200, young));
        // Full segments are not pieces.
        assert!(!limits.is_exceeded(8, 5 * SEGMENT_BYTES, 6 * SEGMENT_BYTES, young));
    }
}
