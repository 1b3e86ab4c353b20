//! Distance, cut links, wrong addresses and full disks, on a simulated network.

use std::cell::OnceCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join;
use openraft::raft::AppendEntriesRequest;

use super::cluster_tests::{last_applied, others, write};
use super::fixture::{NAMES, Nodes, PORT, advance, options, simulate, wait_until};
use super::restart_tests::durable_options;
use super::{NodeOptions, Phase, WriteError};
use crate::durable::NodeIdentity;
use crate::durable::full_disk::FullDisk;
use crate::meta::{LEVEL_MAX, Precondition, RecordWrite};
use crate::status::MemberState;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

fn leaders(nodes: &Nodes) -> [Option<(&'static str, u64)>; 3] {
    [0, 1, 2].map(|group| nodes.leader(&NAMES, group))
}

async fn wait_sole_leader(nodes: &Nodes, name: &str) {
    let leads = |leader: &Option<(&str, u64)>| leader.is_some_and(|(leader, _)| leader == name);
    wait_until("one member leads every group", || leaders(nodes).iter().all(leads)).await;
}

async fn assert_stable_and_ready(nodes: &Nodes) {
    let before = leaders(nodes);
    advance(SECOND * 7).await;
    assert_eq!(leaders(nodes), before);
    assert_eq!(NAMES.map(|name| nodes.node(name).unready_reason()), [None, None, None]);
}

fn has_warning(nodes: &Nodes, name: &str, part: &str) -> bool {
    nodes.node(name).status().warnings.iter().any(|warning| warning.contains(part))
}

#[test]
fn timers_follow_a_changing_distance() {
    // Otherwise the distance would spread the groups.
    let options = |name: &str| NodeOptions { preferred_leaders: vec!["a".into()], ..options(name) };
    simulate(41, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        for (round_trip, election) in [(300, 700), (2, 104)] {
            nodes.set_round_trip(MS * round_trip);
            assert_stable_and_ready(&nodes).await;
            write(&nodes, &NAMES, 1, 3).await;
            let derived = nodes.node("c").status().election;
            assert!(derived.abs_diff(MS * election) <= MS * 6, "{derived:?}");
        }
    });
}

#[test]
fn leaders_resume_soon_on_longer_route() {
    simulate(40, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        advance(SECOND * 2).await;
        nodes.set_round_trip(MS * 300);
        advance(SECOND).await;
        for group in 0..=2 {
            assert!(NAMES.iter().any(|name| nodes.group(name, group).is_leader().is_some()));
        }
    });
}

#[test]
fn long_log_delays_no_new_leader() {
    simulate(39, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        for _ in 0..200 {
            write(&nodes, &NAMES, 1, 20).await;
        }
        nodes.set_round_trip(MS * 150);
        advance(SECOND * 2).await;
        let (leader, _) = nodes.leader(&NAMES, 1).unwrap();
        let (survivors, before) = (others(leader), last_applied(&nodes, leader, 1));
        nodes.crash(leader);
        wait_until("another leader", || nodes.leader(&survivors, 1).is_some()).await;
        advance(MS * 150 * 3).await;
        assert!(survivors.iter().any(|name| last_applied(&nodes, name, 1) > before));
    });
}

#[test]
fn snapshot_within_the_log_keeps_entries() {
    simulate(38, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (name, _) = nodes.leader(&NAMES, 1).unwrap();
        let [cut_off, _] = others(name);
        others(cut_off).into_iter().for_each(|other| turmoil::partition(cut_off, other));
        let (leader, follower) = (nodes.group(name, 1), nodes.group(cut_off, 1));
        write(&nodes, &[name], 1, 3).await;
        let (vote, snapshot) = (leader.vote(), leader.machine().snapshot());
        write(&nodes, &[name], 1, 3).await;
        // The follower gets every entry, but the leader gets no response.
        let entries = leader.log().range(..);
        let append = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
        assert!(follower.raft().append_entries(append).await.unwrap().is_ok());
        let last = snapshot.meta.last_log_id;
        let end = follower.log().stats().last;
        assert_eq!(follower.raft().install_full_snapshot(vote, snapshot).await.unwrap().vote, vote);
        wait_until("the entries are applied", || follower.machine().applied() == last).await;
        assert_eq!(follower.log().stats().last, end);
        others(cut_off).into_iter().for_each(|other| turmoil::repair(cut_off, other));
        write(&nodes, &[name], 1, 3).await;
        wait_until("the follower goes on", || follower.machine().applied() > end).await;
    });
}

#[test]
fn short_explicit_election_gets_warning() {
    let explicit = |name: &str| {
        let mut options = options(name);
        options.timers.election = Some(MS * 100);
        options
    };
    simulate(42, explicit, |nodes| async move {
        nodes.set_round_trip(MS * 150);
        nodes.wait_members(&NAMES).await;
        write(&nodes, &NAMES, 1, 3).await;
        assert_eq!(nodes.node("a").status().election, MS * 100);
        wait_until("a warning", || has_warning(&nodes, "a", "`cluster.election_timeout` (100ms)"))
            .await;
    });
}

#[test]
fn leaders_leave_a_cut_link() {
    simulate(43, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        turmoil::partition("a", "b");
        wait_sole_leader(&nodes, "c").await;
        assert_stable_and_ready(&nodes).await;
        assert_eq!(nodes.node("c").status().members[0].cut_from, ["b"]);
    });
}

#[test]
fn isolated_member_stays_ready() {
    simulate(44, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        ["b", "c"].into_iter().for_each(|other| turmoil::partition("a", other));
        advance(SECOND * 6).await;
        assert_eq!(nodes.node("a").unready_reason(), None);
    });
}

#[test]
fn preferred_member_leads_after_restart() {
    let preferring =
        |name: &str| NodeOptions { preferred_leaders: vec!["c".into()], ..options(name) };
    simulate(45, preferring, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        wait_sole_leader(&nodes, "c").await;
        nodes.crash("c");
        nodes.wait_members(&["a", "b"]).await;
        nodes.bounce("c");
        wait_sole_leader(&nodes, "c").await;
    });
}

#[test]
fn conflicting_preferences_move_no_leader() {
    let preferring = |name: &str| {
        let other = if name == "a" { "b" } else { "a" };
        NodeOptions { preferred_leaders: vec![other.into()], ..options(name) }
    };
    simulate(46, preferring, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        assert_stable_and_ready(&nodes).await;
        for value in ["cluster.preferred_leaders", "[b]", "[a]", "`b`"] {
            assert!(has_warning(&nodes, "a", value), "{value}");
        }
    });
}

#[test]
fn one_resolvable_name_is_enough() {
    let unresolvable = |name: &str| {
        let mut options = options(name);
        options
            .peers
            .extend(["b", "c"].map(|name| (name.into(), format!("{name}.invalid:{PORT}"))));
        options
    };
    simulate(47, unresolvable, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        wait_until("a warning", || has_warning(&nodes, "b", "c.invalid")).await;
    });
}

#[test]
fn changed_address_takes_effect() {
    let (dir, ip) = (Rc::new(tempfile::tempdir().unwrap()), Rc::new(OnceCell::new()));
    let (durable, new) = (durable_options(&dir), Rc::clone(&ip));
    let options = move |name: &str| {
        let mut options = durable(name);
        options.peers.extend(new.get().cloned().map(|address| ("b".to_owned(), address)));
        options
    };
    simulate(48, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let address = ip.get_or_init(|| format!("{}:{PORT}", turmoil::lookup("b")));
        nodes.crash("a");
        nodes.bounce("a");
        nodes.wait_members(&NAMES).await;
        assert_eq!(nodes.node("a").status().members[1].address, *address);
    });
}

#[test]
fn full_disk_recovers_without_restart() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(49, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (id, full) = (nodes.node("b").id(), FullDisk::new(&dir.path().join("b")));
        write(&nodes, &NAMES, 1, 3).await;
        wait_until("b is unready", || nodes.node("b").unready_reason().is_some()).await;
        wait_until("b has left its group", || {
            nodes.leader(&["a", "c"], 2).is_some_and(|(name, _)| name != "b")
        })
        .await;
        let state = || nodes.node("a").status().members[1].state.clone();
        wait_until("a knows", || matches!(state(), MemberState::DiskFault(_))).await;
        write(&nodes, &["a", "c"], 1, 3).await;
        drop(full);
        let has_all = || last_applied(&nodes, "b", 1) == last_applied(&nodes, "a", 1);
        wait_until("b is back", || state() == MemberState::Up && has_all()).await;
        // The log is intact, in spite of the torn write.
        nodes.crash("b");
        nodes.bounce("b");
        nodes.wait_members(&NAMES).await;
        assert_eq!(nodes.node("b").id(), id);
    });
}

#[test]
fn first_failed_write_blames_the_disk() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(52, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let node = nodes.node(nodes.leader(&NAMES, 0).unwrap().0);
        let put = |key: &'static str| {
            let (key, value) = (key.into(), Some("v".into()));
            node.write(vec![RecordWrite { key, value, precondition: Precondition::Any }])
        };
        wait_until("records are supported", || node.status().level == LEVEL_MAX).await;
        let full = FullDisk::new(dir.path());
        assert_eq!(put("first").await, Err(WriteError::WaitingForDisk));
        assert_eq!(put("second").await, Err(WriteError::DiskFault));
        drop(full);
        let is_repaired = || NAMES.iter().all(|name| nodes.node(name).disk_fault().is_none());
        wait_until("the disks are repaired", is_repaired).await;
        put("third").await.unwrap();
        assert!(node.records().unwrap().get(b"second").is_none());
    });
}

#[test]
fn stop_right_after_disk_repair_is_clean() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(49, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let data_dir = dir.path().join("b");
        let full = FullDisk::new(&data_dir);
        write(&nodes, &NAMES, 1, 3).await;
        wait_until("b has a fault", || nodes.node("b").disk_fault().is_some()).await;
        drop(full);
        nodes.node("b").shutdown().await;
        assert!(NodeIdentity::read(&data_dir).unwrap().unwrap().is_clean);
    });
}

#[test]
fn stored_vote_is_no_leader() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(50, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        write(&nodes, &NAMES, 1, 3).await;
        // b responds to c, but cannot store a vote, so a's groups get no new leader.
        let full = FullDisk::new(&dir.path().join("b"));
        ["a", "c"].into_iter().for_each(|name| nodes.crash(name));
        nodes.bounce("c");
        advance(SECOND * 5).await;
        assert_eq!(nodes.phase("c"), Some(Phase::Resuming { missing: Vec::new() }));
        drop(full);
        nodes.wait_members(&["b", "c"]).await;
    });
}

/// A member that is ready before its predecessor has left every group costs the majority here.
#[test]
fn hasty_rolling_restart_keeps_majority() {
    simulate(51, options, |nodes| async move {
        nodes.set_round_trip(MS * 80);
        nodes.wait_members(&NAMES).await;
        let cluster = nodes.node("a").spec().unwrap().cluster();
        for name in NAMES {
            nodes.crash(name);
            nodes.bounce(name);
            wait_until("it is ready", || nodes.phase(name) == Some(Phase::Member)).await;
        }
        assert_eq!(nodes.node("c").spec().unwrap().cluster(), cluster);
    });
}

#[test]
fn shared_heartbeats_do_not_keep_a_stuck_leader() {
    simulate(77, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, term) = nodes.leader(&NAMES, 1).unwrap();
        let rest = others(leader);
        let gone = nodes.node(rest[0]).id();
        nodes.crash(rest[0]);
        advance(Duration::from_millis(5)).await;
        // From now on, openraft neither takes entries nor sends heartbeats.
        nodes.group(leader, 1).raft().trigger().transfer_leader(gone).await.unwrap();
        let up = [leader, rest[1]];
        wait_until("an election", || nodes.leader(&up, 1).is_some_and(|(_, now)| now > term)).await;
        write(&nodes, &up, 1, 5).await;
    });
}

#[test]
fn paused_proposal_is_not_passed() {
    simulate(78, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, term) = nodes.leader(&NAMES, 1).unwrap();
        let group = nodes.group(leader, 1);
        let propose = || group.propose(term, Bytes::from_static(&[0]));
        let pause = group.proposal_lock.lock().await;
        let mut first = pin!(propose());
        assert!(first.as_mut().now_or_never().is_none());
        drop(pause);
        let (second, first) = join(propose(), first).await;
        assert!(first.unwrap().index < second.unwrap().index);
    });
}
