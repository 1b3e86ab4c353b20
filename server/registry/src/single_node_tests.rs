//! Tests what a single node keeps on disk across restarts.

use std::path::Path;

use tollgate_auth::AuthnResult;
use tollgate_runtime::clock::SystemClock;

use super::tests::{NOW, issuing, key_spec, verify};
use super::*;

/// A running single node.
struct StartedNode {
    registry: Arc<Registry>,
    node: SingleNode,
}

fn start(dir: Option<&Path>) -> StartedNode {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
    let registry = Arc::new(Registry::new(Arc::clone(&clock), dir.is_some()));
    let node = SingleNode::start(dir.map(Path::to_owned), None, &registry, &clock).unwrap();
    StartedNode { registry, node }
}

#[test]
fn single_node_honours_feature_level_max() {
    let start_and_stop = |dir: &Path, level_max| {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
        let registry = Arc::new(Registry::new(Arc::clone(&clock), true));
        SingleNode::start(Some(dir.to_owned()), level_max, &registry, &clock)
            .map(SingleNode::shutdown)
    };
    let (held, free) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    start_and_stop(held.path(), Some(21)).unwrap();
    start_and_stop(free.path(), None).unwrap();
    // As a version that knows no higher level.
    start_and_stop(held.path(), Some(21)).unwrap();
    let refused = format!("{:#}", start_and_stop(free.path(), Some(21)).unwrap_err());
    assert!(refused.contains("feature_level"), "{refused}");
}

#[test]
fn single_node_persists_keys() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut texts: Vec<String> = Vec::new();
    for round in 0..3 {
        let StartedNode { registry, node } = start(Some(dir.path()));
        for text in &texts {
            assert!(
                matches!(verify(&registry, text, NOW), AuthnResult::Verified(_)),
                "round {round}"
            );
        }
        let issuing = issuing();
        let created = registry.create_key(&issuing, key_spec("acme"), NOW);
        texts.push(runtime.block_on(created).unwrap().text);
        node.shutdown();
    }
    let StartedNode { registry, node } = start(None);
    assert_eq!(registry.key_count(), 0);
    node.shutdown();
}

#[test]
fn graceful_shutdown_snapshots_long_log() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let StartedNode { registry, node } = start(Some(dir.path()));
    for batch in 0..2 {
        let write = |number| RecordWrite {
            key: vec![b'x', batch, number].into(),
            value: Some(vec![7; 4_000].into()),
            precondition: tollgate_raft::meta::Precondition::Absent,
        };
        runtime.block_on(registry.write((0..250).map(write).collect())).unwrap();
    }
    let snapshots = || {
        let files = dir.path().join("groups/0").read_dir().unwrap();
        let is_snapshot = |name: std::ffi::OsString| name.to_string_lossy().ends_with(".snapshot");
        files.filter(|file| is_snapshot(file.as_ref().unwrap().file_name())).count()
    };
    assert_eq!(snapshots(), 0);
    node.shutdown();
    assert_eq!(snapshots(), 1);
    // The registry holds the directory's lock.
    drop(registry);
    let StartedNode { registry, node } = start(Some(dir.path()));
    assert_eq!(registry.records().len(), 500);
    node.shutdown();
}
