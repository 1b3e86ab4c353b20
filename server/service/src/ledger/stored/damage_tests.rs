//! Damage to a single node's counter files is refused, and a crash or a rollback is not.

use std::fs;

use tempfile::TempDir;
use tollgate_core::time::ManualClock;

use super::end::{END, JournalEnd};
use super::tests::{Node, START, journals};
use super::*;

const BOUNDS: ShardBounds = ShardBounds { keys_max: 1_000, bytes_max: 1 << 30 };

fn open(dir: &TempDir) -> io::Result<Node> {
    StoredCounters::open(dir.path(), BOUNDS, Arc::new(ManualClock::starting_at(START)))
        .map(Node::new)
}

fn read(dir: &TempDir, tolerance: Tolerance) -> io::Result<Node> {
    let clock = Arc::new(ManualClock::starting_at(START));
    Ok(Node::new(StoredCounters::read(dir.path(), BOUNDS, clock, tolerance)?.unwrap()))
}

fn path(dir: &TempDir, name: &str) -> PathBuf {
    dir.path().join(StoredCounters::DIR).join(name)
}

/// A node that was killed after four hits, of which two are synced, and the bytes of those.
fn killed() -> (TempDir, usize) {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("groups/0")).unwrap();
    fs::write(dir.path().join("identity"), "").unwrap();
    let node = open(&dir).unwrap();
    assert_eq!([node.hit("monthly", "acme"), node.hit("monthly", "acme")], [99, 98]);
    node.stored.ledger.journal().unwrap().1.sync().unwrap();
    let synced = fs::read(&journals(&dir)[0]).unwrap().len();
    assert_eq!([node.hit("monthly", "acme"), node.hit("monthly", "acme")], [97, 96]);
    (dir, synced)
}

/// The file with a flipped bit, cut, and zeroed.
fn damaged(whole: &[u8], at: usize) -> impl Iterator<Item = Vec<u8>> {
    let mut flipped = whole.to_vec();
    flipped[at] ^= 1 << (at % 8);
    let zeroed = [&whole[..at], &vec![0; whole.len() - at]].concat();
    [flipped, whole[..at].to_vec(), zeroed].into_iter().filter(move |it| it != whole)
}

#[test]
fn any_damage_is_refused_by_name() {
    let (dir, _) = killed();
    for name in ["secret", "end", "journal-1"] {
        let path = path(&dir, name);
        let whole = fs::read(&path).unwrap();
        let assert_refused = || {
            let error = open(&dir).err().unwrap().to_string();
            assert!(error.contains(&format!("counters/{name}")), "{error}");
            assert!(!read(&dir, Tolerance::Damage).unwrap().stored.losses.is_empty());
        };
        for bytes in (0..whole.len()).step_by(3).flat_map(|at| damaged(&whole, at)) {
            fs::write(&path, bytes).unwrap();
            assert_refused();
        }
        fs::remove_file(&path).unwrap();
        assert_refused();
        fs::write(&path, whole).unwrap();
    }
    assert_eq!(open(&dir).unwrap().hit("monthly", "acme"), 95);
}

#[test]
fn power_loss_excuses_only_the_unsynced_tail() {
    let (dir, synced) = killed();
    let end = JournalEnd::decode(&fs::read(path(&dir, END)).unwrap()).unwrap();
    JournalEnd { boot: !end.boot, ..end }.create(&path(&dir, ""), END).unwrap();
    let journal = path(&dir, "journal-1");
    let whole = fs::read(&journal).unwrap();
    for at in (0..whole.len()).step_by(5) {
        for bytes in damaged(&whole, at) {
            fs::write(&journal, bytes).unwrap();
            assert_eq!(read(&dir, Tolerance::None).is_ok(), at >= synced, "at {at}");
        }
    }
    fs::write(&journal, &whole[..synced + 9]).unwrap();
    for rest in [97, 96, 95] {
        assert_eq!(open(&dir).unwrap().hit("monthly", "acme"), rest);
    }
}

#[test]
fn salvage_keeps_the_balance_of_later_records() {
    let (dir, _) = killed();
    let mut bytes = fs::read(path(&dir, "journal-1")).unwrap();
    bytes[9] ^= 1;
    fs::write(path(&dir, "journal-1"), &bytes).unwrap();
    fs::remove_file(path(&dir, "secret")).unwrap();
    let node = read(&dir, Tolerance::Damage).unwrap();
    assert!(node.stored.losses.concat().contains("acme"), "{:?}", node.stored.losses);
    assert_eq!(node.hit("monthly", "acme"), 95);
    assert_eq!(fs::read(path(&dir, "journal-1")).unwrap(), bytes);
}

#[test]
fn journal_of_an_older_version_may_be_torn() {
    let (dir, synced) = killed();
    let mut bytes = fs::read(path(&dir, "journal-1")).unwrap();
    fs::remove_file(path(&dir, "journal-1")).unwrap();
    bytes[20] ^= 1;
    fs::write(path(&dir, "journal-3"), &bytes).unwrap();
    assert!(open(&dir).is_err());
    bytes[20] ^= 1;
    fs::write(path(&dir, "journal-3"), &bytes[..synced + 9]).unwrap();
    assert_eq!(open(&dir).unwrap().hit("monthly", "acme"), 97);
}

#[test]
fn older_version_leaves_no_hole_at_its_stop() {
    let (dir, _) = killed();
    let node = open(&dir).unwrap();
    for client in 0..50 {
        node.hit("monthly", &client.to_string());
    }
    node.stop();
    for name in [path(&dir, END), dir.path().join("groups/0/counters-end")] {
        fs::remove_file(name).unwrap();
    }
    let journal = &journals(&dir)[0];
    let mut bytes = fs::read(journal).unwrap();
    bytes[512..1_024].fill(0);
    fs::write(journal, bytes).unwrap();
    assert!(open(&dir).is_err());
}

#[test]
fn empty_next_journal_excuses_no_missing_one() {
    let (dir, _) = killed();
    fs::write(path(&dir, "journal-2"), frames::MAGIC).unwrap();
    assert!(read(&dir, Tolerance::None).is_ok());
    fs::remove_file(path(&dir, "journal-1")).unwrap();
    assert!(open(&dir).is_err());
}

#[test]
fn saved_counters_of_another_run_are_dropped() {
    let (dir, _) = killed();
    open(&dir).unwrap().stop();
    let older = fs::read(path(&dir, "saved")).unwrap();
    let node = open(&dir).unwrap();
    assert!(node.stored.is_restored);
    node.hit("hourly", "acme");
    node.stop();
    fs::write(path(&dir, "saved"), older).unwrap();
    assert!(!open(&dir).unwrap().stored.is_restored);
}

#[test]
fn old_copy_over_a_newer_journal_is_refused() {
    let (dir, _) = killed();
    let names = ["end", "newest", "journal-1", "../groups/0/counters-end"];
    let copy = names.map(|name| fs::read(path(&dir, name)).unwrap());
    assert_eq!(open(&dir).unwrap().hit("monthly", "acme"), 95);
    let newest = fs::read(path(&dir, "newest")).unwrap();
    for (name, bytes) in names.into_iter().zip(copy) {
        fs::write(path(&dir, name), bytes).unwrap();
    }
    let error = open(&dir).err().unwrap().to_string();
    assert!(error.contains("counters/journal-2") && error.contains("two runs"), "{error}");

    // A power loss can leave the other files just so.
    fs::write(path(&dir, "newest"), newest).unwrap();
    assert_eq!(open(&dir).unwrap().hit("monthly", "acme"), 94);
}
