//! Records, and their survival when all nodes with in-memory counters stop.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;

use super::cluster_tests::others;
use super::fixture::{NAMES, Nodes, advance, options, simulate, wait_until};
use super::{DataOptions, NodeOptions, Phase, WriteError};
use crate::durable::Durability;
use crate::meta::{ClusterId, Precondition, RecordWrite};

/// The nodes' data directories, and the counters' durability from the next start on.
#[derive(Clone)]
struct DataDirs(Rc<(TempDir, Cell<Durability>)>);

impl DataDirs {
    fn new() -> Self {
        Self(Rc::new((tempfile::tempdir().unwrap(), Cell::new(Durability::Memory))))
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.0.path().join(name)
    }

    fn options(&self) -> impl Fn(&str) -> NodeOptions + Clone + 'static {
        let dirs = self.clone();
        move |name| {
            let data = DataOptions { dir: dirs.path(name), durability: dirs.0.1.get() };
            NodeOptions { data: Some(data), ..options(name) }
        }
    }
}

fn write(key: &str, value: &str, expects: Precondition) -> RecordWrite {
    RecordWrite {
        key: key.to_owned().into(),
        value: Some(value.to_owned().into()),
        precondition: expects,
    }
}

async fn put(nodes: &Nodes, at: &str, key: &str) -> u64 {
    nodes.node(at).write(vec![write(key, "v", Precondition::Absent)]).await.unwrap()
}

fn keys(nodes: &Nodes, name: &str) -> Vec<Bytes> {
    let records = nodes.node(name).records().unwrap();
    records.iter().map(|record| Bytes::copy_from_slice(record.key())).collect()
}

async fn all_have(nodes: &Nodes, expected: &[String]) {
    for name in NAMES {
        wait_until("the records", || keys(nodes, name) == expected).await;
    }
}

fn origin(nodes: &Nodes) -> ClusterId {
    let meta = nodes.group("a", 0);
    meta.machine().read(|machine| machine.meta().unwrap().origin()).unwrap()
}

/// Crashes all nodes at once and restarts them.
async fn restart_all(nodes: &Nodes, meanwhile: impl FnOnce()) {
    NAMES.into_iter().for_each(|name| nodes.crash(name));
    advance(Duration::from_millis(10)).await;
    meanwhile();
    NAMES.into_iter().for_each(|name| nodes.bounce(name));
}

#[test]
fn every_node_reads_its_own_writes() {
    simulate(31, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        for (at, name) in NAMES.into_iter().enumerate() {
            let key = format!("k{at}");
            assert_eq!(put(&nodes, name, &key).await, at as u64 + 1);
            assert!(keys(&nodes, name).contains(&key.clone().into()), "{name}");
            let node = nodes.node(name);
            let refused = node.write(vec![
                write("other", "v", Precondition::Any),
                write(&key, "v", Precondition::Absent),
            ]);
            let revision = at as u64 + 1;
            assert_eq!(refused.await, Err(WriteError::Conflict { which: 1, revision }));
        }
        all_have(&nodes, &["k0", "k1", "k2"].map(str::to_owned)).await;
        let empty = write("", "", Precondition::Any);
        assert_eq!(nodes.node("a").write(vec![empty]).await, Err(WriteError::TooLong));
        // Writes continue after the leader is lost.
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        nodes.crash(leader);
        // A write that is sent before the connection's end arrives has an unknown outcome.
        advance(Duration::from_millis(3)).await;
        let [one, other] = others(leader);
        assert_eq!(put(&nodes, one, "k3").await, 4);
        wait_until("the other has it", || keys(&nodes, other).len() == 4).await;
    });
}

#[test]
fn node_tracks_its_record_staleness() {
    simulate(33, options, |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let age = |name: &str| nodes.node(name).meta_age();
        let is_fresh = |name: &str| age(name).is_some_and(|age| age < Duration::from_millis(600));
        wait_until("all are fresh", || NAMES.iter().all(|name| is_fresh(name))).await;
        let (leader, _) = nodes.leader(&NAMES, 0).unwrap();
        // Its followers elect another leader, and it knows nothing of that.
        let rest = others(leader);
        rest.iter().for_each(|name| turmoil::partition(leader, *name));
        for _ in 0..20 {
            advance(Duration::from_millis(500)).await;
            assert!(age(leader).unwrap() < Duration::from_secs(11));
        }
        assert!(age(leader).unwrap() > Duration::from_secs(9), "{:?}", age(leader));
        assert!(rest.iter().all(|name| is_fresh(name)));
        rest.iter().for_each(|name| turmoil::repair(leader, *name));
        wait_until("it is fresh again", || is_fresh(leader)).await;
    });
}

#[test]
fn records_survive_restarts_and_disk_loss() {
    let dirs = DataDirs::new();
    simulate(34, dirs.options(), |nodes| async move {
        nodes.wait_members(&NAMES).await;
        let (first, mut clusters) = (origin(&nodes), BTreeSet::new());
        let mut expected = Vec::new();
        for round in 0..6 {
            assert!(
                clusters.insert(nodes.node("a").spec().unwrap().cluster()),
                "counters were lost"
            );
            assert_eq!(origin(&nodes), first);
            all_have(&nodes, &expected).await;
            expected.push(format!("k{round}"));
            assert_eq!(put(&nodes, NAMES[round % 3], &expected[round]).await, round as u64 + 1);
            // Each restart loses another node's disk.
            let lost = dirs.path(NAMES[(round + 1) % 3]);
            restart_all(&nodes, || fs::remove_dir_all(lost).unwrap()).await;
            nodes.wait_members(&NAMES).await;
        }
    });
}

/// Waits for the first bootstrapped node, before a majority can have its state.
async fn bootstrapped(nodes: &Nodes) -> &'static str {
    let bootstrapped =
        || NAMES.into_iter().find(|name| nodes.phase(name) == Some(Phase::Bootstrapped));
    wait_until("a founding", || bootstrapped().is_some()).await;
    bootstrapped().unwrap()
}

#[test]
fn records_survive_early_bootstrapper_crash() {
    for (seed, next, victims) in [
        (35, Durability::Memory, &["a"][..]),
        (36, Durability::Memory, &NAMES[..]),
        (37, Durability::Disk, &["a"]),
        (38, Durability::Disk, &NAMES),
        (39, Durability::Disk, &["b", "c"]),
    ] {
        let dirs = DataDirs::new();
        simulate(seed, dirs.options(), move |nodes| async move {
            nodes.wait_members(&NAMES).await;
            put(&nodes, "b", "k").await;
            all_have(&nodes, &["k".to_owned()]).await;
            dirs.0.1.set(next);
            for _ in 0..3 {
                restart_all(&nodes, || {}).await;
                bootstrapped(&nodes).await;
                wait_until("the founder is one", || nodes.phase("a") == Some(Phase::Bootstrapped))
                    .await;
                victims.iter().for_each(|name| nodes.crash(name));
                advance(Duration::from_millis(10)).await;
                victims.iter().for_each(|name| nodes.bounce(name));
                nodes.wait_members(&NAMES).await;
                all_have(&nodes, &["k".to_owned()]).await;
                dirs.0.1.set(Durability::Memory);
                restart_all(&nodes, || {}).await;
                nodes.wait_members(&NAMES).await;
                dirs.0.1.set(next);
            }
        });
    }
}

#[test]
fn mixed_cluster_data_refuses_bootstrap() {
    let (one, other) = (DataDirs::new(), DataDirs::new());
    for (seed, dirs) in [(40, &one), (41, &other)] {
        simulate(seed, dirs.options(), |nodes| async move { nodes.wait_members(&NAMES).await });
    }
    copy_dir(&other.path("b"), &one.path("b"));
    simulate(42, one.options(), |nodes| async move {
        for name in NAMES {
            wait_until("it is refused", || matches!(nodes.phase(name), Some(Phase::Refused(_))))
                .await;
            let Some(Phase::Refused(reason)) = nodes.phase(name) else { continue };
            assert!(reason.contains("`a`") && reason.contains("`b`"), "{reason}");
        }
    });
}

/// Puts a copy of a folder in the place of another.
pub(super) fn copy_dir(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        let to = to.join(file.file_name());
        if file.file_type().unwrap().is_dir() {
            copy_dir(&file.path(), &to);
        } else {
            fs::copy(file.path(), to).unwrap();
        }
    }
}
