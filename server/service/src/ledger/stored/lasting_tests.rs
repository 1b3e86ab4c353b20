//! Tests of the long windows that outlast a crash.

use tempfile::TempDir;

use super::super::StoredCounters;
use super::super::tests::{Node, START};
use super::*;

/// Does what the node's thread does each second.
fn writer(node: &Node) -> LastingFile<'_> {
    let ledger = &node.stored.ledger;
    LastingFile::open(&node.stored.dir, ledger, ledger.local().unwrap())
}

fn path(dir: &TempDir) -> PathBuf {
    dir.path().join(StoredCounters::DIR).join(NAME)
}

#[test]
fn crash_loses_only_the_hits_since_the_last_save() {
    let dir = tempfile::tempdir().unwrap();
    // The bounds change the number of shards.
    for (rest, keys_max) in [(99, 1_000), (97, 90_000), (95, 3_000)] {
        let node = Node::start(&dir, START, keys_max);
        let mut file = writer(&node);
        assert_eq!(node.hit("hourly", "a"), rest);
        file.save(&|| false);
        node.hit("hourly", "a");
        file.save(&|| false);
        node.hit("hourly", "a");
    }
}

#[test]
fn crash_after_an_orderly_restart_keeps_idle_counters() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START, 1_000);
    node.hit("hourly", "a");
    node.stop();
    // Version 0.1.4 has only the file `saved`.
    fs::remove_file(path(&dir)).unwrap();
    writer(&Node::start(&dir, START, 1_000)).save(&|| false);
    assert_eq!(Node::start(&dir, START, 1_000).hit("hourly", "a"), 98);
}

#[test]
fn windows_run_on_while_the_node_is_down() {
    for (minutes, rest) in [(59, 98), (61, 99)] {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(&dir, START, 1_000);
        node.hit("hourly", "a");
        writer(&node).save(&|| false);
        let later = START.plus(Duration::from_secs(minutes * 60));
        assert_eq!(Node::start(&dir, later, 1_000).hit("hourly", "a"), rest);
    }
}

#[test]
fn torn_record_costs_only_its_own_hits() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START, 1_000);
    let mut file = writer(&node);
    for client in ["a", "b"] {
        node.hit("hourly", client);
        file.save(&|| false);
    }
    let bytes = fs::read(path(&dir)).unwrap();
    fs::write(path(&dir), &bytes[..bytes.len() - 1]).unwrap();
    let node = Node::start(&dir, START, 1_000);
    assert_eq!([node.hit("hourly", "a"), node.hit("hourly", "b")], [98, 99]);
}

#[test]
fn deleted_file_is_written_again() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START, 1_000);
    let mut file = writer(&node);
    node.hit("hourly", "a");
    file.save(&|| false);
    fs::remove_file(path(&dir)).unwrap();
    file.save(&|| false);
    assert_eq!(Node::start(&dir, START, 1_000).hit("hourly", "a"), 98);
}
