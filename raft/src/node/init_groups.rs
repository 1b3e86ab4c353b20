//! Completes a bootstrap or join: every group gets its members, or the attempt is abandoned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Phase;
use super::bootstrap::PROPOSE_TIMEOUT;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use super::rejoin::{is_replaced, wait_to_serve};
use crate::bootstrap::{self, LocalNode, PeerInfo};
use crate::events::{self, log};
use crate::group::Group;
use crate::meta::{META_GROUP, MetaState};

/// Interval for checking whether bootstrap has completed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Polls after which a member with an empty group 0 starts over, as its bootstrapper is gone: 30 s.
const POLLS_MAX: u32 = 600;

/// How long to wait for the member assigned to initialize a group.
const INIT_GRACE: Duration = Duration::from_secs(2);

/// Polls between checks that the cluster still exists: 3 s.
const HELLO_POLLS: u32 = 60;

/// Gets the spec committed in group 0. False if the bootstrap failed.
pub(super) async fn finish_bootstrap(
    node: &Arc<NodeInner>,
    running: &RunningGroups,
    is_bootstrapper: bool,
) -> bool {
    let meta = &running.meta;
    if is_bootstrapper {
        initialize(running, meta).await;
    }
    let mut polls = 0;
    while !is_bootstrapped(running, meta) {
        if let Some(term) = meta.is_leader().filter(|_| !has_spec(meta)) {
            let proposed =
                meta.propose(term, MetaState::bootstrap_entry(running.membership.initial()));
            let _ = tokio::time::timeout(PROPOSE_TIMEOUT, proposed).await;
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, meta.changed()).await;
        // No timeout while there is a leader: it may be sending a large state.
        polls = if has_responsive_leader(node, running) { 0 } else { polls + 1 };
        if polls > POLLS_MAX && meta.is_empty() {
            return false;
        }
        if polls > 0 && polls % HELLO_POLLS == 0 {
            let local = node.local();
            let responses = bootstrap::hello_all(&node.peers, &local).await;
            let is_lost = is_any_restarted(running, &responses) && meta.is_empty();
            if is_lost || is_cluster_gone(running, &local, &responses) {
                return false;
            }
        }
    }
    // A single node does not log about clusters.
    if node.options.peers.len() > 1 {
        log!(
            events::CLUSTER_BOOTSTRAPPED,
            cluster = %running.cluster,
            "bootstrapped a new cluster"
        );
    }
    node.phase.send_replace(Phase::Member);
    true
}

/// Waits until this node votes in its groups. False if it was removed meanwhile, or if the cluster
/// is gone: all other nodes respond and none belongs to it. Keeping its state would then block a
/// new bootstrap.
pub(super) async fn finish_join(node: &Arc<NodeInner>, running: &RunningGroups) -> bool {
    let is_over = |local: &LocalNode, responses: &BTreeMap<_, _>| {
        is_replaced(running, responses.values()) || is_cluster_gone(running, local, responses)
    };
    if !wait_to_serve(node, running, is_over).await {
        return false;
    }
    log!(events::CLUSTER_JOINED, cluster = %running.cluster, "joined the cluster");
    node.phase.send_replace(Phase::Member);
    true
}

fn has_responsive_leader(node: &NodeInner, running: &RunningGroups) -> bool {
    let Some((id, _)) = running.meta.leader() else { return false };
    let spec = running.membership.spec();
    id == running.id || spec.member(id).is_none_or(|it| node.peers.member(it).is_responsive_as(id))
}

/// Whether an initial member has a new incarnation. It may have been the bootstrapper, the only
/// source of group 0's initial state.
fn is_any_restarted(running: &RunningGroups, responses: &BTreeMap<String, PeerInfo>) -> bool {
    let mut members = running.membership.initial().members().iter();
    members.any(|initial| {
        responses.get(&initial.member.name).is_some_and(|peer| peer.id != initial.id)
    })
}

/// Whether everybody answers, and nobody else belongs to this node's cluster.
pub(super) fn is_cluster_gone(
    running: &RunningGroups,
    local: &LocalNode,
    responses: &BTreeMap<String, PeerInfo>,
) -> bool {
    let is_other = |name: &str| name != local.name;
    let mut others = responses.iter().filter(|(name, _)| is_other(name));
    responses.len() == local.peers.len()
        && others.all(|(_, peer)| peer.cluster != Some(running.cluster))
}

/// Whether the bootstrap is on a majority's disks. Only an entry after the inherited state proves
/// that.
fn is_bootstrapped(running: &RunningGroups, meta: &Group) -> bool {
    has_spec(meta) && meta.machine().applied() > running.starts_after
}

fn has_spec(meta: &Group) -> bool {
    meta.machine().read(|machine| machine.meta().is_some_and(|meta| meta.spec().is_some()))
}

/// The first member initializes the groups, which makes it their leader; the others do so if it is
/// absent. Initializing twice is harmless: the entry is the same.
pub(super) async fn init_counter_groups(running: &RunningGroups) {
    let waiting: Vec<_> = running.replicas().filter(|it| lacks_first_entry(running, it)).collect();
    if waiting.is_empty() {
        return;
    }
    if running.membership.initial().members().first().is_some_and(|first| first.id == running.id) {
        for group in &waiting {
            initialize(running, group).await;
        }
    }
    tokio::time::sleep(INIT_GRACE).await;
    for group in waiting.iter().filter(|group| group.is_empty()) {
        initialize(running, group).await;
    }
}

/// Whether this is an initial member's replica of a counter group, and still has no entry.
pub(super) fn lacks_first_entry(running: &RunningGroups, group: &Group) -> bool {
    // A replica that has moved here is empty too, but its group is not.
    group.id() != META_GROUP
        && group.is_empty()
        && running.membership.spec().layout().is_none()
        && running.initial_members().contains_key(&running.id)
}

async fn initialize(running: &RunningGroups, group: &Group) {
    if let Err(error) = group.initialize(running.initial_members()).await {
        log!(
            events::GROUP_NOT_STARTED,
            group = group.id(),
            %error,
            "cannot initialize a Raft group"
        );
    }
}
