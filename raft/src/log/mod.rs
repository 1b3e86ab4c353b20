//! A group's log, in memory: its vote and the entries that a snapshot does not cover yet.
//!
//! It is lost with its process. That is safe because a restarted process is a new node: see
//! [`NodeId`](crate::types::NodeId). For persistence, see [`durable`](crate::durable).

mod entries;
#[cfg(test)]
mod time_tests;

use std::fmt;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use tollgate_core::time::{Clock, Monotonic, Now};

use self::entries::Entries;
pub use self::entries::{LogGapError, Purgeable, Retention, Stamp};
use crate::types::{Entry, LogId, RaftVote, TypeConfig};

/// Bytes of entries that one message to a follower carries; a single larger one goes alone.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// How often an idle group's log gets a timestamp.
const STAMP_INTERVAL: Duration = Duration::from_secs(30);

/// Reads the time that an entry's data carries, without reading the rest.
pub type ReadStamp = fn(&[u8]) -> Option<Now>;

/// A log in memory; its clones are the same log.
#[derive(Clone)]
pub struct MemoryLog {
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    clock: Arc<dyn Clock>,
    read_stamp: ReadStamp,
}

#[derive(Default)]
struct State {
    vote: Option<RaftVote>,
    entries: Entries,
    /// The last index that all members have, according to the leader.
    replicated: u64,
    /// When entries were loaded from disk; their real arrival time is unknown.
    loaded_at: Option<Monotonic>,
    /// The time recovered after loading.
    recovered: Option<Stamp>,
}

/// A log's extent and size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// The last entry, if there ever was one.
    pub last: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The number of entries.
    pub entries: usize,
    /// The entries' size in bytes, including overhead.
    pub bytes: usize,
}

impl MemoryLog {
    /// An empty log that notes with `clock` when its entries came.
    pub fn new(clock: Arc<dyn Clock>, read_stamp: ReadStamp) -> Self {
        Self { shared: Arc::new(Shared { state: Mutex::default(), clock, read_stamp }) }
    }

    /// The newest entry timestamp and its arrival time; the snapshot's time if one covers all
    /// entries; zeros if there is neither.
    pub fn last_stamp(&self) -> Stamp {
        let state = self.shared.state.lock();
        let carried = state.entries.stamp();
        match state.recovered {
            Some(recovered) if recovered.received >= carried.received => recovered,
            _ => carried,
        }
    }

    /// The time that an entry would get now; `None` for a log that never had a stamp.
    pub(crate) fn now(&self) -> Option<Now> {
        let Stamp { at, received } = self.last_stamp();
        (at != Now::default()).then(|| at.plus(self.shared.clock.monotonic().since(received)))
    }

    /// Whether the leader should write its time. The next leader continues from the last stamp:
    /// it discards a part of that stamp's age, and all of it if it has only just joined.
    pub(crate) fn needs_stamp(&self) -> bool {
        let age = self.shared.clock.monotonic().since(self.last_stamp().received);
        age >= STAMP_INTERVAL || self.shared.state.lock().entries.ends_without_stamp()
    }

    /// The newest stamp, but only if this process observed it live and so knows its age.
    pub fn observed_stamp(&self) -> Option<Stamp> {
        let stamp = self.last_stamp();
        let state = self.shared.state.lock();
        let is_observed = state.loaded_at.is_none_or(|loaded_at| stamp.received > loaded_at);
        let is_known = is_observed || state.recovered.is_some();
        Some(stamp).filter(|stamp| is_known && stamp.at != Now::default())
    }

    /// Whether the newest stamp comes from the disk, and the time since has not been recovered.
    pub(crate) fn is_time_unknown(&self) -> bool {
        self.last_stamp().at != Now::default() && self.observed_stamp().is_none()
    }

    /// Marks all current entries as loaded from disk.
    pub(crate) fn mark_loaded(&self) {
        self.shared.state.lock().loaded_at = Some(self.shared.clock.monotonic());
    }

    /// Sets the current time to `at`, overriding the loaded entries.
    pub(crate) fn set_recovered_time(&self, at: Now) {
        let stamp = Stamp { at, received: self.shared.clock.monotonic() };
        self.shared.state.lock().recovered = Some(stamp);
    }

    /// Notes that a snapshot was installed that goes up to `last`, and whose state was last changed
    /// at `at`.
    pub fn on_snapshot_installed(&self, last: Option<LogId>, at: Now) {
        let stamp = Stamp { at, received: self.shared.clock.monotonic() };
        self.shared.state.lock().entries.on_snapshot_installed(last.map(|last| last.index), stamp);
    }

    /// The log's extent and size.
    pub fn stats(&self) -> LogStats {
        let state = self.shared.state.lock();
        let entries = &state.entries;
        LogStats {
            last: entries.last(),
            purged: entries.purged(),
            entries: entries.len(),
            bytes: entries.bytes(),
        }
    }

    /// Up to where the log may be purged by now, once a snapshot covers it.
    pub fn purgeable(&self, retention: &Retention) -> Option<Purgeable> {
        let now = self.shared.clock.monotonic();
        self.shared.state.lock().entries.purgeable(retention, now)
    }

    /// The last index that all members have; `None` if it is purged already.
    pub(crate) fn replicated(&self) -> Option<u64> {
        let state = self.shared.state.lock();
        let purged = state.entries.purged().map_or(0, |purged| purged.index);
        (state.replicated > purged).then_some(state.replicated)
    }

    pub(crate) fn set_replicated(&self, index: u64) {
        self.shared.state.lock().replicated = index;
    }

    pub(crate) fn push(&self, entries: impl IntoIterator<Item = Entry>) -> Result<(), LogGapError> {
        let received = self.shared.clock.monotonic();
        for entry in entries {
            let at = match &entry.payload {
                EntryPayload::Normal(data) => (self.shared.read_stamp)(&data.0),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            };
            self.shared.state.lock().entries.push(entry, at, received)?;
        }
        Ok(())
    }

    pub(crate) fn vote(&self) -> Option<RaftVote> {
        self.shared.state.lock().vote
    }

    pub(crate) fn set_vote(&self, vote: RaftVote) {
        self.shared.state.lock().vote = Some(vote);
    }

    /// Drops every entry after `last`; all without one.
    pub(crate) fn truncate(&self, last: Option<LogId>) {
        self.shared.state.lock().entries.truncate_after(last.map(|last| last.index));
    }

    /// Drops every entry up to `upto`, after which the log goes on.
    pub(crate) fn purge_upto(&self, upto: LogId) {
        self.shared.state.lock().entries.purge(upto);
    }

    /// Drops all entries and continues the log after `last`.
    pub(crate) fn restart_after(&self, last: LogId) {
        self.shared.state.lock().entries.restart_after(last);
    }

    pub(crate) fn range(&self, range: impl RangeBounds<u64>) -> Vec<Entry> {
        self.shared.state.lock().entries.range(range)
    }
}

impl RaftLogReader<TypeConfig> for MemoryLog {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + fmt::Debug + Send,
    {
        Ok(Self::range(self, range))
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        Ok(self.shared.state.lock().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        Ok(self.shared.state.lock().entries.limited_range(start, end, MESSAGE_BYTES_MAX))
    }
}

impl RaftLogStorage<TypeConfig> for MemoryLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let stats = self.stats();
        Ok(LogState { last_purged_log_id: stats.purged, last_log_id: stats.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        self.set_vote(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.push(entries).map_err(io::Error::other)?;
        // There is nothing to flush in memory.
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.truncate(last);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.purge_upto(upto);
        Ok(())
    }
}
