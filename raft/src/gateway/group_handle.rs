//! Adapts this node's Raft groups to the gateway's traits.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{ChargeOp, DecisionTag};
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::replica::{Replica, Usage};
use tollgate_core::store::Preview;
use tollgate_core::time::{Monotonic, Now};

use super::denial_cache::DenialCache;
use super::traits::{Committed, Forward, GroupHandle, GroupId, GroupSummary, ProposeError};
use crate::group::GroupSlot;
use crate::machine::ApplyWatcher;
use crate::network::Forwarder;
use crate::types::NodeId;

/// A group of a cluster, with or without a replica on this node.
pub struct RaftGroupHandle(pub Arc<GroupSlot>);

impl RaftGroupHandle {
    fn read<T>(&self, read: impl FnOnce(&Replica) -> T) -> Option<T> {
        self.0.voter()?.machine().read(|machine| machine.counters().map(read))
    }
}

impl GroupHandle for RaftGroupHandle {
    fn id(&self) -> GroupId {
        self.0.id()
    }

    fn leader(&self) -> Option<(NodeId, u64)> {
        self.0.leader()
    }

    fn leader_term(&self) -> Option<u64> {
        self.0.replica()?.is_leader()
    }

    fn propose(
        &self,
        term: u64,
        data: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        let group = self.0.replica().ok_or(ProposeError::NotLeader(None));
        Box::pin(async move { group?.propose(term, data).await })
    }

    fn last_stamp(&self) -> Option<(Now, Monotonic)> {
        let stamp = match self.0.replica() {
            Some(replica) => replica.last_stamp(),
            None => (self.0.latest(), Monotonic::default()),
        };
        // An empty log reports zeros.
        Some(stamp).filter(|(at, _)| *at != Now::default())
    }

    fn leader_changed(&self) -> BoxFuture<'static, ()> {
        let group = Arc::clone(&self.0);
        let mut changed = async move { group.changed().await }.boxed();
        // The first poll records the current leader.
        match (&mut changed).now_or_never() {
            Some(()) => Box::pin(std::future::ready(())),
            None => changed,
        }
    }

    fn is_local(&self) -> bool {
        self.0.voter().is_some()
    }

    fn summary(&self) -> GroupSummary {
        let needs_stamp = self.0.replica().is_some_and(|replica| replica.log().needs_stamp());
        self.read(|replica| GroupSummary { needs_stamp, ..summarize(replica) }).unwrap_or_else(
            || {
                let report = self.0.report().unwrap_or_default();
                let usage = usage(report.keys, report.bytes);
                let usage = Usage { reservations: report.reservations_used as usize, ..usage };
                GroupSummary { usage, ..GroupSummary::default() }
            },
        )
    }

    fn usage_by_limit(&self) -> BTreeMap<DomainTag, Usage> {
        self.read(Replica::usage_by_limit).unwrap_or_else(|| {
            let report = self.0.report().unwrap_or_default();
            report.limits.iter().map(|it| (DomainTag(it.tag), usage(it.keys, it.bytes))).collect()
        })
    }

    fn preview(&self, charges: &[ChargeOp]) -> Vec<(Outcome, Outcome)> {
        self.read(|replica| preview(replica, charges)).unwrap_or_default()
    }

    fn has_decided(&self, tag: DecisionTag) -> bool {
        self.read(|replica| replica.has_decided(tag)).unwrap_or(false)
    }
}

fn usage(keys: u64, bytes: u64) -> Usage {
    Usage { keys: keys as usize, bytes: bytes as usize, ..Usage::default() }
}

impl std::fmt::Debug for RaftGroupHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("RaftGroupHandle").field(&self.0.id()).finish()
    }
}

/// Summarizes a replica.
pub(crate) fn summarize(replica: &Replica) -> GroupSummary {
    GroupSummary {
        bounds: replica.bounds(),
        usage: replica.usage(),
        weights: replica.weights().clone(),
        has_expirable: replica.has_expiring_state(),
        needs_stamp: false,
    }
}

/// For each charge, the current state and its outcome in isolation, at the replica's latest time.
pub(crate) fn preview(replica: &Replica, charges: &[ChargeOp]) -> Vec<(Outcome, Outcome)> {
    let Preview { peeked, outcomes } = replica.preview(charges);
    peeked.into_iter().zip(outcomes).collect()
}

/// Invalidates cached denials as a group's entries are applied.
struct DenialInvalidator {
    group: GroupId,
    denials: Arc<DenialCache>,
}

impl ApplyWatcher for DenialInvalidator {
    fn on_invalidated(&self, index: u64, keys: &[Key]) {
        self.denials.invalidate(self.group, index, keys);
    }

    fn on_snapshot_installed(&self, index: u64) {
        self.denials.on_snapshot_installed(self.group, index);
    }
}

/// Creates each group's cache-invalidating watcher: see
/// [`GatewayParts::watcher`](crate::node::NodeParts::watcher).
pub fn watcher_factory(
    denials: &Arc<DenialCache>,
) -> Arc<dyn Fn(GroupId) -> Arc<dyn ApplyWatcher> + Send + Sync> {
    let denials = Arc::clone(denials);
    Arc::new(move |group| Arc::new(DenialInvalidator { group, denials: Arc::clone(&denials) }))
}

impl Forward for Forwarder {
    fn is_relayed(&self, to: NodeId) -> bool {
        Self::is_relayed(self, to)
    }

    fn forward(
        &self,
        to: NodeId,
        group: GroupId,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        Self::forward(self, to, group, batch)
    }
}
