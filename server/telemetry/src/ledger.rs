//! The size of a ledger, as metrics and the status report it.

use std::ops::AddAssign;
use tollgate_core::replica;
use tollgate_core::store::Stats;

/// A ledger's size, and its bucket removal counts since creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Keys.
    pub keys: usize,
    /// Bytes that the keys account for.
    pub bytes: usize,
    /// Durable counters, which are not among the keys.
    pub durable: usize,
    /// The memory of the durable counters.
    pub durable_bytes: usize,
    /// Durable counters with events that wait for webhooks.
    pub notifying: usize,
    /// Counts of removed buckets, by cause.
    pub stats: Stats,
    /// Open reservations.
    pub reservations: usize,
    /// Reservations that expired without commit or cancellation.
    pub reservations_expired: u64,
}

/// Adds one group's totals.
impl AddAssign<replica::Totals> for Totals {
    fn add_assign(&mut self, group: replica::Totals) {
        self.keys += group.keys;
        self.bytes += group.bytes;
        self.durable += group.durable;
        self.durable_bytes += group.durable_bytes;
        self.notifying += group.notifying;
        self.stats += group.stats;
        self.reservations += group.reservations;
        self.reservations_expired += group.reservations_expired;
    }
}
