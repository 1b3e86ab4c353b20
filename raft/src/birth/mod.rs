//! The founding of a cluster from a fixed list of nodes, and how a start of one of them finds the cluster
//! that lost the one before.
//!
//! A node that starts cannot know whether it starts for the first time. So nothing is founded unless
//! *every* listed node answers, and none belongs to a cluster: a majority of empty nodes is not enough,
//! because a survivor that holds counters may be the one that is missing. The node founds that has the
//! latest group 0 of an earlier cluster on its disk ([`Position`]), and begins with what that kept; of
//! equals, the one of the smallest name. This file judges what was heard and is pure.

mod ask;
mod passed;
mod position;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::ask::{Found, Joined, change, found, hello, hello_one, join};
pub(crate) use self::passed::{Heard, passed};
pub(crate) use self::position::{Position, rank};
use tollgate_core::time::Wall;

use crate::group::GroupId;
use crate::meta::ClusterId;
use crate::progress::Led;
use crate::types::{LogId, NodeId};

/// Who asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Own {
    /// Its name.
    pub(crate) name: String,
    /// This start of it.
    pub(crate) id: NodeId,
    /// Every node's address by its name, its own too.
    pub(crate) peers: BTreeMap<String, String>,
}

/// What a node said of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) name: String,
    pub(crate) id: NodeId,
    /// The names of the nodes that it was told of, its own too.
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
    /// What it heard of the time of groups.
    pub(crate) times: BTreeMap<GroupId, Heard>,
    /// What it has of an earlier cluster, while it belongs to none.
    pub(crate) legacy: Option<Position>,
    /// How far it saw the logs of whoever asks.
    pub(crate) seen: BTreeMap<GroupId, LogId>,
    /// How far its own logs surely are, where it led.
    pub(crate) own: BTreeMap<GroupId, LogId>,
    /// What it knows of group 0 as its leader.
    pub(crate) led: Option<Led>,
    /// Why listed nodes do not answer it, by their names.
    pub(crate) unheard: BTreeMap<String, String>,
    /// It is a member, and some group has no leader that it knows of.
    pub(crate) is_leaderless: bool,
}

impl Answer {
    /// Whether its cluster has removed it: it belongs to none until it is started again.
    const fn is_removed(&self) -> bool {
        self.ever_initialised && self.cluster.is_none()
    }
}

/// What is to be done about what was heard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Somebody did not answer.
    Wait { missing: Vec<String> },
    /// Somebody else founds.
    Await { founder: String },
    /// This node founds, with these.
    Found(BTreeMap<String, NodeId>),
    /// The others are a cluster that this start is no member of, and may join.
    Join { cluster: ClusterId, told_by: String },
    /// The nodes were told different things. People must repair it.
    Refused(String),
}

/// Judges what each listed node answered.
pub(crate) fn judge(own: &Own, heard: &BTreeMap<String, Answer>) -> Verdict {
    if let Some(reason) =
        own.peers.iter().find_map(|(name, address)| misplaced(own, name, address, heard))
    {
        return Verdict::Refused(reason);
    }
    let clusters = heard.iter().filter_map(|(name, answer)| Some((name, answer, answer.cluster?)));
    let (ours, others): (Vec<_>, Vec<_>) =
        clusters.partition(|(_, answer, _)| answer.members.contains(&own.id));
    if let Some((told_by, _, cluster)) = others.first() {
        return Verdict::Join { cluster: *cluster, told_by: (*told_by).clone() };
    }
    let names: BTreeSet<_> = own.peers.keys().cloned().collect();
    if let Some(other) = heard.values().find(|answer| answer.names != names) {
        let told: Vec<_> = other.names.iter().map(String::as_str).collect();
        let (name, told) = (&other.name, told.join(", "));
        return Verdict::Refused(format!(
            "{name} is configured with other members than this node: {told}"
        ));
    }
    if let Some((founder, ..)) = ours.first() {
        // The others are founded, and this node hears of it in a moment.
        return Verdict::Await { founder: (*founder).clone() };
    }
    if let Some(other) = heard.values().find(|answer| answer.ever_initialised) {
        let name = &other.name;
        return Verdict::Refused(format!("{name} was a member of a cluster that it lost"));
    }
    let missing = own.peers.keys().filter(|name| !heard.contains_key(*name));
    let missing: Vec<_> = missing.cloned().collect();
    if !missing.is_empty() {
        return Verdict::Wait { missing };
    }
    let founder = match founder(heard) {
        Ok(founder) => founder,
        Err(reason) => return Verdict::Refused(reason),
    };
    if founder != own.name {
        return Verdict::Await { founder };
    }
    Verdict::Found(heard.iter().map(|(name, answer)| (name.clone(), answer.id)).collect())
}

/// Who founds, of all that there are; or why nobody can go on from what they have.
fn founder(heard: &BTreeMap<String, Answer>) -> Result<String, String> {
    let mut kept = heard.iter().filter_map(|(name, answer)| Some((name, answer.legacy?)));
    if let Some((one, first)) = kept.next()
        && let Some((other, second)) = kept.find(|(_, legacy)| legacy.origin != first.origin)
    {
        return Err(format!(
            "the data folders of {one} and {other} are of different clusters, {} and {}: remove the one \
             that is to go",
            first.origin, second.origin
        ));
    }
    let newest = heard.iter().max_by_key(|(name, answer)| rank(name, answer.legacy));
    let (founder, newest) = newest.ok_or("nobody answers")?;
    let level = newest.legacy.map_or(0, |legacy| legacy.level);
    match heard.values().find(|answer| answer.level < level) {
        Some(older) => Err(format!(
            "the cluster was at feature level {level}, and {} agrees to {}: start a newer version there, \
             or raise cluster.feature_level_max",
            older.name, older.level
        )),
        None => Ok(founder.clone()),
    }
}

/// The nodes that are left of a cluster whose majority is lost; none as long as it may live. It is lost if
/// every listed node answers, most of its members are not among them, and nobody left has a leader.
pub(crate) fn left_of(
    cluster: ClusterId,
    own: &Own,
    heard: &BTreeMap<String, Answer>,
) -> Vec<String> {
    let left = || heard.iter().filter(|(_, answer)| answer.cluster == Some(cluster));
    let newest = left().map(|(_, answer)| answer).max_by_key(|answer| answer.revision);
    let members = newest.map_or(0, |newest| newest.members.len());
    let is_lost = heard.len() == own.peers.len()
        && left().count() <= members / 2
        && left().all(|(_, answer)| answer.is_leaderless);
    if is_lost { left().map(|(name, _)| name.clone()).collect() } else { Vec::new() }
}

/// Why the process at a peer's address is not the one that the list means.
fn misplaced(
    own: &Own,
    name: &str,
    address: &str,
    heard: &BTreeMap<String, Answer>,
) -> Option<String> {
    let answer = heard.get(name)?;
    if answer.name != name {
        let other = &answer.name;
        return Some(format!("{address} should be {name}, but {other} answers there"));
    }
    if name == own.name && answer.id != own.id {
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

    fn own(name: &str) -> Own {
        let id = u64::from(name.as_bytes()[0]);
        let peers = ["a", "b", "c"].map(|peer| (peer.to_owned(), format!("{peer}:7600")));
        Own { name: name.into(), id, peers: peers.into() }
    }

    fn all() -> BTreeMap<String, Answer> {
        let answer = |name: &str| Answer {
            name: name.into(),
            id: own(name).id,
            names: own(name).peers.into_keys().collect(),
            cluster: None,
            members: BTreeSet::new(),
            ever_initialised: false,
            revision: 0,
            level: 1,
            wall: Wall::default(),
            times: BTreeMap::new(),
            legacy: None,
            seen: BTreeMap::new(),
            own: BTreeMap::new(),
            led: None,
            unheard: BTreeMap::new(),
            is_leaderless: false,
        };
        ["a", "b", "c"].map(|name| (name.to_owned(), answer(name))).into()
    }

    fn told(heard: &mut BTreeMap<String, Answer>, name: &str, change: impl FnOnce(&mut Answer)) {
        change(heard.get_mut(name).unwrap());
    }

    #[test]
    fn the_smallest_name_founds_when_all_answer() {
        let ids = BTreeMap::from([("a".into(), 97), ("b".into(), 98), ("c".into(), 99)]);
        assert_eq!(judge(&own("a"), &all()), Verdict::Found(ids));
        let wait = Verdict::Await { founder: "a".into() };
        assert_eq!(judge(&own("b"), &all()), wait);
        assert_eq!(judge(&own("c"), &all()), wait);
    }

    fn kept(origin: u128, term: u64, index: u64) -> Option<Position> {
        Some(Position { origin: ClusterId(origin), last: log_id(term, index), level: 1 })
    }

    fn founder_of(legacies: [Option<Position>; 3]) -> String {
        let mut heard = all();
        heard.values_mut().zip(legacies).for_each(|(answer, legacy)| answer.legacy = legacy);
        // All of them must come to the same.
        let verdicts = ["a", "b", "c"].map(|name| judge(&own(name), &heard));
        let found = verdicts.iter().position(|verdict| matches!(verdict, Verdict::Found(_)));
        let founder = ["a", "b", "c"][found.expect("somebody founds")];
        let wait = Verdict::Await { founder: founder.into() };
        assert_eq!(verdicts.iter().filter(|verdict| **verdict == wait).count(), 2);
        founder.to_owned()
    }

    #[test]
    fn whoever_has_the_latest_log_founds_and_of_equals_the_smallest_name() {
        assert_eq!(founder_of([None, None, kept(1, 1, 1)]), "c");
        assert_eq!(founder_of([None, kept(1, 3, 7), kept(1, 3, 7)]), "b");
        assert_eq!(founder_of([kept(1, 3, 8), kept(1, 3, 9), kept(1, 3, 7)]), "b");
        // A later term beats a longer log.
        assert_eq!(founder_of([kept(1, 3, 90), kept(1, 3, 9), kept(1, 4, 7)]), "c");
    }

    #[test]
    fn folders_of_two_clusters_are_for_people_to_judge() {
        let mut heard = all();
        told(&mut heard, "a", |a| a.legacy = kept(7, 9, 9));
        told(&mut heard, "c", |c| c.legacy = kept(8, 1, 1));
        for name in ["a", "b", "c"] {
            let Verdict::Refused(reason) = judge(&own(name), &heard) else { panic!("founded") };
            assert!(reason.contains("a and c") && reason.contains(&ClusterId(8).to_string()));
        }
    }

    #[test]
    fn nobody_goes_on_from_a_feature_level_that_somebody_does_not_know() {
        let mut heard = all();
        told(&mut heard, "b", |b| b.legacy = kept(7, 9, 9).map(|b| Position { level: 2, ..b }));
        let Verdict::Refused(reason) = judge(&own("b"), &heard) else { panic!("founded") };
        assert!(reason.contains("feature level 2"), "{reason}");
        heard.values_mut().for_each(|answer| answer.level = 2);
        assert!(matches!(judge(&own("b"), &heard), Verdict::Found(_)));
    }

    #[test]
    fn a_majority_of_empty_nodes_founds_nothing() {
        for name in ["b", "c"] {
            let mut heard = all();
            heard.remove(name);
            assert_eq!(judge(&own("a"), &heard), Verdict::Wait { missing: vec![name.into()] });
        }
    }

    #[test]
    fn a_node_that_comes_back_joins_whoever_survived() {
        let mut heard = all();
        told(&mut heard, "c", |c| {
            c.cluster = Some(ClusterId(7));
            c.members = BTreeSet::from([1, 98, 99]);
        });
        let join = Verdict::Join { cluster: ClusterId(7), told_by: "c".into() };
        assert_eq!(judge(&own("a"), &heard), join);
        heard.remove("b");
        assert_eq!(judge(&own("a"), &heard), join);
    }

    #[test]
    fn a_cluster_is_lost_only_if_most_of_it_surely_is() {
        let mut heard = all();
        told(&mut heard, "c", |c| {
            c.cluster = Some(ClusterId(7));
            c.members = BTreeSet::from([1, 2, 99]);
            c.is_leaderless = true;
        });
        let left = |heard: &BTreeMap<_, _>| left_of(ClusterId(7), &own("a"), heard);
        assert_eq!(left(&heard), ["c"]);
        let mut led = heard.clone();
        told(&mut led, "c", |c| c.is_leaderless = false);
        assert_eq!(left(&led), [""; 0]);
        let mut whole = heard.clone();
        let b = Answer { name: "b".into(), id: 2, ..heard["c"].clone() };
        whole.insert("b".into(), b);
        assert_eq!(left(&whole), [""; 0]);
        heard.remove("b");
        assert_eq!(left(&heard), [""; 0], "b may be a member");
    }

    #[test]
    fn a_member_that_was_not_told_yet_waits() {
        let mut heard = all();
        told(&mut heard, "a", |a| {
            a.cluster = Some(ClusterId(7));
            a.members = BTreeSet::from([97, 98, 99]);
        });
        assert_eq!(judge(&own("b"), &heard), Verdict::Await { founder: "a".into() });
    }

    #[test]
    fn wrong_names_and_addresses_are_told_of() {
        let refused = |change: &dyn Fn(&mut BTreeMap<String, Answer>)| {
            let mut heard = all();
            change(&mut heard);
            match judge(&own("a"), &heard) {
                Verdict::Refused(reason) => reason,
                other => panic!("{other:?}"),
            }
        };
        let other_name = refused(&|heard| told(heard, "b", |b| b.name = "c".into()));
        assert!(other_name.contains("b:7600") && other_name.contains('c'), "{other_name}");
        let two_of_a_name = refused(&|heard| told(heard, "a", |a| a.id = 1));
        assert!(two_of_a_name.contains("a:7600"), "{two_of_a_name}");
        let other_list = refused(&|heard| {
            told(heard, "b", |b| b.names.extend(["d".to_owned()]));
        });
        assert!(other_list.contains("a, b, c, d"), "{other_list}");
        let lost = refused(&|heard| told(heard, "b", |b| b.ever_initialised = true));
        assert!(lost.contains('b'), "{lost}");
    }
}
