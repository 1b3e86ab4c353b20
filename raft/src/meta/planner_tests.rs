//! Runs the planner to its end, with groups that confirm each move at once.

use super::{Health, Observed, next_layout};
use crate::meta::{Layout, Names};

fn names(count: usize) -> Names {
    ('a'..).take(count).map(String::from).collect()
}

/// Members are in the zones in turn.
fn with_zones(layout: Layout, members: usize, zones: usize) -> Layout {
    let zone = |(at, name)| (name, format!("zone-{}", at % zones));
    Layout { zones: names(members).into_iter().enumerate().map(zone).collect(), ..layout }
}

fn observe(layout: &Layout, members: usize, others: &[(&str, Health)]) -> Observed {
    let members = names(members).into_iter().map(|name| (name, Health::Current));
    let others = others.iter().map(|(name, health)| ((*name).to_owned(), *health));
    let settled = (1..).zip(&layout.groups).map(|(id, group)| (id, group.version)).collect();
    Observed { members: members.chain(others).collect(), settled, ..Observed::default() }
}

/// The final layout, and the number of replicas that were copied.
fn finish(mut layout: Layout, members: usize, others: &[(&str, Health)]) -> (Layout, usize) {
    let mut copies = 0;
    loop {
        let next = next_layout(layout.clone(), &observe(&layout, members, others));
        if next == layout {
            return (layout, copies);
        }
        let arriving = next.groups.iter().flat_map(|group| group.arriving()).count();
        assert!(arriving <= 1 && copies < 1_000, "{next:?}");
        (layout, copies) = (next, copies + arriving);
    }
}

fn loads(layout: &Layout, members: usize) -> Vec<usize> {
    let load = |name| layout.groups.iter().filter(|group| group.holders.contains(&name)).count();
    names(members).into_iter().map(load).collect()
}

#[test]
fn any_cluster_ends_balanced_and_spread_over_its_zones() {
    for (replicas, groups) in [(3, 6), (3, 15), (5, 6), (3, 1)] {
        for (members, start) in (replicas..=15).flat_map(|it| [(it, replicas), (it, it)]) {
            let zones = if members % replicas == 0 { replicas } else { members };
            let full = Layout::full(replicas as u32, &names(start), groups);
            let (layout, _) = finish(with_zones(full, members, zones), members, &[]);
            let loads = loads(&layout, members);
            let spread = loads.iter().max().unwrap() - loads.iter().min().unwrap();
            assert!(spread <= 1, "{members} members: {loads:?}");
            for group in &layout.groups {
                let zones: Names =
                    group.holders.iter().map(|it| layout.zones[it].clone()).collect();
                assert_eq!((group.holders.len(), zones.len()), (replicas, replicas), "{layout:?}");
            }
        }
    }
}

#[test]
fn three_members_grow_to_nine_and_back_with_the_fewest_copies() {
    let three = with_zones(Layout::full(3, &names(3), 6), 9, 3);
    assert_eq!(three.remaining_moves(&names(9)), 12);
    let (mut nine, copies) = finish(three, 9, &[]);
    assert_eq!((loads(&nine, 9), copies), (vec![2; 9], 12));
    let homes: Names = (1..=6).map(|group| nine.home(group, &[]).unwrap().clone()).collect();
    assert_eq!(homes.len(), 6);

    nine.leaving = &names(9) - &names(3);
    let (three, copies) = finish(nine, 9, &[]);
    assert_eq!((loads(&three, 9), copies), (vec![6, 6, 6, 0, 0, 0, 0, 0, 0], 12));
}

#[test]
fn dead_member_is_replaced_only_if_there_is_room() {
    let three = Layout::full(3, &names(3), 4);
    assert_eq!(finish(three.clone(), 3, &[("c", Health::Dead)]), (three.clone(), 0));
    assert_eq!(loads(&finish(three, 4, &[("c", Health::Dead)]).0, 4), [4, 4, 0, 4]);
}

#[test]
fn nothing_is_balanced_or_dropped_while_a_replica_is_unready() {
    for (holders, members) in [(3, 6), (5, 5)] {
        let layout = Layout::full(3, &names(holders), 4);
        assert_eq!(finish(layout.clone(), members, &[("b", Health::Unready)]).0, layout);
    }
}

#[test]
fn move_waits_until_its_destination_has_acted_on_the_layout() {
    let layout = Layout::full(3, &names(3), 4);
    assert_eq!(finish(layout.clone(), 4, &[("d", Health::Ready)]).0, layout);
}

#[test]
fn move_to_a_lost_member_is_reverted_and_its_replica_stays_until_then() {
    let before = Layout::full(3, &names(3), 2);
    let moving = next_layout(before.clone(), &observe(&before, 4, &[]));
    assert_eq!(moving.groups[0].holders, names(4));
    let reverted = next_layout(moving, &observe(&before, 4, &[("d", Health::Dead)]));
    let group = &reverted.groups[0];
    assert_eq!((&group.target, &group.holders, group.is_moving), (&names(3), &names(4), true));
    assert_eq!(loads(&finish(reverted, 4, &[("d", Health::Dead)]).0, 4), [2, 2, 2, 0]);
}

#[test]
fn group_without_a_leader_neither_moves_nor_blocks_the_others() {
    let before = Layout::full(3, &names(3), 4);
    let moving = next_layout(before.clone(), &observe(&before, 4, &[]));
    let mut observed = observe(&before, 4, &[]);
    assert_eq!(next_layout(moving.clone(), &observed), moving);
    observed.settled.remove(&1);
    let next = next_layout(moving.clone(), &observed);
    assert_eq!((&next.groups[0], next.groups[1].is_moving), (&moving.groups[0], true));
}

#[test]
fn member_that_leaves_without_a_successor_gives_up_its_replicas() {
    let layout = Layout { leaving: ["c".to_owned()].into(), ..Layout::full(3, &names(3), 2) };
    assert_eq!(loads(&finish(layout, 3, &[]).0, 3), [2, 2, 0]);
}

#[test]
fn stalled_move_goes_to_another_member() {
    let mut layout = Layout::full(3, &names(3), 2);
    let mut observed = observe(&layout, 5, &[("a", Health::Dead)]);
    layout = next_layout(layout, &observed);
    assert!(layout.groups[0].arriving().eq(["d"]), "{layout:?}");
    observed.stalled.insert(1, Names::from(["d".to_owned()]));
    layout = next_layout(layout, &observed);
    assert_eq!(layout.groups[0].target, names(3));
    assert!(layout.groups[1].arriving().eq(["e"]), "{layout:?}");
}
