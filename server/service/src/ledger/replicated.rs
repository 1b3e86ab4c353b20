//! The interface between a decider and a replicated ledger.
//!
//! Queries use this node's replicas, or copies from other members. The ledger returns outcomes,
//! never decisions: the decider makes those with the same code as on a single node.

use futures_util::future::BoxFuture;
use tollgate_core::command::{Call, CommandError, HashSlot, Reply};
use tollgate_core::key::ReservationId;
use tollgate_core::replica::{Replica, Selection};
use tollgate_core::time::{MajorityTime, Monotonic, Now, Wall};
use tollgate_core::time_range::TimeRange;
use tollgate_telemetry::statistics::Totals;

use super::error::ClockError;

/// A ledger replicated across several nodes.
pub trait ReplicatedStore: Send + Sync {
    /// Executes `call` once it is committed. Waits until `deadline`, or for the ledger's own
    /// timeout if there is none. An abandoned call may still be executed.
    fn submit(
        &self,
        call: Call,
        deadline: Option<Monotonic>,
    ) -> BoxFuture<'static, Result<LedgerReply, LedgerError>>;

    /// A unique id for a reservation of buckets in these slots.
    fn reservation_id(&self, slots: &[HashSlot]) -> ReservationId;

    /// The number of voters, by which a limit is divided when each node decides locally.
    fn voters(&self) -> u32;

    /// The ledger's time, as far as this node knows it.
    fn now(&self) -> Now;

    /// Whether the feature level lets a numbered bill pay each counter once.
    fn pays_bills_once(&self) -> bool {
        true
    }

    /// The members' clocks.
    fn clock(&self) -> Option<&dyn ReplicatedClock> {
        None
    }

    /// Whether this member leads all groups, and has room for all calls.
    fn invites_calls(&self) -> bool {
        false
    }

    /// The number of groups.
    fn group_count(&self) -> usize {
        1
    }

    /// Totals of all groups. Those of a group without a replica here are up to a second old.
    fn totals(&self) -> Totals;

    /// The groups of which this node has no replica that is up to date.
    fn remote_groups(&self) -> Groups {
        Groups::NONE
    }

    /// The group of a slot.
    fn group_of(&self, _slot: HashSlot) -> usize {
        0
    }

    /// The ID of this member; never 0 in a cluster.
    fn member(&self) -> u64 {
        0
    }

    /// The member that leads the group of a slot, as far as this node knows.
    fn leader_of(&self, _slot: HashSlot) -> Option<u64> {
        None
    }

    /// Reads this node's replicas of `groups` until `test` returns true. Each is locked meanwhile,
    /// so `test` must be quick.
    fn any_replica(&self, groups: Groups, test: &mut dyn FnMut(&Replica) -> bool) -> bool;

    /// Visits a copy of this node's replica of each of `groups`, without blocking new entries.
    fn visit_copies(&self, groups: Groups, visit: &mut dyn FnMut(&Replica));

    /// Copies at least the selected part of a group, from this node or a member that has it.
    fn copy(
        &self,
        group: usize,
        selection: Selection,
    ) -> BoxFuture<'_, Result<Replica, LedgerError>>;

    /// Makes later reads of these groups include every call that was answered before.
    fn catch_up(&self, groups: Groups) -> BoxFuture<'_, Result<(), LedgerError>>;

    /// Whether this node does the work that one member does for all.
    fn is_coordinator(&self) -> bool;
}

/// The clocks of a cluster.
pub trait ReplicatedClock: Send + Sync {
    /// The time by the members' wall clocks; `None` until a majority of them is known.
    fn majority(&self) -> Option<MajorityTime>;

    /// This machine's time, unless other members contradict it.
    fn time_range(&self) -> TimeRange;

    /// The time of the group that is farthest from `wall`.
    fn farthest_from(&self, wall: Wall) -> Option<Wall>;

    /// Steps every group's time to the majority's, and waits until the members use it.
    fn set(&self) -> BoxFuture<'_, Result<(), ClockError>>;

    /// Whether this node had to guess the time at its start, and a majority can tell it now.
    fn can_confirm(&self) -> bool;

    /// Notes that the time is no guess any more.
    fn confirm(&self);
}

/// A set of counter groups, which are numbered from 0 here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Groups(u64);

impl Groups {
    /// No group.
    pub const NONE: Self = Self(0);

    /// Every group.
    pub const ALL: Self = Self(u64::MAX);

    /// Whether the set has this group.
    pub const fn contains(self, group: usize) -> bool {
        group < u64::BITS as usize && self.0 >> group & 1 == 1
    }

    pub(super) fn iter(self) -> impl Iterator<Item = usize> {
        (0..u64::BITS as usize).filter(move |group| self.contains(*group))
    }

    /// All other groups.
    pub(super) const fn complement(self) -> Self {
        Self(!self.0)
    }
}

impl FromIterator<usize> for Groups {
    fn from_iter<I: IntoIterator<Item = usize>>(groups: I) -> Self {
        let bit = |group| u32::try_from(group).ok().and_then(|group| 1_u64.checked_shl(group));
        Self(groups.into_iter().filter_map(bit).fold(0, |all, bit| all | bit))
    }
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq)]
pub struct LedgerReply {
    /// The command's reply.
    pub reply: Reply,
    /// The time that it was executed at.
    pub at: Now,
    /// Replayed from an earlier call with the same idempotency key; this call changed nothing.
    pub is_replay: bool,
}

/// Why a call failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerError {
    /// The queue is full, or the call timed out in it. Nothing was executed.
    #[error("too many requests are queued for the cluster")]
    Overloaded,
    /// There is no leader that can be reached. Nothing was executed.
    #[error("the cluster has no reachable leader")]
    NoLeader,
    /// The deadline passed before the call was sent to the leader. Nothing was executed.
    #[error("the deadline expired before the request was sent to the leader")]
    NotSent,
    /// This node is no member of the cluster any more. Nothing was executed.
    #[error("this node was removed from its cluster or is fenced; see `tollgate status`")]
    Removed,
    /// No answer came in time. It may have been executed.
    #[error("the request to the cluster timed out")]
    TimedOut,
    /// A single node cannot write its journal. It may have been executed.
    #[error("the node cannot write to its data directory")]
    DiskFault,
    /// The day or window of a hit depends on which member's clock is wrong. Nothing was executed.
    #[error("the members' clocks disagree on the date")]
    UnknownDate,
    /// The current state of the Raft group with this ID cannot be read.
    #[error("cannot read Raft group {0}")]
    Unreadable(u8),
    /// The ledger refused the command.
    #[error(transparent)]
    Rejected(#[from] CommandError),
}
