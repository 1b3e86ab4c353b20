//! Wrappers that record what a node's parts do, duplicate batches and lose responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{ChargeOp, DecisionTag};
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::replica::Usage;
use tollgate_core::time::{Monotonic, Now};

use super::clock::{TrueTime, advance};
use super::history::{SharedHistory, host_name};
use super::rng::SimRng;
use crate::gateway::DenialCache;
use crate::gateway::traits::{Committed, Forward, GroupHandle, GroupSummary, ProposeError};
use crate::group::GroupId;
use crate::machine::{ApplyWatcher, GroupState};
use crate::types::{LogId, NodeId};

/// Entries between state comparisons, each of which serializes the whole state.
const COMPARED_EVERY: u64 = 16;

/// The longest that the second copy of a batch is late.
const LATE_MILLIS_MAX: u64 = 2_500;

/// The longest until a node finds that an answer is lost.
const LOST_MILLIS_MAX: u64 = 400;

/// Records applied entries in the history and invalidates the denial cache.
pub(super) struct Recorder {
    pub(super) host: usize,
    pub(super) group: GroupId,
    pub(super) history: SharedHistory,
    pub(super) denials: Arc<DenialCache>,
}

impl ApplyWatcher for Recorder {
    fn on_invalidated(&self, index: u64, keys: &[Key]) {
        self.denials.invalidate(self.group, index, keys);
    }

    fn on_snapshot_installed(&self, index: u64) {
        self.denials.on_snapshot_installed(self.group, index);
        let what = format!("{} takes group {} as of {index}", host_name(self.host), self.group);
        self.history.lock().event(what);
    }

    fn on_applied(&self, id: LogId, data: &Bytes, machine: &GroupState) {
        let mut history = self.history.lock();
        if history.is_log_ended {
            return;
        }
        history.record_applied(self.host, self.group, id, data);
        if id.index.is_multiple_of(COMPARED_EVERY) {
            history.record_digest(self.host, self.group, id.index, machine.view().digest());
        }
    }

    fn node(&self) -> u64 {
        self.host as u64
    }
}

/// A group whose stamps are noted.
pub(super) struct RecordingGroup {
    pub(super) group: Arc<dyn GroupHandle>,
    pub(super) host: usize,
    pub(super) history: SharedHistory,
    pub(super) true_time: TrueTime,
}

impl GroupHandle for RecordingGroup {
    fn id(&self) -> GroupId {
        self.group.id()
    }

    fn leader(&self) -> Option<(NodeId, u64)> {
        self.group.leader()
    }

    fn leader_term(&self) -> Option<u64> {
        self.group.leader_term()
    }

    fn propose(
        &self,
        term: u64,
        data: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        let mut history = self.history.lock();
        history.stamped.entry((self.id(), data.clone())).or_insert(self.true_time.now());
        history.event(format!("{} proposes in {} of term {term}", host_name(self.host), self.id()));
        drop(history);
        self.group.propose(term, data)
    }

    fn last_stamp(&self) -> Option<(Now, Monotonic)> {
        self.group.last_stamp()
    }

    fn leader_changed(&self) -> BoxFuture<'static, ()> {
        self.group.leader_changed()
    }

    fn is_local(&self) -> bool {
        self.group.is_local()
    }

    fn summary(&self) -> GroupSummary {
        self.group.summary()
    }

    fn usage_by_limit(&self) -> BTreeMap<DomainTag, Usage> {
        self.group.usage_by_limit()
    }

    fn preview(&self, charges: &[ChargeOp]) -> Vec<(Outcome, Outcome)> {
        self.group.preview(charges)
    }

    fn has_decided(&self, tag: DecisionTag) -> bool {
        self.group.has_decided(tag)
    }
}

/// A transport that duplicates batches and loses responses.
pub(super) struct LossyForward {
    pub(super) inner: Arc<dyn Forward>,
    /// The groups from 1 on.
    pub(super) groups: Vec<Arc<dyn GroupHandle>>,
    pub(super) rng: Mutex<SimRng>,
    pub(super) duplicate_percent: u64,
    pub(super) lost_percent: u64,
    pub(super) loses_responses: Arc<AtomicBool>,
}

impl LossyForward {
    /// Resends a batch to the current leader.
    fn duplicate(
        &self,
        to: NodeId,
        group: GroupId,
        batch: Bytes,
        late: Duration,
    ) -> BoxFuture<'static, ()> {
        let inner = Arc::clone(&self.inner);
        let position = usize::try_from(group).unwrap() - 1;
        let handle = self.groups.get(position).cloned();
        Box::pin(async move {
            advance(late).await;
            let leader = handle.and_then(|group| group.leader()).map(|(leader, _)| leader);
            drop(inner.forward(leader.unwrap_or(to), group, batch).await);
        })
    }
}

impl Forward for LossyForward {
    fn is_relayed(&self, to: NodeId) -> bool {
        self.inner.is_relayed(to)
    }

    fn forward(
        &self,
        to: NodeId,
        group: GroupId,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        let mut rng = self.rng.lock();
        let late = rng.percent(self.duplicate_percent).then(|| rng.between(0, LATE_MILLIS_MAX));
        let lost = rng.percent(self.lost_percent).then(|| rng.between(0, LOST_MILLIS_MAX));
        let lost = lost.filter(|_| self.loses_responses.load(Ordering::Relaxed));
        drop(rng);
        let result = self.inner.forward(to, group, batch.clone());
        let duplicate =
            late.map(|millis| self.duplicate(to, group, batch, Duration::from_millis(millis)));
        Box::pin(async move {
            let result = result.await;
            // Do not duplicate a refused batch: its sequence number is reused.
            if !matches!(result, Err(ProposeError::NotLeader(_))) {
                duplicate.into_iter().for_each(|duplicate| drop(tokio::spawn(duplicate)));
            }
            let Some(millis) = lost else { return result };
            advance(Duration::from_millis(millis)).await;
            result.and(Err(ProposeError::Unknown))
        })
    }
}
