//! A leader's report on its group, for the members that have no replica of it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tollgate_core::replica::Replica;
use tollgate_proto::peer::{GroupReport, LimitUsage};

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::stalls::StallWatch;
use crate::group::GroupSlot;

/// Interval between counts of a group's usage, which visit all of its shards.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// The limits in a report. Only the largest ones give way in a full store.
pub(super) const LIMITS_MAX: usize = 16;

/// Counts the usage of the groups that this node leads and watches their moves, while it is a member.
pub(super) async fn count_loop(node: &NodeInner) {
    let mut watches = BTreeMap::<_, StallWatch>::new();
    while let Some(running) = node.running().filter(|_| !node.is_single()) {
        let spec = running.membership.spec();
        for slot in running.slots.iter().filter(|_| spec.layout().is_some()) {
            let Some(group) = slot.replica() else { continue };
            let watch = watches.entry(slot.id()).or_default();
            let Some(term) = group.is_leader() else {
                watch.pause();
                continue;
            };
            let stalled = watch.check(node, &spec, &group);
            if let Some(usage) = group.machine().read(|state| state.counters().map(count)) {
                let voters = group.status().voters;
                let now = slot.now().unwrap_or_default();
                let usage =
                    GroupReport { log: now.log.as_nanos(), epoch: now.epoch.as_nanos(), ..usage };
                slot.set_report(&GroupReport { group: slot.id(), term, voters, stalled, ..usage });
            }
        }
        drop(running);
        node.peers.timing().sleep(COUNT_INTERVAL).await;
    }
}

fn count(replica: &Replica) -> GroupReport {
    let totals = replica.totals();
    let mut limits = Vec::from_iter(replica.usage_by_limit());
    limits.sort_by_key(|(_, usage)| Reverse(usage.bytes));
    let limits = limits.into_iter().take(LIMITS_MAX).map(|(tag, usage)| LimitUsage {
        tag: tag.0,
        keys: usage.keys as u64,
        bytes: usage.bytes as u64,
    });
    GroupReport {
        keys: totals.keys as u64,
        bytes: totals.bytes as u64,
        reservations: totals.reservations as u64,
        reservations_used: replica.usage().reservations as u64,
        durable: totals.durable as u64,
        durable_bytes: totals.durable_bytes as u64,
        notifying: totals.notifying as u64,
        limits: limits.collect(),
        ..GroupReport::default()
    }
}

/// The reports of the groups that this node leads: the last count, and the current voters.
pub(super) fn current(running: &RunningGroups) -> Vec<GroupReport> {
    let report = |slot: &GroupSlot| {
        let group = slot.replica()?;
        let (term, usage) = (group.is_leader()?, slot.report().unwrap_or_default());
        let (settled, voters) = (group.settled.load(Ordering::Relaxed), group.status().voters);
        Some(GroupReport { group: slot.id(), term, settled, voters, ..(*usage).clone() })
    };
    let has_layout = running.membership.spec().layout().is_some();
    running.slots.iter().skip(1).filter(|_| has_layout).filter_map(|slot| report(slot)).collect()
}
