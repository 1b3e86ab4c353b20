//! Brings a resumed node back into its cluster: its peers confirm that its id and its logs are still
//! valid, and tell it the time, before it votes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Phase;
use super::auto_join::is_left_behind;
use super::bootstrap::{HELLO_INTERVAL, set_phase};
use super::groups::RunningGroups;
use super::init_groups::{init_counter_groups, is_cluster_gone};
use super::inner::NodeInner;
use super::levels::{reach_floor, refuse_outdated_peers};
use super::stranded::two_clusters;
use crate::bootstrap::{self, LocalNode, PeerInfo, recover_time};
use crate::events::{self, log};
use crate::meta::{LEVEL_FLOOR, Placement};
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};
use crate::types::NodeId;

/// Interval for checking that every group has a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The time between membership checks with the peers.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How long unresponsive peers are retried once a majority has responded.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// The smallest time jump that is logged.
const JUMP_WARN_MIN: Duration = Duration::from_secs(2);

/// The head start in an election for a member that has a longer log.
const BETTER_LOG_DELAY: Duration = Duration::from_secs(1);

/// Waits for a majority, recovers the time, and waits for leaders. False if another incarnation has
/// replaced this node.
///
/// # Errors
///
/// If an operator must choose between two clusters, a running member is too old for the level that
/// this node needs, or the data directory cannot be written.
pub(super) async fn rejoin(node: &Arc<NodeInner>, running: &RunningGroups) -> Result<bool, String> {
    let local = node.local();
    let others = local.peers.keys().filter(|name| **name != local.name).cloned();
    set_phase(node, Phase::Resuming { missing: others.collect() });
    let mut majority_since = None;
    loop {
        let local = node.local_with_members();
        let responses = bootstrap::hello_all(&node.peers, &local).await;
        if running.membership.spec().level() < LEVEL_FLOOR {
            refuse_outdated_peers(node)?;
        }
        let is_same_cluster = |peer: &&PeerInfo| peer.cluster == Some(running.cluster);
        let members: Vec<_> = responses.values().filter(is_same_cluster).collect();
        if is_replaced(running, members.iter().copied())
            || is_left_behind(&node.options, running, responses.values())
            || is_stale_copy(running, &Vec::from_iter(responses.values()))
            || is_failed_bootstrap(running, &local, &responses).await
        {
            return Ok(false);
        }
        let other = |peer: &&PeerInfo| peer.cluster.is_some_and(|of| of != running.cluster);
        if let Some(peer @ PeerInfo { cluster: Some(other), .. }) = responses.values().find(other) {
            // A new incarnation is refused too. But it waits for all members, so the old cluster
            // cannot resume while the one that serves is restarting.
            if !peer.is_leaderless && !node.options.is_unlisted(&local.name) {
                return Ok(false);
            }
            return Err(two_clusters(&peer.name, *other, running.cluster));
        }
        // A late responder may reveal that this directory is a stale copy.
        let are_all = responses.len() == local.peers.len();
        let newest = newest_members(running, &members);
        let members: Vec<_> = members.into_iter().filter(|one| newest.contains(&one.id)).collect();
        let is_majority = members.len() > newest.len() / 2;
        let now = node.clock.monotonic();
        let has_waited = is_majority
            && now.since(*majority_since.get_or_insert(now))
                >= node.peers.timing().timeout(RETRY_TIMEOUT);
        // The others need a leader of group 0 to become members again, but their clocks count now.
        let clocks = if !is_majority && are_all && can_elect_meta_leader(running, &members) {
            responses.values().collect()
        } else {
            members.clone()
        };
        if (are_all || has_waited) && restore_time(running, &clocks, newest.len()) {
            yield_to_better_logs(node, running, &members);
            break;
        }
        let missing = local.peers.into_keys();
        let missing = missing.filter(|name| !members.iter().any(|member| member.name == *name));
        set_phase(node, Phase::Resuming { missing: missing.collect() });
        tokio::time::sleep(HELLO_INTERVAL).await;
    }
    node.keep_time_guess(running).await?;
    // Only now may the node be elected: leaders stamp entries with the recovered time.
    running.open();
    set_phase(node, Phase::Resuming { missing: Vec::new() });
    let serves = wait_to_serve(node, running, |_, peers| is_replaced(running, peers.values()));
    let (is_member, ()) = tokio::join!(serves, init_counter_groups(running));
    if is_member {
        if node.options.peers.len() > 1 {
            log!(
                events::CLUSTER_RESUMED,
                cluster = %running.cluster,
                "rejoined the cluster with the data stored on disk"
            );
        }
        // A stored fence must be up before the first request.
        node.update_fence();
        node.phase.send_replace(Phase::Member);
    }
    Ok(is_member)
}

/// Whether these are most voters of group 0. With a layout, a minority of the members can be.
fn can_elect_meta_leader(running: &RunningGroups, members: &[&PeerInfo]) -> bool {
    let voters = members.iter().filter(|member| running.meta.has_voter(member.id)).count();
    running.membership.spec().layout().is_some() && 2 * voters > running.meta.voter_count()
}

/// Makes the best log win the first election after an outage. Any log that can win has all committed
/// entries, unless a voter runs from a copy of its directory that is too recent to be detected.
fn yield_to_better_logs(node: &NodeInner, running: &RunningGroups, members: &[&PeerInfo]) {
    for log in members.iter().filter_map(|peer| peer.stored.as_ref()).flat_map(|it| &it.logs) {
        if let Some(own) = running.group(log.group)
            && log.is_running
            && log.last > own.last_acked()
        {
            own.defer_campaign(node.peers.timing().timeout(BETTER_LOG_DELAY));
        }
    }
}

/// The members of the newest spec, which may have changed while this node was down.
fn newest_members(running: &RunningGroups, peers: &[&PeerInfo]) -> BTreeSet<NodeId> {
    let spec = running.membership.spec();
    match peers.iter().max_by_key(|peer| peer.revision) {
        Some(peer) if peer.revision > spec.revision() => peer.members.clone(),
        _ => spec.members().iter().map(|member| member.id).collect(),
    }
}

/// Waits until this node can serve. False if its peers' responses show that its membership is over.
pub(super) async fn wait_to_serve(
    node: &NodeInner,
    running: &RunningGroups,
    is_over: impl Fn(&LocalNode, &BTreeMap<String, PeerInfo>) -> bool,
) -> bool {
    let serves = async {
        reach_floor(node, running).await;
        // The stored vote names a leader too, but that one may be long gone.
        while !running.can_serve(node) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let ends = async {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let local = node.local();
            if is_over(&local, &bootstrap::hello_all(&node.peers, &local).await) {
                break;
            }
        }
    };
    // Concurrently, because a dead peer holds up each check for seconds.
    tokio::select! {
        biased;
        () = ends => false,
        () = serves => true,
    }
}

/// Whether a member with a newer spec no longer lists this node.
pub(super) fn is_replaced<'a>(
    running: &RunningGroups,
    responses: impl IntoIterator<Item = &'a PeerInfo>,
) -> bool {
    let revision = running.membership.spec().revision();
    responses.into_iter().any(|peer| {
        peer.cluster == Some(running.cluster)
            && peer.revision > revision
            && !peer.members.contains(&running.id)
    })
}

/// Whether a member saw this node have an entry that its log lacks: the folder is an old copy, and
/// a vote by it could elect a leader without what was acknowledged since. Nothing changes the log
/// before peers reach the groups.
fn is_stale_copy(running: &RunningGroups, members: &[&PeerInfo]) -> bool {
    #[cfg(test)]
    if bugs::is_active(InjectedBug::IgnoredIdentity) {
        return false;
    }
    let mut outdated = Vec::new();
    for group in running.slots.iter() {
        let last = running.last_acked(group.id());
        let observed = members
            .iter()
            .filter_map(|member| Some((member, *member.observed_logs.get(&group.id())?)));
        let Some((member, observed)) = observed.max_by_key(|(_, observed)| *observed) else {
            continue;
        };
        if Some(observed) <= last {
            continue;
        }
        outdated.push(group.id());
        if outdated.len() == 1 {
            log!(
                events::DATA_IS_AN_OLD_COPY,
                group = group.id(),
                last = last.map_or(0, |last| last.index),
                had = observed.index,
                term = last.map_or(0, |last| last.leader_id.term),
                had_term = observed.leader_id.term,
                told_by = member.name,
                "the data directory is outdated: it lacks writes that this node had acknowledged; \
                 rejoining as a new member (restore backups only with `--recover-from`)"
            );
        }
    }
    running.outdated_groups.lock().clone_from(&outdated);
    !outdated.is_empty()
}

/// Whether this cluster's bootstrap failed: it has no counters yet, all nodes respond, and no other
/// belongs to it. The next bootstrap inherits its group 0.
async fn is_failed_bootstrap(
    running: &RunningGroups,
    local: &LocalNode,
    responses: &BTreeMap<String, PeerInfo>,
) -> bool {
    for group in running.counter_replicas() {
        if !matches!(group.is_initialized().await, Ok(false)) {
            return false;
        }
    }
    running.membership.spec().layout().is_none() && is_cluster_gone(running, local, responses)
}

/// Sets the time of the groups that lack it from the members' reports. False without a majority.
pub(super) fn restore_time(running: &RunningGroups, members: &[&PeerInfo], count: usize) -> bool {
    if members.len() <= count / 2 {
        return false;
    }
    let mut jumped = Duration::ZERO;
    for group in running.counter_replicas().filter(|group| group.log().is_time_unknown()) {
        let reports: Vec<_> = members
            .iter()
            .map(|member| (member.wall, member.times.get(&group.id()).copied()))
            .collect();
        let last = group.log().last_stamp().at;
        // Only the group's own members can tell that it has been down.
        let absent = |name: &&String| members.iter().all(|member| member.name != **name);
        if let Some(Placement { settled, .. }) = running.membership.spec().placement(group.id())
            && reports.iter().all(|(_, observed)| observed.is_none())
            && settled.iter().filter(absent).count() * 2 >= settled.len()
            && members.len() < count
        {
            // The other groups serve meanwhile, and `recovery` tries again.
            continue;
        }
        let Some(recovered) = recover_time(last, &reports, count) else { return false };
        group.log().set_recovered_time(recovered.now());
        running.time_guess.note(last, &reports, count);
        jumped = jumped.max(recovered.jump());
    }
    if jumped >= JUMP_WARN_MIN {
        log!(
            events::TIME_JUMPED,
            seconds = jumped.as_secs(),
            "all members were down; advanced the cluster's clock by the length of the outage, \
             according to the members' system clocks"
        );
    }
    true
}
