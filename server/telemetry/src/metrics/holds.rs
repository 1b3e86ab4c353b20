//! Slots and estimates that running requests hold, and how they were settled.

use metrics::counter;

use crate::declare_metrics;

declare_metrics! {
    /// Costs that were settled when a request ended. The edge counts them, or behind Envoy the node.
    SETTLEMENTS: Counter = "tollgate_settlements_total" {
        limit: "",
        basis: "`response` (computed from it); `not_sent`, `upstream_error` (free); `incomplete`, \
                `no_usage`, `cost_failed` (at least the estimate)",
    };
    /// The hits of those costs.
    SETTLED_HITS: Counter = "tollgate_settled_hits_total" { limit: "", basis: "as above" };
    /// Hits that were recorded beyond a limit, by a settlement or with `overdraft`.
    DEBT: Counter = "tollgate_debt_hits_total" { limit: "the name in statistics" };
    /// Requests whose holds were gone before they ended, or whose end could not be reported.
    LOST: Counter = "tollgate_holds_lost_total";
}

/// Counts the final cost of one request in one named limit.
pub fn count_settlement(limit: &str, basis: &'static str, hits: u64) {
    let labels = [("limit", limit.to_owned()), ("basis", basis.to_owned())];
    counter!(SETTLEMENTS, &labels).increment(1);
    counter!(SETTLED_HITS, &labels).increment(hits);
}

/// Counts hits that were recorded beyond a configured limit.
pub fn count_debt(limit: &str, hits: u64) {
    counter!(DEBT, "limit" => limit.to_owned()).increment(hits);
}

/// Counts a request that lost its holds.
pub fn count_lost_hold() {
    counter!(LOST).increment(1);
}
