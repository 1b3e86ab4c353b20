//! The journal of a single node's durable counters.
//!
//! A record is a counter's new state, written before the call is answered, so the last one wins
//! and `kill -9` loses nothing. A compaction copies every counter to a new file, to which changes
//! go meanwhile, and then deletes the older files.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tollgate_core::bill::BillKind;
use tollgate_core::store::Accounts;
use tollgate_proto::log::{JournalRecord, TopUpRecords};
use tollgate_raft::durable::{FileWatch, LogEnd, TailWatch, available_bytes, log_allowance};
use tollgate_runtime::private_fs;

use super::end::{END, END_COPY, FileEnd, JournalEnd, RECORDS_DIR, RecordsEnd, this_boot};
use super::frames::{self, Extent};
use super::inventory::{Inventory, announce_journal, journal_path, list_journals};
use super::journal_writer::Writer;
use crate::events::{self, log};
use crate::ledger::LocalLedger;

/// A new file, until a start may read it.
const PARTIAL_NAME: &str = "journal.new";

/// Bytes that a compaction copies between syncs, for which the changes among them wait.
const SYNC_EVERY: u64 = 8 << 20;

/// A journal is compacted when it has grown by its compacted size, and at least by this, unless its
/// volume lacks the room.
const GROWTH_MIN: u64 = 16 << 20;

/// Counters that a compaction copies under one lock.
pub(super) const COPIED_PER_LOCK: usize = 128;

/// The files to which a ledger's changes go.
pub(in crate::ledger) struct Journal {
    dir: PathBuf,
    records_dir: PathBuf,
    /// Lock it after any shard, never before.
    writer: Mutex<Writer>,
    /// From a failed write until the end of the next compaction.
    has_fault: AtomicBool,
    pub(super) precedes_level_24: AtomicBool,
    tails: Mutex<TailWatch>,
}

/// The conditions under which a journal record may omit the unchanged parts of its counter.
#[derive(Clone, Copy)]
struct Partial {
    /// Whether it may build on the file before: a power loss can cut that file's unsynced tail, and
    /// still leave this one.
    is_base_synced: bool,
    top_ups: TopUpRecords,
}

impl Journal {
    /// Continues the journal that `ledger` was read from, in a new file.
    pub(super) fn start(
        files: &Inventory,
        only_file: Option<FileEnd>,
        ledger: &LocalLedger,
    ) -> Self {
        for shard in &ledger.shards {
            let mut shard = shard.lock();
            shard.accounts_mut().track_changes();
            shard.track_lasting();
        }
        let end = JournalEnd {
            secret: files.secret.unwrap_or_default(),
            revision: files.end.map_or(0, |end| end.revision),
            boot: this_boot(),
            current: only_file.unwrap_or_default(),
            ..JournalEnd::default()
        };
        let journal = Self {
            dir: files.dir.clone(),
            records_dir: files.data_dir.join(RECORDS_DIR),
            writer: Mutex::new(Writer { end, ..Writer::default() }),
            has_fault: AtomicBool::new(false),
            precedes_level_24: AtomicBool::new(false),
            tails: Mutex::default(),
        };
        let started = match only_file.filter(|file| file.written.bytes > 0) {
            Some(file) => journal.continue_after(file.number),
            None => journal.rewrite(ledger),
        };
        // A full disk must not keep the other limits from working.
        if let Err(error) = started {
            journal.fail(&mut journal.writer.lock(), &error);
        }
        journal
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

    /// Writes the records of admissions and the changes of locked shards at once.
    #[inline(never)]
    pub(in crate::ledger) fn append_changes<'a>(
        &self,
        records: &[u8],
        shards: impl IntoIterator<Item = &'a mut Accounts>,
    ) {
        self.append(|buffer, Partial { is_base_synced, top_ups }| {
            buffer.extend(records);
            for accounts in shards {
                accounts.take_changes(|key, before, after| {
                    let before = before.filter(|_| is_base_synced);
                    frames::push(buffer, |buffer| {
                        JournalRecord::encode(key, before, after, top_ups, buffer);
                    });
                });
            }
        });
    }

    /// Flushes the changes so far to the disk, and returns whether that has worked. It leaves the
    /// file `end` to the next [`Self::sync`], because a start also reads the records beyond it.
    pub(super) fn sync_changes(&self) -> bool {
        let writer = self.writer.lock();
        let files = [writer.previous.clone(), writer.file.clone()];
        drop(writer);
        if let Err(error) = files.iter().flatten().try_for_each(|file| file.sync_data()) {
            self.fail(&mut self.writer.lock(), &error);
        }
        !self.has_fault()
    }

    /// Flushes the file to the disk, and compacts it if it has grown or failed.
    pub(super) fn maintain(&self, ledger: &LocalLedger) {
        // A rewrite must not touch files that someone else has put there.
        let watch = self.writer.lock().end_watch.clone();
        let result = watch.map_or(Ok(()), |watch| watch.check()).and_then(|()| {
            self.check_file();
            if self.has_fault() { self.rewrite(ledger) } else { self.compact(ledger) }
        });
        if let Err(error) = result {
            self.fail(&mut self.writer.lock(), &error);
        }
    }

    /// Fails a file that another program has changed, which leads to a rewrite.
    pub(super) fn check_file(&self) {
        let FileEnd { number, written, .. } = self.writer.lock().end.current;
        let file = written.in_file(journal_path(&self.dir, number));
        if let Some(lost) = self.tails.lock().find_lost([file]) {
            let message = format!("{} was deleted or overwritten while in use", lost.display());
            self.fail(&mut self.writer.lock(), &io::Error::other(message));
        }
    }

    /// Records an orderly stop, at which the file `saved` was written.
    pub(super) fn close(&self, saved: Extent) -> io::Result<()> {
        self.writer.lock().update_end(|end| end.saved = saved)?;
        self.sync()
    }

    /// Flushes the files to the disk, and then their end.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.follow_records()?;
        let mut writer = self.writer.lock();
        let file = writer.file()?;
        if writer.synced_revision == writer.end.revision {
            return Ok(());
        }
        let previous = writer.previous.clone();
        let written = writer.end.current.written;
        MutexGuard::unlocked(&mut writer, || {
            previous.iter().chain([&file]).try_for_each(|file| file.sync_data())
        })?;
        writer.previous = None;
        writer.update_end(|end| {
            end.previous.synced = end.previous.written;
            end.current.synced = written;
        })?;
        let end = writer.end;
        if end.current.written == written {
            writer.synced_revision = end.revision;
        }
        let end_files = Arc::clone(&writer.end_files);
        drop(writer);
        // In this order, no power loss leaves the copy ahead.
        end_files.first().map_or(Ok(()), File::sync_data)?;
        end_files.get(1).map_or(Ok(()), |copy| end.write(copy))
    }

    /// Notes how far the records' log reaches.
    fn follow_records(&self) -> io::Result<()> {
        // A read can meet a write; the next one then succeeds.
        let Ok(log) = LogEnd::read(&self.records_dir) else { return Ok(()) };
        let records = RecordsEnd { cluster: log.owner.cluster.0, position: log.synced };
        if records == self.writer.lock().end.records {
            return Ok(());
        }
        // Otherwise a power loss could make that log look older than the counters.
        File::open(self.records_dir.join(LogEnd::FILE))?.sync_data()?;
        self.writer.lock().update_end(|end| end.records = records)
    }

    /// Builds on a file that a killed process may have left unsynced.
    fn continue_after(&self, number: u64) -> io::Result<()> {
        let file = File::open(journal_path(&self.dir, number))?;
        file.sync_data()?;
        self.writer.lock().file = Some(Arc::new(file));
        self.publish_end()?;
        self.start_file()
    }

    /// Syncs the journal, and compacts it if that is due, while calls change counters.
    fn compact(&self, ledger: &LocalLedger) -> io::Result<()> {
        self.sync()?;
        let Writer { end, compacted, .. } = *self.writer.lock();
        // The file that a start began has no copies yet, so it serves.
        if end.previous.number == 0 {
            let available = available_bytes(&self.dir).unwrap_or(u64::MAX);
            let growth = compacted.max(GROWTH_MIN).min(log_allowance(available, compacted));
            // A copy that cannot fit would take the room that is left for changes.
            if end.current.written.bytes < compacted + growth || available < compacted {
                return Ok(());
            }
            self.start_file()?;
        }
        self.copy_counters(ledger)?;
        self.writer.lock().update_end(|end| end.previous = FileEnd::default())?;
        self.sync()?;
        self.remove_older_files()
    }

    /// Replaces all files while no change is acknowledged. A failed attempt leaves nothing behind.
    fn rewrite(&self, ledger: &LocalLedger) -> io::Result<()> {
        let (file, current) = self.create_partial()?;
        let mut writer = self.writer.lock();
        writer.file = Some(file);
        writer.previous = None;
        writer.end_files = Arc::default();
        writer.end.previous = FileEnd::default();
        writer.end.current = current;
        drop(writer);
        if let Err(error) = self.copy_counters(ledger) {
            let _ = fs::remove_file(self.dir.join(PARTIAL_NAME));
            return Err(error);
        }
        self.publish_partial(current.number)?;
        self.remove_older_files()?;
        self.publish_end()?;
        let mut writer = self.writer.lock();
        if writer.file.is_some() && writer.fault.take().is_some() {
            self.has_fault.store(false, Ordering::Relaxed);
            log!(events::JOURNAL_RECOVERED, "the durable counters can be written again");
        }
        Ok(())
    }

    /// Appends every admission, bill and counter, and syncs them.
    fn copy_counters(&self, ledger: &LocalLedger) -> io::Result<()> {
        self.copy_admissions(ledger);
        BillKind::ALL.into_iter().for_each(|kind| self.copy_bills(ledger, kind));
        for shard in &ledger.shards {
            let (mut after, mut is_copied) = (None, false);
            while !is_copied {
                let (shard, mut count) = (shard.lock(), 0);
                self.append(|buffer, Partial { top_ups, .. }| {
                    for (key, counter) in shard.accounts().iter_after(after).take(COPIED_PER_LOCK) {
                        frames::push(buffer, |it| {
                            JournalRecord::encode(key, None, Some(counter), top_ups, it);
                        });
                        (after, count) = (Some(key), count + 1);
                    }
                });
                is_copied = count < COPIED_PER_LOCK;
            }
            let FileEnd { written, synced, .. } = self.writer.lock().end.current;
            if written.bytes - synced.bytes >= SYNC_EVERY {
                self.sync()?;
            }
        }
        self.sync()?;
        let mut writer = self.writer.lock();
        writer.compacted = writer.end.current.written.bytes;
        Ok(())
    }

    /// Sends the changes to a new file, which builds on the current one.
    fn start_file(&self) -> io::Result<()> {
        let (file, next) = self.create_partial()?;
        self.publish_partial(next.number)?;
        let mut writer = self.writer.lock();
        writer.previous = Some(writer.file()?);
        writer.file = Some(file);
        writer.update_end(|end| end.previous = std::mem::replace(&mut end.current, next))?;
        drop(writer);
        self.sync()
    }

    fn create_partial(&self) -> io::Result<(Arc<File>, FileEnd)> {
        // A lost file may come back, and must not pass for a newer one.
        let current = self.writer.lock().end.current.number;
        let number = list_journals(&self.dir)?.into_iter().fold(current, u64::max) + 1;
        announce_journal(&self.dir, number)?;
        let mut file = private_fs::create(&self.dir.join(PARTIAL_NAME))?;
        file.write_all(&frames::MAGIC)?;
        file.sync_data()?;
        Ok((Arc::new(file), FileEnd { number, ..FileEnd::default() }))
    }

    fn publish_partial(&self, number: u64) -> io::Result<()> {
        fs::rename(self.dir.join(PARTIAL_NAME), journal_path(&self.dir, number))?;
        File::open(&self.dir)?.sync_all()
    }

    fn publish_end(&self) -> io::Result<()> {
        self.follow_records()?;
        let end = self.writer.lock().end;
        let created = end.create(&self.dir, END);
        // A failed attempt may have replaced the file too.
        let watch = FileWatch::new(self.dir.join(END));
        self.writer.lock().end_watch = watch;
        let mut files = vec![created?];
        if self.records_dir.exists() {
            files.push(end.create(&self.records_dir, END_COPY)?);
        }
        self.writer.lock().end_files = files.into();
        Ok(())
    }

    fn remove_older_files(&self) -> io::Result<()> {
        let current = self.writer.lock().end.current.number;
        let mut older = list_journals(&self.dir)?.into_iter().filter(|number| *number < current);
        older.try_for_each(|number| fs::remove_file(journal_path(&self.dir, number)))
    }

    fn append(&self, write: impl FnOnce(&mut Vec<u8>, Partial)) {
        let writer = &mut *self.writer.lock();
        writer.buffer.clear();
        let is_base_synced = writer.end.previous.synced == writer.end.previous.written;
        let top_ups = match self.precedes_level_24.load(Ordering::Relaxed) {
            true => TopUpRecords::WholeList,
            false => TopUpRecords::Single,
        };
        write(&mut writer.buffer, Partial { is_base_synced, top_ups });
        if let Err(error) = writer.write_buffer() {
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

/// Leaves out the secret.
impl fmt::Debug for Journal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Journal").field("dir", &self.dir).finish_non_exhaustive()
    }
}

#[cfg(test)]
#[path = "journal_tests.rs"]
mod tests;
