//! When a group's files are synced, and when a snapshot replaces its log.

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};

use super::super::fixture::{FaultyDir, options};
use super::super::{Durability, GroupStorage, LogEnd, open_in};
use super::*;
use crate::types::{Data, Entry, log_id};

/// Writes and commits this many entries, then closes the log.
async fn populate(dir: &FaultyDir, entries: u64) {
    let mut storage = dir.open(Durability::Disk).expect("whole");
    for index in 0..entries {
        let payload = EntryPayload::Normal(Data(Bytes::from(vec![7; 400])));
        let entry = Entry { log_id: log_id(1, index), payload };
        storage.log.blocking_append([entry]).await.expect("appended");
    }
    storage.log.save_committed(Some(log_id(1, entries - 1))).await.expect("noted");
    drop(storage.log);
    storage.maintenance.closed().await.expect("closed");
}

fn bytes(dir: &FaultyDir) -> usize {
    dir.names().iter().map(|name| dir.content(name).len()).sum()
}

#[tokio::test(start_paused = true)]
async fn snapshot_replaces_a_long_log() {
    let dir = FaultyDir::default();
    populate(&dir, 100).await;
    let storage = dir.open(Durability::Disk).expect("whole");
    let long = bytes(&dir);
    let (limits, snapshot_lock) = (
        SnapshotThresholds { log_bytes: 20_000, ..SnapshotThresholds::default() },
        Mutex::default(),
    );
    let timing = Timing::default();
    let is_short = async {
        while !dir.names().iter().any(|name| name.ends_with(".snapshot")) {
            tokio::time::sleep(PERIOD).await; // tidy: virtual time
        }
    };
    tokio::select! {
        () = storage.maintenance.run(limits, &snapshot_lock, &timing) => panic!("the group goes on"),
        () = is_short => {}
    }
    assert!(bytes(&dir) < long / 2, "{} of {long}", bytes(&dir));
    drop(storage);
    let storage = dir.open(Durability::Disk).expect("whole");
    assert_eq!(storage.machine.applied(), Some(log_id(1, 99)));
}

#[tokio::test]
async fn failed_removal_leaves_no_gap() {
    let whole = FaultyDir::default();
    populate(&whole, 100).await;
    for calls in 0.. {
        let dir = whole.deep_clone();
        let storage = dir.open(Durability::Disk).expect("whole");
        dir.fail_after(calls);
        if storage.maintenance.write_snapshot().await.is_ok() {
            break;
        }
        drop(storage.maintenance.write_snapshot().await);
        dir.recover();
        storage.maintenance.write_snapshot().await.expect("written");
        drop(storage);
        assert!(dir.open(Durability::Disk).is_ok(), "after {calls} calls");
    }
}

#[tokio::test]
async fn power_loss_during_a_start_damages_nothing() {
    let whole = FaultyDir::default();
    populate(&whole, 3).await;
    for (calls, seed) in (0..60).flat_map(|calls| (0..8).map(move |seed| (calls, seed))) {
        let dir = whole.deep_clone();
        dir.fail_after(calls);
        if dir.open(Durability::Os).is_ok() {
            return;
        }
        dir.lose_power(seed);
        let storage = dir.open(Durability::Os).expect("whole");
        assert_eq!(storage.machine.applied(), Some(log_id(1, 2)));
    }
    panic!("the start never ends");
}

#[tokio::test(start_paused = true)]
async fn log_stays_within_a_small_volume() {
    let dir = FaultyDir::default();
    dir.set_capacity(4 << 20);
    let mut storage = open_in(Arc::new(dir.clone()), &options(Durability::Os), 16 << 20).unwrap();
    let write = async {
        for index in 0..100 {
            let payload = EntryPayload::Normal(Data(Bytes::from(vec![7; 100_000])));
            let entry = Entry { log_id: log_id(1, index), payload };
            storage.log.blocking_append([entry.clone()]).await.expect("appended");
            storage.store.replay(entry);
            assert!(bytes(&dir) < 2 << 20, "{} bytes at entry {index}", bytes(&dir));
            tokio::time::sleep(PERIOD / 2).await; // tidy: virtual time
        }
    };
    let (limits, lock, timing) = Default::default();
    tokio::select! {
        () = storage.maintenance.run(limits, &lock, &timing) => panic!("the group goes on"),
        () = write => {}
    }
}

/// Appends and applies an entry of 100 kB.
async fn append(storage: &mut GroupStorage, index: u64) {
    let payload = EntryPayload::Normal(Data(Bytes::from(vec![7; 100_000])));
    let entry = Entry { log_id: log_id(1, index), payload };
    storage.log.blocking_append([entry.clone()]).await.expect("appended");
    storage.store.replay(entry);
}

async fn maintain(storage: &GroupStorage) {
    let (limits, lock, timing) = Default::default();
    let run = storage.maintenance.run(limits, &lock, &timing);
    assert!(tokio::time::timeout((PERIOD + SYNC_INTERVAL) * 2, run).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn end_survives_a_power_loss() {
    for durability in [Durability::Os, Durability::Disk] {
        let dir = FaultyDir::default();
        let mut storage = dir.open(durability).unwrap();
        append(&mut storage, 0).await;
        maintain(&storage).await;
        for seed in 0..16 {
            let left = dir.deep_clone();
            left.lose_power(seed);
            assert_eq!(left.content(LogEnd::FILE), dir.content(LogEnd::FILE));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn early_snapshot_needs_room() {
    let dir = FaultyDir::default();
    let mut storage = dir.open(Durability::Os).unwrap();
    append(&mut storage, 0).await;
    storage.maintenance.write_snapshot().await.unwrap();
    for index in 1..6 {
        append(&mut storage, index).await;
    }
    for (room, is_due) in [(1, false), (1 << 20, true)] {
        dir.set_capacity(bytes(&dir) as u64 + room);
        assert_eq!(storage.maintenance.0.as_ref().unwrap().fit_to_volume().await, is_due);
    }
}

#[test]
fn size_age_or_segments_trigger_snapshot() {
    let age = Duration::from_secs(60);
    let limits = SnapshotThresholds { log_bytes: 100, state_divisor: 1, segments: 3, age };
    let young = Duration::from_secs(60);
    assert!(!limits.is_exceeded(3, 100, 0, young));
    assert!(limits.is_exceeded(3, 101, 0, young));
    assert!(!limits.is_exceeded(3, 101, 200, young));
    assert!(limits.is_exceeded(3, 201, 200, young));
    assert!(limits.is_exceeded(4, 1, 0, young));
    assert!(limits.is_exceeded(1, 1, 0, Duration::from_secs(61)));
    assert!(SnapshotThresholds { state_divisor: 2, ..limits }.is_exceeded(3, 101, 200, young));
    // Full segments are not pieces.
    assert!(!limits.is_exceeded(8, 5 * SEGMENT_BYTES, 6 * SEGMENT_BYTES, young));
}
