//! Periodic housekeeping: counter expiry, gauges and health status.

use std::time::Duration;

use tollgate_cluster::ReplicatedLedger;
use tollgate_listen::state::HealthState;
use tollgate_registry::Registry;
use tollgate_runtime::drain::Drain;
use tollgate_service::decide::Decider;
use tollgate_service::grpc::Health;
use tollgate_telemetry::metrics::EndpointGauges;

use super::acceptors::Acceptors;
use super::cold_start;

/// How often time is disciplined and expired buckets are freed.
const TICK: Duration = Duration::from_secs(1);

/// The housekeeping task.
pub(super) struct Ticker<'a> {
    decider: &'a Decider,
    cluster: Option<&'a ReplicatedLedger>,
    registry: &'a Registry,
    acceptors: &'a Acceptors,
    health: &'a Health,
    state: &'a HealthState,
}

impl<'a> Ticker<'a> {
    pub(super) const fn new(
        decider: &'a Decider,
        cluster: Option<&'a ReplicatedLedger>,
        registry: &'a Registry,
        acceptors: &'a Acceptors,
        health: &'a Health,
        state: &'a HealthState,
    ) -> Self {
        Self { decider, cluster, registry, acceptors, health, state }
    }

    /// Never returns. Starts `removed` if the process must exit to rejoin its cluster.
    pub(super) async fn run(self, may_start_cold: bool, removed: &Drain) {
        tokio::join!(self.decider.confirm_clock(), self.tick_forever(may_start_cold, removed));
    }

    async fn tick_forever(self, may_start_cold: bool, removed: &Drain) {
        let Self { decider, cluster, registry, acceptors, health, state } = self;
        let mut interval = tokio::time::interval(TICK);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut cold_start = cold_start::ColdStartReporter::default();
        let mut gauges = EndpointGauges::default();
        loop {
            interval.tick().await;
            decider.tick();
            if may_start_cold {
                cold_start.report(decider, cluster);
            }
            acceptors.measure();
            cluster.into_iter().for_each(ReplicatedLedger::tick);
            registry.measure();
            gauges.set(&decider.active().authorization.table, decider.clock().monotonic());
            if state.is_draining() || state.is_removed() {
                continue;
            }
            if cluster.is_some_and(ReplicatedLedger::is_removed) {
                state.set_removed();
                health.stop().await;
                if cluster.is_some_and(ReplicatedLedger::needs_restart) {
                    removed.start();
                }
                continue;
            }
            let is_serving = || !state.is_out_of_sync() && !state.is_forced_unhealthy();
            let was_serving = is_serving();
            state.set_out_of_sync(cluster.is_some_and(|cluster| !cluster.is_ready()));
            if decider.active().is_loaded() {
                state.force_unhealthy(false);
            }
            match (was_serving, is_serving()) {
                (false, true) => health.resume().await,
                (true, false) => health.stop().await,
                _ => {}
            }
        }
    }
}
