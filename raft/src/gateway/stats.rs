//! The gateway's statistics. Other modules export them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tollgate_core::time::saturating_nanos;

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// The current count.
    pub fn total(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub(super) fn inc(&self) {
        self.add(1);
    }

    /// Adds a duration, in nanoseconds.
    pub(super) fn add_duration(&self, duration: Duration) {
        self.add(saturating_nanos(duration));
    }
}

/// Totals since the gateway was created. Times are sums in nanoseconds.
#[derive(Debug, Default)]
pub struct GatewayStats {
    /// Calls that were put into a queue; a call over several groups counts in each.
    pub calls: Counter,
    /// Calls whose charges are in several groups.
    pub multi_group: Counter,
    /// Batches that were made.
    pub batches: Counter,
    /// Calls in those batches.
    pub batched: Counter,
    /// Bytes of those batches.
    pub batch_bytes: Counter,
    /// Time that calls waited for their batch.
    pub queue_nanos: Counter,
    /// Time from a batch's creation to its responses.
    pub commit_nanos: Counter,
    /// Batches that were answered.
    pub completed: Counter,
    /// Batches that went to another node.
    pub forwarded: Counter,
    /// Time spent waiting for the responses to forwarded batches.
    pub forward_nanos: Counter,
    /// Batches that were sent again, once for each time.
    pub resent: Counter,
    /// Entries that this node proposed as a leader, of any node's batches.
    pub proposed: Counter,
    /// 1 if this node was the first to lead the first group of counters: all of them begin
    /// together.
    pub cold_starts: Counter,
    /// Charges refused from the denial cache.
    pub denied_locally: Counter,
    /// Denials cached.
    pub denials_cached: Counter,
    /// Denials dropped because the cache was full.
    pub denials_dropped: Counter,
    /// Charges that were rolled back because another group refused its part of a request.
    pub rolled_back: Counter,
    /// Calls that found a queue full.
    pub overloaded: Counter,
    /// Calls that expired before they were sent.
    pub not_executed: Counter,
    /// Calls for which no leader was found in time.
    pub leaderless: Counter,
    /// Calls that were sent and not answered in time.
    pub timed_out: Counter,
    /// Calls that the group refused.
    pub rejected: Counter,
}

impl GatewayStats {
    /// Calls that failed for any reason except a group's rejection.
    pub fn unavailable(&self) -> u64 {
        let all = [&self.overloaded, &self.not_executed, &self.leaderless, &self.timed_out];
        all.into_iter().map(Counter::total).sum()
    }
}
