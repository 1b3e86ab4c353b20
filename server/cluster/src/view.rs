//! Builds the admin API's view of the cluster.

use tollgate_api::view::{ClusterView, GatewayView, GroupView, MemberView};
use tollgate_raft::group::GroupStatus;
use tollgate_raft::status::ClusterStatus;

use super::ReplicatedLedger;
use super::diagnostics::problems;

/// The cluster as this node sees it now; with hashes of its state, which cost what a snapshot does.
pub(super) fn cluster(ledger: &ReplicatedLedger, with_hashes: bool) -> ClusterView {
    let status = ledger.status();
    let groups = status.groups.iter().map(|status| group(ledger, status, with_hashes));
    let groups: Vec<_> = groups.collect();
    let stats = ledger.gateway().stats();
    ClusterView {
        node: status.name.clone(),
        id: format!("{:016x}", status.id),
        cluster: status.cluster.map(|cluster| cluster.to_string()),
        troubles: problems(&status),
        is_whole: !groups.is_empty() && groups.iter().all(|group| group.leader.is_some()),
        members: members(&status, &groups),
        feature_level: status.level,
        invited: status.invited.clone(),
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

fn members(status: &ClusterStatus, groups: &[GroupView]) -> Vec<MemberView> {
    let member = |incarnation: &tollgate_raft::meta::Incarnation| {
        let name = incarnation.member.name.clone();
        let leads = groups.iter().filter(|group| group.leader.as_ref() == Some(&name));
        MemberView {
            leads: leads.map(|group| group.group).collect(),
            id: Some(format!("{:016x}", incarnation.id)),
            address: incarnation.member.address.clone(),
            name,
        }
    };
    status.members.iter().map(member).collect()
}

fn group(ledger: &ReplicatedLedger, status: &GroupStatus, with_hashes: bool) -> GroupView {
    let totals = ledger.totals_of(status.id);
    let hash = if with_hashes { ledger.hash_of(status.id) } else { None };
    GroupView {
        group: status.id,
        leader: status.leader.clone(),
        state: status.state.to_owned(),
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
