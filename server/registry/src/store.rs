//! Where the records are stored: in group 0, or in this process only.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Sleep;
use tollgate_core::command::GroupBounds;
use tollgate_core::time_range::TimeRange;
use tollgate_raft::machine::ApplyWatcher;
use tollgate_raft::meta::{
    ClusterId, ClusterSpec, Incarnation, LEVEL_MAX, MetaState, RecordWrite, Records,
};
use tollgate_raft::node::{Cluster, WriteError};
use tollgate_raft::types::Member;

/// Reads and writes the records.
pub trait RecordStore: Send + Sync {
    /// The current records.
    fn records(&self) -> Records;

    /// All of group 0.
    fn meta(&self) -> Option<MetaState> {
        None
    }

    /// Whether this many more would use the capacity reserved for essential writes.
    fn is_full_with(&self, more: usize) -> bool {
        self.records().is_full_with(more)
    }

    /// The time by the members' clocks; `None` without a cluster.
    fn time_range(&self) -> Option<TimeRange> {
        None
    }

    /// Time since the records were last known to be complete.
    fn age(&self) -> Option<Duration>;

    /// Whether this node was removed or is fenced: it lacks changes, so nothing here counts.
    fn is_removed(&self) -> bool {
        false
    }

    /// Whether members store data that this node's cluster began without.
    fn is_fenced(&self) -> bool {
        false
    }

    /// Why the records cannot be written to disk; `None` if they can.
    fn disk_fault(&self) -> Option<String> {
        None
    }

    /// Waits for every write that was acknowledged before; false if that cannot be known.
    fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Sleeps for at most `length`.
    fn pause(&self, length: Duration) -> Sleep {
        tokio::time::sleep(length)
    }

    /// Makes all of these writes, or none.
    fn write(&self, writes: Vec<RecordWrite>) -> BoxFuture<'_, Result<u64, WriteError>>;
}

impl RecordStore for Cluster {
    fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.catch_up_records())
    }

    fn pause(&self, length: Duration) -> Sleep {
        Cluster::pause(self, length)
    }

    fn records(&self) -> Records {
        Self::records(self).unwrap_or_default()
    }

    fn meta(&self) -> Option<MetaState> {
        Self::meta(self)
    }

    fn time_range(&self) -> Option<TimeRange> {
        Some(Self::time_range(self))
    }

    fn age(&self) -> Option<Duration> {
        self.meta_age()
    }

    fn is_removed(&self) -> bool {
        Self::is_fenced(self)
    }

    fn is_fenced(&self) -> bool {
        Self::is_fenced(self) && !Self::is_removed(self)
    }

    fn disk_fault(&self) -> Option<String> {
        Self::disk_fault(self)
    }

    fn write(&self, writes: Vec<RecordWrite>) -> BoxFuture<'_, Result<u64, WriteError>> {
        Box::pin(async {
            let revision = Self::write(self, writes).await?;
            self.spread_records().await;
            Ok(revision)
        })
    }
}

/// Records of this process alone, for tests and measurements: the state of a group 0 without its
/// log.
pub struct MemoryStore {
    meta: Mutex<MetaState>,
    watcher: Arc<dyn ApplyWatcher>,
}

impl MemoryStore {
    pub(super) fn new(watcher: Arc<dyn ApplyWatcher>) -> Self {
        let mut meta = MetaState::new();
        let member = Member { name: "alone".into(), address: "alone:1".into() };
        let bounds = GroupBounds { keys_max: 1, bytes_max: 1, reservations_max: 0 };
        let members = vec![Incarnation { id: 1, member }];
        let spec = ClusterSpec::new(ClusterId(1), [0; 16], 1, bounds, members);
        spec.iter().for_each(|spec| drop(meta.apply(&MetaState::bootstrap_entry(spec))));
        meta.apply(&MetaState::raise_level_entry(LEVEL_MAX));
        Self { meta: Mutex::new(meta), watcher }
    }

    fn write_now(&self, writes: &[RecordWrite]) -> Result<u64, WriteError> {
        if !RecordWrite::are_valid(writes) {
            return Err(WriteError::TooLong);
        }
        let mut meta = self.meta.lock();
        let response = meta.apply(&MetaState::write_entry(writes)).response;
        let written = tollgate_raft::node::parse_write_reply(&response)?;
        let (index, records) = (meta.applied(), meta.records().clone());
        self.watcher.on_records_written(index, &records, writes);
        Ok(written)
    }
}

impl RecordStore for MemoryStore {
    fn records(&self) -> Records {
        self.meta.lock().records().clone()
    }

    fn meta(&self) -> Option<MetaState> {
        Some(self.meta.lock().clone())
    }

    fn age(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    fn write(&self, writes: Vec<RecordWrite>) -> BoxFuture<'_, Result<u64, WriteError>> {
        Box::pin(std::future::ready(self.write_now(&writes)))
    }
}
