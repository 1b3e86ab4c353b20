//! How a node becomes a member: it discovers its peers, then bootstraps a cluster, accepts a
//! bootstrap, or joins.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tollgate_core::time::{MajorityTime, Wall};

use super::auto_join::remove_absent_loop;
use super::group_reports::count_loop;
use super::groups::RunningGroups;
use super::init_groups::{finish_bootstrap, finish_join, init_counter_groups};
use super::inner::{InitialState, NodeInner};
use super::levels::{common_level, level_loop, refuse_outdated_peers};
use super::log_positions::{save_log_positions, track_log_positions};
use super::options::StartError;
use super::readiness::readiness_loop;
use super::recovery::join_unlisted;
use super::rejoin::rejoin;
use super::removal::{retire, wait_removed};
use super::{Phase, fencing};
use crate::bootstrap::{
    self, BootstrapAction, BootstrapOutcome, JoinOutcome, LocalNode, PeerInfo, next_action,
    next_unlisted_action,
};
use crate::events::{self, log};
use crate::meta::{ClusterId, ClusterSpec, Incarnation};
#[cfg(test)]
use crate::sim::bugs;
use crate::types::{Member, NodeId};

/// The initial state of a node that joins an existing cluster.
const FROM_LEADER: InitialState = InitialState::FromLeader(None);

/// Interval between hello rounds while bootstrap is possible.
pub(super) const HELLO_INTERVAL: Duration = Duration::from_millis(200);

/// Interval between hello rounds while operator action is needed.
const REFUSED_INTERVAL: Duration = Duration::from_secs(5);

/// How often the bootstrapper tries unresponsive peers.
const BOOTSTRAP_ATTEMPTS: u32 = 5;

/// Longest wait for an entry of group 0.
pub(super) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How a node got its groups.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StartRole {
    Bootstrapper,
    InitialMember,
    /// The node joined an existing cluster.
    Joiner,
}

/// Makes this node a member of a running cluster, then runs its background work. Peers are served
/// once the previous identity is loaded.
pub(super) async fn run_lifecycle(node: Arc<NodeInner>, identity_loaded: CancellationToken) {
    let resumed = match &node.options.recover_from {
        Some(from) => node.recover(from).await.map(Some),
        None => node.resume().await,
    };

    if resumed.is_ok() {
        identity_loaded.cancel();
    }
    match resumed {
        Ok(Some(running)) => match rejoin(&node, &running).await {
            Ok(true) => return run_member(&node).await,
            Ok(false) if !abandon(&node, &running).await => return,
            Ok(_) => {}
            Err(reason) => return set_phase(&node, Phase::Refused(reason)),
        },
        Ok(None) => {}
        Err(reason) => return set_phase(&node, Phase::Refused(reason)),
    }
    loop {
        let (running, role) = discover(&node).await;
        let is_member = match role {
            StartRole::Joiner => finish_join(&node, &running).await,
            StartRole::Bootstrapper | StartRole::InitialMember => {
                finish_bootstrap(&node, &running, role == StartRole::Bootstrapper).await
            }
        };
        if is_member {
            // A failed write is harmless: only a restore can guess ahead, and its run stored that.
            drop(node.keep_time_guess(&running).await);
            // Concurrently: an absent node's groups start late, and must not delay the rest.
            tokio::join!(init_counter_groups(&running), run_member(&node));
            return;
        }
        if !abandon(&node, &running).await {
            return;
        }
    }
}

/// Runs a member's background work until it is removed.
async fn run_member(node: &NodeInner) {
    // A majority now has the inherited state. Millions of records are slow to free.
    let inherited = node.state.lock().inherited.take();
    node.executor.dispose(inherited);
    let background = async {
        tokio::join!(
            level_loop(node),
            count_loop(node),
            track_log_positions(node),
            save_log_positions(node),
            readiness_loop(node),
            remove_absent_loop(node)
        );
    };
    tokio::select! {
        biased;
        () = wait_removed(node) => retire(node).await,
        () = background => {}
    }
}

async fn abandon(node: &NodeInner, running: &RunningGroups) -> bool {
    log!(
        events::MEMBERSHIP_GIVEN_UP,
        cluster = %running.cluster,
        "this node's cluster no longer exists or has replaced it; starting again as a new member"
    );
    match node.abandon(running).await {
        Ok(()) => {
            let others = node.local().peers.into_keys();
            let missing = others.filter(|name| *name != node.options.name).collect();
            node.phase.send_replace(Phase::Waiting { missing });
            true
        }
        Err(error) => {
            log!(
                events::MEMBERSHIP_NOT_GIVEN_UP,
                %error,
                "cannot discard this node's obsolete cluster membership; check the data directory \
                 and restart this node"
            );
            false
        }
    }
}

/// Runs hello rounds until this node has groups.
async fn discover(node: &Arc<NodeInner>) -> (Arc<RunningGroups>, StartRole) {
    let started = node.clock.monotonic();
    loop {
        let local = node.local();
        let responses = bootstrap::hello_all(&node.peers, &local).await;
        #[cfg(test)]
        let (local, responses) = bugs::restrict_to_responders(local, responses);
        // A peer may have bootstrapped meanwhile, or this node has recovered group 0.
        if let Some(running) = node.running() {
            let is_recovered = node.recovery.lock().joined_as == Some(running.id);
            return (
                running,
                if is_recovered { StartRole::Joiner } else { StartRole::InitialMember },
            );
        }
        let action = choose_action(node, &local, &responses);
        let patience = node.peers.timing().timeout(fencing::CALL_TIMEOUT);
        if matches!(action, BootstrapAction::Bootstrap(_))
            && node.may_strand_unlisted()
            && node.clock.monotonic().since(started) < patience
        {
            tokio::time::sleep(HELLO_INTERVAL).await;
            continue;
        }
        let wait = match &action {
            BootstrapAction::Refused(_) => REFUSED_INTERVAL,
            _ => HELLO_INTERVAL,
        };
        let phase = match action {
            BootstrapAction::Wait { missing } => Phase::Waiting { missing },
            BootstrapAction::Await { bootstrapper } => {
                Phase::Waiting { missing: vec![bootstrapper] }
            }
            BootstrapAction::Recover { missing } => match join(node, &local, None).await {
                Ok(Some(running)) => return (running, StartRole::Joiner),
                Ok(None) => Phase::Recovering { missing },
                Err(reason) => Phase::Refused(reason),
            },
            BootstrapAction::Join { cluster, reported_by } => {
                match join(node, &local, Some(cluster)).await {
                    Ok(Some(running)) => return (running, StartRole::Joiner),
                    Ok(None) => Phase::Joining { cluster, reported_by },
                    Err(reason) => Phase::Refused(reason),
                }
            }
            BootstrapAction::Refused(reason) => Phase::Refused(reason),
            BootstrapAction::Bootstrap(ids) => {
                match bootstrap_cluster(node, &local, ids, &responses).await {
                    Ok(Some(running)) => return (running, StartRole::Bootstrapper),
                    Ok(None) => continue,
                    Err(reason) => Phase::Refused(reason),
                }
            }
        };
        set_phase(node, phase);
        let mut phases = node.phase.subscribe();
        let bootstrapped = phases.wait_for(|phase| *phase == Phase::Bootstrapped);
        let _ = tokio::time::timeout(wait, bootstrapped).await;
    }
}

/// Joins the `cluster` that a listed node reports, or else the stored one. `None` without a leader.
async fn join(
    node: &NodeInner,
    local: &LocalNode,
    cluster: Option<ClusterId>,
) -> Result<Option<Arc<RunningGroups>>, String> {
    let mut outcome = JoinOutcome::NoLeader;
    if let Some(cluster) = cluster {
        outcome = bootstrap::request_join(&node.peers, local, cluster, node.options.level()).await;
    }
    if outcome == JoinOutcome::NoLeader {
        outcome = join_unlisted(node, cluster).await;
    }
    match outcome {
        JoinOutcome::Admitted(spec) => node.become_member(spec, FROM_LEADER).await.map(Some),
        JoinOutcome::NoLeader => Ok(None),
        JoinOutcome::Refused(reason) => Err(reason),
    }
}

/// The next step by the responses, unless it would discard or strand stored data.
fn choose_action(
    node: &NodeInner,
    local: &LocalNode,
    responses: &BTreeMap<String, PeerInfo>,
) -> BootstrapAction {
    let action = match node.options.is_unlisted(&local.name) {
        true => next_unlisted_action(local, responses),
        false => next_action(local, responses),
    };
    let lacks_data = node.options.requires_data.is_some() && node.state.lock().inherited.is_none();
    if !matches!(action, BootstrapAction::Join { .. })
        && let Err(reason) = refuse_outdated_peers(node)
    {
        return BootstrapAction::Refused(reason);
    }
    let checked = match &action {
        BootstrapAction::Bootstrap(_) if lacks_data || node.may_strand_unlisted() => {
            node.check_empty_bootstrap()
        }
        BootstrapAction::Bootstrap(_) => node.check_renamed().and(node.check_inherited(responses)),
        BootstrapAction::Join { cluster, reported_by } => {
            node.check_same_cluster(*cluster, reported_by)
        }
        _ => Ok(()),
    };
    checked.map_or_else(BootstrapAction::Refused, |()| action)
}

/// Bootstraps a cluster once all peers accept. `None` if it turns out that another node must
/// bootstrap, or if a peer has stopped meanwhile.
async fn bootstrap_cluster(
    node: &Arc<NodeInner>,
    local: &LocalNode,
    ids: BTreeMap<String, NodeId>,
    responses: &BTreeMap<String, PeerInfo>,
) -> Result<Option<Arc<RunningGroups>>, String> {
    let inherited = node.state.lock().inherited.clone();
    let after = inherited.map(|inherited| inherited.position);
    let clocks = MajorityTime::new(responses.values().map(|peer| peer.wall).collect(), ids.len());
    let now = clocks.map_or_else(|| node.clock.wall(), |clocks| clocks.earliest);
    let spec = new_spec(node, local, ids, now).map_err(|error| error.to_string())?;
    let spec = spec
        .ok_or("the nodes that responded do not form a valid cluster; check `cluster.members`")?;
    let spec = spec.with_level(common_level(responses.values())).unwrap_or(spec);
    let mut failure = String::new();
    for _ in 0..BOOTSTRAP_ATTEMPTS {
        match bootstrap::request_bootstrap(&node.peers, local, &spec, after).await {
            BootstrapOutcome::Accepted => {
                return node.become_member(spec, InitialState::Inherited).await.map(Some);
            }
            BootstrapOutcome::Outdated => {
                tokio::time::sleep(HELLO_INTERVAL).await;
                return Ok(None);
            }
            BootstrapOutcome::Refused { name, reason } => {
                failure = format!("member `{name}` rejected the cluster bootstrap: {reason}");
                break;
            }
            BootstrapOutcome::Unreachable(name) => {
                failure =
                    format!("member `{name}` became unreachable during the cluster bootstrap");
            }
        }
        tokio::time::sleep(HELLO_INTERVAL).await;
    }
    let peers = bootstrap::hello_all(&node.peers, local).await;
    if spec.members().iter().all(|member| peers.values().any(|peer| peer.id == member.id)) {
        return Err(failure);
    }
    // The new id tells the peers that have accepted to start over too.
    node.renew_id().await.map(|()| None)
}

fn new_spec(
    node: &NodeInner,
    local: &LocalNode,
    ids: BTreeMap<String, NodeId>,
    now: Wall,
) -> Result<Option<ClusterSpec>, StartError> {
    let (mut cluster, mut key_secret) = ([0; 16], [0; 16]);
    (node.random)(&mut cluster)?;
    (node.random)(&mut key_secret)?;
    let incarnation = |(name, id): (String, NodeId)| {
        let address = local.peers.get(&name)?.clone();
        Some(Incarnation { id, member: Member { name, address } })
    };
    let members = ids.into_iter().filter_map(incarnation).collect();
    let cluster = ClusterId::new(cluster, now);
    let (groups, settings) = (node.options.groups, node.settings.lock());
    Ok(ClusterSpec::new(cluster, key_secret, groups, settings.bounds_of(groups), members))
}

/// Sets the phase and logs changes.
pub(super) fn set_phase(node: &NodeInner, phase: Phase) {
    let is_new = node.phase.send_if_modified(|before| {
        // A stale hello round must not revert a bootstrapped node.
        let is_new = *before != phase && *before != Phase::Bootstrapped;
        if is_new {
            before.clone_from(&phase);
        }
        is_new
    });
    if !is_new {
        return;
    }
    let name = &node.options.name;
    match phase {
        Phase::Waiting { missing } => {
            let missing = missing.join(", ");
            log!(
                events::CLUSTER_AWAITED,
                missing,
                "waiting for the other cluster members to start"
            );
        }
        Phase::Joining { cluster, reported_by, .. } => log!(
            events::CLUSTER_JOINING,
            %cluster,
            told_by = reported_by,
            "node `{name}` is waiting for a quorum of the running cluster to admit it"
        ),
        Phase::Resuming { missing } | Phase::Recovering { missing } if missing.is_empty() => {}
        Phase::Recovering { missing } => log!(
            events::CLUSTER_RESUMING,
            missing = missing.join(", "),
            "found stored cluster data that may be incomplete; waiting for all members"
        ),
        Phase::Resuming { missing } => {
            let missing = missing.join(", ");
            log!(
                events::CLUSTER_RESUMING,
                missing,
                "found stored cluster data; waiting for a quorum of members"
            );
        }
        Phase::Refused(reason) => {
            log!(events::CLUSTER_REFUSED, reason, "cannot bootstrap or join the cluster");
        }
        Phase::Bootstrapped | Phase::Member | Phase::Removed(_) => {}
    }
}
