//! Links, spare followers and the common leader, on a simulated network.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::raft::VoteRequest;
use tollgate_core::command::{Call, Command};
use tollgate_core::key::Key;

use super::NodeOptions;
use super::cluster_tests::{last_applied, others, write};
use super::fixture::{NAMES, Nodes, SimClock, advance, options, run_on, simulate, wait_until};
use crate::gateway::{DenialCache, Gateway, GatewayOptions};
use crate::types::{RaftVote, log_id};

const MS: Duration = Duration::from_millis(1);

fn has_link(nodes: &Nodes, from: &str, to: &str) -> bool {
    let node = nodes.node(from).inner;
    let route = node.running().unwrap().factory.route(nodes.node(to).id());
    node.peers.named(to, "").link(&route, 1).is_some()
}

async fn wait_links(nodes: &Nodes) {
    let is_linked = |from| others(from).iter().all(|to| has_link(nodes, from, to));
    wait_until("a link between all members", || NAMES.into_iter().all(is_linked)).await;
}

async fn wait_leaders(nodes: &Nodes, names: &[&str], expected: [&str; 2]) {
    let leaders = || [1, 2].map(|group| Some(nodes.leader(names, group)?.0));
    wait_until("the expected leaders", || leaders() == expected.map(Some)).await;
}

#[test]
fn links_return_after_a_cut_and_a_restart() {
    simulate(61, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        wait_links(&nodes).await;
        turmoil::partition("b", "c");
        wait_until("no link", || !has_link(&nodes, "b", "c") && !has_link(&nodes, "c", "b")).await;
        turmoil::repair("b", "c");
        wait_links(&nodes).await;
        nodes.crash("c");
        nodes.bounce("c");
        nodes.wait_members(&NAMES).await;
        wait_links(&nodes).await;
        for _ in 0..100 {
            advance(MS * 100).await;
            assert!(has_link(&nodes, "b", "c"), "an idle link stays open");
        }
    });
}

#[test]
fn silent_follower_delays_writes_only_briefly() {
    for silent in ["b", "c"] {
        simulate(62, options, |nodes| async move {
            nodes.wait_members(&NAMES).await;
            nodes.set_round_trip(MS * 2);
            wait_links(&nodes).await;
            let mut times = Vec::new();
            for _ in 0..2 {
                let started = turmoil::sim_elapsed().unwrap();
                for _ in 0..50 {
                    write(&nodes, &NAMES, 1, 1).await;
                }
                times.push(turmoil::sim_elapsed().unwrap() - started);
                turmoil::hold("a", silent);
            }
            assert!(times[1] <= times[0] + MS * 20, "{silent}: {times:?}");
            turmoil::release("a", silent);
            advance(MS * 20).await;
            let applied = NAMES.map(|name| last_applied(&nodes, name, 1));
            assert_eq!(applied, [applied[0]; 3]);
        });
    }
}

#[test]
fn one_member_leads_while_it_has_room() {
    simulate(63, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        wait_leaders(&nodes, &NAMES, ["a", "a"]).await;
        nodes.node("a").set_room(false);
        wait_leaders(&nodes, &NAMES, ["a", "b"]).await;
        nodes.node("a").set_room(true);
        wait_leaders(&nodes, &NAMES, ["a", "a"]).await;
        nodes.crash("a");
        wait_leaders(&nodes, &others("a"), ["b", "b"]).await;
    });
}

#[test]
fn first_preferred_member_leads() {
    let preferred_leaders = vec!["c".to_owned(), "b".to_owned()];
    let options = move |name: &str| NodeOptions {
        preferred_leaders: preferred_leaders.clone(),
        ..options(name)
    };
    simulate(64, options, |nodes| async move {
        wait_leaders(&nodes, &NAMES, ["c", "c"]).await;
        nodes.node("c").set_room(false);
        wait_leaders(&nodes, &NAMES, ["b", "c"]).await;
    });
}

#[test]
fn logs_are_short_unless_a_follower_lags() {
    simulate(65, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        write(&nodes, &NAMES, 1, 1).await;
        advance(MS * 20).await;
        turmoil::hold("a", "c");
        for _ in 0..10 {
            write(&nodes, &NAMES, 1, 1_000).await;
        }
        advance(MS * 300).await;
        let is_short = |name| nodes.group(name, 1).status().log_bytes < 1 << 20;
        assert_eq!(["a", "b"].map(is_short), [false; 2], "either may have to send them");
        turmoil::release("a", "c");
        advance(MS * 1_000).await;
        assert_eq!(NAMES.map(is_short), [true; 3]);
        assert_eq!(nodes.group("c", 1).status().installed, 0);
    });
}

#[test]
fn distant_members_share_the_groups() {
    simulate(66, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        nodes.set_round_trip(MS * 60);
        wait_leaders(&nodes, &NAMES, ["a", "b"]).await;
    });
}

#[test]
fn groups_of_a_lost_leader_elect_together() {
    for seed in 70..76 {
        simulate(seed, options, |nodes| async move {
            nodes.wait_members(&NAMES).await;
            advance(MS * 300).await;
            write(&nodes, &NAMES, 1, 1).await;
            nodes.crash("a");
            let is_led = |group| others("a").iter().any(|it| nodes.group(it, group).is_elected());
            wait_until("a first election", || (0..=2).any(is_led)).await;
            advance(MS * 40).await;
            assert!((0..=2).all(is_led), "seed {seed}");
        });
    }
}

#[test]
fn candidate_grants_no_pre_vote() {
    simulate(66, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (group, rival) = (nodes.group("b", 1), nodes.node("c").id());
        nodes.crash("a");
        nodes.crash("c");
        advance(MS * 2_000).await;
        let request = VoteRequest::new(RaftVote::new(99, rival), Some(log_id(98, 1_000)));
        let grants = async move {
            let before = group.handle_pre_vote(&request).vote_granted;
            group.stand().await;
            [before, group.handle_pre_vote(&request).vote_granted]
        };
        assert_eq!(run_on(&nodes.node("b"), grants).await, [true, false]);
    });
}

#[test]
fn relayed_batches_are_evenly_spaced() {
    let options = |name: &str| NodeOptions { preferred_leaders: vec!["a".into()], ..options(name) };
    simulate(69, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let [_, _, gateway] = NAMES.map(|name| {
            let (node, denials) = (nodes.node(name), Arc::new(DenialCache::new(2, 100)));
            let (clock, options) = (Arc::new(SimClock), GatewayOptions::default());
            let (gateway, tasks) = Gateway::from_cluster(&node, clock, denials, options).unwrap();
            node.inner.tasks.spawn_on(tasks.run(), &node.inner.runtime);
            gateway
        });
        nodes.set_round_trip(MS * 210);
        advance(MS * 5_000).await;
        turmoil::partition("a", "c");
        let (forwarder, leader) = (nodes.node("c").forwarder().unwrap(), nodes.node("a").id());
        wait_until("a relay", || forwarder.is_relayed(leader)).await;
        let calls = (0..100).map(|number| {
            let gateway = Arc::clone(&gateway);
            async move {
                advance(MS * 10 * number).await;
                let started = turmoil::sim_elapsed().unwrap();
                let call = Call::new(Command::Reset {
                    keys: vec![Key::from_halves(1, 1)],
                    keeps_refunds: true,
                });
                gateway.execute_boxed(call, None).await.unwrap();
                turmoil::sim_elapsed().unwrap() - started
            }
        });
        let longest = run_on(&nodes.node("c"), join_all(calls)).await.into_iter().max().unwrap();
        assert!((MS * 630..MS * 740).contains(&longest), "{longest:?}");
    });
}
