//! Turns this node's log of a group into the snapshot from which the group continues.

use std::collections::BTreeMap;

use openraft::alias::SnapshotOf;
use tollgate_core::replica::Batch;
use tollgate_core::time::Now;

use super::Responses;
use super::plan::Seed;
use crate::bootstrap::recover_time;
use crate::events::{self, log};
use crate::group::GroupId;
use crate::machine::GroupState;
use crate::meta::{ClusterSpec, Incarnation, MetaState, Names};
use crate::node::inner::{InitialState, NodeInner};
use crate::snapshot::SnapshotData;
use crate::types::{Member, Membership, NO_LEADER, RaftVote, SnapshotMeta, TypeConfig};

const STOPPED: &str = "this node runs no replica of the group";

/// Installs the snapshot in this node's replica, as if a leader had sent it.
pub(super) async fn install(
    node: &NodeInner,
    group: GroupId,
    seed: &Seed,
    responses: &Responses,
) -> Result<(), String> {
    let mut state = match &seed.log {
        Some(log) if log.is_running => {
            node.running().and_then(|running| running.group(group)).ok_or(STOPPED)?.state_at_end()
        }
        Some(log) => node.read_previous(log).await?,
        None => GroupState::for_group(group),
    };
    let mut voters = seed.holders.clone();
    voters.insert(seed.source.clone());
    let (running, spec) = match &mut state {
        GroupState::Meta(meta) => {
            let spec = admit_voters(node, meta, &voters, responses)?;
            let id = node.local().id;
            if spec.member(id).is_none() {
                return Err(STOPPED.into());
            }
            node.recovery.lock().joined_as = Some(id);
            (node.become_member(spec.clone(), InitialState::FromLeader(None)).await?, spec)
        }
        GroupState::Counters(replica) => {
            let reports =
                responses.values().map(|peer| (peer.wall, peer.times.get(&group).copied()));
            let time = recover_time(replica.latest(), &Vec::from_iter(reports), responses.len());
            // The outage must be in the snapshot, or the next leader's clock would stand still for it.
            if let Some(time) = time.filter(|_| replica.latest() != Now::default()) {
                replica.apply(&Batch { at: time.now(), session: None, calls: Vec::new() });
            }
            let running = node.running().ok_or(STOPPED)?;
            let spec = ClusterSpec::clone(&running.membership.spec());
            (running, spec)
        }
    };
    if let Some(placement) = spec.placement(group) {
        voters.retain(|name| placement.settled.contains(name) || *name == seed.source);
    }
    let voters = voters.iter().filter_map(|name| spec.by_name(name));
    let voters: BTreeMap<_, _> = voters.map(|one| (one.id, one.member.clone())).collect();
    let replica =
        running.group(group).filter(|_| voters.contains_key(&running.id)).ok_or(STOPPED)?;
    let last_membership = Membership::new(Some(seed.id), voters.into());
    let meta = SnapshotMeta { last_log_id: Some(seed.id), last_membership };
    let snapshot =
        SnapshotOf::<TypeConfig, SnapshotData> { meta, snapshot: SnapshotData::new(state.view()) };
    let vote = RaftVote::new_committed(seed.id.leader_id.term, NO_LEADER);
    let installed = replica.raft().install_full_snapshot(vote, snapshot).await;
    if installed.map_err(|error| error.to_string())?.vote != vote {
        return Err("a later election has begun".into());
    }
    // The next report must show the snapshot.
    replica.wait_applied(seed.id.index).await;
    let loss = match (seed.is_complete, node.is_durable()) {
        (true, _) => "nothing is lost",
        (false, true) => "what the restarted members had not synced to disk may be lost",
        (false, false) => "what only the restarted members had in memory is lost",
    };
    log!(
        events::GROUP_RECOVERED,
        group,
        is_complete = seed.is_complete,
        "recovered a Raft group that had lost its majority from the best log of its replicas; {loss}"
    );
    Ok(())
}

/// Lists the running incarnations of `voters` in group 0, which fences their predecessors.
fn admit_voters(
    node: &NodeInner,
    meta: &mut MetaState,
    voters: &Names,
    responses: &Responses,
) -> Result<ClusterSpec, String> {
    let stored = meta.spec().ok_or("the cluster's bootstrap did not complete")?;
    node.check_level(stored)?;
    let incarnation = |name: &String| {
        let known = stored.by_name(name).map(|one| &one.member.address);
        // A removal is undone only for this node, which has to send the snapshot.
        let configured =
            node.options.peers.get(name).filter(|_| known.is_some() || *name == node.options.name);
        let member = Member { name: name.clone(), address: configured.or(known)?.clone() };
        Some(Incarnation { id: responses.get(name)?.id, member })
    };
    let revision = responses.values().map(|peer| peer.revision).max().unwrap_or_default();
    let spec = stored.with_incarnations(voters.iter().filter_map(incarnation), revision);
    let spec = spec.ok_or("the running members do not form a valid cluster")?;
    meta.set_spec(spec.clone());
    Ok(spec)
}
