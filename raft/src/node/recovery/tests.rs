//! Recoveries of three nodes, and the cases in which they must wait. `sim` has the power losses.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::durable::Durability;
use crate::meta::{Precondition, RecordWrite};
use crate::node::Phase;
use crate::node::auto_join_tests::{FIVE, joining_options};
use crate::node::cluster_tests::{last_applied, others, write};
use crate::node::fixture::{NAMES, Nodes, advance, options, simulate, wait_until};
use crate::node::records_tests::copy_dir;
use crate::node::restart_tests::durable_options;

const FIRST_LOG: &str = "0000000000000001.log";
const LONG: Duration = Duration::from_secs(8);

fn damage(dir: &Path, name: &str, group: u32) {
    fs::write(dir.join(format!("{name}/groups/{group}/{FIRST_LOG}")), "damaged").unwrap();
}

async fn crash(nodes: &Nodes, names: &[&'static str]) {
    names.iter().for_each(|name| nodes.crash(name));
    advance(Duration::from_millis(10)).await;
}

fn start(nodes: &Nodes, names: &[&'static str]) {
    names.iter().for_each(|name| nodes.bounce(name));
}

async fn put(nodes: &Nodes, name: &str) {
    let write =
        RecordWrite { key: "k".into(), value: Some("v".into()), precondition: Precondition::Any };
    nodes.node(name).write(vec![write]).await.unwrap();
}

async fn all_have_record(nodes: &Nodes) {
    nodes.wait_members(&NAMES).await;
    let has_it = |name: &&str| nodes.node(name).records().unwrap().get(b"k").is_some();
    wait_until("the record", || NAMES.iter().all(has_it)).await;
}

#[test]
fn recovery_waits_for_the_best_log() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(51, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        let [behind, damaged] = others(leader);
        let old = NAMES.map(|name| nodes.node(name).id());
        crash(&nodes, &[behind]).await;
        put(&nodes, leader).await;
        crash(&nodes, &[leader, damaged]).await;
        for (group, name) in (0..).zip([damaged, behind, leader]) {
            damage(dir.path(), name, group);
        }
        start(&nodes, &[behind, damaged]);
        advance(LONG).await;
        assert_eq!(nodes.phase(behind), Some(Phase::Recovering { missing: vec![leader.into()] }));
        start(&nodes, &[leader]);
        all_have_record(&nodes).await;
        assert!(NAMES.iter().all(|name| !old.contains(&nodes.node(name).id())));
        wait_until("the old logs are released", || dir.path().join("a/lost").exists()).await;
    });
}

#[test]
fn recovery_survives_restarts_before_the_joins() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(60, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        put(&nodes, "a").await;
        crash(&nodes, &NAMES).await;
        for (group, name) in [(1, "a"), (2, "b"), (0, "c")] {
            damage(dir.path(), name, group);
        }
        start(&nodes, &NAMES);
        advance(Duration::from_millis(10)).await;
        let has_seed = |name: &&str| {
            nodes.node(name).group(0).is_some_and(|group| group.machine().applied().is_some())
        };
        wait_until("a seed", || NAMES.iter().any(has_seed)).await;
        let rest = others(NAMES.into_iter().find(has_seed).unwrap());
        assert!(rest.iter().all(|name| nodes.node(name).spec().is_none()));
        crash(&nodes, &rest).await;
        start(&nodes, &rest);
        all_have_record(&nodes).await;
    });
}

#[test]
fn earlier_incarnations_prove_no_lagging_log() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(62, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let image = |name| dir.path().join(format!("image-{name}"));
        for name in ["b", "c"] {
            crash(&nodes, &[name]).await;
            fs::rename(dir.path().join(name), image(name)).unwrap();
            start(&nodes, &[name]);
            advance(LONG).await;
        }
        // Like a recovery's snapshot, the last entry of `a` names the voters.
        let (last, members) = nodes.group("a", 0).log_end();
        assert_eq!(last, *members.log_id());
        crash(&nodes, &["a"]).await;
        nodes.wait_members(&["b", "c"]).await;
        put(&nodes, "b").await;
        crash(&nodes, &["b", "c"]).await;
        for name in ["b", "c"] {
            copy_dir(&image(name), &dir.path().join(name));
        }
        start(&nodes, &NAMES);
        advance(LONG).await;
        for name in NAMES {
            assert_ne!(nodes.phase(name), Some(Phase::Member));
            assert!(nodes.node(name).status().losses.concat().contains("groups/0"));
        }
    });
}

#[test]
fn survivor_in_memory_keeps_the_records() {
    simulate(52, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        put(&nodes, "c").await;
        write(&nodes, &NAMES, 1, 20).await;
        let (id, applied) = (nodes.node("c").id(), last_applied(&nodes, "c", 1));
        crash(&nodes, &["a", "b"]).await;
        start(&nodes, &["a", "b"]);
        all_have_record(&nodes).await;
        assert_eq!(nodes.node("c").id(), id);
        assert!(last_applied(&nodes, "a", 1) > applied);
    });
}

#[test]
fn outage_during_a_change_of_durability_needs_no_operator() {
    for (seed, after) in [(64, Durability::Memory), (65, Durability::Os)] {
        let dir = Rc::new(tempfile::tempdir().unwrap());
        let durable = durable_options(&dir);
        let of_others = Rc::new(Cell::new(Durability::Memory));
        let durability = Rc::clone(&of_others);
        let options = move |name: &str| {
            let mut options = durable(name);
            if name != "a" {
                options.data.as_mut().unwrap().durability = durability.get();
            }
            options
        };
        simulate(seed, options, move |nodes| async move {
            nodes.wait_members(&NAMES).await;
            put(&nodes, "a").await;
            crash(&nodes, &NAMES).await;
            of_others.set(after);
            start(&nodes, &NAMES);
            all_have_record(&nodes).await;
        });
    }
}

#[test]
fn damaged_majority_stops_only_its_group() {
    for (seed, group) in [(53, 0), (54, 1)] {
        let dir = Rc::new(tempfile::tempdir().unwrap());
        simulate(seed, durable_options(&dir), move |nodes| async move {
            nodes.wait_members(&NAMES).await;
            crash(&nodes, &NAMES).await;
            damage(dir.path(), "a", group);
            fs::remove_dir_all(dir.path().join(format!("b/groups/{group}"))).unwrap();
            // A restart must not take the new, empty logs for the group's.
            for _ in 0..2 {
                start(&nodes, &NAMES);
                advance(LONG).await;
                for name in NAMES {
                    let losses = nodes.node(name).status().losses.join("\n");
                    assert!(losses.contains(FIRST_LOG) && losses.contains("salvage"), "{losses}");
                    assert_eq!(nodes.phase(name) == Some(Phase::Member), group == 1);
                }
                if group == 1 {
                    write(&nodes, &NAMES, 2, 1).await;
                }
                crash(&nodes, &NAMES).await;
            }
        });
    }
}

#[test]
fn snapshot_saves_a_kept_log() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(63, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        crash(&nodes, &NAMES).await;
        for (group, name) in [(1, "a"), (1, "b"), (2, "c")] {
            damage(dir.path(), name, group);
        }
        start(&nodes, &NAMES);
        advance(LONG).await;
        let failed = nodes.node("a").snapshot(dir.path().join("from-a")).await;
        assert!(failed.unwrap_err().contains("salvage"));
        assert_eq!(nodes.node("c").snapshot(dir.path().join("from-c")).await, Ok(vec![1]));
    });
}

#[test]
fn unlisted_member_recovers_the_listed_ones() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(61, joining_options(&dir), |nodes| async move {
        start(&nodes, &["d"]);
        nodes.wait_members(&FIVE[..4]).await;
        put(&nodes, "a").await;
        advance(Duration::from_secs(1)).await;
        crash(&nodes, &NAMES).await;
        for (group, name) in (0..).zip(NAMES) {
            damage(dir.path(), name, group);
        }
        start(&nodes, &NAMES);
        all_have_record(&nodes).await;
    });
}

#[test]
fn old_copy_is_found_after_outage() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    simulate(55, durable_options(&dir), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        let [old, other] = others(leader);
        let (id, image) = (nodes.node(old).id(), dir.path().join("image"));
        copy_dir(&dir.path().join(old), &image);
        put(&nodes, leader).await;
        advance(LONG).await;
        crash(&nodes, &NAMES).await;
        copy_dir(&image, &dir.path().join(old));
        start(&nodes, &[old, other]);
        advance(LONG).await;
        assert_ne!(nodes.node(old).id(), id);
        start(&nodes, &[leader]);
        all_have_record(&nodes).await;
    });
}

#[test]
fn directories_without_files_are_damage() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    for group in ["a/groups/0", "a/groups/1"] {
        fs::create_dir_all(dir.path().join(group)).unwrap();
    }
    simulate(56, durable_options(&dir), |nodes| async move {
        advance(Duration::from_secs(2)).await;
        assert!(nodes.node("b").status().losses.concat().contains("a/groups/0"));
        assert!(nodes.node("b").spec().is_none());
    });
}

#[test]
fn records_of_a_minority_are_refused() {
    let dir = Rc::new(tempfile::tempdir().unwrap());
    let durable = durable_options(&dir);
    let in_memory = move |name: &str| {
        let mut options = durable(name);
        options.data.as_mut().unwrap().durability = Durability::Memory;
        options
    };
    simulate(57, in_memory, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        put(&nodes, "c").await;
        crash(&nodes, &["a", "b"]).await;
        for name in ["a", "b"] {
            fs::remove_dir_all(dir.path().join(name)).unwrap();
        }
        start(&nodes, &["a", "b"]);
        wait_until("a loss", || !nodes.node("c").status().losses.is_empty()).await;
        crash(&nodes, &["c"]).await;
        start(&nodes, &["c"]);
        wait_until("a refusal", || matches!(nodes.phase("c"), Some(Phase::Refused(_)))).await;
    });
}

#[test]
fn stored_counters_join_no_other_cluster() {
    let [old, new] = [(); 2].map(|()| Rc::new(tempfile::tempdir().unwrap()));
    simulate(58, durable_options(&old), |nodes| async move { nodes.wait_members(&NAMES).await });
    simulate(59, durable_options(&new), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        crash(&nodes, &["c"]).await;
        copy_dir(&old.path().join("c"), &new.path().join("c"));
        damage(new.path(), "c", 1);
        start(&nodes, &["c"]);
        wait_until("a refusal", || matches!(nodes.phase("c"), Some(Phase::Refused(_)))).await;
    });
}
