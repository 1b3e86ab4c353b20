//! The invariants of moves, checked after every step of a run: a voter keeps its replica, and a
//! member that gets a group back still answers for the entries of the replica that it deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::group::GroupId;
use crate::node::Cluster;
use crate::types::{LogId, Membership, NodeId};

/// The memberships and applied entries that the invariants of moves compare.
#[derive(Debug, Default)]
pub(super) struct ReplicaHistory {
    /// Each group's latest membership that any node knows to be committed.
    committed: BTreeMap<GroupId, Arc<Membership>>,
    /// The last entry that each incarnation has applied.
    applied: BTreeMap<(NodeId, GroupId), Option<LogId>>,
    /// The same, at the time when it had no replica any more.
    deleted: BTreeMap<(NodeId, GroupId), Option<LogId>>,
}

impl ReplicaHistory {
    /// Notes the state of a group on a running node, and returns the invariant that it breaks.
    pub(super) fn observe(
        &mut self,
        cluster: &Cluster,
        group: GroupId,
    ) -> Option<(&'static str, String)> {
        let (id, slot) = (cluster.id(), cluster.slot(group)?);
        let Some(replica) = slot.replica() else {
            self.deleted.extend(self.applied.remove_entry(&(id, group)));
            let is_voter = self.committed.get(&group)?.voter_ids().any(|voter| voter == id);
            return is_voter.then(|| ("replicas", format!("{id} votes in {group} without one")));
        };
        let [committed, _] = replica.memberships();
        let latest = self.committed.entry(group).or_default();
        if committed.log_id() > latest.log_id() {
            *latest = committed;
        }
        self.applied.insert((id, group), replica.machine().applied());
        let had = *self.deleted.get(&(id, group))?;
        let detail = || format!("{id} had {had:?} in {group}, and would vote for less");
        (replica.last_acked() < had).then(|| ("forgotten logs", detail()))
    }
}
