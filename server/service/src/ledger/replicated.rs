//! The interface between a decider and a replicated ledger.
//!
//! Only calls wait; queries use this node's state. The ledger returns outcomes, never decisions:
//! the decider makes those with the same code as on a single node.

use futures_util::future::BoxFuture;
use tollgate_core::command::{Call, CommandError, HashSlot, Reply};
use tollgate_core::key::ReservationId;
use tollgate_core::replica::Replica;
use tollgate_core::time::{Monotonic, Now};
use tollgate_telemetry::statistics::Totals;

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

    /// Totals of this node's replicas.
    fn totals(&self) -> Totals;

    /// Reads this node's replicas until `test` returns true. Each is locked meanwhile, so `test`
    /// must be quick.
    fn any_replica(&self, test: &mut dyn FnMut(&Replica) -> bool) -> bool;

    /// Visits a copy of each replica on this node, in a fixed order, without blocking new entries.
    fn visit_copies(&self, visit: &mut dyn FnMut(&Replica));

    /// Waits until this node's replicas have every call that was answered before.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), LedgerError>>;

    /// Whether this node does the work that one member does for all.
    fn is_coordinator(&self) -> bool;
}

impl dyn ReplicatedStore {
    /// The first result from any replica.
    pub(super) fn find<T>(&self, read: impl Fn(&Replica) -> Option<T>) -> Option<T> {
        let mut found = None;
        self.any_replica(&mut |replica| {
            found = read(replica);
            found.is_some()
        });
        found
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
    #[error("this node was removed from its cluster")]
    Removed,
    /// No answer came in time. It may have been executed.
    #[error("the request to the cluster timed out")]
    TimedOut,
    /// An older member could not read the command. Nothing was executed.
    #[error("the cluster's feature level is too low for this request")]
    Unsupported,
    /// A single node cannot write its journal. It may have been executed.
    #[error("the node cannot write to its data directory")]
    DiskFault,
    /// The ledger refused the command.
    #[error(transparent)]
    Rejected(#[from] CommandError),
}
