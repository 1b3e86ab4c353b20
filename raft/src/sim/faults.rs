//! Fault injection.

use std::time::Duration;

use futures_util::FutureExt as _;

use super::clock::advance;
use super::harness::{GROUPS, Harness, HostCommand};
use super::history::host_name;
use super::restarts;
use super::rng::SimRng;
use crate::durable::full_disk::FullDisk;
use crate::node::ClusterChange;

/// The time in which faults happen.
pub(super) const FAULT_PHASE: Duration = Duration::from_secs(6);

/// The numbers from which a fault is drawn, and the first that ends no process.
const KINDS: u64 = 108;
const TRANSIENT_KINDS_FROM: u64 = 29;
/// The length of a global pause.
const PAUSE: Duration = Duration::from_secs(3_600);

/// The furthest that a wall clock is set.
const STEP_SECONDS_MAX: u64 = 7_200;

/// The time that a message takes at most without a fault, beyond its link's latency.
pub(super) const LATENCY_MAX: Duration = Duration::from_millis(3);

/// Injects faults in sequence for [`FAULT_PHASE`], then heals all but lost nodes.
pub(super) async fn inject_faults(harness: &Harness, rng: &mut SimRng) {
    let started = turmoil::sim_elapsed().unwrap();
    while turmoil::sim_elapsed().unwrap() - started < FAULT_PHASE {
        sleep_random(rng, 50, 700).await;
        let kind = rng.below(KINDS);
        inject_one(harness, kind, rng).await;
    }
    heal(harness);
}

/// Heals all network faults.
pub(super) fn heal(harness: &Harness) {
    for (a, b) in pairs(harness.hosts.len()) {
        turmoil::repair(host_name(a), host_name(b));
        turmoil::release(host_name(a), host_name(b));
        harness.commands.lock().push(HostCommand::Slow(a, b, LATENCY_MAX));
    }
    harness.event("healed".to_owned());
}

/// Injects one fault that ends no process.
pub(super) async fn inject_transient(harness: &Harness, rng: &mut SimRng) {
    let kind = rng.between(TRANSIENT_KINDS_FROM, KINDS - 1);
    inject_one(harness, kind, rng).await;
}

async fn inject_one(harness: &Harness, kind: u64, rng: &mut SimRng) {
    let (host, other) = two_hosts(harness.hosts.len(), rng);
    match kind {
        0..8 => restarts::lose_node(harness, host, rng).await,
        8..18 => restarts::restart(harness, false, rng).await,
        18..24 => restarts::lose_all(harness, host, rng).await,
        24..TRANSIENT_KINDS_FROM => restarts::remove_member(harness, host, rng).await,
        TRANSIENT_KINDS_FROM..41 => isolate(harness, host, rng).await,
        41..48 => {
            harness.event(format!("{} is not heard by {}", host_name(host), host_name(other)));
            turmoil::partition_oneway(host_name(host), host_name(other));
            sleep_random(rng, 100, 1_500).await;
            turmoil::repair_oneway(host_name(host), host_name(other));
            harness.event(format!("{} is heard by {}", host_name(host), host_name(other)));
        }
        48..55 => flap_link(harness, host, other, rng).await,
        55..63 => {
            harness.event(format!(
                "{} and {} wait for each other",
                host_name(host),
                host_name(other)
            ));
            turmoil::hold(host_name(host), host_name(other));
            sleep_random(rng, 20, 900).await;
            turmoil::release(host_name(host), host_name(other));
            harness.event(format!("{} and {} go on", host_name(host), host_name(other)));
        }
        63..69 => {
            let time = Duration::from_millis(rng.between(5, 120));
            harness.event(format!(
                "{} and {} are {time:?} apart",
                host_name(host),
                host_name(other)
            ));
            harness.commands.lock().push(HostCommand::Slow(host, other, time));
            sleep_random(rng, 100, 1_500).await;
            harness.commands.lock().push(HostCommand::Slow(host, other, LATENCY_MAX));
        }
        69..77 => {
            let seconds = rng.between(0, 2 * STEP_SECONDS_MAX).cast_signed();
            let seconds = seconds - STEP_SECONDS_MAX.cast_signed();
            harness.event(format!("{}'s wall clock is set by {seconds} s", host_name(host)));
            harness.hosts[host].clock.step_wall(seconds * 1_000_000_000);
        }
        77..81 => pause_all(harness, rng),
        81..90 => transfer(harness, host, rng),
        90..100 => force_snapshot(harness, host, rng).await,
        _ => fill_disk(harness, host, rng).await,
    }
}

/// Fails a running member's writes for a while.
async fn fill_disk(harness: &Harness, host: usize, rng: &mut SimRng) {
    // A process that starts on a full disk exits, and nothing here would start it again.
    let _guard = harness.crash_lock.lock().await;
    if harness.caller(host).is_some() {
        harness.event(format!("{} has a full disk", host_name(host)));
        let _full = FullDisk::new(&harness.hosts[host].disk.data().dir);
        sleep_random(rng, 100, 2_000).await;
        harness.event(format!("{} has space again", host_name(host)));
    }
}

/// Partitions one node from all others.
pub(super) async fn isolate(harness: &Harness, host: usize, rng: &mut SimRng) {
    harness.event(format!("{} is cut off", host_name(host)));
    let others = || (0..harness.hosts.len()).filter(|other| *other != host);
    others().for_each(|other| turmoil::partition(host_name(host), host_name(other)));
    sleep_random(rng, 100, 2_000).await;
    others().for_each(|other| turmoil::repair(host_name(host), host_name(other)));
    harness.event(format!("{} is back", host_name(host)));
}

/// A link on which some messages are lost: a connection that loses one is broken.
async fn flap_link(harness: &Harness, host: usize, other: usize, rng: &mut SimRng) {
    harness.event(format!("{} and {} lose messages", host_name(host), host_name(other)));
    for _ in 0..rng.between(1, 8) {
        turmoil::partition(host_name(host), host_name(other));
        sleep_random(rng, 1, 3).await;
        turmoil::repair(host_name(host), host_name(other));
        sleep_random(rng, 10, 150).await;
    }
}

/// Pauses all nodes for an hour, which their monotonic clocks may or may not count.
fn pause_all(harness: &Harness, rng: &mut SimRng) {
    let is_counted = rng.percent(50);
    harness.event(format!("all stand still, counted: {is_counted}"));
    harness.true_time.pause_all(PAUSE);
    let nanos = i64::try_from(PAUSE.as_nanos()).unwrap();
    for host in &harness.hosts {
        if is_counted { host.clock.jump(PAUSE) } else { host.clock.step_wall(nanos) }
    }
}

/// Requests that a node lead a group, whether it can or not.
fn transfer(harness: &Harness, host: usize, rng: &mut SimRng) {
    let group = u32::try_from(rng.between(0, u64::from(GROUPS))).unwrap();
    let Some(cluster) = harness.cluster(host) else { return };
    let name = host_name(host).to_owned();
    harness.event(format!("an operator hands group {group} to {name}"));
    drop(cluster.change(ClusterChange::Lead { group, name }).now_or_never());
}

/// Partitions a node until the others have purged the entries it needs.
async fn force_snapshot(harness: &Harness, host: usize, rng: &mut SimRng) {
    harness.event(format!("{} is cut off for a snapshot", host_name(host)));
    let others = || (0..harness.hosts.len()).filter(|other| *other != host);
    others().for_each(|other| turmoil::partition(host_name(host), host_name(other)));
    sleep_random(rng, 600, 1_200).await;
    for other in harness.alive().into_iter().filter(|other| *other != host) {
        // Holding the node here would keep its directory locked after a crash.
        let groups = harness.cluster(other).map(|cluster| {
            (0..=GROUPS).filter_map(|group| cluster.group(group)).collect::<Vec<_>>()
        });
        for group in groups.into_iter().flatten() {
            let Some(applied) = group.machine().applied() else { continue };
            drop(group.raft().trigger().snapshot().await);
            // Another task records the snapshot.
            advance(Duration::from_millis(2)).await;
            drop(group.raft().trigger().purge_log(applied.index).await);
        }
    }
    sleep_random(rng, 1, 100).await;
    others().for_each(|other| turmoil::repair(host_name(host), host_name(other)));
    harness.event(format!("{} is back", host_name(host)));
}

pub(super) async fn sleep_random(rng: &mut SimRng, first_millis: u64, last_millis: u64) {
    advance(Duration::from_millis(rng.between(first_millis, last_millis))).await;
}

pub(super) fn two_hosts(hosts: usize, rng: &mut SimRng) -> (usize, usize) {
    let first = rng.index(hosts);
    (first, (first + 1 + rng.index(hosts - 1)) % hosts)
}

pub(super) fn pairs(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..nodes).flat_map(move |a| (a + 1..nodes).map(move |b| (a, b)))
}
