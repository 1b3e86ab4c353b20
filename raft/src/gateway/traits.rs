//! The gateway's interfaces to the groups and to other nodes.
//!
//! They are traits so that tests can drive any order of events without a network.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{ChargeOp, DecisionTag, GroupBounds};
use tollgate_core::key::DomainTag;
use tollgate_core::replica::Usage;
use tollgate_core::store::Weights;
use tollgate_core::time::{MajorityTime, Monotonic, Now};

pub use crate::group::{Committed, GroupId, ProposeError};
use crate::types::NodeId;

/// A group on this node.
pub trait GroupHandle: Send + Sync + 'static {
    /// The group's id.
    fn id(&self) -> GroupId;

    /// The leader and its term; `None` without a leader that has a quorum.
    fn leader(&self) -> Option<(NodeId, u64)>;

    /// The term in which this node leads.
    fn leader_term(&self) -> Option<u64>;

    /// Appends `data` if this node still leads in `term`, and awaits the responses. Call it in log
    /// order; the first poll fixes the position.
    fn propose(
        &self,
        term: u64,
        data: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>>;

    /// The latest timestamp in this node's log and when it arrived; `None` for an empty log.
    fn last_stamp(&self) -> Option<(Now, Monotonic)>;

    /// Waits until [`Self::leader`] differs from its value at the time of this call.
    fn leader_changed(&self) -> BoxFuture<'static, ()>;

    /// Whether this node applies the group's entries.
    fn is_local(&self) -> bool {
        true
    }

    /// Summarizes the local replica, or else the leader's.
    fn summary(&self) -> GroupSummary;

    /// Estimates what each limit uses in the group.
    fn usage_by_limit(&self) -> BTreeMap<DomainTag, Usage>;

    /// For each charge, the local replica's current state and the charge's outcome in isolation.
    /// Empty without local state.
    fn preview(&self, charges: &[ChargeOp]) -> Vec<(Outcome, Outcome)>;

    /// Whether the local replica has executed an attempt of this decision.
    fn has_decided(&self, tag: DecisionTag) -> bool;
}

/// A summary of a group's local replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSummary {
    /// The group's bounds, once they are set.
    pub bounds: Option<GroupBounds>,
    /// How much of its bounds the group uses.
    pub usage: Usage,
    /// The weights of the group's limits.
    pub weights: Weights,
    /// Whether the group holds anything that expires.
    pub has_expirable: bool,
    /// Whether the log's last timestamp is too old for the next leader to continue from.
    pub needs_stamp: bool,
}

/// Reads a group's equal part of the store's capacity.
pub type ReadCapacity = Arc<dyn Fn() -> GroupBounds + Send + Sync>;

/// Reads the members' wall clocks; `None` until a majority of them is known.
pub type ReadClocks = Arc<dyn Fn() -> Option<MajorityTime> + Send + Sync>;

/// Forwards batches to other nodes.
pub trait Forward: Send + Sync + 'static {
    /// Whether batches to this node go through another member.
    fn is_relayed(&self, _to: NodeId) -> bool {
        false
    }

    /// Sends a batch to its group's leader. Batches from one sender to one node arrive in order.
    fn forward(
        &self,
        to: NodeId,
        group: GroupId,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>>;
}
