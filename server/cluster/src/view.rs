//! Builds the admin API's view of the cluster.

use std::collections::BTreeSet;

use tollgate_admin_api::view::{
    ClusterHealth, ClusterView, GatewayView, GroupView, LayoutView, MemberView,
};
use tollgate_raft::group::GroupStatus;
use tollgate_raft::meta::Layout;
use tollgate_raft::status::{ClusterStatus, MemberState, MemberStatus};

use super::ReplicatedLedger;
use super::diagnostics::{cut_links, deadline_warning, problems};
use super::quorum::{failures_tolerated, spare_voters};

/// The cluster as this node sees it now; with hashes of its state, which cost what a snapshot does.
pub(super) fn cluster(ledger: &ReplicatedLedger, with_hashes: bool) -> ClusterView {
    let status = ledger.status();
    let groups = status.groups.iter().map(|it| group(ledger, &status, it, with_hashes));
    let groups: Vec<_> = groups.collect();
    let stats = ledger.gateway().stats();
    let mut troubles = problems(&status);
    troubles.extend(
        ledger.gateway().missed_deadline().and_then(|missed| deadline_warning(&status, missed)),
    );
    let up = status.members.iter().filter(|member| member.state == MemberState::Up).count();
    let links_cut = cut_links(&status).len();
    ClusterView {
        node: status.name.clone(),
        id: format!("{:016x}", status.id),
        cluster: status.cluster.map(|cluster| cluster.to_string()),
        troubles,
        health: ClusterHealth {
            members_up: up,
            links_cut,
            failures_tolerated: failures_tolerated(&status).saturating_sub(links_cut),
            election_seconds: status.election.as_secs_f64(),
            decision_seconds: status.decision_time.as_secs_f64(),
        },
        is_whole: !ledger.is_fenced()
            && !groups.is_empty()
            && groups.iter().all(|group| group.leader.is_some()),
        members: members(&status, &groups),
        feature_level: status.level,
        invited: status.invited.clone(),
        layout: status.layout.as_ref().map(|it| layout(it, &status)),
        groups,
        gateway: GatewayView {
            calls: stats.calls.total(),
            batches: stats.batches.total(),
            resent: stats.resent.total(),
            denied_from_memory: stats.denied_locally.total(),
            unanswered: stats.unavailable(),
        },
    }
}

fn layout(layout: &Layout, status: &ClusterStatus) -> LayoutView {
    let is_down = |name: &String| {
        status.members.iter().all(|it| {
            it.name != *name || matches!(it.state, MemberState::Down | MemberState::DiskFault(_))
        })
    };
    // A member that is down or cannot write gets no replicas.
    let names = status.members.iter().map(|member| member.name.clone());
    let names = names.filter(|name| !is_down(name) || layout.is_holder(name)).collect();
    let survives = |group: &GroupStatus| {
        let zone = |name| layout.zones.get(name).unwrap_or(name);
        let lost_with =
            |name| group.voters.iter().filter(|it| zone(it) == zone(name) || is_down(it)).count();
        group.voters.iter().map(lost_with).max().is_some_and(|lost| lost * 2 < group.voters.len())
    };
    LayoutView {
        replicas: layout.replicas,
        moving: layout.groups.iter().filter(|group| group.is_moving).count(),
        moves_left: layout.remaining_moves(&names),
        survives_zone_loss: !layout.zones.is_empty() && status.groups.iter().all(survives),
    }
}

fn members(status: &ClusterStatus, groups: &[GroupView]) -> Vec<MemberView> {
    let member = |member: &MemberStatus| {
        let name = member.name.clone();
        let state = match member.state {
            MemberState::Up => "up",
            MemberState::Unready => "unready",
            MemberState::DiskFault(_) => "disk_fault",
            MemberState::Down => "down",
        };
        let leads = groups.iter().filter(|group| group.leader.as_ref() == Some(&name));
        MemberView {
            leads: leads.map(|group| group.group).collect(),
            id: Some(format!("{:016x}", member.id)),
            address: member.address.clone(),
            state: state.to_owned(),
            round_trip_seconds: member.round_trip.map(|time| time.as_secs_f64()),
            zone: status.layout.as_ref().and_then(|layout| layout.zones.get(&name).cloned()),
            leaving: status.layout.as_ref().is_some_and(|layout| layout.leaving.contains(&name)),
            name,
        }
    };
    status.members.iter().map(member).collect()
}

fn group(
    ledger: &ReplicatedLedger,
    cluster: &ClusterStatus,
    status: &GroupStatus,
    with_hashes: bool,
) -> GroupView {
    let placement = cluster.layout.as_ref().and_then(|layout| layout.placement(status.id));
    let replicas: BTreeSet<_> = status.voters.iter().cloned().collect();
    let moving = placement.filter(|it| it.is_moving && it.target != replicas);
    let moving_to = moving.into_iter().flat_map(|it| &it.target);
    let totals = ledger.totals_of(status.id);
    let hash = if with_hashes { ledger.hash_of(status.id) } else { None };
    GroupView {
        group: status.id,
        leader: status.leader.clone(),
        state: status.state.to_owned(),
        failures_tolerated: spare_voters(cluster, status),
        replicas: replicas.into_iter().collect(),
        moving_to: moving_to.cloned().collect(),
        stalled_to: status.stalled.clone(),
        term: status.term,
        last_index: status.last.unwrap_or_default(),
        committed_index: status.committed.unwrap_or_default(),
        // Where there is a hash, the entry that it belongs to.
        applied_index: hash.map(|(index, _)| index).or(status.applied).unwrap_or_default(),
        snapshot_index: status.snapshot.unwrap_or_default(),
        log_bytes: status.log_bytes as u64,
        keys: totals.keys as u64,
        bytes: totals.bytes as u64,
        sessions: totals.sessions as u64,
        reservations: totals.reservations as u64,
        state_hash: hash.map(|(_, hash)| format!("{hash:016x}")),
    }
}
