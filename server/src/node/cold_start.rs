//! Says that counters began empty: of a lone node with every start, of a cluster with its birth.

use tollgate_cluster::ReplicatedLedger;
use tollgate_core::limit::{Bound, ColdStart, Limit};
use tollgate_service::decide::Decider;
use tollgate_telemetry::metrics;

/// What is to be told once, by one node.
#[derive(Debug, Default)]
pub(super) struct Told(bool);

impl Told {
    /// Tells it if it is this node's to tell. To be called now and then: of a cluster, the node tells
    /// that led it first, and nobody knows beforehand which that will be.
    pub(super) fn tell(&mut self, decider: &Decider, cluster: Option<&ReplicatedLedger>) {
        if self.0 || !cluster.is_none_or(ReplicatedLedger::began_here) {
            return;
        }
        self.0 = true;
        metrics::count_cold_start();
        let active = decider.active();
        let limits_spent = active.limits.limits().filter(|(_, limit)| begins_spent(limit)).count();
        tracing::info!(event = "cold_start", limits_spent, "no counter is known from before");
    }
}

fn begins_spent(limit: &Limit) -> bool {
    matches!(limit.bound, Bound::Limited(quota) if quota.cold_start == ColdStart::Spent)
}
