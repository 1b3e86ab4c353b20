//! Leases: slices of a bucket's budget that a holder spends without a call.
//!
//! A *grantor* (the ledger, or a holder that splits its own lease) keeps a [`LeaseBook`] for each
//! bucket, and a *holder* keeps a [`Slice`]. They exchange one pair of messages: a [`Renewal`]
//! reports, returns and requests hits, and its [`Grant`] extends, tops up or recalls the lease.
//!
//! No limit is exceeded, because:
//!
//! 1. Leased hits count against the bucket from the grant on. They move into the bucket when they
//!    are reported, which is after they were admitted, so they never count for too short a time.
//! 2. The holder's term starts when it first sent the renewal, and ends before the grantor's.
//!    A holder that splits its lease measures the two with different clocks.
//! 3. What is not reported by the end of the term counts as spent.
//! 4. A lease on a fixed window ends with the window.
//!
//! Renewals carry running totals and a target, so lost, repeated and late ones do no harm.

mod book;
mod clock;
#[cfg(test)]
pub(crate) mod defects;
mod round_trip;
mod slice;
mod table;

use std::time::Duration;

pub use book::{HOLDERS_MAX, Lease, LeaseBook, Offer, Settlement};
pub use clock::HolderClock;
pub use round_trip::{RoundTrip, RoundTripEstimator, TERM};
pub use slice::{Slice, Spend};
pub use table::{SliceEntry, SliceTable};

use crate::limit::Quota;

/// The longest time between renewals, unless a renewal itself takes longer.
pub const INTERVAL_MAX: Duration = Duration::from_millis(250);
/// The shortest regular time between renewals.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// How long a holder delays its shutdown to return its leases.
pub const RETURN_TIMEOUT: Duration = Duration::from_secs(1);
/// Slices of one holder, of about 700 bytes each. Further keys are decided exactly.
pub const SLICES_MAX: usize = 8_192;
/// Bytes of a holder's name.
pub const NAME_BYTES_MAX: usize = 64;

/// Identifies a lease. A holder never uses one for a second slice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId {
    /// Random for each process, so that a restarted holder cannot continue its old leases.
    pub holder: u64,
    /// Grows with each of the holder's slices.
    pub number: u64,
}

/// A holder's message: it opens, renews or returns a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Renewal {
    /// The lease's ID.
    pub id: LeaseId,
    /// Grows with each renewal; the grantor ignores an overtaken one.
    pub seq: u64,
    /// All hits that the holder has admitted from this lease.
    pub spent: u64,
    /// All hits that the holder has given up for good.
    pub returned: u64,
    /// How many unspent hits the holder wants to have.
    pub want: u64,
    /// How long the holder's renewals take. Absent if it has not measured that.
    pub round_trip: Option<RoundTrip>,
}

/// The grantor's reply to a [`Renewal`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// Hits that are set aside for the holder, beyond those that the renewal reported.
    pub held: u64,
    /// How many of the held hits the holder may spend. The rest is recalled.
    pub keep: u64,
    /// How long the grantor sets the held hits aside.
    pub term: Duration,
    /// When to renew.
    pub interval: Duration,
    /// Time until the bucket has fully reset.
    pub reset_after: Duration,
    /// Set if the bucket is exhausted: every hit is over the limit for this long.
    pub retry_after: Option<Duration>,
    /// Hits that count in the bucket, as far as they are reported, and those that reservations
    /// hold. No decision depends on it.
    pub counted: u64,
}

impl Grant {
    /// No lease: the holder has its hits decided exactly, and tries again in a second.
    pub const NONE: Self = Self {
        held: 0,
        keep: 0,
        term: Duration::ZERO,
        interval: Duration::from_secs(1),
        reset_after: Duration::ZERO,
        retry_after: None,
        counted: 0,
    };
}

/// Lifetime counts of leased hits. What was granted and is in no other field is still held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTotals {
    /// Handed to holders.
    pub granted: u64,
    /// Reported as admitted.
    pub spent: u64,
    /// Given back.
    pub returned: u64,
    /// Counted as spent, because their holder stopped renewing.
    pub expired: u64,
    /// Still out when their fixed window ended.
    pub lapsed: u64,
}

impl std::ops::AddAssign for LeaseTotals {
    fn add_assign(&mut self, more: Self) {
        self.granted = self.granted.saturating_add(more.granted);
        self.spent = self.spent.saturating_add(more.spent);
        self.returned = self.returned.saturating_add(more.returned);
        self.expired = self.expired.saturating_add(more.expired);
        self.lapsed = self.lapsed.saturating_add(more.lapsed);
    }
}

/// The time between renewals for a quota.
pub fn renewal_interval(quota: &Quota) -> Duration {
    let Some(renewals) = quota.algorithm.renewals_per_window() else { return INTERVAL_MAX };
    Duration::from_nanos(quota.window.nanos() / renewals).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
mod tests;
