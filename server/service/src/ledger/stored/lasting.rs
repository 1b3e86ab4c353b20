//! Saves a running node's bans and long windows every second, so that they outlast a crash.
//!
//! Each record has its time, the keys of removed counters, and the new states of others: first
//! the packed ones, and then the rest as in a snapshot. The last state of a counter wins. No call
//! waits for this file, so a damaged record costs only its counters' latest hits, and never stops a
//! start.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _};
use tollgate_core::key::Key;
use tollgate_core::store::{self, LastingBatch, Shard, ShardBounds};
use tollgate_core::time::{LogTime, Now, Wall};
use tollgate_proto::log::SavedPart;
use tollgate_raft::durable::{FileWatch, SYNC_INTERVAL, available_bytes};
use tollgate_runtime::private_fs;

use super::frames::{self, Reader};
use super::saved;
use crate::events::{self, log};
use crate::ledger::{Ledger, LocalLedger};

pub(super) const NAME: &str = "lasting";
const PARTIAL_NAME: &str = "lasting.new";

/// More than a batch of sliding windows at their largest.
const RECORD_BYTES_MAX: usize = 8 << 20;

/// The file is rewritten when it has grown by its rewritten size, and at least by this.
const GROWTH_MIN: u64 = 16 << 20;

/// The wait after a failure, because each attempt writes all counters.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The writer of a running node.
pub(super) struct LastingFile<'a> {
    dir: PathBuf,
    ledger: &'a Ledger,
    local: &'a LocalLedger,
    /// The file that a start would read; `None` after a failure, because it then lacks changes.
    current: Option<Output>,
    /// Its size after the last rewrite; `None` if a rewrite is due.
    rewritten_bytes: Option<u64>,
    retry_at: Option<LogTime>,
    flushed_at: LogTime,
}

struct Output {
    file: File,
    watch: Option<FileWatch>,
    bytes: u64,
    is_synced: bool,
}

impl<'a> LastingFile<'a> {
    /// Continues the last run's file until it has been rewritten.
    pub(super) fn open(dir: &Path, ledger: &'a Ledger, local: &'a LocalLedger) -> Self {
        let path = dir.join(NAME);
        let file = File::options().append(true).open(&path);
        Self {
            dir: dir.to_owned(),
            ledger,
            local,
            current: file.ok().map(|file| Output::new(file, path)),
            rewritten_bytes: None,
            retry_at: None,
            flushed_at: ledger.local_now().log,
        }
    }

    /// Saves the changes every second, until the sender of `stopped` is dropped.
    pub(super) fn run(mut self, stopped: &Receiver<()>) {
        let is_stopping = || stopped.try_recv() == Err(TryRecvError::Disconnected);
        self.save(&is_stopping);
        while stopped.recv_timeout(SYNC_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            self.save(&is_stopping);
        }
        self.save(&|| true);
    }

    /// Saves the changes, and rewrites the file if that is due.
    pub(super) fn save(&mut self, is_stopping: &dyn Fn() -> bool) {
        // The directory may be another by now, and the journal needs its room more.
        if self.ledger.has_disk_fault() {
            self.current = None;
            self.rewritten_bytes = None;
        }
        let mut result = self.flush(None);
        if result.is_ok() && self.is_rewrite_due() {
            result = self.rewrite(is_stopping);
        }
        let Err(error) = result else { return };
        if self.retry_at.is_none() {
            log!(
                events::COUNTERS_NOT_SAVED,
                folder = %self.dir.display(),
                %error,
                "cannot save bans and long windows, so a crash would lose their latest hits"
            );
        }
        self.current = None;
        self.rewritten_bytes = None;
        self.retry_at = Some(self.ledger.local_now().log.plus(RETRY_INTERVAL));
    }

    fn is_rewrite_due(&self) -> bool {
        let is_waiting = self.retry_at.is_some_and(|at| self.ledger.local_now().log < at);
        if is_waiting || self.ledger.has_disk_fault() {
            return false;
        }
        let (Some(current), Some(rewritten)) = (&self.current, self.rewritten_bytes) else {
            return true;
        };
        let is_replaced = current.watch.as_ref().is_some_and(|watch| watch.check().is_err());
        is_replaced || current.bytes >= rewritten + rewritten.max(GROWTH_MIN)
    }

    /// Appends the changes to the current file, and to the one that is going to replace it. Without
    /// a file it drops them, so that they take no memory.
    fn flush(&mut self, mut next: Option<&mut Output>) -> io::Result<()> {
        self.flushed_at = self.ledger.local_now().log;
        let mut append = |batch: LastingBatch| -> io::Result<()> {
            let record = encode(batch, self.ledger.local_now());
            for output in self.current.iter_mut().chain(next.as_deref_mut()) {
                output.append(&record, &self.dir)?;
            }
            Ok(())
        };
        let mut batch = LastingBatch::default();
        for shard in &self.local.shards {
            while !shard.lock().take_lasting_changes(&mut batch) {
                append(std::mem::take(&mut batch))?;
            }
        }
        if !batch.is_empty() {
            append(batch)?;
        }
        self.current.as_mut().map_or(Ok(()), Output::sync)
    }

    fn rewrite(&mut self, is_stopping: &dyn Fn() -> bool) -> io::Result<()> {
        let partial = self.dir.join(PARTIAL_NAME);
        let mut next = Output::new(private_fs::create(&partial)?, partial.clone());
        let copied = self.copy_counters(&mut next, is_stopping);
        if !matches!(copied, Ok(true)) {
            let _ = fs::remove_file(&partial);
            return copied.map(drop);
        }
        fs::rename(&partial, self.dir.join(NAME))?;
        File::open(&self.dir)?.sync_all()?;
        next.watch = FileWatch::new(self.dir.join(NAME));
        self.rewritten_bytes = Some(next.bytes);
        self.current = Some(next);
        self.retry_at = None;
        Ok(())
    }

    /// Writes all lasting counters, and the changes meanwhile. False if the node stops first.
    fn copy_counters(
        &mut self,
        next: &mut Output,
        is_stopping: &dyn Fn() -> bool,
    ) -> io::Result<bool> {
        next.append(&frames::MAGIC, &self.dir)?;
        let local = self.local;
        for shard in &local.shards {
            let mut position = Some(0);
            while let Some(from) = position {
                let mut batch = LastingBatch::default();
                position = shard.lock().copy_lasting(from, &mut batch);
                if !batch.is_empty() {
                    next.append(&encode(batch, self.ledger.local_now()), &self.dir)?;
                }
            }
            if self.ledger.local_now().log.since(self.flushed_at) >= SYNC_INTERVAL {
                self.flush(Some(next))?;
                if is_stopping() {
                    return Ok(false);
                }
            }
        }
        next.sync()?;
        Ok(true)
    }
}

impl Output {
    fn new(file: File, path: PathBuf) -> Self {
        Self { file, watch: FileWatch::new(path), bytes: 0, is_synced: true }
    }

    /// Anybody can create counters, so this file must not take the room that balances need.
    fn append(&mut self, record: &[u8], dir: &Path) -> io::Result<()> {
        self.bytes += record.len() as u64;
        if available_bytes(dir).is_ok_and(|available| available < self.bytes) {
            return Err(io::Error::other(
                "they would take more than half of the volume's free space; enlarge the volume, or \
                 lower `counter_store.max_size`",
            ));
        }
        self.is_synced = false;
        self.file.write_all(record)
    }

    fn sync(&mut self) -> io::Result<()> {
        if !self.is_synced {
            self.file.sync_data()?;
            self.is_synced = true;
        }
        Ok(())
    }
}

fn encode(mut batch: LastingBatch, now: Now) -> Vec<u8> {
    // With room for the rest of a record that has only packed counters.
    let mut buffer = Vec::with_capacity(batch.packed.len() + 256);
    frames::push(&mut buffer, |record| {
        record.put_u64_le(now.log.as_nanos());
        record.put_u64_le(now.epoch.as_nanos());
        record.put_u64_le(batch.removed.len() as u64);
        for key in batch.removed.drain(..) {
            record.put_u64_le(key.high());
            record.put_u64_le(key.low());
        }
        record.put_u64_le(batch.packed.len() as u64);
        record.extend_from_slice(&batch.packed);
        SavedPart::encode_shard(batch.into_snapshot(now), record);
    });
    buffer
}

/// The ledger of a node that has crashed, and the time that it has reached at `wall`. It starts then,
/// because all its other counters are lost. `None` if there is no usable file.
pub(super) fn load(dir: &Path, bounds: ShardBounds, wall: Wall) -> Option<(LocalLedger, Now)> {
    let path = dir.join(NAME);
    if !path.exists() {
        return None;
    }
    match read(&path, bounds, wall) {
        Ok(restored) => restored,
        Err(error) => {
            warn(&path, &error.to_string());
            None
        }
    }
}

/// Removes a file that this run has not read, because its times would not fit the new ones.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn read(path: &Path, bounds: ShardBounds, wall: Wall) -> io::Result<Option<(LocalLedger, Now)>> {
    let mut written_at = None;
    read_records(path, |mut record| {
        written_at = Some(read_time(&mut record)?);
        Ok(())
    })?;
    let Some(written_at) = written_at else { return Ok(None) };
    let now = saved::resume(written_at, wall)?;
    let mut ledger = LocalLedger::new(bounds, now);
    let mut refused = 0;
    let damaged_bytes = read_records(path, |mut record| {
        read_time(&mut record)?;
        let mut removed = Vec::new();
        for _ in 0..record.try_get_u64_le()? {
            removed.push(Key::from_halves(record.try_get_u64_le()?, record.try_get_u64_le()?));
        }
        let packed = read_packed(&mut record, now)?;
        if let Some(newer) = SavedPart::decode(record).map_err(io::Error::other)?.shard {
            refused += store::replace(&mut ledger, &removed, &newer, now);
        }
        refused += store::replace(&mut ledger, &[], &packed, now);
        Ok(())
    })?;
    if damaged_bytes > 0 {
        warn(path, &format!("{damaged_bytes} bytes are damaged"));
    }
    if refused > 0 {
        warn(path, &format!("{refused} counters do not fit; raise `counter_store.max_size`"));
    }
    Ok(Some((ledger, now)))
}

/// Visits the intact records, and returns the damaged bytes that no interrupted write explains.
fn read_records(path: &Path, mut visit: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<u64> {
    let mut reader = Reader::open(path, RECORD_BYTES_MAX)?;
    let mut damaged_bytes = 0;
    loop {
        while let Some(record) = reader.next_record()? {
            visit(record)?;
        }
        let Some(gap) = reader.skip_gap()? else { return Ok(damaged_bytes) };
        if !gap.is_torn {
            damaged_bytes += gap.bytes;
        }
    }
}

fn read_packed(record: &mut &[u8], now: Now) -> io::Result<Shard> {
    let length = usize::try_from(record.try_get_u64_le()?).unwrap_or(usize::MAX);
    let batch = record.split_off(..length).and_then(LastingBatch::from_packed);
    let batch = batch.ok_or_else(|| io::Error::other("a record has a malformed counter"))?;
    Shard::from_snapshot(batch.into_snapshot(now)).map_err(io::Error::other)
}

fn read_time(record: &mut &[u8]) -> io::Result<Now> {
    let log = LogTime::from_nanos(record.try_get_u64_le()?);
    let epoch = Wall::from_nanos(record.try_get_u64_le()?);
    Ok(Now { log, epoch })
}

fn warn(path: &Path, error: &str) {
    log!(
        events::COUNTERS_NOT_RESTORED,
        file = %path.display(),
        error,
        "cannot restore all bans and long windows of the last run"
    );
}

#[cfg(test)]
#[path = "lasting_tests.rs"]
mod tests;
