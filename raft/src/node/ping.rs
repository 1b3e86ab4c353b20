//! Pings every peer a few times a second, and answers their pings.
//!
//! Pings measure the round trips that all timeouts follow. Their responses show which links work
//! and who leads, so that a node can route around a link that does not. They decide nothing in
//! Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use openraft::Instant as _;
use tokio::time::timeout;
use tollgate_core::time::saturating_nanos;
use tollgate_core::traffic::round_trip::is_outlier;
use tollgate_proto::peer::{GroupLeader, PingRequest, PingResponse};
use tonic::Status;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::{Phase, addresses, group_reports, links};
use crate::group::Group;
use crate::meta::{ClusterId, GROUPS_MAX, Incarnation, MEMBERS_MAX};
use crate::network::{Connections, NOT_A_MEMBER, Peer, misrouted};
use crate::types::{Instant, NodeId};

/// The pause between two pings to a peer.
pub(super) const PING_INTERVAL: Duration = Duration::from_millis(250);

/// The pause between two pings while this node is idle.
const IDLE_PING_INTERVAL: Duration = Duration::from_millis(750);

/// The interval between pings of this node's own address, on which no call depends.
const SELF_PING_INTERVAL: Duration = Duration::from_secs(2);

/// How much longer than two round trips a response may take before the peer counts as silent. One
/// retransmission fits.
const OVERDUE_AFTER: Duration = Duration::from_millis(250);

/// Longest wait for a response, on a fast network.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval for noticing members that this node's file does not list.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);

/// Bytes of a response, at most: the names and addresses of all members fit several times.
const RESPONSE_BYTES_MAX: usize = 128 << 10;

/// A ping got no response from the expected node.
pub(super) struct PingError;

/// Pings all known peers, for as long as the node belongs to its cluster.
pub(super) async fn ping_peers(node: &Arc<NodeInner>) {
    let (mut names, mut loops) = (BTreeSet::new(), FuturesUnordered::new());
    while !node.is_single() && !node.is_removed() {
        for (name, peer) in node.known_peers() {
            if names.insert(name.clone()) {
                loops.push(watch_peer(node, name, peer));
            }
        }
        tokio::select! {
            biased;
            Some(name) = loops.next() => drop(names.remove(&name)),
            () = node.peers.timing().sleep(MEMBERS_INTERVAL) => {}
        }
    }
}

/// Pings a peer at its best address. Returns its name once it is no peer any more.
async fn watch_peer(node: &Arc<NodeInner>, name: String, peer: Arc<Peer>) -> String {
    loop {
        tokio::select! {
            biased;
            () = ping_loop(node, &name, &peer) => break,
            () = addresses::switch_address(node, &name, &peer) => {}
        }
    }
    name
}

async fn ping_loop(node: &Arc<NodeInner>, name: &str, peer: &Arc<Peer>) {
    let (connections, mut is_connected) = (peer.connections(), false);
    while node.local_with_members().peers.contains_key(name) {
        let (sent, mut response) = (Instant::now(), pin!(ping(node, name, &connections)));
        let overdue = OVERDUE_AFTER + peer.round_trip().unwrap_or(OVERDUE_AFTER) * 2;
        let result = if let Ok(result) = timeout(overdue, &mut response).await {
            result
        } else {
            peer.record_silence();
            publish(node);
            response.await
        };
        let was_connected = std::mem::replace(&mut is_connected, result.is_ok());
        match result {
            // This ping included DNS and the dial, and as the only sample would inflate all timers.
            Ok(_) if !was_connected && peer.round_trip().is_none() => continue,
            Ok(report) => peer.record_response(sent.elapsed(), report),
            Err(PingError) => peer.record_silence(),
        }
        publish(node);
        links::update(node, peer);
        // The next ping shows whether the route has become longer.
        if is_connected && peer.round_trip().is_some_and(|usual| is_outlier(sent.elapsed(), usual))
        {
            continue;
        }
        let is_local = name == node.options.name && !peer.is_silent();
        let timing = node.peers.timing();
        timing.sleep(if is_local { SELF_PING_INTERVAL } else { PING_INTERVAL }).await;
        // A late heartbeat ends the idle state, and the next ping shows why it was late.
        while is_connected && timing.is_idle() && sent.elapsed() < IDLE_PING_INTERVAL {
            timing.next_heartbeat().await;
        }
    }
}

/// Pings the node `name`.
pub(super) async fn ping(
    node: &NodeInner,
    name: &str,
    connections: &Connections,
) -> Result<PingResponse, PingError> {
    let options = &node.options;
    let address = options.peers.get(&options.name).cloned().unwrap_or_default();
    let request = PingRequest { name: options.name.clone(), address };
    let mut client = connections.control.clone().max_decoding_message_size(RESPONSE_BYTES_MAX);
    let response =
        match timeout(node.peers.timing().timeout(PING_TIMEOUT), client.ping(request)).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(_)) | Err(_) => return Err(PingError),
        };
    let clusters = ClusterId::from_bytes(&response.cluster).zip(node.running());
    // A version below the floor sends no clock.
    let is_valid = response.name == name
        && response.wall != 0
        && clusters.is_none_or(|(theirs, running)| theirs == running.cluster)
        && response.leaders.len() <= 1 + GROUPS_MAX as usize
        && response.groups.len() <= GROUPS_MAX as usize
        && response.groups.iter().all(|group| group.limits.len() <= group_reports::LIMITS_MAX)
        && response.groups.iter().all(|group| group.stalled.len() <= MEMBERS_MAX)
        && response.addresses.len() <= 2 * MEMBERS_MAX;
    if is_valid { Ok(response) } else { Err(PingError) }
}

/// Updates the node's timing, and its groups' view of the leaders, from the latest pings.
fn publish(node: &NodeInner) {
    let mut peers = node.known_peers();
    peers.remove(&node.options.name);
    let round_trip = peers.values().filter_map(|peer| peer.round_trip()).max();
    node.peers.timing().set_round_trip(round_trip.unwrap_or_default());
    let Some(running) = node.running() else { return };
    running.leader_choice.set_distance(majority_round_trip(node, &running));
    let reports = member_reports(node, &running);
    for report in reports.iter().flat_map(|report| &report.groups) {
        running.slot(report.group).inspect(|slot| slot.set_report(report));
    }
    for group in running.slots.iter() {
        let leaders = reports.iter().flat_map(|report| &report.leaders);
        let newest = leaders.filter(|led| led.group == group.id()).max_by_key(|led| led.term);
        group.set_reported_leader(newest.map(|led| (led.leader, led.term)));
    }
}

/// The latest responses of the other nodes in this node's cluster.
pub(super) fn member_reports(node: &NodeInner, running: &RunningGroups) -> Vec<Arc<PingResponse>> {
    let reports = node.known_peers().into_values().filter_map(|peer| peer.report());
    let is_peer = |report: &Arc<PingResponse>| {
        report.name != node.options.name
            && ClusterId::from_bytes(&report.cluster) == Some(running.cluster)
    };
    reports.filter(is_peer).collect()
}

/// The names of the members that respond neither to this node nor to its peers.
pub(super) fn silent_members(
    node: &NodeInner,
    running: &RunningGroups,
) -> BTreeMap<NodeId, String> {
    let spec = running.membership.spec();
    let is_silent = |one: &&Incarnation| {
        one.id != running.id
            && node.peers.member(&one.member).is_silent()
            && member_reports(node, running).iter().all(|it| it.silent.contains(&one.member.name))
    };
    spec.members().iter().filter(is_silent).map(|one| (one.id, one.member.name.clone())).collect()
}

/// The names of the members that store nothing: the silent ones, and those that cannot write.
pub(super) fn failed_members(
    node: &NodeInner,
    running: &RunningGroups,
) -> BTreeMap<NodeId, String> {
    let mut failed = silent_members(node, running);
    // If all disks are full, the first one that has space again must not evict the others at once.
    if running.disk_fault().is_some() {
        return failed;
    }
    for Incarnation { id, member } in running.membership.spec().members() {
        if *id != running.id && node.peers.member(member).has_disk_fault() {
            failed.insert(*id, member.name.clone());
        }
    }
    failed
}

/// Answers a ping that came from `source`.
pub(super) fn handle(
    node: &NodeInner,
    request: PingRequest,
    source: Option<IpAddr>,
) -> Result<PingResponse, Status> {
    if node.is_removed() {
        return Err(misrouted(NOT_A_MEMBER));
    }
    addresses::learn(node, request, source);
    Ok(report(node))
}

/// This node's links, leaders and health.
pub(super) fn report(node: &NodeInner) -> PingResponse {
    let (options, peers) = (&node.options, node.known_peers());
    let silent = peers.iter().filter(|(name, peer)| **name != options.name && peer.is_silent());
    let id = node.state.lock().id;
    let settings = node.settings.lock().to_message();
    let report = PingResponse {
        name: options.name.clone(),
        id,
        silent: silent.map(|(name, _)| name.clone()).collect(),
        addresses: peers
            .iter()
            .filter_map(|(name, peer)| addresses::to_message(name, peer))
            .collect(),
        preferred_leaders: options.preferred_leaders.clone(),
        settings: Some(settings),
        has_room: Some(node.running().is_none_or(|it| it.leader_choice.has_room())),
        wall: node.clock.wall().as_nanos(),
        ..PingResponse::default()
    };
    let Some(running) = node.running() else { return report };
    let leader = |group: Arc<Group>| {
        let (leader, term) = group.leader().filter(|_| group.has_leader())?;
        Some(GroupLeader { group: group.id(), leader, term })
    };
    let (is_draining, acted_on) = (node.is_draining(), *running.acted_on.lock());
    let is_ready =
        *node.phase.borrow() == Phase::Member && running.unready.lock().is_none() && !is_draining;
    PingResponse {
        cluster: running.cluster.to_bytes().to_vec().into(),
        leaders: running.replicas().filter_map(leader).collect(),
        groups: group_reports::current(&running),
        revision: acted_on.unwrap_or(u64::MAX),
        disk_fault: running.disk_fault().unwrap_or_default(),
        conflict: node.fence.conflict().unwrap_or_default(),
        is_time_guessed: running.time_guess.is_set(),
        accepts_links: running.is_open(),
        meta_applied: Some(meta_applied(&running)),
        is_ready,
        is_draining,
        knows_leaders: running
            .slots
            .iter()
            .all(|slot| slot.has_leader() || slot.is_led_elsewhere()),
        majority_round_trip: saturating_nanos(majority_round_trip(node, &running)),
        ..report
    }
}

/// The index of the last entry of group 0 that this node has applied.
pub(super) fn meta_applied(running: &RunningGroups) -> u64 {
    running.meta.machine().applied().map_or(0, |id| id.index)
}

/// How long a commit takes on the network if this node leads; zero if it reaches no majority.
pub(super) fn majority_round_trip(node: &NodeInner, running: &RunningGroups) -> Duration {
    let spec = running.membership.spec();
    let others = spec.members().iter().filter(|other| other.id != running.id);
    let peers =
        others.map(|other| node.peers.member(&other.member)).filter(|peer| !peer.is_silent());
    let mut times: Vec<_> =
        peers.filter_map(|peer| peer.round_trip()).chain([Duration::ZERO]).collect();
    times.sort_unstable();
    times.get(spec.members().len() / 2).copied().unwrap_or_default()
}
