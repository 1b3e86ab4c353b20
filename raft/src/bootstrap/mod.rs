//! Cluster bootstrap from a fixed node list, and discovery of the existing cluster by a restarted
//! node.
//!
//! A node cannot know whether it is starting for the first time. So a cluster is bootstrapped only
//! if *every* listed node responds and none belongs to a cluster: a majority of empty nodes is not
//! enough, because the missing one may be a survivor that holds counters. The bootstrapper is the
//! node with the latest group 0 of an earlier cluster on disk ([`InheritedPosition`]), and it
//! starts from that state; the smallest name breaks ties. Stored counters and damaged files forbid a
//! bootstrap. This file is the pure decision logic.

mod position;
mod rpc;
mod stored_logs;
mod time_recovery;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::position::{InheritedPosition, rank};
pub(crate) use self::rpc::{
    BootstrapOutcome, JoinOutcome, hello_all, hello_one, relay_join, request_bootstrap,
    request_change, request_join, too_old,
};
pub(crate) use self::stored_logs::{StoredLog, StoredLogs};
pub(crate) use self::time_recovery::{ObservedTime, recover_time};
use tollgate_core::time::Wall;

use crate::group::GroupId;
use crate::meta::ClusterId;
use crate::progress::LeaderCommit;
use crate::types::{LogId, NodeId};

/// This node's identity and configured peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalNode {
    pub(crate) name: String,
    /// The id of this incarnation.
    pub(crate) id: NodeId,
    /// Every node's address by its name, its own too.
    pub(crate) peers: BTreeMap<String, String>,
    /// The lineage of this node's stored counters or records. A cluster that began without them
    /// may not know this node's address, so it has to be told.
    pub(crate) stored_origin: Option<ClusterId>,
}

/// A node's response to a hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerInfo {
    pub(crate) name: String,
    pub(crate) id: NodeId,
    /// The node names in its configuration, including its own.
    pub(crate) names: BTreeSet<String>,
    pub(crate) cluster: Option<ClusterId>,
    /// The members of its cluster.
    pub(crate) members: BTreeSet<NodeId>,
    pub(crate) ever_initialised: bool,
    /// How often the members have changed.
    pub(crate) revision: u64,
    /// The newest feature level that the peer agrees to.
    pub(crate) level: u32,
    pub(crate) wall: Wall,
    /// The latest time the peer observed in each group.
    pub(crate) times: BTreeMap<GroupId, ObservedTime>,
    /// The peer's inherited state from an earlier cluster, while it belongs to none.
    pub(crate) inherited: Option<InheritedPosition>,
    /// The caller's log positions, as this node observed them.
    pub(crate) observed_logs: BTreeMap<GroupId, LogId>,
    /// The peer's own confirmed log positions.
    pub(crate) own_logs: BTreeMap<GroupId, LogId>,
    /// Group 0's commit position, if the peer is the leader.
    pub(crate) leader_commit: Option<LeaderCommit>,
    /// Why the peer cannot reach listed nodes, by name.
    pub(crate) unreachable: BTreeMap<String, String>,
    /// The peer is a member, and some group has no leader that it knows of.
    pub(crate) is_leaderless: bool,
    /// The peer's logs, unless it knows a leader of every group.
    pub(crate) stored: Option<StoredLogs>,
}

impl PeerInfo {
    /// Whether its cluster has removed it: it belongs to none until it is started again.
    const fn is_removed(&self) -> bool {
        self.ever_initialised && self.cluster.is_none()
    }
}

/// The next step of a starting node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapAction {
    /// Some nodes did not respond.
    Wait { missing: Vec<String> },
    /// The nodes store a cluster, which `recovery` continues once these respond too.
    Recover { missing: Vec<String> },
    /// Another node bootstraps.
    Await { bootstrapper: String },
    /// This node bootstraps with these members.
    Bootstrap(BTreeMap<String, NodeId>),
    /// A cluster exists without this incarnation, which may join it.
    Join { cluster: ClusterId, reported_by: String },
    /// The nodes disagree; an operator must fix it.
    Refused(String),
}

/// Chooses the next action from the nodes' responses.
pub(crate) fn next_action(
    local: &LocalNode,
    responses: &BTreeMap<String, PeerInfo>,
) -> BootstrapAction {
    if let Some(reason) = first_mismatch(local, responses) {
        return BootstrapAction::Refused(reason);
    }
    let clusters = responses.iter().filter_map(|(name, peer)| Some((name, peer, peer.cluster?)));
    // A cluster that lists this node after a change has admitted it, and the response was lost.
    let (ours, others): (Vec<_>, Vec<_>) =
        clusters.partition(|(_, peer, _)| peer.members.contains(&local.id) && peer.revision == 0);
    if let Some((reported_by, _, cluster)) = others.first() {
        return BootstrapAction::Join { cluster: *cluster, reported_by: (*reported_by).clone() };
    }
    let names: BTreeSet<_> = local.peers.keys().cloned().collect();
    if let Some(other) = responses.values().find(|peer| peer.names != names) {
        let listed: Vec<_> = other.names.iter().map(String::as_str).collect();
        let (name, listed) = (&other.name, listed.join(", "));
        return BootstrapAction::Refused(format!(
            "`cluster.members` differs between this node and member `{name}`, which lists \
             {listed}; set the same members on all nodes"
        ));
    }
    if let Some((bootstrapper, ..)) = ours.first() {
        // The others have bootstrapped; this node will be notified shortly.
        return BootstrapAction::Await { bootstrapper: (*bootstrapper).clone() };
    }
    if let Some(other) = responses.values().find(|peer| peer.ever_initialised) {
        let name = &other.name;
        return BootstrapAction::Refused(format!(
            "cannot bootstrap a new cluster because node `{name}` has already been a member of \
             one; restart that node"
        ));
    }
    let missing = local.peers.keys().filter(|name| !responses.contains_key(*name));
    let missing: Vec<_> = missing.cloned().collect();
    let must_recover = responses
        .values()
        .filter_map(|peer| peer.stored.as_ref())
        .any(StoredLogs::forbids_bootstrap);
    if !missing.is_empty() {
        return if must_recover {
            BootstrapAction::Recover { missing }
        } else {
            BootstrapAction::Wait { missing }
        };
    }
    let bootstrapper = match choose_bootstrapper(responses) {
        Ok(bootstrapper) => bootstrapper,
        Err(reason) => return BootstrapAction::Refused(reason),
    };
    if must_recover {
        return BootstrapAction::Recover { missing };
    }
    if bootstrapper != local.name {
        return BootstrapAction::Await { bootstrapper };
    }
    BootstrapAction::Bootstrap(
        responses.iter().map(|(name, peer)| (name.clone(), peer.id)).collect(),
    )
}

/// Chooses the next action of a node that is not listed: it waits for the others' cluster.
pub(crate) fn next_unlisted_action(
    local: &LocalNode,
    responses: &BTreeMap<String, PeerInfo>,
) -> BootstrapAction {
    if let Some(reason) = first_mismatch(local, responses) {
        return BootstrapAction::Refused(reason);
    }
    match responses.iter().find_map(|(name, peer)| Some((name.clone(), peer.cluster?))) {
        Some((reported_by, cluster)) => BootstrapAction::Join { cluster, reported_by },
        None => BootstrapAction::Wait {
            missing: local.peers.keys().filter(|name| **name != local.name).cloned().collect(),
        },
    }
}

/// Chooses the bootstrapper, or explains why the inherited states are unusable.
fn choose_bootstrapper(responses: &BTreeMap<String, PeerInfo>) -> Result<String, String> {
    let mut positions = responses.iter().filter_map(|(name, peer)| Some((name, peer.inherited?)));
    if let Some((one, first)) = positions.next()
        && let Some((other, second)) =
            positions.find(|(_, inherited)| inherited.origin != first.origin)
    {
        return Err(format!(
            "the data directories of members `{one}` and `{other}` belong to different clusters \
             ({} and {}); remove the directory of the cluster that you no longer need",
            first.origin, second.origin
        ));
    }
    let newest = responses.iter().max_by_key(|(name, peer)| rank(name, peer.inherited));
    let (bootstrapper, newest) = newest.ok_or("no cluster member responded")?;
    let level = newest.inherited.map_or(0, |inherited| inherited.level);
    match responses.values().find(|peer| peer.level < level) {
        Some(older) => Err(format!(
            "the stored cluster data requires feature level {level}, but member `{}` supports at \
             most {}; upgrade that member, or raise its `cluster.max_feature_level`",
            older.name, older.level
        )),
        None => Ok(bootstrapper.clone()),
    }
}

fn first_mismatch(local: &LocalNode, responses: &BTreeMap<String, PeerInfo>) -> Option<String> {
    local
        .peers
        .iter()
        .find_map(|(name, address)| identity_mismatch(local, name, address, responses))
}

/// Why the process at a peer's address is not the one that the list means.
fn identity_mismatch(
    local: &LocalNode,
    name: &str,
    address: &str,
    responses: &BTreeMap<String, PeerInfo>,
) -> Option<String> {
    let peer = responses.get(name)?;
    if peer.name != name {
        let other = &peer.name;
        return Some(format!(
            "expected member `{name}` at {address}, found member `{other}`; correct the addresses \
             in `cluster.members`"
        ));
    }
    if name == local.name && peer.id != local.id {
        return Some(format!(
            "another process named `{name}` responds at this node's address {address}; stop one \
             of the two, or correct the address in `cluster.members`"
        ));
    }
    None
}

#[cfg(test)]
mod tests;
