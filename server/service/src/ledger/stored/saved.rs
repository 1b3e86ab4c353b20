//! Saves a single node's evictable counters, holds, leases and reservations when it stops.
//!
//! The file is deleted once it is read: after a later crash it would be outdated, and limits with
//! `initial_state: exhausted` would not know that hits were lost.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::time::Duration;

use tollgate_core::reservation::Reservations;
use tollgate_core::store::{self, ShardBounds};
use tollgate_core::time::{LogTime, Now, Wall};
use tollgate_proto::log::SavedPart;
use tollgate_runtime::private_fs;

use super::frames::{self, Extent, Reader};
use super::in_file;
use super::inventory::Inventory;
use crate::events::{self, log};
use crate::ledger::{LocalLedger, RESERVATIONS_MAX};

pub(super) const NAME: &str = "saved";
const PARTIAL_NAME: &str = "saved.new";

/// More than a shard of sliding windows at their largest.
const PART_BYTES_MAX: usize = 1 << 30;

/// Reservations in one record.
const RESERVATIONS_PER_PART: usize = 1_024;

/// If the clock went back further, it was probably wrong before, and time must not continue there.
pub(super) const CLOCK_BACK_MAX: Duration = Duration::from_secs(3_600);

/// Writes the file: the time of the stop and of the ledger's start, the shards, and the reservations.
pub(super) fn write(dir: &Path, ledger: &LocalLedger, now: Now) -> io::Result<Extent> {
    let mut file = BufWriter::new(private_fs::create(&dir.join(PARTIAL_NAME))?);
    file.write_all(&frames::MAGIC)?;
    let mut written = Extent::default();
    let mut push = |write: &mut dyn FnMut(&mut Vec<u8>)| {
        let mut buffer = Vec::new();
        frames::push(&mut buffer, write);
        written.extend(&buffer);
        file.write_all(&buffer)
    };
    let started = ledger.shards.first().map_or(now, |shard| shard.lock().started_at());
    let times =
        [now, started].map(|at| [at.log.as_nanos(), at.epoch.as_nanos()].map(u64::to_le_bytes));
    push(&mut |buffer| buffer.extend(times.as_flattened().as_flattened()))?;
    for shard in &ledger.shards {
        push(&mut |buffer| {
            let snapshot = store::ShardSnapshot { accounts: Vec::new(), ..shard.lock().snapshot() };
            SavedPart::encode_shard(snapshot, buffer);
        })?;
    }
    let reservations = ledger.reservations.lock();
    for part in Vec::from_iter(reservations.iter_after(None)).chunks(RESERVATIONS_PER_PART) {
        push(&mut |buffer| part.iter().for_each(|it| SavedPart::encode_reservation(it, buffer)))?;
    }
    file.into_inner()?.sync_all()?;
    fs::rename(dir.join(PARTIAL_NAME), dir.join(NAME))?;
    File::open(dir)?.sync_all()?;
    Ok(written)
}

/// The saved ledger, and the time that it has reached at `wall`. `None` if there is no usable file.
pub(super) fn load(
    files: &Inventory,
    bounds: ShardBounds,
    wall: Wall,
) -> Option<(LocalLedger, Now)> {
    let path = files.dir.join(NAME);
    let expected = files.end.filter(|_| !files.is_outrun()).map(|end| end.saved);
    if !path.exists() && expected.is_none_or(|expected| expected.bytes == 0) {
        return None;
    }
    let restored = read(&path, expected, bounds, wall).inspect_err(|error| {
        log!(
            events::COUNTERS_NOT_RESTORED,
            file = %path.display(),
            %error,
            "cannot restore the counters of the last stop; short windows start over, as after a crash"
        );
    });
    restored.ok()
}

pub(super) fn remove(dir: &Path) -> io::Result<()> {
    let path = dir.join(NAME);
    if !path.exists() {
        return Ok(());
    }
    fs::remove_file(&path).and_then(|()| File::open(dir)?.sync_all()).map_err(in_file(&path))
}

fn read(
    path: &Path,
    expected: Option<Extent>,
    bounds: ShardBounds,
    wall: Wall,
) -> io::Result<(LocalLedger, Now)> {
    let damaged = || io::Error::other("the file is damaged, or not from the last run");
    let mut reader = Reader::open(path, PART_BYTES_MAX)?;
    let [stopped, started] = reader.next_record()?.and_then(read_times).ok_or_else(damaged)?;
    let now = resume(stopped, wall)?;
    let mut ledger = LocalLedger::new(bounds, started);
    let mut reservations = Vec::new();
    let mut refused = 0;
    while let Some(bytes) = reader.next_record()? {
        let part = SavedPart::decode(bytes).map_err(io::Error::other)?;
        reservations.extend(part.reservations);
        refused += part.shard.map_or(0, |shard| store::adopt(&mut ledger, &shard, now));
    }
    // An older file would bring back reservations that have been billed since.
    if !reader.is_at_end()? || expected.is_some_and(|expected| expected != reader.intact) {
        return Err(damaged());
    }
    if refused > 0 {
        let error = format!("{refused} counters do not fit; raise `counter_store.max_size`");
        log!(events::COUNTERS_NOT_RESTORED, file = %path.display(), error, "cannot restore all counters of the last run");
    }
    *ledger.reservations.lock() =
        Reservations::restore(reservations, RESERVATIONS_MAX, 0).ok_or_else(damaged)?;
    Ok((ledger, now))
}

/// The time at `wall` of a ledger that has ended at `stopped`.
pub(super) fn resume(stopped: Now, wall: Wall) -> io::Result<Now> {
    if stopped.epoch.since(wall) > CLOCK_BACK_MAX {
        return Err(io::Error::other("the clock went back by more than an hour"));
    }
    Ok(stopped.plus(wall.since(stopped.epoch)))
}

fn read_times(bytes: &[u8]) -> Option<[Now; 2]> {
    let (numbers @ [_, _, _, _], []) = bytes.as_chunks::<8>() else { return None };
    let number = |at: usize| u64::from_le_bytes(numbers[at]);
    Some([0, 2].map(|at| Now {
        log: LogTime::from_nanos(number(at)),
        epoch: Wall::from_nanos(number(at + 1)),
    }))
}
