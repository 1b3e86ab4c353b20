//! How a journal's files build on each other.

use super::super::tests::{Node, START};
use super::*;

#[test]
fn no_record_builds_on_an_unsynced_file() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START, 1_000);
    let journal = node.stored.ledger.journal().unwrap().1;
    let is_next_record_partial = || {
        node.hit("monthly", "acme");
        let record = journal.writer.lock().buffer.split_off(frames::HEADER);
        JournalRecord::decode(&record).unwrap().partial().is_some()
    };
    assert_eq!([is_next_record_partial(), is_next_record_partial()], [false, true]);
    // As between the switch to a new file and the sync of the old one.
    journal.writer.lock().end.previous.written.bytes = 1;
    assert!(!is_next_record_partial());
    journal.sync().unwrap();
    assert!(is_next_record_partial());
}

#[test]
fn returned_file_undoes_no_hit() {
    let dir = tempfile::tempdir().unwrap();
    (0..3).for_each(|_| Node::start(&dir, START, 1_000).stop());
    let node = Node::start(&dir, START, 1_000);
    let (local, journal) = node.stored.ledger.journal().unwrap();
    journal.maintain(local);
    let first = node.hit("monthly", "acme");
    let file = journal_path(&journal.dir, journal.writer.lock().end.current.number);
    let moved = dir.path().join("moved");
    fs::rename(&file, &moved).unwrap();
    journal.maintain(local);
    node.hit("monthly", "acme");
    fs::rename(&moved, &file).unwrap();
    drop(node);
    assert_eq!(Node::start(&dir, START, 1_000).hit("monthly", "acme").abs_diff(first), 2);
}
