//! The interface between a decider and a replicated ledger.
//!
//! Only calls wait; queries use this node's state. The ledger returns outcomes, never decisions:
//! the decider makes those with the same code as on a single node.

use futures_util::future::BoxFuture;
use tollgate_core::bucket::Bucket;
use tollgate_core::command::{Call, CommandError, HashSlot, Reply};
use tollgate_core::key::{Key, ReservationId};
use tollgate_core::store::{Leases, Slot};
use tollgate_core::time::{Monotonic, Now};
use tollgate_telemetry::statistics::Totals;

use super::OpenReservation;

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

    /// A copy of a bucket, as this node knows it.
    fn bucket(&self, key: Key) -> Option<Bucket>;

    /// Hits that reservations hold of a key, as far as this node knows.
    fn held(&self, key: Key, now: Now) -> u64;

    /// Up to the given number of reservations that hold hits of a key in this node's replica,
    /// earliest expiry first.
    fn holders(&self, key: Key, max: usize) -> Vec<ReservationId>;

    /// Visits the leases of each shard on this node, with its current time.
    fn visit_leases(&self, visit: &mut dyn FnMut(&Leases, Now));

    /// Visits every reservation that this node knows to be open. One that several parts of the
    /// ledger hold comes once for each.
    fn reservations(&self, visit: &mut dyn FnMut(&OpenReservation<'_>));

    /// Visits every slot on this node in a fixed shard order, each with its current time: parts of
    /// the ledger may have separate clocks.
    fn visit(&self, visit: &mut dyn FnMut(&Slot<'_>, Now));
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq)]
pub struct LedgerReply {
    /// The ledger's response.
    pub response: Reply,
    /// The time that it was executed at.
    pub at: Now,
    /// Replayed from an earlier call with the same idempotency key; this call changed nothing.
    pub is_replay: bool,
}

/// Why a call failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerError {
    /// The queue is full, or the call timed out in it. Nothing was executed.
    #[error("too many calls are queued")]
    Overloaded,
    /// There is no leader that can be reached. Nothing was executed.
    #[error("there is no leader")]
    NoLeader,
    /// The deadline passed before the call was sent to the leader. Nothing was executed.
    #[error("not sent in time")]
    NotSent,
    /// This node is no member of the cluster any more. Nothing was executed.
    #[error("this node was removed from its cluster")]
    Removed,
    /// No answer came in time. It may have been executed.
    #[error("no answer in time")]
    TimedOut,
    /// It was refused.
    #[error(transparent)]
    Rejected(#[from] CommandError),
}
