//! Describes the cluster, its members and the links to them, for operators.

use std::sync::Arc;
use std::time::Duration;

use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::settings::Poll;
use super::{ping, stalls};
use crate::group::GroupSlot;
use crate::meta::{Incarnation, META_GROUP};
use crate::network::Target;
use crate::status::{ClusterStatus, MemberState, MemberStatus};

/// The cluster as this node sees it.
pub(super) fn status(node: &NodeInner) -> ClusterStatus {
    let (running, options, id) = (node.running(), &node.options, node.state.lock().id);
    let spec = running.as_ref().map(|running| running.membership.spec());
    let member = running.as_deref().zip(spec.as_deref());
    let groups = member.iter().flat_map(|(it, spec)| it.slots.iter().map(|slot| slot.status(spec)));
    let mut warnings = node.conflicts.recent(node.clock.monotonic());
    warnings.extend(network_warnings(node));
    if running.is_none() {
        warnings.extend(node.reported_conflict());
    }
    warnings.extend(running.iter().flat_map(|running| stalls::warnings(running)));
    if let Some(spec) = spec.as_ref().filter(|_| !node.is_single()) {
        warnings.extend(Poll::take(node, spec).warnings(spec));
    }
    let (phase, contacts) = (node.phase.borrow().clone(), node.peers.contacts.lock().clone());
    let losses = node.recovery.lock().losses().collect();
    ClusterStatus {
        name: options.name.clone(),
        id,
        phase,
        cluster: running.as_ref().map(|running| running.cluster),
        members: running.iter().flat_map(|running| list(node, running)).collect(),
        unready: running.as_ref().and_then(|running| running.unready.lock().clone()),
        election: node.peers.timing().election(),
        decision_time: running.as_ref().map(|it| decision_time(node, it)).unwrap_or_default(),
        level: spec.as_ref().map_or(0, |spec| spec.level()),
        invited: spec.iter().flat_map(|spec| spec.invited()).cloned().collect(),
        groups: groups.collect(),
        layout: spec.as_ref().and_then(|spec| spec.layout().cloned()),
        contacts,
        warnings,
        refusals: node.peers.refusals.totals(),
        losses,
        is_leaderless: running.as_ref().is_some_and(|running| running.is_leaderless()),
    }
}

/// The state of each member.
fn list(node: &NodeInner, running: &RunningGroups) -> Vec<MemberStatus> {
    let (contacts, spec) = (node.peers.contacts.lock().clone(), running.membership.spec());
    let status = |Incarnation { id, member }: &Incarnation| {
        let (peer, is_local) = (node.peers.member(member), *id == running.id);
        let report = if is_local { Some(Arc::new(ping::report(node))) } else { peer.report() };
        // A ping may be merely late and a hello out of date, so both must have failed.
        let is_cut = |other: &&String| {
            contacts.missed.get(&member.name).is_some_and(|missed| missed.contains(*other))
                && spec.by_name(other).is_some_and(|other| {
                    other.id == running.id || !node.peers.member(&other.member).is_silent()
                })
        };
        let cut_from =
            report.iter().flat_map(|report| &report.silent).filter(is_cut).cloned().collect();
        let state = match report.filter(|report| report.id == *id) {
            Some(report) if !report.disk_fault.is_empty() => {
                MemberState::DiskFault(report.disk_fault.clone())
            }
            Some(report) if !report.is_ready => MemberState::Unready,
            // One late ping is no outage.
            None if !contacts.incarnations.contains(id) => MemberState::Down,
            Some(_) | None => MemberState::Up,
        };
        let round_trip = peer.round_trip().filter(|_| !is_local && state != MemberState::Down);
        let address = peer.connections().target.address.clone();
        MemberStatus { name: member.name.clone(), id: *id, address, state, round_trip, cut_from }
    };
    spec.members().iter().map(status).collect()
}

/// The round trips that a decision takes in the slowest counter group: to the leader, and from
/// there to a majority.
fn decision_time(node: &NodeInner, running: &RunningGroups) -> Duration {
    let (spec, own) = (running.membership.spec(), ping::majority_round_trip(node, running));
    let time = |group: &Arc<GroupSlot>| {
        let (leader, _) = group.leader().filter(|_| group.id() != META_GROUP)?;
        if leader == running.id {
            return Some(own);
        }
        let peer = node.peers.member(spec.member(leader)?);
        let commit =
            peer.report().map_or(own, |report| Duration::from_nanos(report.majority_round_trip));
        Some(peer.round_trip()? + commit)
    };
    running.slots.iter().filter_map(time).max().unwrap_or_default()
}

/// Settings that do not fit the network or the other members.
fn network_warnings(node: &NodeInner) -> Vec<String> {
    let (options, mut warnings) = (&node.options, Vec::new());
    let round_trip = node.peers.timing().round_trip();
    if let Some(election) = options.timers.election.filter(|election| *election < round_trip * 2) {
        warnings.push(format!(
            "`cluster.election_timeout` ({election:?}) is shorter than two network round trips of \
             {round_trip:.0?}, so a lost packet can start an election; remove the setting to \
             derive it from the round trip"
        ));
    }
    for (name, address) in &options.peers {
        let peer = node.peers.named(name, address);
        let target = peer.connections().target.clone();
        if target != Target::new(address) && !peer.is_silent() {
            warnings.push(match target.ip.filter(|_| target.address == *address) {
                Some(ip) => format!(
                    "member `{name}` responds at {ip}, but {address} does not resolve to that IP \
                     address; if this persists, correct DNS"
                ),
                None => format!(
                    "member `{name}` responds at {target}, but not at {address}; correct \
                     `cluster.members.{name}.address` and restart this node"
                ),
            });
        }
        if let Some(report) =
            peer.report().filter(|report| report.preferred_leaders != options.preferred_leaders)
        {
            warnings.push(format!(
                "`cluster.preferred_leaders` is [{}] on this node and [{}] on member `{name}`; \
                 set the same list on all members",
                options.preferred_leaders.join(", "),
                report.preferred_leaders.join(", ")
            ));
        }
    }
    warnings
}
