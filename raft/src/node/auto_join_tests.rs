//! Unlisted members join, leave and are removed without an operator.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tempfile::TempDir;

use super::cluster_tests::write;
use super::fixture::{NAMES, Nodes, PORT, advance, run_on, simulate, wait_until};
use super::restart_tests::durable_options;
use super::{AutoJoin, ClusterChange, NodeOptions, Phase};
use crate::meta::META_GROUP;

pub(super) const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];
const REMOVE_AFTER: Duration = Duration::from_secs(20);

/// Durable members, of which `a`, `b` and `c` are listed.
pub(super) fn joining_options(dir: &Rc<TempDir>) -> impl Fn(&str) -> NodeOptions + 'static {
    let durable = durable_options(dir);
    move |name| {
        let auto_join = AutoJoin { is_listed: NAMES.contains(&name), remove_after: REMOVE_AFTER };
        let mut options = NodeOptions { auto_join: Some(auto_join), ..durable(name) };
        options.peers.insert(name.to_owned(), format!("{name}:{PORT}"));
        options
    }
}

/// Runs `test` on five such members, which all start at once.
fn with_five<F>(seed: u64, test: impl FnOnce(Nodes, Rc<TempDir>) -> F + 'static)
where
    F: Future<Output = ()> + 'static,
{
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(seed, joining_options(&dir), |nodes| async move {
        start(&nodes, &["d", "e"], &FIVE).await;
        test(nodes, dir).await;
    });
}

/// Starts `names`, and waits until exactly `members` vote in every group.
async fn start(nodes: &Nodes, names: &[&'static str], members: &[&'static str]) {
    names.iter().for_each(|name| nodes.bounce(name));
    wait_voters(nodes, members, members.len()).await;
}

async fn wait_voters(nodes: &Nodes, running: &[&'static str], count: usize) {
    nodes.wait_members(running).await;
    let has_count = |name: &&str| (0..=2).all(|id| nodes.group(name, id).voter_count() == count);
    wait_until("the voters", || running.iter().all(has_count)).await;
    nodes.wait_members(running).await;
    write(nodes, running, 1, 5).await;
}

/// Stops the nodes together, as their processes do after SIGTERM.
async fn stop(nodes: &Nodes, names: &[&'static str]) {
    names.iter().for_each(|name| nodes.node(name).start_draining());
    advance(Duration::from_secs(1)).await;
    let stop = async |name: &&'static str| {
        let node = nodes.node(name);
        run_on(&node.clone(), async move {
            node.leave().await;
            node.transfer_leadership().await;
        })
        .await;
        nodes.crash(name);
    };
    join_all(names.iter().map(stop)).await;
}

fn member_count(nodes: &Nodes) -> usize {
    nodes.node("a").spec().unwrap().members().len()
}

#[test]
fn scales_down_and_up_again() {
    for seed in 1..=3 {
        with_five(seed, async |nodes, _| {
            stop(&nodes, &["d", "e"]).await;
            assert_eq!(member_count(&nodes), 3);
            wait_voters(&nodes, &NAMES, 3).await;
            start(&nodes, &["d", "e"], &FIVE).await;
        });
    }
}

#[test]
fn leaving_member_first_hands_its_groups_over() {
    with_five(16, async |nodes, _| {
        for (group, name) in [(META_GROUP, "d"), (1, "e")] {
            nodes.node("a").change(ClusterChange::Lead { group, name: name.into() }).await.unwrap();
        }
        let watch = wait_until("three members", || {
            let spec = nodes.node("a").spec().unwrap();
            let mut leaders = (0..=2).filter_map(|group| nodes.group("a", group).leader());
            assert!(leaders.all(|(id, _)| spec.member(id).is_some()));
            spec.members().len() == 3
        });
        tokio::join!(stop(&nodes, &["d", "e"]), watch);
    });
}

#[test]
fn eviction_during_scale_down_keeps_majority() {
    for (seed, evicted, rest) in [(4, "a", ["b", "c"]), (5, "b", ["a", "c"]), (6, "c", ["a", "b"])]
    {
        with_five(seed, async move |nodes, _| {
            stop(&nodes, &[evicted, "d", "e"]).await;
            wait_voters(&nodes, &rest, 3).await;
            start(&nodes, &[evicted], &NAMES).await;
        });
    }
}

#[test]
fn restarts_keep_every_identity() {
    with_five(7, async |nodes, _| {
        let ids = || FIVE.map(|name| nodes.node(name).id());
        let before = ids();
        for names in [&["e"][..], &["d"], &["a"], &FIVE] {
            stop(&nodes, names).await;
            advance(Duration::from_secs(5)).await;
            start(&nodes, names, &FIVE).await;
            advance(Duration::from_secs(1)).await;
        }
        assert_eq!(ids(), before);
    });
}

#[test]
fn lost_member_is_removed_after_the_delay() {
    with_five(8, async |nodes, _| {
        nodes.crash("e");
        advance(REMOVE_AFTER / 2).await;
        assert_eq!(member_count(&nodes), 5);
        wait_voters(&nodes, &FIVE[..4], 4).await;
        nodes.crash("c");
        advance(REMOVE_AFTER * 2).await;
        assert_eq!(member_count(&nodes), 4, "a listed member was removed");
    });
}

#[test]
fn stopping_member_waits_for_removal_of_lost_ones() {
    with_five(9, async |nodes, _| {
        nodes.crash("d");
        nodes.crash("e");
        stop(&nodes, &["c"]).await;
        wait_voters(&nodes, &["a", "b"], 3).await;
    });
}

#[test]
fn partitioned_members_are_removed_and_rejoin() {
    with_five(10, async |nodes, _| {
        let links = || NAMES.into_iter().flat_map(|name| [(name, "d"), (name, "e")]);
        links().for_each(|(one, other)| turmoil::partition(one, other));
        wait_voters(&nodes, &NAMES, 3).await;
        links().for_each(|(one, other)| turmoil::repair(one, other));
        for name in ["d", "e"] {
            wait_until("it notices", || nodes.node(name).needs_restart()).await;
            nodes.crash(name);
        }
        start(&nodes, &["d", "e"], &FIVE).await;
    });
}

#[test]
fn unlisted_members_stay_a_minority() {
    with_five(11, async |nodes, _| {
        nodes.bounce("f");
        wait_until("a refusal", || matches!(nodes.phase("f"), Some(Phase::Refused(_)))).await;
        assert_eq!(member_count(&nodes), 5);
    });
}

#[test]
fn empty_node_joins_through_unlisted_leader() {
    with_five(12, async |nodes, dir| {
        nodes.crash("a");
        std::fs::remove_dir_all(dir.path().join("a")).unwrap();
        nodes.wait_members(&FIVE[1..]).await;
        let lead = ClusterChange::Lead { group: META_GROUP, name: "d".into() };
        nodes.node("b").change(lead).await.unwrap();
        nodes.bounce("a");
        wait_until("its admission", || nodes.phase("a") == Some(Phase::Bootstrapped)).await;
        assert_eq!(nodes.leader(&FIVE[1..], META_GROUP).unwrap().0, "d");
        start(&nodes, &[], &FIVE).await;
    });
}

#[test]
fn one_listed_and_two_unlisted_resume() {
    with_five(13, async |nodes, _| {
        FIVE.into_iter().for_each(|name| nodes.crash(name));
        ["c", "d", "e"].into_iter().for_each(|name| nodes.bounce(name));
        wait_voters(&nodes, &["c", "d", "e"], 5).await;
    });
}

#[test]
fn member_with_outdated_list_resumes() {
    with_five(14, async |nodes, _| {
        nodes.crash("c");
        nodes.wait_members(&["a", "b", "d", "e"]).await;
        stop(&nodes, &["d", "e"]).await;
        wait_voters(&nodes, &["a", "b"], 3).await;
        nodes.crash("b");
        nodes.bounce("c");
        wait_voters(&nodes, &["a", "c"], 3).await;
    });
}

fn wipe(nodes: &Nodes, dir: &TempDir, names: &[&'static str]) {
    for name in names {
        nodes.crash(name);
        std::fs::remove_dir_all(dir.path().join(name)).unwrap();
    }
}

async fn wait_refusal(nodes: &Nodes, name: &'static str) {
    wait_until("a refusal", || matches!(nodes.phase(name), Some(Phase::Refused(_)))).await;
}

#[test]
fn unlisted_data_forbids_an_empty_bootstrap() {
    with_five(15, async |nodes, dir| {
        wipe(&nodes, &dir, &NAMES);
        for name in NAMES {
            nodes.bounce(name);
        }
        wait_refusal(&nodes, "a").await;
        advance(REMOVE_AFTER).await;
        assert!(NAMES.iter().all(|name| nodes.node(name).spec().is_none()));
        wipe(&nodes, &dir, &["d", "e"]);
        start(&nodes, &["d", "e"], &FIVE).await;
    });
}

#[test]
fn late_unlisted_member_fences_all_members() {
    with_five(17, async |nodes, dir| {
        wipe(&nodes, &dir, &["a", "b", "c", "e"]);
        nodes.crash("d");
        let empty = ["a", "b", "c", "e"];
        start(&nodes, &empty, &empty).await;
        let fenced = || empty.iter().filter(|name| nodes.node(name).is_fenced()).count();
        // The second start finds the files that the first one has set aside.
        for _ in 0..2 {
            nodes.bounce("d");
            wait_until("the fence", || fenced() == empty.len()).await;
            advance(Duration::from_secs(2)).await;
            assert!(nodes.node("d").status().warnings.concat().contains("--recover-from"));
            nodes.crash("d");
            advance(REMOVE_AFTER).await;
            assert_eq!((fenced(), member_count(&nodes)), (4, 4));
        }
        assert!(dir.path().join("d/previous").exists());
        assert!(nodes.node("a").snapshot(dir.path().join("copy")).await.is_err());
        for name in NAMES {
            nodes.crash(name);
            nodes.bounce(name);
        }
        advance(REMOVE_AFTER).await;
        assert_eq!(fenced(), empty.len());
        wipe(&nodes, &dir, &["d"]);
        start(&nodes, &["d"], &FIVE).await;
        wait_until("the end of the fence", || fenced() == 0).await;
    });
}
