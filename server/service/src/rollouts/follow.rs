//! Applies the cluster's rollout records to this process's edge.

use std::sync::Arc;

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Phase, Weight};
use tollgate_edge::{Directive, EdgeRollout, RouteTable};
use tollgate_registry::{EdgeReport, RolloutRecord};

/// The record of a rollout, if that is about the same services.
fn find_record<'a>(
    rollout: &EdgeRollout,
    records: &'a [RolloutRecord],
) -> Option<&'a RolloutRecord> {
    records.iter().find(|record| matches_record(rollout, record))
}

fn matches_record(rollout: &EdgeRollout, record: &RolloutRecord) -> bool {
    (&record.name, &record.from, &record.to) == (&rollout.name, &rollout.from, &rollout.to)
}

/// Applies rollout records to an edge.
#[derive(Debug, Default)]
pub(crate) struct RolloutFollower {
    /// Running rollouts missing from this edge's configuration.
    pub(super) missing: Vec<Arc<str>>,
}

impl RolloutFollower {
    /// Sets traffic weights from `records`, the complete set: if the cluster has lost them, no
    /// rollout continues.
    pub(crate) fn follow(&mut self, table: &RouteTable, records: &[RolloutRecord]) {
        follow(table, records);
        let is_missing = |record: &&RolloutRecord| {
            !record.is_finished() && !table.rollouts.iter().any(|one| matches_record(one, record))
        };
        let missing: Vec<_> = records.iter().filter(is_missing).collect();
        for RolloutRecord { name, from, to, .. } in &missing {
            if !self.missing.contains(name) {
                // Event: A running rollout is not in this process's configuration, so it sends the
                // new version no requests.
                // Action: Deploy the same `rollouts` to all nodes and edges.
                tracing::warn!(
                    event = "rollout_missing",
                    rollout = &**name,
                    %from,
                    %to,
                    "this file has no such rollout between these services: here the new version gets nothing"
                );
            }
        }
        self.missing = missing.into_iter().map(|record| Arc::clone(&record.name)).collect();
    }
}

fn follow(table: &RouteTable, records: &[RolloutRecord]) {
    for rollout in &table.rollouts {
        let Some(RolloutRecord { state, .. }) = find_record(rollout, records) else {
            rollout.reset();
            continue;
        };
        let is_rolled_back = state.phase == Phase::RolledBack;
        rollout.apply(Directive {
            epoch: state.epoch,
            weight: if is_rolled_back { Weight::NONE } else { state.weight },
            admits_first: !is_rolled_back,
        });
    }
}

/// This edge's reports on running rollouts. Call once a second.
pub(crate) fn collect_reports(
    edge: &Arc<str>,
    table: &RouteTable,
    records: &[RolloutRecord],
    now: Monotonic,
) -> Vec<EdgeReport> {
    let recorded = table.rollouts.iter().filter_map(|one| Some((one, find_record(one, records)?)));
    let running = recorded.filter(|(_, record)| !record.is_finished());
    let report = |(rollout, record): (&EdgeRollout, &RolloutRecord)| {
        let is_braked = !record.plan.is_dry_run && rollout.is_braked(now);
        let (epoch, stats) = rollout.stats();
        let (edge, rollout) = (Arc::clone(edge), Arc::clone(&rollout.name));
        EdgeReport { edge, rollout, epoch, stats, is_braked }
    };
    running.map(report).collect()
}
