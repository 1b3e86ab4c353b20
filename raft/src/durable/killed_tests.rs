//! Acknowledged entries survive a process killed during appends.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};

use super::fixture::options;
use super::{Durability, GroupStorage, StorageOptions, open};
use crate::snapshot::BlockingExecutor;
use crate::types::{Data, Entry, log_id};

const DIR: &str = "TOLLGATE_TEST_FOLDER";
const DURABILITY: &str = "TOLLGATE_TEST_DURABILITY";

/// The child prints this when an entry is durable.
const ACK_PREFIX: &str = "safe ";

/// Entries that are waited for before the child is killed.
const ENTRIES: u64 = 300;

const RESTARTS: u64 = 4;

async fn open_storage(dir: &Path, durability: Durability) -> GroupStorage {
    let options = StorageOptions { executor: BlockingExecutor::ThreadPool, ..options(durability) };
    open(dir, options).await.expect("whole")
}

#[tokio::test]
#[ignore = "it is the child that another test kills"]
async fn child_that_appends_until_it_is_killed() {
    let dir = PathBuf::from(std::env::var_os(DIR).expect("a folder"));
    let is_synced = std::env::var(DURABILITY).expect("a durability") == "disk";
    let mut storage =
        open_storage(&dir, if is_synced { Durability::Disk } else { Durability::Os }).await;
    let first = storage.memory.stats().last.map_or(0, |last| last.index + 1);
    for index in first..=u64::MAX {
        let data = Data(Bytes::from(vec![index as u8; 2_400]));
        let entry = Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(data) };
        storage.log.blocking_append([entry]).await.expect("appended");
        storage.log.save_committed(Some(log_id(1, index))).await.expect("noted");
        println!("{ACK_PREFIX}{index}");
    }
}

async fn assert_nothing_lost(durability: Durability, name: &str) {
    let dir = tempfile::tempdir().expect("a folder");
    for round in 1..=RESTARTS {
        let mut child = Command::new(std::env::current_exe().expect("this program"))
            .args(["--exact", "--ignored", "--nocapture"])
            .arg("durable::killed_tests::child_that_appends_until_it_is_killed")
            .env(DIR, dir.path())
            .env(DURABILITY, name)
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child");
        let lines = BufReader::new(child.stdout.take().expect("its output")).lines();
        let mut acked = lines.map_while(Result::ok).filter_map(|line| {
            line.strip_prefix(ACK_PREFIX).and_then(|index| index.parse::<u64>().ok())
        });
        let _ = acked.find(|&index| index >= round * ENTRIES);
        child.kill().expect("killed");
        let last = acked.last().unwrap_or(round * ENTRIES);
        child.wait().expect("over");
        let storage = open_storage(dir.path(), durability).await;
        let found = storage.memory.stats().last.expect("entries").index;
        assert!(found >= last, "{last} was acknowledged, and the log ends at {found}");
        let applied = storage.machine.applied().expect("applied").index;
        // It is written with the entry after it.
        assert!(applied + 2 >= last, "{applied} of {last}");
        drop(storage.log);
        storage.maintenance.closed().await.expect("closed");
    }
}

#[tokio::test]
async fn kill_loses_no_written_entries() {
    assert_nothing_lost(Durability::Os, "os").await;
}

#[tokio::test]
async fn kill_loses_no_synced_entries() {
    assert_nothing_lost(Durability::Disk, "disk").await;
}
