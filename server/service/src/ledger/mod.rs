//! A decider's ledger, either local or replicated.

mod agent;
mod error;
mod local;
mod open_reservation;
mod replicated;

use std::fmt;
use std::sync::Arc;

use tollgate_core::bucket::Bucket;
use tollgate_core::key::{Key, ReservationId};
use tollgate_core::store::{Leases, Slot};
use tollgate_core::time::Now;
use tollgate_telemetry::statistics::Totals;

pub use self::agent::NodeClient;
pub(crate) use self::agent::{NodeConnection, transport_error};
pub use self::error::DecideError;
pub use self::local::LocalLedger;
pub use self::open_reservation::OpenReservation;
pub use self::replicated::{LedgerError, LedgerReply, ReplicatedStore};

/// Stores the buckets. Both kinds serve operator queries without waiting.
pub enum Ledger {
    /// In this node's memory; calls never wait.
    Local(LocalLedger),
    /// Replicated across several nodes.
    Replicated(Arc<dyn ReplicatedStore>),
}

impl Ledger {
    /// Whether calls may have to wait.
    pub fn is_replicated(&self) -> bool {
        matches!(self, Self::Replicated(_))
    }

    /// Visits every slot with its current time, one shard at a time in a fixed order. A local
    /// ledger uses the given time.
    pub fn visit(&self, local_now: Now, mut visit: impl FnMut(&Slot<'_>, Now)) {
        match self {
            Self::Local(ledger) => ledger.visit(|slot| visit(slot, local_now)),
            Self::Replicated(ledger) => ledger.visit(&mut visit),
        }
    }

    /// Visits the leases of each shard, likewise.
    pub fn visit_leases(&self, local_now: Now, visit: &mut dyn FnMut(&Leases, Now)) {
        match self {
            Self::Local(ledger) => ledger.visit_leases(|leases| visit(leases, local_now)),
            Self::Replicated(ledger) => ledger.visit_leases(visit),
        }
    }

    /// A copy of a bucket.
    pub fn bucket(&self, key: Key) -> Option<Bucket> {
        match self {
            Self::Local(ledger) => ledger.bucket(key),
            Self::Replicated(ledger) => ledger.bucket(key),
        }
    }

    /// Hits that reservations hold of a key.
    pub fn held(&self, key: Key, now: Now) -> u64 {
        match self {
            Self::Local(ledger) => ledger.held(key, now),
            Self::Replicated(ledger) => ledger.held(key, now),
        }
    }

    /// Up to the given number of reservations that hold hits of a key, earliest expiry first.
    pub fn holders(&self, key: Key, max: usize, now: Now) -> Vec<ReservationId> {
        match self {
            Self::Local(ledger) => ledger.holders(key, max, now),
            Self::Replicated(ledger) => ledger.holders(key, max),
        }
    }

    /// Current totals. A local ledger does not track reservations.
    pub fn totals(&self) -> Totals {
        match self {
            Self::Local(ledger) => ledger.totals(),
            Self::Replicated(ledger) => ledger.totals(),
        }
    }
}

/// Omits the contents.
impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_replicated() { "Replicated" } else { "Local" };
        f.debug_struct(kind).finish_non_exhaustive()
    }
}
