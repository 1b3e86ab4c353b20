//! A replica as of the last entry of its log. Any entry there may have been acknowledged, although
//! this node has not learned of its commit.

use std::sync::Arc;

use openraft::EntryPayload;
use openraft::alias::SnapshotOf;

use super::Group;
use crate::machine::GroupState;
use crate::snapshot::{BlockingExecutor, SnapshotData};
use crate::types::{Entry, LogId, Membership, SnapshotMeta, TypeConfig};

impl Group {
    /// The last entry, and the membership as of it.
    pub(crate) fn log_end(&self) -> (Option<LogId>, Membership) {
        let tail = self.unapplied();
        let (mut last, mut members) = self.machine.position();
        for entry in tail {
            if Some(entry.log_id) <= last {
                continue;
            }
            last = Some(entry.log_id);
            if let EntryPayload::Membership(next) = entry.payload {
                members = Membership::new(last, next);
            }
        }
        (last, members)
    }

    /// A copy of the state with all entries applied.
    pub(crate) fn state_at_end(&self) -> GroupState {
        let tail = self.unapplied();
        let (applied, view) = self.machine.view_at();
        let mut state = GroupState::from_view(view);
        for entry in tail.into_iter().filter(|entry| Some(entry.log_id) > applied) {
            if let EntryPayload::Normal(data) = entry.payload {
                state.replay(&data.0);
            }
        }
        state
    }

    /// Both together, for a copy that needs no quorum. On a busy replica, the state may be a little
    /// ahead of its position.
    pub(crate) async fn at_log_end(
        self: &Arc<Self>,
        executor: BlockingExecutor,
    ) -> SnapshotOf<TypeConfig, SnapshotData> {
        let (last_log_id, last_membership) = self.log_end();
        let group = Arc::clone(self);
        let view = executor.run(move || group.state_at_end().view()).await;
        let meta = SnapshotMeta { last_log_id, last_membership };
        SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot: SnapshotData::new(view) }
    }

    /// Read before the state: compaction may purge what a later state covers.
    fn unapplied(&self) -> Vec<Entry> {
        self.log.range(self.machine.applied().map_or(0, |applied| applied.index + 1)..)
    }
}
