//! Process faults: restarts under the same id or a new one, and total loss.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::bugs::{self, InjectedBug};
use super::clock::advance;
use super::disk::Survives;
use super::faults::sleep_random;
use super::harness::{GROUPS, Harness, HostCommand};
use super::history::host_name;
use super::rng::SimRng;
use super::run::wait_until;
use crate::durable::Durability;
use crate::meta::{ClusterSpec, META_GROUP, MetaState};

/// Timeout for a membership change.
const CHANGE_MAX: Duration = Duration::from_secs(3);

/// Kills a node and its state, always leaving a majority. A new incarnation may replace it.
pub(super) async fn lose_node(harness: &Harness, host: usize, rng: &mut SimRng) {
    let _guard = harness.crash_lock.lock().await;
    let alive = harness.alive();
    if !alive.contains(&host) || alive.len() - 1 <= harness.hosts.len() / 2 {
        return;
    }
    harness.crash(host, loss_kind(harness, rng));
    if rng.percent(60) {
        sleep_random(rng, 0, 1_500).await;
        harness.start(host);
    }
}

/// Chooses which data of a lost node survives.
pub(super) fn loss_kind(harness: &Harness, rng: &mut SimRng) -> Survives {
    match harness.durability {
        Durability::Memory => Survives::Written,
        Durability::Os if rng.percent(50) || bugs::is_active(InjectedBug::IgnoredIdentity) => {
            Survives::Synced
        }
        Durability::Os | Durability::Disk => Survives::Nothing,
    }
}

/// Stops some or all members at once and restarts them under the same ids.
pub(super) async fn restart(harness: &Harness, are_all: bool, rng: &mut SimRng) {
    let _guard = harness.crash_lock.lock().await;
    let mut members = harness.members();
    if harness.durability == Durability::Memory || members.is_empty() {
        return;
    }
    let some = if rng.percent(50) { 1 } else { 1 + rng.index(members.len()) };
    let count = if are_all { members.len() } else { some };
    while members.len() > count {
        members.swap_remove(rng.index(members.len()));
    }
    let is_graceful = rng.percent(20);
    if is_graceful {
        harness.event("some stop in order".to_owned());
        let clusters: Vec<_> = members.iter().filter_map(|host| harness.cluster(*host)).collect();
        members.iter().for_each(|host| harness.hosts[*host].state.lock().caller = None);
        join_all(clusters.iter().map(|cluster| cluster.shutdown())).await;
    }
    for host in &members {
        let survives = match harness.durability {
            Durability::Disk if rng.percent(50) => Survives::Synced,
            _ => Survives::Written,
        };
        harness.crash(*host, survives);
        if is_graceful && rng.percent(50) {
            harness.hosts[*host].disk.reboot();
        }
    }
    for host in members {
        sleep_random(rng, 0, 800).await;
        harness.start(host);
    }
    // Let the last one open its files. A power loss right after a clean stop loses nothing, which
    // the simulated disk does not know.
    advance(Duration::from_millis(2)).await;
}

/// Stops all nodes, which ends the cluster unless it is on disk. First a majority may lose its
/// state while partitioned from the last survivor: it must not bootstrap.
pub(super) async fn lose_all(harness: &Harness, last: usize, rng: &mut SimRng) {
    if harness.durability == Durability::Disk {
        return restart(harness, true, rng).await;
    }
    let _guard = harness.crash_lock.lock().await;
    let all = 0..harness.hosts.len();
    let others = || all.clone().filter(|host| *host != last);
    if rng.percent(60) && harness.members().contains(&last) {
        harness.event(format!("{} is the last that knows anything", host_name(last)));
        // Another fault may heal the partition, and the survivor then recovers the cluster.
        harness.end_log();
        others().for_each(|host| turmoil::partition(host_name(last), host_name(host)));
        for host in others() {
            harness.crash(host, loss_kind(harness, rng));
        }
        advance(Duration::from_millis(2)).await;
        others().for_each(|host| harness.start(host));
        sleep_random(rng, 1_000, 5_000).await;
    }
    for host in all.clone() {
        // `outages` has the power losses that the cluster survives.
        let is_wiped =
            harness.durability == Durability::Os && !bugs::is_active(InjectedBug::IgnoredIdentity);
        if !harness.crash(host, if is_wiped { Survives::Nothing } else { loss_kind(harness, rng) })
        {
            // A node that was down must not come back with the old cluster either.
            harness.hosts[host].disk.on_exit(Survives::Nothing);
        }
    }
    others().for_each(|host| turmoil::repair(host_name(last), host_name(host)));
    // With this bug they resume from what is left, and are checked against the whole history.
    if !bugs::is_active(InjectedBug::IgnoredIdentity) {
        harness.commands.lock().push(HostCommand::Reset);
    }
    for host in all {
        sleep_random(rng, 2, 200).await;
        harness.start(host);
    }
}

/// A member is removed from the cluster. It may be invited again, and joins with a new id.
pub(super) async fn remove_member(harness: &Harness, host: usize, rng: &mut SimRng) {
    let _guard = harness.crash_lock.lock().await;
    if harness.members().len() < harness.hosts.len() {
        return;
    }
    let id = harness.cluster(host).map(|cluster| cluster.id());
    let is_gone = |spec: &ClusterSpec| spec.by_name(host_name(host)).is_none();
    // From now on the cluster cannot lose another node.
    harness.hosts[host].state.lock().is_lost = true;
    harness.event(format!("{} is to leave", host_name(host)));
    commit_change(harness, &MetaState::remove_entry(host_name(host)), is_gone).await;
    let is_voter = |of: usize| {
        let cluster = harness.cluster(of);
        let groups = (META_GROUP..=GROUPS).filter_map(|group| cluster.as_ref()?.group(group));
        groups.into_iter().any(|group| id.is_some_and(|id| group.voters().contains(&id)))
    };
    wait_until(CHANGE_MAX, || !harness.alive().into_iter().any(is_voter)).await;
    let is_empty = rng.percent(50) || harness.durability == Durability::Memory;
    harness.crash(host, if is_empty { loss_kind(harness, rng) } else { Survives::Written });
    sleep_random(rng, 100, 1_000).await;
    if rng.percent(20) {
        return;
    }
    let may_join = |spec: &ClusterSpec| spec.invited().contains(host_name(host)) || !is_gone(spec);
    if commit_change(harness, &MetaState::invite_entry(host_name(host)), may_join).await {
        harness.start(host);
    }
}

/// Proposes an entry on group 0's leader until the condition holds.
async fn commit_change(
    harness: &Harness,
    entry: &Bytes,
    condition: impl Fn(&ClusterSpec) -> bool,
) -> bool {
    let started = harness.true_time.now();
    while harness.true_time.now() - started < CHANGE_MAX {
        for host in harness.alive() {
            let Some(meta) = harness.cluster(host).and_then(|cluster| cluster.group(META_GROUP))
            else {
                continue;
            };
            let leadership =
                meta.last_leader().filter(|(leader, _)| leader == meta.raft().node_id());
            if let Some((_, term)) = leadership {
                let proposed = meta.propose(term, entry.clone());
                let _ = tokio::time::timeout(Duration::from_millis(500), proposed).await;
            }
        }
        let specs = harness.alive().into_iter().filter_map(|host| harness.cluster(host)?.spec());
        if specs.into_iter().any(|spec| condition(&spec)) {
            return true;
        }
        advance(Duration::from_millis(50)).await;
    }
    false
}
