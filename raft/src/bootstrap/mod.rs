//! Cluster bootstrap from a fixed node list, and discovery of the existing cluster by a restarted
//! node.
//!
//! A node cannot know whether it is starting for the first time. So a cluster is bootstrapped only
//! if *every* listed node responds and none belongs to a cluster: a majority of empty nodes is not
//! enough, because the missing one may be a survivor that holds counters. The bootstrapper is the
//! node with the latest group 0 of an earlier cluster on disk ([`InheritedPosition`]), and it
//! starts from that state; the smallest name breaks ties. This file is the pure decision logic.

mod position;
mod rpc;
mod time_recovery;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::position::{InheritedPosition, rank};
pub(crate) use self::rpc::{
    BootstrapOutcome, JoinOutcome, hello_all, hello_one, request_bootstrap, request_change,
    request_join,
};
pub(crate) use self::time_recovery::{ObservedTime, recover_time};
use tollgate_core::time::Wall;

use crate::group::GroupId;
use crate::meta::ClusterId;
use crate::progress::LeaderCommit;
use crate::types::{LogId, NodeId};

/// This node's identity and configured peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalNode {
    /// Its name.
    pub(crate) name: String,
    /// The id of this incarnation.
    pub(crate) id: NodeId,
    /// Every node's address by its name, its own too.
    pub(crate) peers: BTreeMap<String, String>,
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
    /// The newest feature level that it agrees to.
    pub(crate) level: u32,
    pub(crate) wall: Wall,
    /// The latest time it observed in each group.
    pub(crate) times: BTreeMap<GroupId, ObservedTime>,
    /// Its inherited state from an earlier cluster, while it belongs to none.
    pub(crate) inherited: Option<InheritedPosition>,
    /// The caller's log positions, as this node observed them.
    pub(crate) observed_logs: BTreeMap<GroupId, LogId>,
    /// Its own confirmed log positions, in groups it has led.
    pub(crate) own_logs: BTreeMap<GroupId, LogId>,
    /// Group 0's commit position, if it is the leader.
    pub(crate) leader_commit: Option<LeaderCommit>,
    /// Why it cannot reach listed nodes, by name.
    pub(crate) unreachable: BTreeMap<String, String>,
    /// It is a member, and some group has no leader that it knows of.
    pub(crate) is_leaderless: bool,
}

impl PeerInfo {
    /// Whether its cluster has removed it: it belongs to none until it is started again.
    const fn is_removed(&self) -> bool {
        self.ever_initialised && self.cluster.is_none()
    }
}

/// What a starting node does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapAction {
    /// Some nodes did not respond.
    Wait { missing: Vec<String> },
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
    if let Some(reason) = local
        .peers
        .iter()
        .find_map(|(name, address)| identity_mismatch(local, name, address, responses))
    {
        return BootstrapAction::Refused(reason);
    }
    let clusters = responses.iter().filter_map(|(name, peer)| Some((name, peer, peer.cluster?)));
    let (ours, others): (Vec<_>, Vec<_>) =
        clusters.partition(|(_, peer, _)| peer.members.contains(&local.id));
    if let Some((reported_by, _, cluster)) = others.first() {
        return BootstrapAction::Join { cluster: *cluster, reported_by: (*reported_by).clone() };
    }
    let names: BTreeSet<_> = local.peers.keys().cloned().collect();
    if let Some(other) = responses.values().find(|peer| peer.names != names) {
        let listed: Vec<_> = other.names.iter().map(String::as_str).collect();
        let (name, listed) = (&other.name, listed.join(", "));
        return BootstrapAction::Refused(format!(
            "{name} is configured with other members than this node: {listed}"
        ));
    }
    if let Some((bootstrapper, ..)) = ours.first() {
        // The others have bootstrapped; this node will be notified shortly.
        return BootstrapAction::Await { bootstrapper: (*bootstrapper).clone() };
    }
    if let Some(other) = responses.values().find(|peer| peer.ever_initialised) {
        let name = &other.name;
        return BootstrapAction::Refused(format!("{name} was a member of a cluster that it lost"));
    }
    let missing = local.peers.keys().filter(|name| !responses.contains_key(*name));
    let missing: Vec<_> = missing.cloned().collect();
    if !missing.is_empty() {
        return BootstrapAction::Wait { missing };
    }
    let bootstrapper = match choose_bootstrapper(responses) {
        Ok(bootstrapper) => bootstrapper,
        Err(reason) => return BootstrapAction::Refused(reason),
    };
    if bootstrapper != local.name {
        return BootstrapAction::Await { bootstrapper };
    }
    BootstrapAction::Bootstrap(
        responses.iter().map(|(name, peer)| (name.clone(), peer.id)).collect(),
    )
}

/// Chooses the bootstrapper, or explains why the inherited states are unusable.
fn choose_bootstrapper(responses: &BTreeMap<String, PeerInfo>) -> Result<String, String> {
    let mut positions = responses.iter().filter_map(|(name, peer)| Some((name, peer.inherited?)));
    if let Some((one, first)) = positions.next()
        && let Some((other, second)) =
            positions.find(|(_, inherited)| inherited.origin != first.origin)
    {
        return Err(format!(
            "the data folders of {one} and {other} are of different clusters, {} and {}: remove the one \
             that is to go",
            first.origin, second.origin
        ));
    }
    let newest = responses.iter().max_by_key(|(name, peer)| rank(name, peer.inherited));
    let (bootstrapper, newest) = newest.ok_or("nobody answers")?;
    let level = newest.inherited.map_or(0, |inherited| inherited.level);
    match responses.values().find(|peer| peer.level < level) {
        Some(older) => Err(format!(
            "the cluster was at feature level {level}, and {} agrees to {}: start a newer version there, \
             or raise cluster.feature_level_max",
            older.name, older.level
        )),
        None => Ok(bootstrapper.clone()),
    }
}

/// Returns the survivors of a cluster that lost its majority; empty while it may be alive. It is
/// lost if every listed node responds, most of its members are not among them, and no survivor has
/// a leader.
pub(crate) fn survivors_of(
    cluster: ClusterId,
    local: &LocalNode,
    responses: &BTreeMap<String, PeerInfo>,
) -> Vec<String> {
    let survivors = || responses.iter().filter(|(_, peer)| peer.cluster == Some(cluster));
    let newest = survivors().map(|(_, peer)| peer).max_by_key(|peer| peer.revision);
    let members = newest.map_or(0, |newest| newest.members.len());
    let is_lost = responses.len() == local.peers.len()
        && survivors().count() <= members / 2
        && survivors().all(|(_, peer)| peer.is_leaderless);
    if is_lost { survivors().map(|(name, _)| name.clone()).collect() } else { Vec::new() }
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
        return Some(format!("{address} should be {name}, but {other} answers there"));
    }
    if name == local.name && peer.id != local.id {
        return Some(format!(
            "another process answers at {address}, the address of this node: two have the name {name}, or \
             the address is wrong; end one of them, or correct cluster.members"
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    fn local(name: &str) -> LocalNode {
        let id = u64::from(name.as_bytes()[0]);
        let peers = ["a", "b", "c"].map(|peer| (peer.to_owned(), format!("{peer}:7600")));
        LocalNode { name: name.into(), id, peers: peers.into() }
    }

    fn all() -> BTreeMap<String, PeerInfo> {
        let peer = |name: &str| PeerInfo {
            name: name.into(),
            id: local(name).id,
            names: local(name).peers.into_keys().collect(),
            cluster: None,
            members: BTreeSet::new(),
            ever_initialised: false,
            revision: 0,
            level: 1,
            wall: Wall::default(),
            times: BTreeMap::new(),
            inherited: None,
            observed_logs: BTreeMap::new(),
            own_logs: BTreeMap::new(),
            leader_commit: None,
            unreachable: BTreeMap::new(),
            is_leaderless: false,
        };
        ["a", "b", "c"].map(|name| (name.to_owned(), peer(name))).into()
    }

    fn update(
        responses: &mut BTreeMap<String, PeerInfo>,
        name: &str,
        change: impl FnOnce(&mut PeerInfo),
    ) {
        change(responses.get_mut(name).unwrap());
    }

    #[test]
    fn smallest_name_bootstraps_when_all_respond() {
        let ids = BTreeMap::from([("a".into(), 97), ("b".into(), 98), ("c".into(), 99)]);
        assert_eq!(next_action(&local("a"), &all()), BootstrapAction::Bootstrap(ids));
        let wait = BootstrapAction::Await { bootstrapper: "a".into() };
        assert_eq!(next_action(&local("b"), &all()), wait);
        assert_eq!(next_action(&local("c"), &all()), wait);
    }

    fn position(origin: u128, term: u64, index: u64) -> Option<InheritedPosition> {
        Some(InheritedPosition { origin: ClusterId(origin), last: log_id(term, index), level: 1 })
    }

    fn bootstrapper_of(positions: [Option<InheritedPosition>; 3]) -> String {
        let mut responses = all();
        responses
            .values_mut()
            .zip(positions)
            .for_each(|(peer, inherited)| peer.inherited = inherited);
        // All nodes must agree.
        let verdicts = ["a", "b", "c"].map(|name| next_action(&local(name), &responses));
        let index =
            verdicts.iter().position(|verdict| matches!(verdict, BootstrapAction::Bootstrap(_)));
        let bootstrapper = ["a", "b", "c"][index.expect("somebody founds")];
        let wait = BootstrapAction::Await { bootstrapper: bootstrapper.into() };
        assert_eq!(verdicts.iter().filter(|verdict| **verdict == wait).count(), 2);
        bootstrapper.to_owned()
    }

    #[test]
    fn latest_log_wins_then_smallest_name() {
        assert_eq!(bootstrapper_of([None, None, position(1, 1, 1)]), "c");
        assert_eq!(bootstrapper_of([None, position(1, 3, 7), position(1, 3, 7)]), "b");
        assert_eq!(bootstrapper_of([position(1, 3, 8), position(1, 3, 9), position(1, 3, 7)]), "b");
        // A later term beats a longer log.
        assert_eq!(
            bootstrapper_of([position(1, 3, 90), position(1, 3, 9), position(1, 4, 7)]),
            "c"
        );
    }

    #[test]
    fn data_from_two_clusters_is_refused() {
        let mut responses = all();
        update(&mut responses, "a", |a| a.inherited = position(7, 9, 9));
        update(&mut responses, "c", |c| c.inherited = position(8, 1, 1));
        for name in ["a", "b", "c"] {
            let BootstrapAction::Refused(reason) = next_action(&local(name), &responses) else {
                panic!("founded")
            };
            assert!(reason.contains("a and c") && reason.contains(&ClusterId(8).to_string()));
        }
    }

    #[test]
    fn unsupported_feature_level_blocks_bootstrap() {
        let mut responses = all();
        update(&mut responses, "b", |b| {
            b.inherited = position(7, 9, 9).map(|b| InheritedPosition { level: 2, ..b });
        });
        let BootstrapAction::Refused(reason) = next_action(&local("b"), &responses) else {
            panic!("founded")
        };
        assert!(reason.contains("feature level 2"), "{reason}");
        responses.values_mut().for_each(|peer| peer.level = 2);
        assert!(matches!(next_action(&local("b"), &responses), BootstrapAction::Bootstrap(_)));
    }

    #[test]
    fn empty_majority_does_not_bootstrap() {
        for name in ["b", "c"] {
            let mut responses = all();
            responses.remove(name);
            assert_eq!(
                next_action(&local("a"), &responses),
                BootstrapAction::Wait { missing: vec![name.into()] }
            );
        }
    }

    #[test]
    fn restarted_node_joins_the_survivors() {
        let mut responses = all();
        update(&mut responses, "c", |c| {
            c.cluster = Some(ClusterId(7));
            c.members = BTreeSet::from([1, 98, 99]);
        });
        let join = BootstrapAction::Join { cluster: ClusterId(7), reported_by: "c".into() };
        assert_eq!(next_action(&local("a"), &responses), join);
        responses.remove("b");
        assert_eq!(next_action(&local("a"), &responses), join);
    }

    #[test]
    fn cluster_loss_requires_confirmed_majority_loss() {
        let mut responses = all();
        update(&mut responses, "c", |c| {
            c.cluster = Some(ClusterId(7));
            c.members = BTreeSet::from([1, 2, 99]);
            c.is_leaderless = true;
        });
        let survivors =
            |responses: &BTreeMap<_, _>| survivors_of(ClusterId(7), &local("a"), responses);
        assert_eq!(survivors(&responses), ["c"]);
        let mut with_leader = responses.clone();
        update(&mut with_leader, "c", |c| c.is_leaderless = false);
        assert_eq!(survivors(&with_leader), [""; 0]);
        let mut whole = responses.clone();
        let b = PeerInfo { name: "b".into(), id: 2, ..responses["c"].clone() };
        whole.insert("b".into(), b);
        assert_eq!(survivors(&whole), [""; 0]);
        responses.remove("b");
        assert_eq!(survivors(&responses), [""; 0], "b may be a member");
    }

    #[test]
    fn unnotified_member_waits_for_bootstrapper() {
        let mut responses = all();
        update(&mut responses, "a", |a| {
            a.cluster = Some(ClusterId(7));
            a.members = BTreeSet::from([97, 98, 99]);
        });
        assert_eq!(
            next_action(&local("b"), &responses),
            BootstrapAction::Await { bootstrapper: "a".into() }
        );
    }

    #[test]
    fn wrong_names_and_addresses_are_reported() {
        let refused = |change: &dyn Fn(&mut BTreeMap<String, PeerInfo>)| {
            let mut responses = all();
            change(&mut responses);
            match next_action(&local("a"), &responses) {
                BootstrapAction::Refused(reason) => reason,
                other => panic!("{other:?}"),
            }
        };
        let other_name = refused(&|responses| update(responses, "b", |b| b.name = "c".into()));
        assert!(other_name.contains("b:7600") && other_name.contains('c'), "{other_name}");
        let two_of_a_name = refused(&|responses| update(responses, "a", |a| a.id = 1));
        assert!(two_of_a_name.contains("a:7600"), "{two_of_a_name}");
        let other_list = refused(&|responses| {
            update(responses, "b", |b| b.names.extend(["d".to_owned()]));
        });
        assert!(other_list.contains("a, b, c, d"), "{other_list}");
        let lost = refused(&|responses| update(responses, "b", |b| b.ever_initialised = true));
        assert!(lost.contains('b'), "{lost}");
    }
}
