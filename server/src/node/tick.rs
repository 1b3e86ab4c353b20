//! What a process looks after all the time: its counters' age, its figures, and whether it takes traffic.

use std::time::Duration;

use tollgate_cluster::ReplicatedLedger;
use tollgate_listen::state::State;
use tollgate_registry::Registry;
use tollgate_reload::Role;
use tollgate_service::decide::Decider;
use tollgate_service::grpc::Health;
use tollgate_telemetry::metrics::ServerGauges;

use super::cold_start;
use super::open::Open;

/// How often time is disciplined and ended buckets are freed.
const TICK: Duration = Duration::from_secs(1);

/// What is looked after.
pub(super) struct Ticking<'a> {
    decider: &'a Decider,
    cluster: Option<&'a ReplicatedLedger>,
    registry: &'a Registry,
    open: &'a Open,
    health: &'a Health,
    state: &'a State,
    role: Role,
}

impl<'a> Ticking<'a> {
    pub(super) const fn new(
        decider: &'a Decider,
        cluster: Option<&'a ReplicatedLedger>,
        registry: &'a Registry,
        open: &'a Open,
        health: &'a Health,
        state: &'a State,
        role: Role,
    ) -> Self {
        Self { decider, cluster, registry, open, health, state, role }
    }

    /// Never ends.
    pub(super) async fn run(self) {
        let Self { decider, cluster, registry, open, health, state, role } = self;
        let mut interval = tokio::time::interval(TICK);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut cold_start = cold_start::Told::default();
        let mut gauges = ServerGauges::default();
        loop {
            interval.tick().await;
            decider.tick();
            // An edge alone has no counters that could be missing.
            if role == Role::Node {
                cold_start.tell(decider, cluster);
            }
            open.measure();
            cluster.into_iter().for_each(ReplicatedLedger::measure);
            registry.measure();
            gauges.set(&decider.active().authorization.table, decider.clock().monotonic());
            if state.is_draining() || state.is_removed() {
                continue;
            }
            if cluster.is_some_and(ReplicatedLedger::is_removed) {
                state.set_removed();
                health.stop().await;
                continue;
            }
            if state.is_held_back() && decider.active().is_loaded() {
                state.hold_back(false);
                health.resume().await;
            }
        }
    }
}
