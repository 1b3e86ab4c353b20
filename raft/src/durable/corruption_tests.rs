//! Corrupt files must never yield a different state or a shorter log.

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};

use super::fixture::{FaultyDir, OWNER, SEGMENT, options};
use super::{Durability, GroupStorage, RecoveryError, open_in, remove};
use crate::meta::MetaState;
use crate::snapshot::{BlockingExecutor, GroupRef};
use crate::types::{Data, Entry, LogId, RaftVote, log_id};

/// A group's observable state.
#[derive(Debug, PartialEq)]
struct RecoveredState {
    vote: Option<RaftVote>,
    last: Option<LogId>,
    applied: Option<LogId>,
    counted: Option<u64>,
    entries: Vec<Entry>,
}

async fn recovered_state(storage: &GroupStorage) -> RecoveredState {
    let applied = storage.machine.applied();
    RecoveredState {
        vote: storage.memory.clone().read_vote().await.expect("a vote"),
        last: storage.memory.stats().last,
        applied,
        counted: storage.machine.read(|machine| machine.meta().map(MetaState::applied)),
        entries: storage.memory.range(applied.map_or(0, |applied| applied.index + 1)..),
    }
}

pub(super) async fn append(storage: &mut GroupStorage, entries: std::ops::Range<u64>) {
    for index in entries {
        let data = Data(Bytes::from(vec![index as u8; 40]));
        let entry = Entry { log_id: log_id(2, index), payload: EntryPayload::Normal(data) };
        storage.log.blocking_append([entry]).await.expect("appended");
    }
}

/// A state up to entry 19, and a log of three segments after it, of which some is committed.
pub(super) async fn populated_dir() -> FaultyDir {
    let dir = FaultyDir::default();
    for first in [0, 20, 50] {
        let mut storage = dir.open(Durability::Disk).expect("whole");
        storage.log.save_vote(&RaftVote::new(first + 2, 5)).await.expect("voted");
        append(&mut storage, first..first + 20).await;
        storage.log.save_committed(Some(log_id(2, first + 19))).await.expect("noted");
        append(&mut storage, first + 20..if first == 0 { 20 } else { first + 30 }).await;
        drop(storage.log);
        storage.maintenance.closed().await.expect("closed");
        if first == 0 {
            let storage = dir.open(Durability::Disk).expect("whole");
            storage.maintenance.write_snapshot().await.expect("written");
        }
    }
    dir
}

async fn is_detected(corrupted: &FaultyDir, expected: &RecoveredState, case: &str) -> bool {
    match corrupted.open(Durability::Disk) {
        Err(RecoveryError::InUse | RecoveryError::Io(_)) => panic!("{case}: not told as damage"),
        Err(error) => {
            let (file, _) = case.split_once(',').expect("a name");
            assert!(error.to_string().contains(file), "{case}: {error}");
            true
        }
        Ok(storage) => {
            assert_eq!(&recovered_state(&storage).await, expected, "{case}");
            false
        }
    }
}

#[tokio::test]
async fn bit_flips_never_change_recovered_state() {
    let dir = populated_dir().await;
    let expected = recovered_state(&dir.deep_clone().open(Durability::Disk).expect("whole")).await;
    assert_eq!(expected.last, Some(log_id(2, 79)));
    assert_eq!(expected.applied, Some(log_id(2, 69)));
    let mut detected = 0;
    for name in dir.names() {
        let original = dir.content(&name);
        for at in (0..original.len()).step_by(3) {
            let corrupted = dir.deep_clone();
            let mut content = original.clone();
            content[at] ^= 1 << (at % 8);
            corrupted.put(&name, content);
            detected += usize::from(
                is_detected(&corrupted, &expected, &format!("{name}, byte {at}")).await,
            );
        }
    }
    assert!(detected > 1_000, "{detected}");
}

#[tokio::test]
async fn lost_data_never_changes_recovered_state() {
    let dir = populated_dir().await;
    let expected = recovered_state(&dir.deep_clone().open(Durability::Disk).expect("whole")).await;
    let names = dir.names();
    for name in &names {
        let original = dir.content(name);
        for len in (0..original.len()).step_by(61) {
            let corrupted = dir.deep_clone();
            corrupted.put(name, original[..len].to_vec());
            is_detected(&corrupted, &expected, &format!("{name}, cut at {len}")).await;
            let zeroed = dir.deep_clone();
            zeroed.put(name, [&original[..len], &vec![0; original.len() - len]].concat());
            is_detected(&zeroed, &expected, &format!("{name}, zeros from {len}")).await;
        }
    }
    for name in &names {
        let corrupted = dir.deep_clone();
        corrupted.delete(name);
        is_detected(&corrupted, &expected, &format!("{name}, deleted")).await;
    }
}

#[tokio::test]
async fn write_failure_stops_all_acknowledgements() {
    let dir = FaultyDir::default();
    let mut storage = dir.open(Durability::Disk).expect("empty");
    append(&mut storage, 0..5).await;
    dir.fail_after(1);
    let entry = |index| Entry { log_id: log_id(2, index), payload: EntryPayload::Blank };
    storage.log.blocking_append([entry(5)]).await.expect_err("the disk is full");
    // There is room again, but what was written before it may have a hole.
    dir.recover();
    storage.log.blocking_append([entry(6)]).await.expect_err("nothing after a hole");
    storage.log.save_vote(&RaftVote::new(9, 5)).await.expect_err("no vote either");
    drop(storage.log);
    storage.maintenance.closed().await.expect_err("no clean stop");
    let storage = dir.open(Durability::Disk).expect("whole");
    let last = storage.memory.stats().last;
    assert!(last >= Some(log_id(2, 4)) && last <= Some(log_id(2, 5)), "{last:?}");
}

#[tokio::test]
async fn dir_refuses_other_groups_and_processes() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("group");
    let with =
        super::StorageOptions { executor: BlockingExecutor::ThreadPool, ..options(Durability::Os) };
    let storage = super::open(&path, with.clone()).await.expect("empty");
    let refused = super::open(&path, with.clone()).await.err().expect("it is in use");
    assert!(matches!(refused.reason, RecoveryError::InUse), "{refused}");
    drop(storage.log);
    storage.maintenance.closed().await.expect("closed");
    drop((storage.maintenance, storage.store));
    let other_group =
        super::StorageOptions { owner: GroupRef { group: 1, ..OWNER }, ..with.clone() };
    let refused = super::open(&path, other_group).await.err().expect("another group's");
    assert!(matches!(refused.reason, RecoveryError::WrongOwner { .. }), "{refused}");
    remove(&path).expect("removed");
    assert!(!path.exists());
    remove(&path).expect("it is gone already");
}

#[tokio::test]
async fn snapshot_deletes_covered_segments() {
    let dir = FaultyDir::default();
    let mut storage = dir.open(Durability::Disk).expect("empty");
    for round in 0..20 {
        append(&mut storage, round * 50..(round + 1) * 50).await;
        let committed = Some(log_id(2, round * 50 + 49));
        storage.log.save_committed(committed).await.expect("noted");
        drop(storage.log);
        storage.maintenance.closed().await.expect("closed");
        storage = dir.open(Durability::Disk).expect("whole");
        assert_eq!(storage.machine.applied(), committed);
        storage.maintenance.write_snapshot().await.expect("written");
        // One active segment, one snapshot, and `end`.
        assert_eq!(dir.names().len(), 3, "{:?}", dir.names());
    }
    let again = open_in(std::sync::Arc::new(dir), &options(Durability::Disk), SEGMENT);
    assert_eq!(again.expect("whole").machine.applied(), Some(log_id(2, 999)));
}

#[tokio::test]
async fn old_copy_over_a_later_run_is_refused() {
    for durability in [Durability::Os, Durability::Disk] {
        let dir = populated_dir().await;
        let copy = dir.deep_clone();
        let mut storage = dir.open(durability).expect("whole");
        append(&mut storage, 80..81).await;
        // The copy's `end` must not look like one that a power loss has left.
        for seed in 0..20 {
            let crashed = dir.deep_clone();
            crashed.lose_power(seed);
            assert!(
                !matches!(crashed.open(durability), Err(RecoveryError::Mixed { .. })),
                "{seed}"
            );
        }
        drop(storage.log);
        storage.maintenance.closed().await.expect("closed");
        for name in copy.names() {
            dir.put(&name, copy.content(&name));
        }
        assert!(matches!(dir.open(durability), Err(RecoveryError::Mixed { .. })));
    }
}
