//! Slots and estimates that running requests hold, and how they were settled.

use std::collections::BTreeMap;
use std::sync::Arc;

use metrics::{counter, gauge};

use crate::declare_metrics;

declare_metrics! {
    /// Slots of a concurrency limit that are taken. Every member reports the whole cluster, so
    /// aggregate with `max`.
    SLOTS: Gauge = "tollgate_slots_in_flight" { domain: "", limit: "" };
    /// Hits that reservations and the estimates of running requests hold. Every member reports the
    /// whole cluster.
    HELD: Gauge = "tollgate_held_hits" { domain: "", limit: "" };
    /// Requests that wait for a slot in this node or agent.
    SLOT_WAITERS: Gauge = "tollgate_slot_waiters";
    /// Requests that waited for a slot. The node or agent that decides them counts them.
    SLOT_WAITS: Counter = "tollgate_slot_waits_total" {
        name: "the limit's name in `limits`",
        result: "`admitted`, `denied` (after the wait), `queue_full` (denied at once) or `left`",
    };
    /// Costs that were settled when a request ended. The edge counts them, or behind Envoy the node.
    SETTLEMENTS: Counter = "tollgate_settlements_total" {
        name: "the limit's name in `limits`",
        basis: "`response` (computed from it); `not_sent`, `upstream_error` (free); `approximated` \
                (from the text); `background`, `incomplete`, `no_usage`, `cost_failed` (at least \
                the estimate); `repriced` (at a later price)",
    };
    /// The hits of those costs.
    SETTLED_HITS: Counter = "tollgate_settled_hits_total" { name: "as above", basis: "as above" };
    /// The part of those hits that was not measured.
    ESTIMATED_HITS: Counter = "tollgate_estimated_hits_total" { name: "as above" };
    /// Hits that were recorded beyond a limit, by a settlement or with `overdraft`.
    DEBT: Counter = "tollgate_debt_hits_total" { limit: "" };
    /// Hits of denied rate-limit calls with a `hits_addend`, which `overdraft` would have recorded.
    /// They include denied up-front costs, where nothing is lost.
    DROPPED: Counter = "tollgate_dropped_hits_total" { limit: "" };
    /// Requests whose holds were gone before they ended, or whose end could not be reported.
    LOST: Counter = "tollgate_holds_lost_total";
}

/// The gauges of slots and held hits.
#[derive(Debug, Default)]
pub struct HoldGauges {
    shown: BTreeMap<HeldLimit, f64>,
}

/// A configured limit that has holds.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HeldLimit {
    /// Its domain.
    pub domain: Arc<str>,
    /// Its path.
    pub path: Arc<str>,
    /// Whether the holds are slots.
    pub is_concurrent: bool,
}

impl HoldGauges {
    /// Shows these sums, and 0 for the limits that no longer have any.
    pub fn set(&mut self, held: BTreeMap<HeldLimit, f64>) {
        let freed = self.shown.keys().filter(|limit| !held.contains_key(limit));
        for (limit, hits) in freed.map(|limit| (limit, &0.0)).chain(&held) {
            let name = if limit.is_concurrent { SLOTS } else { HELD };
            let labels = [("domain", limit.domain.to_string()), ("limit", limit.path.to_string())];
            gauge!(name, &labels).set(*hits);
        }
        self.shown = held;
    }
}

/// Sets the number of requests that wait for slots.
pub fn set_slot_waiters(waiters: usize) {
    gauge!(SLOT_WAITERS).set(waiters as f64);
}

/// Counts the end of one request's wait for a slot of a named limit.
pub fn count_slot_wait(limit: &str, result: &'static str) {
    counter!(SLOT_WAITS, "name" => limit.to_owned(), "result" => result).increment(1);
}

/// Counts the final cost of one request in one named limit.
pub fn count_settlement(limit: &str, basis: &'static str, hits: u64) {
    let labels = [("name", limit.to_owned()), ("basis", basis.to_owned())];
    counter!(SETTLEMENTS, &labels).increment(1);
    counter!(SETTLED_HITS, &labels).increment(hits);
}

/// Counts the hits of a final cost that was not measured.
pub fn count_estimated(limit: &str, hits: u64) {
    counter!(ESTIMATED_HITS, "name" => limit.to_owned()).increment(hits);
}

/// Counts hits that were recorded beyond a configured limit.
pub fn count_debt(limit: &str, hits: u64) {
    counter!(DEBT, "limit" => limit.to_owned()).increment(hits);
}

/// Counts hits that a configured limit without `overdraft` did not record.
pub fn count_dropped_hits(limit: &str, hits: u64) {
    counter!(DROPPED, "limit" => limit.to_owned()).increment(hits);
}

/// Counts a request that lost its holds.
pub fn count_lost_hold() {
    counter!(LOST).increment(1);
}
