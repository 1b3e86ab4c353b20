//! What each tolerance makes of a kill, a power loss and damage.

use std::collections::BTreeMap;
use std::fs;

use futures_util::stream;
use openraft::EntryPayload;
use openraft::storage::RaftLogStorageExt as _;

use super::corruption_tests::{append, populated_dir};
use super::fixture::{FaultyDir, options};
use super::kill::kill;
use super::*;
use crate::machine::StateView;
use crate::types::{Entry, Member, log_id};

fn read(dir: &FaultyDir, tolerance: Tolerance) -> Result<SalvagedGroup, RecoveryError> {
    let StorageOptions { clock, executor, .. } = options(Durability::Os);
    salvage::read(dir, clock, executor, tolerance).map(|group| group.expect("a log"))
}

fn applied(group: &SalvagedGroup) -> u64 {
    let StateView::Meta(meta) = &group.view else { panic!("another group") };
    meta.applied()
}

fn segment_names(dir: &FaultyDir) -> Vec<String> {
    dir.names().into_iter().filter(|name| name.ends_with(".log")).collect()
}

/// A running `os` log with 100 entries that are synced and 200 that are not.
async fn partly_synced(dir: &FaultyDir) -> GroupStorage {
    let mut storage = dir.open(Durability::Os).unwrap();
    storage.log.save_vote(&RaftVote::new(4, 5)).await.unwrap();
    append(&mut storage, 0..100).await;
    drop(storage);
    let mut storage = dir.open(Durability::Os).unwrap();
    append(&mut storage, 100..300).await;
    storage
}

#[tokio::test]
async fn power_loss_leaves_a_prefix() {
    let mut shortened = 0;
    for seed in 0..150 {
        let dir = FaultyDir::default();
        let mut storage = partly_synced(&dir).await;
        let entries = storage.memory.range(..250).into_iter().map(|entry| Ok((entry, None)));
        storage.store.apply(stream::iter(entries)).await.unwrap();
        // The power fails at each step of a snapshot.
        dir.fail_after(seed % 30);
        let is_written = storage.maintenance.write_snapshot().await.is_ok();
        kill(|| drop(storage));
        dir.lose_power(seed);
        let group = read(&dir, Tolerance::UnsyncedTail).unwrap();
        assert!(group.last.index >= if is_written { 299 } else { 99 }, "seed {seed}");
        assert_eq!((applied(&group), group.term), (group.last.index + 1, 4), "seed {seed}");
        shortened += group.losses.len();
    }
    assert!(shortened > 10, "{shortened}");
}

#[tokio::test]
async fn power_loss_excuses_no_synced_damage() {
    let dir = FaultyDir::default();
    let storage = partly_synced(&dir).await;
    kill(|| drop(storage));
    dir.lose_power(1);
    let name = &segment_names(&dir)[1];
    let mut content = dir.content(name);
    content[512..].fill(0);
    dir.put(name, content);
    let error = read(&dir, Tolerance::UnsyncedTail).unwrap_err();
    assert!(error.to_string().contains(name), "{error}");
}

#[tokio::test]
async fn kill_excuses_no_lost_tail() {
    for durability in [Durability::Os, Durability::Disk] {
        let dir = FaultyDir::default();
        let mut storage = dir.open(durability).unwrap();
        append(&mut storage, 0..5).await;
        let older = dir.deep_clone();
        append(&mut storage, 5..6).await;
        kill(|| drop(storage));
        // A version that does not know the file outruns it.
        let outrun = dir.deep_clone();
        outrun.put(LogEnd::FILE, older.content(LogEnd::FILE));
        assert_eq!(read(&outrun, Tolerance::None).unwrap().last.index, 5);
        let name = &segment_names(&dir)[0];
        dir.put(name, older.content(name));
        assert!(matches!(read(&dir, Tolerance::None), Err(RecoveryError::Short { .. })));
        dir.delete(name);
        assert!(matches!(read(&dir, Tolerance::None), Err(RecoveryError::Missing { .. })));
        assert!(matches!(dir.open(durability), Err(RecoveryError::Missing { .. })));
    }
}

#[tokio::test]
async fn damage_costs_only_the_damaged_entry() {
    let dir = populated_dir().await;
    assert_eq!(read(&dir, Tolerance::Damage).unwrap().losses, [""; 0]);
    for name in dir.names() {
        let whole = dir.content(&name);
        for at in (0..whole.len()).step_by(53) {
            let damaged = dir.deep_clone();
            let mut content = whole.clone();
            content[at] ^= 1;
            damaged.put(&name, content);
            let group = read(&damaged, Tolerance::Damage).unwrap();
            let lost = 80 - applied(&group);
            assert!(lost <= if name.ends_with(".snapshot") { 20 } else { 1 }, "{name} at {at}");
            let losses = group.losses.join("; ");
            assert!(lost == 0 || losses.contains(&name) && losses.contains("lost"), "{losses}");
        }
    }
}

#[tokio::test]
async fn salvage_reads_membership_and_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(Durability::Disk);
    let mut storage = open(dir.path(), options.clone()).await.unwrap();
    let members = BTreeMap::from([(5, Member { name: "a".into(), address: "a:1".into() })]);
    let entry = Entry { log_id: log_id(2, 0), payload: EntryPayload::Membership(members.into()) };
    storage.log.blocking_append([entry]).await.unwrap();
    drop(storage);
    fs::rename(dir.path().join("lock"), dir.path().join("left.new")).unwrap();
    let read = salvage(dir.path(), &options.clock, options.executor, Tolerance::None).await;
    assert_eq!(Vec::from_iter(read.unwrap().unwrap().membership.voter_ids()), [5]);
    assert!(dir.path().join("left.new").exists() && !dir.path().join("lock").exists());
}
