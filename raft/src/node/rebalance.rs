//! Keeps the layout and the bounds up to date, while this node leads group 0.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use tokio::time::timeout;
use tollgate_proto::peer::PingResponse;

use super::bootstrap::PROPOSE_TIMEOUT;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::ping::{self, failed_members, member_reports};
use super::settings::Poll;
use super::stalls;
use crate::events::{self, log};
use crate::meta::{
    ClusterSpec, Health, Incarnation, LEVEL_FLOOR, Layout, MetaState, Names, Observed, next_layout,
};
use crate::types::Instant;

/// Interval between plans.
const PLAN_INTERVAL: Duration = Duration::from_millis(250);

/// Since when a condition has held for each member.
#[derive(Default)]
struct Since(BTreeMap<String, Instant>);

impl Since {
    fn update(&mut self, names: Names) {
        self.0.retain(|name, _| names.contains(name));
        for name in names {
            self.0.entry(name).or_insert_with(Instant::now);
        }
    }

    fn has_lasted(&self, name: &str, time: Duration) -> bool {
        self.0.get(name).is_some_and(|since| since.elapsed() >= time)
    }
}

/// Plans from the time that this node can be elected. It cannot wait until it is ready, because
/// that may need a move to settle.
pub(super) async fn rebalance_loop(node: &NodeInner) {
    // Followers count too, so that a new leader does not start over.
    let mut failed = Since::default();
    let mut behind = Since::default();
    let mut unchanged = None;
    while !node.is_single() && !node.is_removed() {
        node.peers.timing().sleep(PLAN_INTERVAL).await;
        let Some(running) = node.running().filter(|running| running.is_open()) else { continue };
        let spec = running.membership.spec();
        if spec.layout().is_some() {
            failed.update(failed_members(node, &running).into_values().collect());
            let mut names = spec.names();
            for report in all_reports(node, &running) {
                if report.revision == spec.revision() {
                    names.remove(&report.name);
                }
            }
            behind.update(names);
        }
        if spec.level() >= LEVEL_FLOOR
            && let Some(term) = running.meta.is_leader()
        {
            let poll = Poll::take(node, &spec);
            let is_needed = spec.layout().is_some() || poll.replicas().is_some();
            let observed = is_needed.then(|| observe(node, &running, &spec, &failed, &behind));
            let input = observed.and_then(|it| Some((starting_layout(&spec, &poll, &it)?, it)));
            // Planning compares every possible move, so the same input is not planned twice.
            let layout = match input.clone() {
                Some((layout, _)) if unchanged == input => Some(layout),
                input => input.map(|(layout, observed)| next_layout(layout, &observed)),
            };
            unchanged = input.filter(|(before, _)| Some(before) == layout.as_ref());
            let change = commit(node, &running, term, &spec, layout, &poll);
            drop(timeout(node.peers.timing().timeout(PROPOSE_TIMEOUT), change).await);
        }
    }
}

fn all_reports(node: &NodeInner, running: &RunningGroups) -> Vec<Arc<PingResponse>> {
    let mut reports = member_reports(node, running);
    reports.push(ping::report(node).into());
    reports
}

fn observe(
    node: &NodeInner,
    running: &RunningGroups,
    spec: &ClusterSpec,
    failed: &Since,
    behind: &Since,
) -> Observed {
    let reports = all_reports(node, running);
    let limit = node.settings.lock().replace_after;
    let health = |Incarnation { id, member }: &Incarnation| {
        let is_dead = failed.has_lasted(&member.name, limit);
        let health = match reports.iter().find(|report| report.id == *id && report.is_ready) {
            Some(report) if report.revision == spec.revision() => Health::Current,
            // A move to a member that cannot act on the layout would wait for ever.
            Some(_) if behind.has_lasted(&member.name, stalls::patience(node)) => Health::Unready,
            Some(_) => Health::Ready,
            None if is_dead => Health::Dead,
            None => Health::Unready,
        };
        (member.name.clone(), health)
    };
    let led = reports.iter().flat_map(|report| &report.leaders).map(|led| (led.group, 0));
    let mut settled: BTreeMap<_, _> = led.collect();
    for group in reports.iter().flat_map(|report| &report.groups) {
        settled.entry(group.group).and_modify(|version| *version = group.settled.max(*version));
    }
    let stalled = stalls::reported(running);
    Observed { members: spec.members().iter().map(health).collect(), settled, stalled }
}

/// The layout with the members' settings. A cluster gets its first when all members are ready, and
/// so vote in every group.
fn starting_layout(spec: &ClusterSpec, poll: &Poll, observed: &Observed) -> Option<Layout> {
    let are_ready = observed.members.values().all(|health| *health == Health::Current);
    let first = || Some(Layout::full(poll.replicas()?, &spec.names(), spec.groups()));
    let mut layout = spec.layout().cloned().or_else(|| first().filter(|_| are_ready))?;
    layout.replicas = poll.replicas().unwrap_or(layout.replicas);
    poll.update_zones(&mut layout.zones);
    Some(layout)
}

/// Commits what has changed, or else removes a leaving member that has no replica left.
async fn commit(
    node: &NodeInner,
    running: &RunningGroups,
    term: u64,
    spec: &ClusterSpec,
    layout: Option<Layout>,
    poll: &Poll,
) {
    let bounds = poll.bounds(spec);
    if layout.as_ref() != spec.layout() || bounds != spec.bounds() {
        let entry = MetaState::reconfigure_entry(spec, layout.as_ref(), bounds);
        drop(running.meta.propose(term, entry).await);
        return log_changes(spec, &running.membership.spec());
    }
    let Some(layout) = layout else { return };
    let is_done = |name: &&String| !layout.is_holder(name) && !running.meta.has_voter_named(name);
    // An operator may cancel the removal meanwhile.
    let _guard = node.membership_lock.lock().await;
    if let Some(name) = layout.leaving.iter().find(is_done)
        && running.membership.spec().is_leaving(name)
        && running.meta.propose(term, MetaState::remove_entry(name)).await.is_ok()
    {
        log!(events::MEMBER_LEFT, name, "removed a member whose replicas have moved to others");
    }
}

fn log_changes(before: &ClusterSpec, after: &ClusterSpec) {
    if before.bounds() != after.bounds() {
        let counters = after.bounds().keys_max * after.groups() as usize;
        log!(events::STORE_RESIZED, counters, "changed the bounds of the cluster's counter store");
    }
    let list = |names: &Names| Vec::from_iter(names.iter().map(String::as_str)).join(", ");
    for group in 1..=after.groups() {
        let Some(placement) = after.placement(group) else { return };
        let (old, to) = (before.placement(group), list(&placement.target));
        if placement.is_moving && old.is_none_or(|old| old.version != placement.version) {
            let from = list(&placement.settled);
            log!(events::REPLICAS_MOVING, group, from, to, "moving the replicas of a Raft group");
        } else if !placement.is_moving && old.is_some_and(|old| old.is_moving) {
            log!(events::REPLICAS_MOVED, group, to, "moved the replicas of a Raft group");
        }
    }
}
