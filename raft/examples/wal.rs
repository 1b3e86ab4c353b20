//! What a group's log costs on the disk:
//! `cargo run --release -p tollgate-raft --example wal -- FOLDER`.
//!
//! Appends batches of entries of 2.4 KB, one after another, each when the one before is
//! acknowledged; the same run measures a baseline: the same bytes appended to a bare file, with and
//! without `fdatasync`.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::storage::RaftLogStorageExt as _;
use tollgate_core::time::Clock as _;
use tollgate_raft::durable::{Durability, StorageOptions, open, remove};
use tollgate_raft::log::Retention;
use tollgate_raft::machine::NoopWatcher;
use tollgate_raft::meta::{ClusterId, META_GROUP};
use tollgate_raft::snapshot::{BlockingExecutor, GroupRef};
use tollgate_raft::types::{Data, Entry, log_id};
use tollgate_runtime::clock::SystemClock;
use tollgate_runtime::private_fs;

/// About a hundred calls.
const ENTRY_BYTES: usize = 2_400;

/// Entries of a batch, and how many batches.
const BATCHES: [(u64, u64); 3] = [(1, 3_000), (16, 2_000), (64, 1_000)];

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Some(dir) = std::env::args_os().nth(1).map(PathBuf::from) else {
        eprintln!("say in which folder");
        return ExitCode::FAILURE;
    };
    match measure(&dir.join("wal-example")).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn measure(dir: &Path) -> io::Result<()> {
    let clock = SystemClock::start();
    for (entries, batches) in BATCHES {
        let len = usize::try_from(entries).unwrap_or(1) * ENTRY_BYTES;
        for floor in [Floor::Written, Floor::Synced, Floor::InHole, Floor::OverZeros] {
            let mut times = bare(dir, clock, floor, len, batches)?;
            report(&format!("{floor:?}"), entries, &mut times);
        }
        for durability in [Durability::Memory, Durability::Os, Durability::Disk] {
            let mut times = log(dir, clock, durability, entries, batches).await?;
            report(&format!("log, {durability:?}"), entries, &mut times);
        }
    }
    Ok(())
}

/// Ways to append to a bare file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Floor {
    /// Written and not synced.
    Written,
    /// Written and synced.
    Synced,
    /// The same, in a pre-sized sparse file.
    InHole,
    /// The same, in a file that was full of zeros before.
    OverZeros,
}

fn bare(
    dir: &Path,
    clock: SystemClock,
    floor: Floor,
    len: usize,
    batches: u64,
) -> io::Result<Vec<Duration>> {
    fs::create_dir_all(dir)?;
    let mut file = private_fs::create(&dir.join("bare"))?;
    let batch = vec![0xa5; len];
    match floor {
        Floor::Written | Floor::Synced => {}
        Floor::InHole => file.set_len(batches * len as u64)?,
        Floor::OverZeros => (0..batches).try_for_each(|_| file.write_all(&vec![0; len]))?,
    }
    file.sync_all()?;
    let mut times = Vec::new();
    for number in 0..batches {
        let before = clock.monotonic();
        file.write_all_at(&batch, number * len as u64)?;
        if floor != Floor::Written {
            file.sync_data()?;
        }
        times.push(clock.monotonic().since(before));
    }
    fs::remove_dir_all(dir)?;
    Ok(times)
}

async fn log(
    dir: &Path,
    clock: SystemClock,
    durability: Durability,
    entries: u64,
    batches: u64,
) -> io::Result<Vec<Duration>> {
    let options = StorageOptions {
        owner: GroupRef { cluster: ClusterId(7), group: META_GROUP },
        durability,
        retention: Retention::default(),
        clock: Arc::new(clock),
        watcher: Arc::new(NoopWatcher),
        executor: BlockingExecutor::ThreadPool,
    };
    let mut opened = open(dir, options).await.map_err(io::Error::other)?;
    let data = Bytes::from(vec![0xa5; ENTRY_BYTES]);
    let mut times = Vec::new();
    for number in 0..batches {
        let indexes = number * entries..(number + 1) * entries;
        let batch = indexes.map(|index| Entry {
            log_id: log_id(1, index),
            payload: EntryPayload::Normal(Data(data.clone())),
        });
        let before = clock.monotonic();
        opened.log.blocking_append(batch).await.map_err(io::Error::other)?;
        times.push(clock.monotonic().since(before));
    }
    drop(opened.log);
    opened.maintenance.closed().await?;
    remove(dir)?;
    Ok(times)
}

fn report(what: &str, entries: u64, times: &mut [Duration]) {
    times.sort_unstable();
    let at = |per_mille: usize| times.get(times.len() * per_mille / 1_000).copied();
    let [half, p99] = [at(500), at(990)].map(Option::unwrap_or_default);
    let total: Duration = times.iter().sum();
    let bytes = times.len() as f64 * entries as f64 * ENTRY_BYTES as f64;
    let rate = bytes / total.as_secs_f64() / 1e6;
    println!(
        "{entries:>2} entries, {what:<12} p50 {half:>10.1?} p99 {p99:>10.1?} {rate:>7.0} MB/s"
    );
}
