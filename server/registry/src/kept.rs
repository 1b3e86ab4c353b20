//! Who has the records: a group 0, or this process alone.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tollgate_core::command::Bounds;
use tollgate_raft::machine::Watcher;
use tollgate_raft::meta::{ClusterId, LEVEL_MAX, Meta, Records, Spec, Start, Write};
use tollgate_raft::node::{Cluster, NotWritten};
use tollgate_raft::types::Member;

/// Has the records, and changes them.
pub trait Kept: Send + Sync {
    /// As they are now.
    fn records(&self) -> Records;

    /// Whether there is no room for so many more, but for what must be written all the same.
    fn is_full_with(&self, more: usize) -> bool {
        self.records().are_full_with(more)
    }

    /// How long ago they surely were all there are.
    fn age(&self) -> Option<Duration>;

    /// Whether the cluster has removed this node: it receives no changes, so nothing here counts.
    fn is_removed(&self) -> bool {
        false
    }

    /// Makes all of these writes, or none.
    fn write(&self, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, NotWritten>>;
}

impl Kept for Cluster {
    fn records(&self) -> Records {
        Self::records(self).unwrap_or_default()
    }

    fn age(&self) -> Option<Duration> {
        self.meta_age()
    }

    fn is_removed(&self) -> bool {
        Self::is_removed(self)
    }

    fn write(&self, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, NotWritten>> {
        Box::pin(Self::write(self, writes))
    }
}

/// Records of this process alone, for tests and measurements: the state of a group 0 without its log.
pub struct Memory {
    meta: Mutex<Meta>,
    watcher: Arc<dyn Watcher>,
}

impl Memory {
    pub(super) fn new(watcher: Arc<dyn Watcher>) -> Self {
        let mut meta = Meta::new();
        let member = Member { name: "alone".into(), address: "alone:1".into() };
        let bounds = Bounds { keys_max: 1, bytes_max: 1, reservations_max: 0 };
        let members = vec![Start { id: 1, member }];
        let spec = Spec::new(ClusterId(1), [0; 16], 1, bounds, members);
        spec.iter().for_each(|spec| drop(meta.apply(&Meta::founding(spec))));
        meta.apply(&Meta::raising(LEVEL_MAX));
        Self { meta: Mutex::new(meta), watcher }
    }

    fn write_now(&self, writes: &[Write]) -> Result<u64, NotWritten> {
        if !Write::check(writes) {
            return Err(NotWritten::TooLong);
        }
        let mut meta = self.meta.lock();
        let answer = meta.apply(&Meta::writing(writes)).answer;
        let written = tollgate_raft::node::written(&answer)?;
        let (index, records) = (meta.applied(), meta.records().clone());
        self.watcher.wrote(index, &records, writes);
        Ok(written)
    }
}

impl Kept for Memory {
    fn records(&self) -> Records {
        self.meta.lock().records().clone()
    }

    fn age(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    fn write(&self, writes: Vec<Write>) -> BoxFuture<'_, Result<u64, NotWritten>> {
        Box::pin(std::future::ready(self.write_now(&writes)))
    }
}
