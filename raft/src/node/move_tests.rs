//! Moves of replicas that a restart or a fault interrupts.

use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tempfile::TempDir;

use super::auto_join_tests::{FIVE, joining_options};
use super::cluster_tests::others;
use super::fixture::{NAMES, Nodes, advance, simulate, wait_until};
use super::{ClusterChange, Phase};
use crate::durable::full_disk::FullDisk;
use crate::meta::{META_GROUP, Placement};

/// Runs `test` on five members whose replicas have spread.
fn with_spread<F>(seed: u64, test: impl FnOnce(Nodes, Rc<TempDir>) -> F + 'static)
where
    F: Future<Output = ()> + 'static,
{
    let dir = Rc::new(tempfile::tempdir().unwrap());
    let joining = joining_options(&dir);
    let options = move |name: &str| {
        let mut options = joining(name);
        options.settings.replicas = Some(3);
        options
    };
    simulate(seed, options, |nodes| async move {
        nodes.bounce("d");
        nodes.bounce("e");
        let is_spread = |name: &&str| {
            let is_member = nodes.phase(name) == Some(Phase::Member);
            let spec = is_member.then(|| nodes.node(name).spec().unwrap());
            spec.as_ref().and_then(|spec| spec.layout()).is_some_and(|layout| {
                FIVE.iter().all(|name| layout.is_holder(name))
                    && layout.groups.iter().all(|group| !group.is_moving)
            })
        };
        wait_until("a replica on every member", || FIVE.iter().all(is_spread)).await;
        test(nodes, dir).await;
    });
}

fn placement(nodes: &Nodes, name: &str, group: u32) -> Placement {
    nodes.node(name).spec().unwrap().placement(group).unwrap().clone()
}

async fn hand(nodes: &Nodes, group: u32, name: &str) {
    nodes.node("a").change(ClusterChange::Lead { group, name: name.into() }).await.unwrap();
}

#[test]
fn resuming_leader_of_group_0_settles_the_move_that_it_waits_for() {
    with_spread(1, async |nodes, _dir| {
        let holds = |name: &str, group| placement(&nodes, "a", group).holders.contains(name);
        let group = if holds("d", 1) { 1 } else { 2 };
        let is_only_there = |name: &&str| holds(name, group) && !holds(name, 3 - group);
        let leaving = NAMES.into_iter().find(is_only_there).unwrap();
        let rest = others(leaving);
        hand(&nodes, group, "d").await;
        hand(&nodes, META_GROUP, leaving).await;
        // A new leader changes no voters until it knows that its layout is current.
        advance(Duration::from_secs(1)).await;
        nodes.node(leaving).change(ClusterChange::Remove(leaving.into())).await.unwrap();
        let is_moving = |name: &&str| placement(&nodes, name, group).is_moving;
        wait_until("a move", || FIVE.iter().all(is_moving)).await;

        // Group 0 has no leader without this node, whose log is also the longest.
        turmoil::partition(rest[0], rest[1]);
        rest.iter().for_each(|other| turmoil::partition(leaving, *other));
        drop(nodes.node(leaving).change(ClusterChange::Invite("f".into())).now_or_never());
        advance(Duration::from_millis(20)).await;
        nodes.crash(leaving);
        wait_until("the new voters", || !nodes.group("d", group).has_voter_named(leaving)).await;
        assert!(is_moving(&"d"));

        rest.iter().for_each(|other| turmoil::repair(leaving, *other));
        nodes.bounce(leaving);
        wait_until("the end of the move", || !is_moving(&"d")).await;
    });
}

#[test]
fn unlisted_member_that_restarts_during_its_hand_over_stays() {
    with_spread(2, async |nodes, _dir| {
        let id = nodes.node("d").id();
        nodes.node("d").change(ClusterChange::Remove("d".into())).await.unwrap();
        let is_leaving = || nodes.node("a").spec().unwrap().is_leaving("d");
        wait_until("the removal", is_leaving).await;
        nodes.crash("d");
        nodes.bounce("d");
        wait_until("the end of the removal", || !is_leaving()).await;
        assert!(nodes.node("a").spec().unwrap().member(id).is_some());
    });
}

#[test]
fn unlisted_member_with_dead_disk_is_removed() {
    with_spread(3, async |nodes, dir| {
        let _full = FullDisk::new(&dir.path().join("d"));
        nodes.node("a").change(ClusterChange::Invite("f".into())).await.unwrap();
        let spec = || nodes.node("a").spec().unwrap();
        wait_until("rebuilt replicas", || !spec().layout().unwrap().is_holder("d")).await;
        assert!(!spec().is_leaving("d"));
        wait_until("the removal", || nodes.node("d").needs_restart()).await;
    });
}

#[test]
fn stalled_move_is_reverted_and_reported() {
    with_spread(4, async |nodes, dir| {
        // A file in the place of its directory keeps a replica from starting.
        let holders = |group| placement(&nodes, "a", group).holders;
        let group = if holders(1).contains("d") { 1 } else { 2 };
        advance(Duration::from_secs(2)).await;
        let free = FIVE.into_iter().filter(|name| !holders(group).contains(*name));
        let blocker = |name| (name, dir.path().join(format!("{name}/groups/{group}")));
        let blockers: Vec<_> = free.map(blocker).collect();
        for (_, path) in &blockers {
            std::fs::write(path, "").unwrap();
        }
        nodes.node("a").change(ClusterChange::Remove("d".into())).await.unwrap();
        let stalled = || nodes.node("a").status().groups[group as usize].stalled.pop();
        wait_until("a stalled move", || stalled().is_some()).await;
        let stalled = stalled().unwrap();
        for (_, path) in blockers.iter().filter(|(name, _)| *name != stalled) {
            std::fs::remove_file(path).unwrap();
        }
        wait_until("a move elsewhere", || !holders(group).contains("d")).await;
        assert!(!holders(group).contains(&stalled));
    });
}
