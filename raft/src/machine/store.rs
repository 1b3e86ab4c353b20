//! The openraft state machine implementation.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt as _};
use openraft::EntryPayload;
use openraft::alias::SnapshotOf;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};

use super::{ApplyWatcher, Effects, GroupState, SharedState, StateView};
use crate::executor::BlockingExecutor;
use crate::log::MemoryLog;
use crate::machine::SnapshotData;
#[cfg(test)]
use crate::sim::bugs;
use crate::types::{Entry, LogId, Membership, Reply, SnapshotMeta, TypeConfig};

/// Bytes of entries applied before yielding: about a millisecond's work. Otherwise a node that is
/// catching up would miss its heartbeats.
const YIELD_AFTER_BYTES: usize = 256 << 10;

/// Durable storage for snapshots received from a leader.
pub(crate) trait SnapshotStore: Send + Sync {
    /// Resolves once the snapshot is on disk.
    fn save(
        self: Arc<Self>,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> BoxFuture<'static, io::Result<()>>;
}

/// A group's state machine.
pub struct StateMachine {
    shared: SharedState,
    log: MemoryLog,
    watcher: Arc<dyn ApplyWatcher>,
    executor: BlockingExecutor,
    /// Persists received snapshots before they take effect; `None` for an in-memory log.
    snapshot_store: Option<Arc<dyn SnapshotStore>>,
    /// The effects of the entry being applied.
    effects: Effects,
}

impl StateMachine {
    /// Applies entries of `log` to `shared` and notifies `watcher`.
    pub fn new(
        shared: SharedState,
        log: MemoryLog,
        watcher: Arc<dyn ApplyWatcher>,
        executor: BlockingExecutor,
    ) -> Self {
        Self { shared, log, watcher, executor, snapshot_store: None, effects: Effects::default() }
    }

    /// Persists received snapshots in this store from now on.
    pub(crate) fn set_snapshot_store(&mut self, snapshots: Arc<dyn SnapshotStore>) {
        self.snapshot_store = Some(snapshots);
    }

    /// Applies an entry of a log that was read from the disk.
    pub(crate) fn replay(&mut self, entry: Entry) {
        self.apply_one(entry, false);
    }

    fn apply_one(&mut self, entry: Entry, is_awaited: bool) -> Reply {
        self.effects.clear();
        let index = entry.log_id.index;
        let mut state = self.shared.state.lock();
        #[cfg(test)]
        let (executed, entry) =
            bugs::entry(entry, state.applied, &mut state.machine, self.watcher.node());
        let id = entry.log_id;
        // Every new leader writes an entry at once. Bootstrap is in term zero.
        let term = state.applied.map_or(0, |last| last.leader_id.term);
        state.elections += u64::from(id.leader_id.term > term);
        state.applied = Some(id);
        let reply = match entry.payload {
            EntryPayload::Blank => Bytes::new(),
            EntryPayload::Normal(data) => {
                state.machine.apply(&data.0, is_awaited, &mut self.effects)
            }
            EntryPayload::Membership(members) => {
                state.membership = Membership::new(Some(id), members);
                Bytes::new()
            }
        };
        #[cfg(test)]
        self.watcher.on_applied(id, &executed, &state.machine);
        drop(state);
        self.effects.notify(index, &*self.watcher);
        Reply(reply)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        let state = self.shared.state.lock();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut since_yield = 0_usize;
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            if let EntryPayload::Normal(data) = &entry.payload {
                since_yield += data.0.len();
            }
            let reply = self.apply_one(entry, responder.is_some());
            if let Some(responder) = responder {
                responder.send(reply);
            }
            if since_yield >= YIELD_AFTER_BYTES {
                since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder(Some(self.shared.snapshot()))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        if let Some(snapshot_store) = &self.snapshot_store {
            Arc::clone(snapshot_store).save(meta.clone(), data.clone()).await?;
        }
        let machine = GroupState::from_view(data.into_view());
        let latest = machine.latest();
        let records = machine.meta().map(|meta| meta.records().clone());
        let mut state = self.shared.state.lock();
        let old = std::mem::replace(&mut state.machine, machine);
        state.installed += 1;
        state.applied = meta.last_log_id;
        state.membership = meta.last_membership.clone();
        drop(state);
        self.log.on_snapshot_installed(meta.last_log_id, latest);
        self.watcher.on_snapshot_installed(meta.last_log_id.map_or(0, |last| last.index));
        records.iter().for_each(|records| self.watcher.on_records_restored(records));
        // Millions of buckets take long to be freed.
        self.executor.dispose(old);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotData>>> {
        let is_empty = self.shared.applied().is_none();
        Ok((!is_empty).then(|| self.shared.snapshot()))
    }
}

/// Holds a snapshot that is already built.
pub struct SnapshotBuilder(Option<SnapshotOf<TypeConfig, SnapshotData>>);

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
        self.0
            .take()
            .ok_or_else(|| io::Error::other("internal error: the Raft snapshot was already built"))
    }
}

impl SharedState {
    /// Snapshots the current state.
    pub(crate) fn snapshot(&self) -> SnapshotOf<TypeConfig, SnapshotData> {
        let state = self.state.lock();
        let meta =
            SnapshotMeta { last_log_id: state.applied, last_membership: state.membership.clone() };
        let view = state.machine.view();
        drop(state);
        SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot: SnapshotData::new(view) }
    }

    /// A view of the state and its last applied entry.
    pub fn view_at(&self) -> (Option<LogId>, StateView) {
        let state = self.state.lock();
        (state.applied, state.machine.view())
    }
}
