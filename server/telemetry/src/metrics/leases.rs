//! Leases: what the ledger has granted, and what this process holds.

use metrics::{counter, describe_counter, describe_gauge, gauge};
use tollgate_core::lease::LeaseTotals;

const HITS: &str = "tollgate_lease_hits_total";
const HELD: &str = "tollgate_lease_held_hits";
const SLICES: &str = "tollgate_lease_slices";
const DECISIONS: &str = "tollgate_lease_decisions_total";
const RENEWALS: &str = "tollgate_lease_renewals_total";
const CONNECTED: &str = "tollgate_agent_connected";

/// The leases on all buckets of one limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitLeases {
    /// What became of its leased hits.
    pub totals: LeaseTotals,
    /// Hits at holders that renew.
    pub active: u64,
    /// Hits at holders that have stopped renewing.
    pub silent: u64,
}

/// Shows the leases of one limit.
pub fn set_limit_leases(domain: &str, limit: &str, leases: &LimitLeases) {
    let labels = |name, value: &str| {
        [("domain", domain.to_owned()), ("limit", limit.to_owned()), (name, value.to_owned())]
    };
    let LeaseTotals { granted, spent, returned, expired, lapsed } = leases.totals;
    let events = [
        ("leased", granted),
        ("spent", spent),
        ("returned", returned),
        ("expired", expired),
        ("lapsed", lapsed),
    ];
    for (event, hits) in events {
        counter!(HITS, &labels("event", event)).absolute(hits);
    }
    for (holder, hits) in [("active", leases.active), ("silent", leases.silent)] {
        gauge!(HELD, &labels("holder", holder)).set(hits as f64);
    }
}

/// Shows this process's slices, and how many requests for leased limits they did and did not decide.
pub fn set_slices(slices: usize, decided: u64, missed: u64) {
    gauge!(SLICES).set(slices as f64);
    counter!(DECISIONS, "result" => "local").absolute(decided);
    counter!(DECISIONS, "result" => "exact").absolute(missed);
}

/// Counts renewals of this process's leases.
pub fn count_renewals(ok: usize, failed: usize) {
    counter!(RENEWALS, "result" => "ok").increment(ok as u64);
    counter!(RENEWALS, "result" => "failed").increment(failed as u64);
}

/// Shows whether an agent's latest health check of a node succeeded.
pub fn set_agent_connected(is_connected: bool) {
    gauge!(CONNECTED).set(f64::from(is_connected));
}

pub(super) fn describe() {
    describe_counter!(HITS, "Leased hits of the whole ledger, by domain, limit and event.");
    describe_gauge!(HELD, "Hits that are out in leases, by domain, limit and state of the holder.");
    describe_gauge!(SLICES, "Leases that this process holds or requests.");
    describe_counter!(DECISIONS, "Requests for leased limits, by where they were decided.");
    describe_counter!(RENEWALS, "Renewals of this process's leases, by outcome.");
    describe_gauge!(CONNECTED, "Whether an agent reaches a node.");
}
