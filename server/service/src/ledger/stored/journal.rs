//! The journal of a single node's durable counters.
//!
//! A record is a counter's whole state, written before the call is answered, so the last one wins
//! and `kill -9` loses nothing. A compaction copies every counter to a new file, to which changes
//! go meanwhile, and then deletes the older files.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tollgate_core::store::Accounts;
use tollgate_proto::log::JournalRecord;
use tollgate_runtime::private_fs;

use super::{frames, in_file};
use crate::events::{self, log};
use crate::ledger::LocalLedger;

const PREFIX: &str = "journal-";

/// More than a counter with every bound reached.
const RECORD_BYTES_MAX: usize = 16 << 10;

/// A journal is compacted when it has grown by its compacted size, and at least by this.
const GROWTH_MIN: u64 = 16 << 20;

/// Counters that a compaction copies under one lock.
const COPIED_PER_LOCK: usize = 128;

/// The files to which a ledger's changes go.
#[derive(Debug)]
pub(in crate::ledger) struct Journal {
    dir: PathBuf,
    /// Lock it after any shard, never before.
    writer: Mutex<Writer>,
    /// From a failed write until the end of the next compaction.
    has_fault: AtomicBool,
}

#[derive(Debug, Default)]
struct Writer {
    /// `None` after a failure, because the file then lacks a change.
    file: Option<Arc<File>>,
    number: u64,
    size: u64,
    synced_size: u64,
    compact_at: u64,
    fault: Option<String>,
    buffer: Vec<u8>,
}

impl Journal {
    /// Reads the files in `dir` into `ledger`, and starts a new one.
    pub(super) fn open(dir: &Path, ledger: &LocalLedger) -> io::Result<Self> {
        let files = list(dir)?;
        for (_, path) in &files {
            let apply = |bytes: &[u8]| {
                let record = JournalRecord::decode(bytes).map_err(io::Error::other)?;
                let key = record.key;
                let Some(mut shard) = ledger.shard(key).map(Mutex::lock) else { return Ok(()) };
                let counter = record.apply(shard.accounts().get(key));
                shard.accounts_mut().set(key, counter);
                Ok(())
            };
            let bytes = frames::read(path, RECORD_BYTES_MAX, apply).map_err(in_file(path))?;
            if bytes > 0 {
                log!(
                    events::COUNTERS_DAMAGED,
                    file = %path.display(),
                    bytes,
                    "skipped damaged records; some durable counters may lack their latest hits"
                );
            }
        }
        ledger.shards.iter().for_each(|shard| shard.lock().accounts_mut().track_changes());
        let writer =
            Mutex::new(Writer { number: files.last().map_or(0, |it| it.0), ..Writer::default() });
        let journal = Self { dir: dir.to_owned(), writer, has_fault: AtomicBool::new(false) };
        // A full disk must not keep the other limits from working.
        if let Err(error) = journal.start_file() {
            journal.fail(&mut journal.writer.lock(), &error);
        }
        Ok(journal)
    }

    /// Whether changes may be in memory alone.
    #[inline]
    pub(in crate::ledger) fn has_fault(&self) -> bool {
        self.has_fault.load(Ordering::Relaxed)
    }

    /// The cause of a fault.
    pub(super) fn fault(&self) -> Option<String> {
        self.writer.lock().fault.clone()
    }

    /// Writes the changes of a locked shard.
    #[inline(never)]
    pub(in crate::ledger) fn append_changes(&self, accounts: &mut Accounts) {
        self.append(|buffer| {
            accounts.take_changes(|key, before, after| {
                frames::push(buffer, |buffer| JournalRecord::encode(key, before, after, buffer));
            });
        });
    }

    /// Flushes the file to the disk, and compacts it if it has grown or failed.
    pub(super) fn maintain(&self, ledger: &LocalLedger) {
        let is_due = {
            let writer = self.writer.lock();
            writer.file.is_none() || writer.size >= writer.compact_at
        };
        if let Err(error) = if is_due { self.compact(ledger) } else { self.sync() } {
            self.fail(&mut self.writer.lock(), &error);
        }
    }

    /// Flushes the file to the disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        let mut writer = self.writer.lock();
        let file = writer
            .file
            .clone()
            .ok_or_else(|| io::Error::other(writer.fault.clone().unwrap_or_default()))?;
        let size = writer.size;
        let is_synced = std::mem::replace(&mut writer.synced_size, size) == size;
        drop(writer);
        if is_synced { Ok(()) } else { file.sync_data() }
    }

    fn compact(&self, ledger: &LocalLedger) -> io::Result<()> {
        // A failed attempt leaves an empty file, of which there must not be one for each second.
        for (_, path) in list(&self.dir)? {
            if self.has_fault() && fs::metadata(&path)?.len() <= frames::MAGIC.len() as u64 {
                fs::remove_file(path)?;
            }
        }
        // The file that `open` started has no copies yet, so it serves.
        if self.has_fault() || self.writer.lock().compact_at > 0 {
            self.start_file()?;
        }
        for shard in &ledger.shards {
            let (mut after, mut is_copied) = (None, false);
            while !is_copied {
                let (shard, mut count) = (shard.lock(), 0);
                self.append(|buffer| {
                    for (key, counter) in shard.accounts().iter_after(after).take(COPIED_PER_LOCK) {
                        frames::push(buffer, |it| {
                            JournalRecord::encode(key, None, Some(counter), it);
                        });
                        (after, count) = (Some(key), count + 1);
                    }
                });
                is_copied = count < COPIED_PER_LOCK;
            }
        }
        self.sync()?;
        let number = self.writer.lock().number;
        list(&self.dir)?
            .iter()
            .filter(|it| it.0 < number)
            .try_for_each(|it| fs::remove_file(&it.1))?;
        let mut writer = self.writer.lock();
        writer.compact_at = writer.size + writer.size.max(GROWTH_MIN);
        if writer.file.is_some() && writer.fault.take().is_some() {
            self.has_fault.store(false, Ordering::Relaxed);
            log!(events::JOURNAL_RECOVERED, "the durable counters can be written again");
        }
        Ok(())
    }

    fn start_file(&self) -> io::Result<()> {
        let number = self.writer.lock().number + 1;
        let mut file = private_fs::create(&self.dir.join(format!("{PREFIX}{number}")))?;
        file.write_all(&frames::MAGIC)?;
        File::open(&self.dir)?.sync_all()?;
        let mut writer = self.writer.lock();
        (writer.file, writer.number) = (Some(Arc::new(file)), number);
        (writer.size, writer.synced_size) = (0, u64::MAX);
        Ok(())
    }

    fn append(&self, write: impl FnOnce(&mut Vec<u8>)) {
        let writer = &mut *self.writer.lock();
        writer.buffer.clear();
        write(&mut writer.buffer);
        writer.size += writer.buffer.len() as u64;
        if let Some(Err(error)) = writer.file.as_deref().map(|mut it| it.write_all(&writer.buffer))
        {
            self.fail(writer, &error);
        }
    }

    #[cold]
    fn fail(&self, writer: &mut Writer, error: &io::Error) {
        writer.file = None;
        self.has_fault.store(true, Ordering::Relaxed);
        if writer.fault.is_none() {
            writer.fault = Some(error.to_string());
            log!(
                events::JOURNAL_FAILED,
                folder = %self.dir.display(),
                %error,
                "cannot write the durable counters; their limits return 503 until the disk is repaired"
            );
        }
    }
}

/// The journal's files with their numbers, oldest first.
fn list(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let number =
            path.file_name().and_then(|name| name.to_str()?.strip_prefix(PREFIX)?.parse().ok());
        files.extend(number.map(|number| (number, path)));
    }
    files.sort_unstable();
    Ok(files)
}
