//! A starting node's next action, for each combination of responses.

use super::*;
use crate::types::log_id;

fn local(name: &str) -> LocalNode {
    let id = u64::from(name.as_bytes()[0]);
    let peers = ["a", "b", "c"].map(|peer| (peer.to_owned(), format!("{peer}:7600")));
    LocalNode { name: name.into(), id, peers: peers.into(), stored_origin: None }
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
        stored: None,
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
    responses.values_mut().zip(positions).for_each(|(peer, inherited)| peer.inherited = inherited);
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
    assert_eq!(bootstrapper_of([position(1, 3, 90), position(1, 3, 9), position(1, 4, 7)]), "c");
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
        assert!(reason.contains("`a`") && reason.contains("`c`"), "{reason}");
        assert!(reason.contains(&ClusterId(8).to_string()));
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
    assert!(reason.contains('2') && reason.contains("max_feature_level"), "{reason}");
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
fn stored_counters_forbid_a_bootstrap() {
    let counters = StoredLogs { has_counters: true, ..StoredLogs::default() };
    let damaged = StoredLogs { damage: [(0, "a file".into())].into(), ..StoredLogs::default() };
    for stored in [counters, damaged] {
        let mut responses = all();
        update(&mut responses, "c", |c| c.stored = Some(stored.clone()));
        assert_eq!(
            next_action(&local("a"), &responses),
            BootstrapAction::Recover { missing: Vec::new() }
        );
    }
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
fn unanswered_join_is_repeated() {
    let mut responses = all();
    update(&mut responses, "a", |a| {
        (a.cluster, a.members, a.revision) = (Some(ClusterId(7)), [97, 98, 99].into(), 1);
    });
    assert!(matches!(next_action(&local("b"), &responses), BootstrapAction::Join { .. }));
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
    assert!(other_name.contains("b:7600") && other_name.contains("`c`"), "{other_name}");
    let two_of_a_name = refused(&|responses| update(responses, "a", |a| a.id = 1));
    assert!(two_of_a_name.contains("a:7600"), "{two_of_a_name}");
    let other_list = refused(&|responses| {
        update(responses, "b", |b| b.names.extend(["d".to_owned()]));
    });
    assert!(other_list.contains("a, b, c, d"), "{other_list}");
    let lost = refused(&|responses| update(responses, "b", |b| b.ever_initialised = true));
    assert!(lost.contains('b'), "{lost}");
}
