//! Restarts of durable nodes, one at a time or all at once.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tollgate_core::replica::Batch;
use tollgate_core::time::{Clock as _, LogTime, Now, Wall, saturating_nanos};
use tollgate_proto::log::encode_batch;

use super::cluster_tests::{last_applied, others, write};
use super::data_dir::DataDir;
use super::fixture::{NAMES, Nodes, SimClock, advance, options, simulate, wait_until};
use super::records_tests::copy_dir;
use super::{DataOptions, NodeOptions};
use crate::durable::{Durability, Tolerance, salvage};
use crate::snapshot::BlockingExecutor;

const HOUR: Duration = Duration::from_secs(3_600);

/// Gives each node a data directory inside a temporary one.
pub(super) fn durable_options(dir: &Rc<TempDir>) -> impl Fn(&str) -> NodeOptions + Clone + 'static {
    let dir = Rc::clone(dir);
    move |name| {
        let data = DataOptions { dir: dir.path().join(name), durability: Durability::Disk };
        NodeOptions { data: Some(data), ..options(name) }
    }
}

fn ids(nodes: &Nodes) -> [u64; 3] {
    NAMES.map(|name| nodes.node(name).id())
}

/// Crashes all nodes at once and restarts them after a pause.
async fn restart_all(nodes: &Nodes, pause: Duration) {
    NAMES.into_iter().for_each(|name| nodes.crash(name));
    advance(pause).await;
    NAMES.into_iter().for_each(|name| nodes.bounce(name));
    nodes.wait_members(&NAMES).await;
}

#[test]
fn full_restart_keeps_ids_and_commits() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(21, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (before, spec) = (ids(&nodes), nodes.node("a").spec().unwrap());
        for _ in 0..3 {
            write(&nodes, &NAMES, 1, 20).await;
            let (leader, _) = nodes.leader(&NAMES, 1).unwrap();
            let entries = nodes.group(leader, 1).log().range(..);
            let committed = last_applied(&nodes, leader, 1);
            restart_all(&nodes, Duration::from_secs(1)).await;
            assert_eq!(ids(&nodes), before);
            for name in NAMES {
                assert_eq!(nodes.node(name).spec().unwrap(), spec);
                wait_until("it catches up", || last_applied(&nodes, name, 1) >= committed).await;
                let recovered = nodes.group(name, 1).log().range(..);
                let of_all = entries.iter().filter(|entry| entry.log_id.index <= committed);
                assert!(
                    of_all.eq(recovered.iter().take_while(|entry| entry.log_id.index <= committed))
                );
            }
        }
    });
}

#[test]
fn followers_backup_has_unapplied_entries() {
    let dir = tempfile::tempdir().unwrap();
    simulate(29, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        write(&nodes, &NAMES, 1, 1).await;
        let (leader, _) = nodes.leader(&NAMES, 1).unwrap();
        let committed = last_applied(&nodes, leader, 1);
        let has_entry = |name: &&str| !nodes.group(name, 1).log().range(committed..).is_empty();
        let follower = others(leader).into_iter().find(has_entry).unwrap();
        assert!(last_applied(&nodes, follower, 1) < committed);
        nodes.node(follower).snapshot(dir.path().into()).await.unwrap();
        let group = dir.path().join(DataDir::relative_group_dir(1));
        let salvaged =
            salvage(&group, &(Arc::new(SimClock) as _), BlockingExecutor::Inline, Tolerance::None)
                .await;
        assert_eq!(salvaged.unwrap().unwrap().last.index, committed);
    });
}

#[test]
fn wiped_node_joins_with_new_id() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(22, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let before = ids(&nodes);
        nodes.crash("b");
        advance(Duration::from_secs(1)).await;
        std::fs::remove_dir_all(dir.path().join("b")).unwrap();
        nodes.bounce("b");
        nodes.wait_members(&NAMES).await;
        let [a, b, c] = ids(&nodes);
        assert_eq!([a, c], [before[0], before[2]]);
        assert_ne!(b, before[1]);
        for name in NAMES {
            assert_eq!(nodes.group(name, 1).voters(), BTreeSet::from([a, b, c]), "{name}");
        }
    });
}

#[test]
fn stale_data_copy_gets_new_id() {
    for (seed, old) in [(24, "a"), (25, "b"), (26, "c")] {
        let dir = Rc::new(tempfile::tempdir().unwrap());
        simulate(seed, durable_options(&dir), move |nodes| async move {
            nodes.wait_members(&NAMES).await;
            let before = ids(&nodes);
            nodes.crash(old);
            advance(Duration::from_secs(1)).await;
            let (local, image) = (dir.path().join(old), dir.path().join("image"));
            copy_dir(&local, &image);
            // An up-to-date directory is never taken for a stale copy.
            for _ in 0..2 {
                nodes.bounce(old);
                nodes.wait_members(&NAMES).await;
                assert_eq!(ids(&nodes), before);
                write(&nodes, &NAMES, 1, 10).await;
                // By then a leader has reported its log position to the others.
                advance(Duration::from_secs(2)).await;
                nodes.crash(old);
                advance(Duration::from_secs(1)).await;
            }
            copy_dir(&image, &local);
            nodes.bounce(old);
            nodes.wait_members(&NAMES).await;
            let after = ids(&nodes);
            let changed = NAMES.into_iter().zip(before.iter().zip(&after));
            let changed: Vec<_> = changed.filter(|(_, (before, after))| before != after).collect();
            assert!(changed.len() == 1 && changed[0].0 == old, "{before:?} {after:?}");
        });
    }
}

/// How far a group's time is behind the wall clock, by what this node knows.
fn lag(nodes: &Nodes, name: &str) -> Duration {
    let (at, received) = nodes.group(name, 1).last_stamp();
    let now = at.epoch.plus(SimClock.monotonic().since(received));
    SimClock.wall().since(now)
}

#[test]
fn time_jumps_only_after_full_stop() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(23, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let epoch = Wall::from_nanos(SimClock.wall().as_nanos() - saturating_nanos(HOUR));
        let at = Now { log: LogTime::from_nanos(epoch.as_nanos()), epoch };
        let stamped = encode_batch(&Batch { at, session: None, calls: Vec::new() });
        let (leader, term) = nodes.leader(&NAMES, 1).unwrap();
        nodes.group(leader, 1).propose(term, stamped).await.unwrap();
        // Surviving nodes know the elapsed time, whatever wall clocks say.
        for victim in NAMES {
            nodes.crash(victim);
            advance(Duration::from_secs(5)).await;
            nodes.bounce(victim);
            nodes.wait_members(&NAMES).await;
            let lag = lag(&nodes, victim);
            assert!(lag >= HOUR && lag < HOUR + Duration::from_secs(1), "{lag:?}");
        }
        for victim in NAMES {
            others(victim).into_iter().for_each(|name| nodes.crash(name));
            advance(Duration::from_secs(5)).await;
            others(victim).into_iter().for_each(|name| nodes.bounce(name));
            nodes.wait_members(&NAMES).await;
            assert!(lag(&nodes, victim) >= HOUR);
        }
        restart_all(&nodes, Duration::from_secs(5)).await;
        for name in NAMES {
            assert!(lag(&nodes, name) < Duration::from_secs(1), "{:?}", lag(&nodes, name));
        }
    });
}
