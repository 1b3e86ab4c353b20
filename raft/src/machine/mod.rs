//! A group's state machine, as used by openraft and the rest of the node.
//!
//! Each node has one state, behind a lock held for one entry at a time. A snapshot is a view of it:
//! it costs one reference count per shard, is serialized only when needed, and does not block the
//! state. So "building" one for openraft only records its position, and a follower receives the
//! state as of the moment of sending.

mod chunks;
mod compaction;
mod counters;
mod membership;
mod store;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tollgate_core::key::Key;
use tollgate_core::replica::{self, Replica};
use tollgate_core::time::Now;

pub(crate) use self::chunks::StateChunks;
pub(crate) use self::compaction::run_compaction;
pub use self::compaction::{COMPACTION_INTERVAL, configure};
#[cfg(test)]
pub(crate) use self::counters::collect_invalidated;
pub use self::membership::ClusterMembership;
pub(crate) use self::store::SnapshotStore;
pub use self::store::StateMachine;
use crate::log::ReadStamp;
use crate::meta::{ApplyResult, META_GROUP, MetaState, RecordWrite, Records};
use crate::types::{LogId, Membership, SnapshotMeta};

/// The state of a group.
#[derive(Clone, Debug)]
pub enum GroupState {
    /// Group 0.
    Meta(MetaState),
    /// A group of counters.
    Counters(Box<Replica>),
}

/// An immutable point-in-time view of a [`GroupState`].
#[derive(Clone, Debug)]
pub enum StateView {
    /// The state of group 0.
    Meta(MetaState),
    /// The state of a counter group.
    Counters(Box<replica::View>),
}

/// Observes applied entries: on the applying thread, in order, and before their responses are sent.
/// It must not block.
pub trait ApplyWatcher: Send + Sync {
    /// The entry at `index` refunded or reset these keys, which invalidates earlier cached results.
    fn on_invalidated(&self, index: u64, keys: &[Key]);

    /// A snapshot at `index` replaced the state, which invalidates everything cached. Also called
    /// for the snapshot loaded at startup.
    fn on_snapshot_installed(&self, index: u64);

    /// Group 0's entry at `index` made these writes, resulting in these records.
    fn on_records_written(&self, _index: u64, _records: &Records, _writes: &[RecordWrite]) {}

    /// Group 0's records were replaced. Called after [`ApplyWatcher::on_snapshot_installed`].
    fn on_records_restored(&self, _records: &Records) {}

    /// The entry was executed, and this is the state after it.
    #[cfg(test)]
    fn on_applied(&self, _id: LogId, _data: &Bytes, _machine: &GroupState) {}

    /// The number of a simulated node.
    #[cfg(test)]
    fn node(&self) -> u64 {
        0
    }
}

/// Ignores all notifications.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoopWatcher;

impl ApplyWatcher for NoopWatcher {
    fn on_invalidated(&self, _index: u64, _keys: &[Key]) {}

    fn on_snapshot_installed(&self, _index: u64) {}
}

/// An entry's effects, for the watcher.
#[derive(Debug, Default)]
struct Effects {
    /// Keys that the entry refunded or reset.
    invalidated: Vec<Key>,
    /// The resulting records, and the writes that produced them.
    written: Option<(Records, Vec<RecordWrite>)>,
}

impl Effects {
    fn clear(&mut self) {
        self.invalidated.clear();
        self.written = None;
    }

    fn notify(&self, index: u64, watcher: &dyn ApplyWatcher) {
        if !self.invalidated.is_empty() {
            watcher.on_invalidated(index, &self.invalidated);
        }
        if let Some((records, writes)) = &self.written {
            watcher.on_records_written(index, records, writes);
        }
    }
}

/// A group's state on this node; its clones are the same state.
#[derive(Clone, Debug)]
pub struct SharedState {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    machine: GroupState,
    applied: Option<LogId>,
    membership: Membership,
    /// Snapshots installed.
    installed: u64,
    /// Leaders whose entries were applied.
    elections: u64,
}

impl SharedState {
    /// A state that nothing was applied to yet.
    pub fn new(machine: GroupState) -> Self {
        let membership = Membership::default();
        let state = State { machine, applied: None, membership, installed: 0, elections: 0 };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Restores the state from a snapshot.
    pub(crate) fn from_snapshot(meta: SnapshotMeta, data: SnapshotData) -> Self {
        let machine = GroupState::from_view(data.into_view());
        let SnapshotMeta { last_log_id: applied, last_membership: membership } = meta;
        let state = State { machine, applied, membership, installed: 0, elections: 0 };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Reads the state. This blocks the apply loop, so copy what you need for long.
    pub fn read<T>(&self, inspect: impl FnOnce(&GroupState) -> T) -> T {
        inspect(&self.state.lock().machine)
    }

    /// A point-in-time view of the state.
    pub fn view(&self) -> StateView {
        self.read(GroupState::view)
    }

    /// The last entry that was applied.
    pub fn applied(&self) -> Option<LogId> {
        self.state.lock().applied
    }

    /// The last entry that was applied, and the membership as of it.
    pub(crate) fn position(&self) -> (Option<LogId>, Membership) {
        let state = self.state.lock();
        (state.applied, state.membership.clone())
    }

    /// Snapshots installed since the node started.
    pub fn installed(&self) -> u64 {
        self.state.lock().installed
    }

    /// Elections that gave the group a leader, as far as its entries were applied here since the
    /// node's start.
    pub fn elections(&self) -> u64 {
        self.state.lock().elections
    }

    /// The time of the last entry that was applied.
    pub fn latest(&self) -> Now {
        self.read(GroupState::latest)
    }
}

impl GroupState {
    /// The state of this group before its first entry.
    pub fn for_group(group: u32) -> Self {
        match group {
            META_GROUP => Self::Meta(MetaState::new()),
            _ => Self::Counters(Box::default()),
        }
    }

    /// Reads the time that entries of this group carry.
    pub fn read_stamp(group: u32) -> ReadStamp {
        match group {
            META_GROUP => |_| None,
            _ => tollgate_proto::log::peek_timestamp,
        }
    }

    /// The state of a group of counters; absent of group 0.
    pub fn counters(&self) -> Option<&Replica> {
        match self {
            Self::Meta(_) => None,
            Self::Counters(replica) => Some(replica),
        }
    }

    /// The state of group 0; absent of others.
    pub fn meta(&self) -> Option<&MetaState> {
        match self {
            Self::Meta(meta) => Some(meta),
            Self::Counters(_) => None,
        }
    }

    /// Applies an entry's data to a copy that nobody watches.
    pub(crate) fn replay(&mut self, data: &Bytes) {
        self.apply(data, false, &mut Effects::default());
    }

    /// Applies an entry's data and records its `effects`. Responds only if awaited; malformed data
    /// gets an empty response.
    fn apply(&mut self, data: &Bytes, is_awaited: bool, effects: &mut Effects) -> Bytes {
        match self {
            Self::Meta(meta) => {
                let ApplyResult { response, written } = meta.apply(data);
                effects.written = written.map(|writes| (meta.records().clone(), writes));
                response
            }
            Self::Counters(replica) => {
                counters::apply(replica, data, is_awaited, &mut effects.invalidated)
            }
        }
    }

    /// The time of the last entry that carried one.
    pub fn latest(&self) -> Now {
        self.counters().map(Replica::latest).unwrap_or_default()
    }

    /// An immutable point-in-time view.
    pub fn view(&self) -> StateView {
        match self {
            Self::Meta(meta) => StateView::Meta(meta.clone()),
            Self::Counters(replica) => StateView::Counters(Box::new(replica.view())),
        }
    }

    /// Restores the state from a view.
    pub fn from_view(view: StateView) -> Self {
        match view {
            StateView::Meta(meta) => Self::Meta(meta),
            StateView::Counters(view) => Self::Counters(Box::new(Replica::from_view(*view))),
        }
    }
}

/// The state that a snapshot stands for.
#[derive(Clone, Debug)]
pub struct SnapshotData(StateView);

impl SnapshotData {
    /// Wraps a view of the state.
    pub fn new(view: StateView) -> Self {
        Self(view)
    }

    /// The picture.
    pub fn into_view(self) -> StateView {
        self.0
    }
}

#[cfg(test)]
mod catch_up_tests;
#[cfg(test)]
mod counters_tests;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod golden_tests;
