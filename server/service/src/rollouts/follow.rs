//! Has the edge of this process go by the cluster's records.

use std::sync::Arc;

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Phase, Weight};
use tollgate_edge::{EdgeRollout, Order, Table};
use tollgate_registry::{Recorded, Seen};

/// The record of a rollout, if that is about the same services.
fn record_of<'a>(rollout: &EdgeRollout, records: &'a [Recorded]) -> Option<&'a Recorded> {
    records.iter().find(|record| is_of(rollout, record))
}

fn is_of(rollout: &EdgeRollout, record: &Recorded) -> bool {
    (&record.name, &record.from, &record.to) == (&rollout.name, &rollout.from, &rollout.to)
}

/// Has an edge go by the records.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// Rollouts that are under way, and that this edge does not have.
    pub(super) missing: Vec<Arc<str>>,
}

impl Follower {
    /// Divides requests as the records want it. `records` are all that there are: a cluster that has lost them has no
    /// rollout that could go on.
    pub(crate) fn follow(&mut self, table: &Table, records: &[Recorded]) {
        follow(table, records);
        let is_missing = |record: &&Recorded| {
            !record.is_over() && !table.rollouts.iter().any(|one| is_of(one, record))
        };
        let missing: Vec<_> = records.iter().filter(is_missing).collect();
        for Recorded { name, from, to, .. } in &missing {
            if !self.missing.contains(name) {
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

fn follow(table: &Table, records: &[Recorded]) {
    for rollout in &table.rollouts {
        let Some(Recorded { state, .. }) = record_of(rollout, records) else {
            rollout.forget();
            continue;
        };
        let is_back = state.phase == Phase::RolledBack;
        rollout.follow(Order {
            epoch: state.epoch,
            weight: if is_back { Weight::NONE } else { state.weight },
            admits_first: !is_back,
        });
    }
}

/// What this edge saw of rollouts that are under way. Meant to be called once a second.
pub(crate) fn seen(
    edge: &Arc<str>,
    table: &Table,
    records: &[Recorded],
    now: Monotonic,
) -> Vec<Seen> {
    let known = table.rollouts.iter().filter_map(|one| Some((one, record_of(one, records)?)));
    let under_way = known.filter(|(_, record)| !record.is_over());
    let seen = |(rollout, record): (&EdgeRollout, &Recorded)| {
        let is_braked = !record.plan.is_dry_run && rollout.is_braked(now);
        let (epoch, stats) = rollout.stats();
        let (edge, rollout) = (Arc::clone(edge), Arc::clone(&rollout.name));
        Seen { edge, rollout, epoch, stats, is_braked }
    };
    under_way.map(seen).collect()
}
