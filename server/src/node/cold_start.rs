//! Reports a cold start: when a single node starts without its counters, and at a cluster's bootstrap.

use tollgate_cluster::ReplicatedLedger;
use tollgate_core::limit::{Bound, ColdStartMode, Limit};
use tollgate_service::decide::Decider;
use tollgate_telemetry::metrics;

use crate::events::{self, log};

/// Reports the cold start once, on one node.
#[derive(Debug, Default)]
pub(super) struct ColdStartReporter(bool);

impl ColdStartReporter {
    /// Reports it if this node is responsible. Call it periodically: in a cluster the first leader
    /// reports, and that is not known in advance.
    pub(super) fn report(&mut self, decider: &Decider, cluster: Option<&ReplicatedLedger>) {
        if self.0 || !cluster.is_none_or(ReplicatedLedger::cold_started_here) {
            return;
        }
        self.0 = true;
        metrics::count_cold_start();
        let active = decider.active();
        let limits_spent = active.limits.limits().filter(|(_, limit)| begins_spent(limit)).count();
        log!(events::COLD_START, limits_spent, "starting with empty short-term counters");
    }
}

fn begins_spent(limit: &Limit) -> bool {
    matches!(limit.bound, Bound::Limited(quota) if quota.cold_start == ColdStartMode::Spent)
}
