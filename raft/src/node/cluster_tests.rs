//! Three nodes bootstrap, then lose a leader, a link or their state.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::fixture::{NAMES, Nodes, PORT, advance, options, simulate, wait_until};
use super::{ClusterChange, Phase};

/// Appends entries through the current leader.
pub(super) async fn write(nodes: &Nodes, names: &[&'static str], group: u32, entries: usize) {
    let (leader, term) = nodes.leader(names, group).unwrap();
    let leader = nodes.group(leader, group);
    let proposals = (0..entries).map(|_| leader.propose(term, Bytes::from_static(&[0; 100])));
    for written in futures_util::future::join_all(proposals).await {
        written.unwrap();
    }
}

pub(super) fn others(than: &str) -> [&'static str; 2] {
    let others: Vec<_> = NAMES.into_iter().filter(|name| *name != than).collect();
    others.try_into().unwrap()
}

pub(super) fn last_applied(nodes: &Nodes, name: &str, group: u32) -> u64 {
    nodes.group(name, group).status().applied.unwrap_or(0)
}

#[test]
fn cluster_bootstraps_and_survives_leader_loss() {
    for seed in 1..=3 {
        simulate(seed, options, |nodes| async move {
            nodes.wait_members(&NAMES).await;
            let spec = nodes.node("a").spec().unwrap();
            for name in NAMES {
                let local = nodes.node(name).spec().unwrap();
                assert_eq!(local, spec);
                assert_eq!(spec.member(nodes.node(name).id()).unwrap().name, name);
            }
            write(&nodes, &NAMES, 1, 10).await;
            let (leader, term) = nodes.leader(&NAMES, 1).unwrap();
            let survivors = others(leader);
            nodes.crash(leader);
            wait_until("another leader", || {
                nodes.leader(&survivors, 1).is_some_and(|(_, newer)| newer > term)
            })
            .await;
            write(&nodes, &survivors, 1, 10).await;
        });
    }
}

#[test]
fn stateless_restart_rejoins_with_new_id() {
    simulate(4, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let cluster = nodes.node("a").spec().unwrap().cluster();
        let mut incarnations = BTreeSet::from(NAMES.map(|name| nodes.node(name).id()));
        // Each in turn, until no original incarnation is left.
        for lost in NAMES {
            write(&nodes, &NAMES, 1, 10).await;
            let survivors = others(lost);
            let before = last_applied(&nodes, survivors[0], 1);
            nodes.crash(lost);
            wait_until("leaders among the survivors", || {
                (0..=2).all(|group| nodes.leader(&survivors, group).is_some())
            })
            .await;
            write(&nodes, &survivors, 1, 10).await;
            nodes.bounce(lost);
            nodes.wait_members(&NAMES).await;
            assert!(incarnations.insert(nodes.node(lost).id()), "an id came twice");
            assert_eq!(nodes.node(lost).spec().unwrap().cluster(), cluster);
            assert!(last_applied(&nodes, lost, 1) >= before + 10, "it votes without the entries");
        }
        let now = BTreeSet::from(NAMES.map(|name| nodes.node(name).id()));
        for name in NAMES {
            for group in 0..=2 {
                let voters = nodes.group(name, group).voters();
                assert_eq!(voters, now, "{name} of group {group}");
            }
        }
    });
}

#[test]
fn live_member_is_not_replaced() {
    let duplicate_name = |name: &str| {
        let mut options = options(name);
        if name == "c" && turmoil::sim_elapsed().is_some_and(|at| at > Duration::from_secs(1)) {
            options.name = "b".into();
            options.peers.insert("b".into(), format!("c:{PORT}"));
            options.peers.insert("c".into(), "c:1".into());
        }
        options
    };
    simulate(11, duplicate_name, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let ids = |nodes: &Nodes| -> Vec<_> {
            let spec = nodes.node("a").spec().unwrap();
            spec.members().iter().map(|member| member.id).collect()
        };
        let before = ids(&nodes);
        advance(Duration::from_secs(2)).await;
        nodes.crash("c");
        advance(Duration::from_secs(1)).await;
        nodes.bounce("c");
        wait_until("it is refused", || matches!(nodes.phase("c"), Some(Phase::Refused(_)))).await;
        assert_eq!(ids(&nodes), before);
    });
}

#[test]
fn full_restart_creates_a_new_cluster() {
    simulate(12, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let cluster = nodes.node("a").spec().unwrap().cluster();
        // The last survivor ends while another node wants to join it.
        nodes.crash("a");
        nodes.crash("b");
        advance(Duration::from_secs(1)).await;
        nodes.bounce("a");
        wait_until("it wants to join", || matches!(nodes.phase("a"), Some(Phase::Joining { .. })))
            .await;
        advance(Duration::from_secs(5)).await;
        assert!(nodes.node("a").spec().is_none());
        nodes.crash("c");
        nodes.bounce("b");
        nodes.bounce("c");
        nodes.wait_members(&NAMES).await;
        assert_ne!(nodes.node("a").spec().unwrap().cluster(), cluster);
    });
}

#[test]
fn graceful_shutdown_transfers_leadership() {
    simulate(13, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        for _ in 0..3 {
            let (leader, _) = nodes.leader(&NAMES, 1).unwrap();
            nodes.node(leader).transfer_leadership().await;
            // No election timeout has fired yet: it takes at least 100 ms.
            let rest = others(leader);
            advance(Duration::from_millis(20)).await;
            for group in 0..=2 {
                let now = nodes.leader(&rest, group);
                assert!(now.is_some_and(|(now, _)| now != leader), "group {group}: {now:?}");
            }
        }
    });
}

#[test]
fn stopped_group_signals_only_one_change() {
    simulate(15, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let group = nodes.group("a", 1);
        let a_while = Duration::from_secs(1);
        let (changed, node) = (tokio::time::timeout(a_while, group.changed()), nodes.node("a"));
        let (changed, ()) = tokio::join!(changed, node.shutdown());
        changed.expect("its end is a change");
        tokio::time::timeout(a_while, group.changed()).await.expect_err("it goes on and on");
    });
}

#[test]
fn idle_groups_return_to_preferred_leaders() {
    simulate(14, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        nodes.crash("a");
        wait_until("leaders without it", || {
            (0..=2).all(|group| nodes.leader(&["b", "c"], group).is_some())
        })
        .await;
        nodes.bounce("a");
        nodes.wait_members(&NAMES).await;
        let preferred = [Some("a"); 3];
        wait_until("the first member leads again", || {
            let leaders = [0, 1, 2].map(|group| nodes.leader(&NAMES, group));
            leaders.map(|leader| leader.map(|(name, _)| name)) == preferred
        })
        .await;
    });
}

#[test]
fn survivors_count_each_election_once() {
    simulate(11, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        let alive = others(leader);
        let elections = || alive.map(|name| nodes.group(name, 0).status().elections);
        wait_until("the first leader is counted", || elections() == [1, 1]).await;
        nodes.crash(leader);
        wait_until("another leads", || nodes.leader(&alive, 0).is_some()).await;
        wait_until("it is counted", || elections() == [2, 2]).await;
        write(&nodes, &alive, 0, 10).await;
        assert_eq!(elections(), [2, 2]);
    });
}

#[test]
fn missing_node_blocks_bootstrap() {
    simulate(5, options, |nodes| async move {
        advance(Duration::from_millis(1)).await;
        nodes.crash("c");
        advance(Duration::from_secs(5)).await;
        for name in ["a", "b"] {
            assert!(nodes.node(name).spec().is_none());
        }
        assert_eq!(nodes.phase("a"), Some(Phase::Waiting { missing: vec!["c".into()] }));
        nodes.bounce("c");
        nodes.wait_members(&NAMES).await;
    });
}

#[test]
fn partitioned_follower_catches_up_without_election() {
    simulate(6, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, term) = nodes.leader(&NAMES, 1).unwrap();
        let [cut, _] = others(leader);
        let rest = others(cut);
        for name in rest {
            turmoil::partition(cut, name);
        }
        wait_until("the others go on", || nodes.leader(&rest, 1).is_some()).await;
        write(&nodes, &rest, 1, 3_000).await;
        advance(Duration::from_secs(5)).await;
        let status = nodes.group(cut, 1).status();
        assert_eq!(status.term, term, "it raised its term alone");
        let behind = last_applied(&nodes, leader, 1) - last_applied(&nodes, cut, 1);
        assert!(behind >= 3_000, "{behind}");
        for name in rest {
            turmoil::repair(cut, name);
        }
        wait_until("it catches up", || {
            last_applied(&nodes, cut, 1) == last_applied(&nodes, leader, 1)
        })
        .await;
        assert_eq!(nodes.leader(&NAMES, 1), Some((leader, term)));
        for name in NAMES {
            assert_eq!(nodes.group(name, 1).status().installed, 0);
        }
    });
}

/// Bounds two nodes' dial attempts over ten seconds of writes while the third is down.
async fn assert_few_dials(nodes: &Nodes, dead: &'static str) {
    let alive = others(dead);
    wait_until("leaders among the others", || {
        (0..=2).all(|group| nodes.leader(&alive, group).is_some())
    })
    .await;
    let dial_stats = |name: &str| {
        let node = nodes.node(name);
        let dial_stats = node.inner.peers.dial_stats();
        (dial_stats.requested.load(Ordering::Relaxed), dial_stats.dialed.load(Ordering::Relaxed))
    };
    let before = alive.map(dial_stats);
    for _ in 0..10 {
        write(nodes, &alive, 0, 10).await;
        advance(Duration::from_secs(1)).await;
    }
    for (name, (requested, dialed)) in alive.into_iter().zip(before) {
        let (requested, dialed) = (dial_stats(name).0 - requested, dial_stats(name).1 - dialed);
        // Two connections to one peer, 250 ms apart once it is known to be gone, and two searches
        // a second for another address.
        assert!(dialed <= 10 * (2 * 5 + 2), "{name} dialed {dialed} times in 10 s");
        // Three groups' heartbeats each 30 ms, and streams a few times a second.
        assert!(requested <= 10 * 3 * (34 + 10), "{name} tried {requested} times in 10 s");
    }
}

#[test]
fn dead_follower_costs_few_dials() {
    simulate(7, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        let [dead, _] = others(leader);
        nodes.crash(dead);
        assert_few_dials(&nodes, dead).await;
    });
    simulate(7, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        let [dead, _] = others(leader);
        // Its host is there and refuses connections.
        nodes.node(dead).shutdown().await;
        assert_few_dials(&nodes, dead).await;
    });
}

#[test]
fn long_absent_follower_gets_a_snapshot() {
    simulate(10, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        let [cut, _] = others(leader);
        let rest = others(cut);
        for name in rest {
            turmoil::partition(cut, name);
        }
        wait_until("the others go on", || nodes.leader(&rest, 0).is_some()).await;
        write(&nodes, &rest, 0, 100).await;
        // Entries older than a minute go.
        advance(Duration::from_secs(70)).await;
        write(&nodes, &rest, 0, 1).await;
        for name in rest {
            turmoil::repair(cut, name);
        }
        wait_until("it is as far as the leader", || {
            last_applied(&nodes, cut, 0) == last_applied(&nodes, leader, 0)
        })
        .await;
        let state = |name| nodes.group(name, 0).machine().read(|machine| machine.meta().cloned());
        assert!(state(cut).unwrap().spec().is_some());
        assert_eq!(state(cut), state(leader));
        assert_eq!(nodes.group(cut, 0).status().installed, 1);
    });
}

#[test]
fn mismatched_peers_block_bootstrap() {
    let exchanged = |name: &str| {
        let mut options = options(name);
        if name == "a" {
            options.peers.insert("b".into(), "c:7600".into());
            options.peers.insert("c".into(), "b:7600".into());
        }
        options
    };
    simulate(9, exchanged, |nodes| async move {
        wait_until("the mistake is seen", || matches!(nodes.phase("a"), Some(Phase::Refused(_))))
            .await;
        advance(Duration::from_secs(3)).await;
        for name in NAMES {
            assert!(nodes.node(name).spec().is_none(), "{name}");
        }
    });
}

/// openraft's own transfer would leave the group without a leader here.
#[test]
fn lost_transfer_keeps_the_leader_writing() {
    for seed in 1..=3 {
        simulate(seed, options, |nodes| async move {
            nodes.wait_members(&NAMES).await;
            let before = nodes.leader(&NAMES, 1).unwrap();
            let leader = before.0;
            let [to, other] = others(leader);
            // It answered a moment ago, and the message is lost.
            turmoil::partition(leader, to);
            let change = ClusterChange::Lead { group: 1, name: to.into() };
            assert!(nodes.node(leader).change(change).await.is_err());
            write(&nodes, &[leader, other], 1, 10).await;
            assert_eq!(nodes.leader(&[leader, other], 1), Some(before));
            turmoil::repair(leader, to);
        });
    }
}
