//! Tracks a log's segment files: their sizes, syncing and deletion.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::dir::{Dir, TEMP_SUFFIX, WritableFile};
use super::end::{LogEnd, LogPosition};
use super::{FileWatch, TailWatch, WrittenFile};
use crate::disk_health::{DiskHealth, DiskOperation};
use crate::events::{self, log};
use crate::types::LogId;

const SUFFIX: &str = ".log";

/// A segment's file.
pub(super) struct Segment {
    pub(super) number: u64,
    /// The last entry before this segment.
    pub(super) last: Option<LogId>,
    /// Bytes that are written.
    pub(super) bytes: u64,
    /// The CRC-32 of the written bytes, if this process wrote the segment.
    pub(super) checksum: Option<u32>,
    /// The file, while it may have unsynced data.
    pub(super) unsynced: Option<Arc<dyn WritableFile>>,
}

/// All segments of a log, in their order.
pub(super) struct Segments {
    pub(super) folder: Arc<dyn Dir>,
    list: Mutex<VecDeque<Segment>>,
    pub(super) health: Arc<DiskHealth>,
    /// The last segment whose write or sync failed; zero if none did.
    last_failed: AtomicU64,
    /// The last segment at the time when one was found lost.
    last_lost: AtomicU64,
    /// The content of `end_file`, locked while that is written.
    end: Mutex<LogEnd>,
    end_file: Arc<dyn WritableFile>,
    end_watch: Option<FileWatch>,
    /// Locked while segments are checked or removed.
    tails: Mutex<TailWatch>,
    is_end_unsynced: AtomicBool,
    /// Held during a sync: the kernel reports a failure to only one caller.
    syncing: Mutex<()>,
    /// The size at which a segment is closed, so that a small volume can get its room back.
    pub(super) segment_bytes_max: AtomicU64,
}

impl Segments {
    /// Takes over segments that are synced up to `end`.
    pub(super) fn new(
        dir: Arc<dyn Dir>,
        segments: VecDeque<Segment>,
        end: LogEnd,
        health: Arc<DiskHealth>,
    ) -> io::Result<Self> {
        let temp = format!("{}{TEMP_SUFFIX}", LogEnd::FILE);
        let end_file = dir.create(&temp)?;
        end_file.write_at(&end.encode(), 0)?;
        end_file.sync()?;
        dir.rename(&temp, LogEnd::FILE)?;
        dir.sync()?;
        Ok(Self {
            end_watch: dir.path().and_then(|path| FileWatch::new(path.join(LogEnd::FILE))),
            tails: Mutex::default(),
            folder: dir,
            list: Mutex::new(segments),
            health,
            last_failed: AtomicU64::new(0),
            last_lost: AtomicU64::new(0),
            end: Mutex::new(end),
            end_file,
            is_end_unsynced: AtomicBool::new(false),
            syncing: Mutex::default(),
            segment_bytes_max: AtomicU64::new(u64::MAX),
        })
    }

    /// Fails if the next start would read other files than these.
    pub(super) fn check_in_place(&self) -> io::Result<()> {
        self.end_watch.as_ref().map_or(Ok(()), FileWatch::check)
    }

    /// The directory, unless it was moved or replaced: others' files must stay as they are.
    pub(super) fn own_path(&self) -> Option<&Path> {
        self.folder.path().filter(|_| self.check_in_place().is_ok())
    }

    /// Marks a segment that another program has deleted or overwritten as failed.
    pub(super) fn check_files(&self) {
        let Some(dir) = self.own_path() else { return };
        let mut tails = self.tails.lock();
        let list = self.list.lock();
        let Some((first, last)) = list.front().zip(list.back()) else { return };
        let (first, last) = (first.number, last.number);
        let trusted = list.iter().filter(|it| !self.is_failed(it.number));
        let files = Vec::from_iter(trusted.map(|it| WrittenFile {
            path: dir.join(segment_name(it.number)),
            range: it.checksum.map_or(it.bytes, |_| 0)..it.bytes,
            checksum: it.checksum.unwrap_or(0),
        }));
        drop(list);
        if let Some(file) = tails.find_lost(files) {
            log_lost(&file);
            self.last_lost.store(last, Ordering::Relaxed);
            self.mark_failed(last);
        }
        // An old copy brings back segments that the snapshot covers, and a start would find a gap.
        for name in self.folder.list().unwrap_or_default() {
            if segment_number(&name).is_some_and(|number| number < first)
                && self.check_in_place().is_ok()
            {
                drop(self.folder.remove(&name));
            }
        }
    }

    pub(super) fn end(&self) -> LogEnd {
        *self.end.lock()
    }

    /// Whether a segment may be left that another program has changed.
    pub(super) fn has_lost(&self) -> bool {
        let last_lost = self.last_lost.load(Ordering::Relaxed);
        self.list.lock().front().is_some_and(|first| first.number <= last_lost)
    }

    /// Whether the log has yet to leave a failed segment.
    pub(super) fn is_last_failed(&self) -> bool {
        self.list.lock().back().is_some_and(|last| self.is_failed(last.number))
    }

    pub(super) fn add(&self, segment: Segment) {
        self.list.lock().push_back(segment);
    }

    /// Records the end of the last segment, before what it holds is acknowledged.
    pub(super) fn set_written(
        &self,
        written: LogPosition,
        checksum: u32,
        is_synced: bool,
    ) -> io::Result<()> {
        self.update_end(|end| {
            end.written = written;
            if is_synced {
                end.synced = written;
            }
        })?;
        if let Some(last) = self.list.lock().back_mut() {
            last.bytes = written.offset;
            last.checksum = Some(checksum);
        }
        Ok(())
    }

    /// Records a snapshot that is on the disk.
    pub(super) fn set_snapshot(&self, index: u64) -> io::Result<()> {
        self.update_end(|end| end.snapshot = Some(index))
    }

    fn update_end(&self, change: impl FnOnce(&mut LogEnd)) -> io::Result<()> {
        let mut end = self.end.lock();
        let mut next = *end;
        change(&mut next);
        self.end_file.write_at(&next.encode(), 0)?;
        *end = next;
        self.is_end_unsynced.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Whether a sync may have anything to do. It does not wait for the disk.
    pub(super) fn is_dirty(&self) -> bool {
        self.is_end_unsynced.load(Ordering::Relaxed)
            || self.end.try_lock().is_none_or(|end| end.synced < end.written)
    }

    /// The bytes that a snapshot up to `upto` would free.
    pub(super) fn covered_bytes(&self, upto: LogId) -> u64 {
        let list = self.list.lock();
        let pairs = list.iter().zip(list.iter().skip(1));
        pairs.take_while(|(_, next)| starts_within(next, upto)).map(|(it, _)| it.bytes).sum()
    }

    /// The number of segments, and their size in bytes.
    pub(super) fn size(&self) -> (usize, u64) {
        let list = self.list.lock();
        (list.len(), list.iter().map(|segment| segment.bytes).sum())
    }

    /// Removes, oldest first, the segments with nothing beyond `upto`, which a durable snapshot
    /// covers.
    pub(super) fn remove_covered(&self, upto: LogId) -> io::Result<()> {
        self.remove_while(|list| is_first_covered(list, upto))
    }

    /// Removes the oldest segment for as long as the list shows that it is needless.
    pub(super) fn remove_while(
        &self,
        is_needless: impl Fn(&VecDeque<Segment>) -> bool,
    ) -> io::Result<()> {
        // The next segment's header takes over the vote, so it must be on the disk.
        let synced = self.end.lock().synced.segment;
        let _tails = self.tails.lock();
        loop {
            let first = {
                let list = self.list.lock();
                if !is_needless(&list) || list[0].number >= synced {
                    return Ok(());
                }
                list[0].number
            };
            self.folder.remove_if_exists(&segment_name(first))?;
            // Removals in another order would leave a gap, so one that failed is repeated first.
            self.folder.sync()?;
            self.list.lock().pop_front_if(|segment| segment.number == first);
        }
    }

    /// Returns when all that was written before is on the disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        let _syncing = self.syncing.lock();
        let end = *self.end.lock();
        if end.synced == end.written {
            return Ok(());
        }
        let (unsynced, last): (Vec<_>, _) = {
            let list = self.list.lock();
            let files = list.iter().filter_map(|segment| segment.unsynced.clone());
            (files.collect(), list.back().map_or(0, |last| last.number))
        };
        self.health.begin_sync();
        let synced = unsynced.iter().try_for_each(|file| file.sync()).and_then(|()| {
            self.check_in_place()?;
            if end.synced.segment < end.written.segment {
                self.folder.sync()?;
            }
            self.update_end(|next| next.synced = end.written)
        });
        let synced = synced.inspect_err(|_| self.mark_failed(last));
        self.health.record(DiskOperation::Sync, &synced);
        synced?;
        let mut list = self.list.lock();
        let closed = list.iter_mut().filter(|segment| segment.number < end.written.segment);
        closed.for_each(|segment| segment.unsynced = None);
        Ok(())
    }

    /// Syncs the log and then its end, so that damage to it shows after a power loss too.
    pub(super) fn sync_with_end(&self) -> io::Result<()> {
        self.sync()?;
        self.sync_end()
    }

    /// Returns when the file `end` is on the disk.
    pub(super) fn sync_end(&self) -> io::Result<()> {
        self.is_end_unsynced.store(false, Ordering::Relaxed);
        self.end_file.sync()
    }

    /// Stops trusting the segments up to this one. After a failed sync, the kernel may drop data
    /// and report the next sync as successful. So the log continues in a new segment, whose header
    /// lets replay detect such a loss, and a snapshot replaces the failed ones.
    pub(super) fn mark_failed(&self, number: u64) {
        self.last_failed.fetch_max(number, Ordering::Relaxed);
    }

    pub(super) fn is_failed(&self, number: u64) -> bool {
        number <= self.last_failed.load(Ordering::Relaxed)
    }

    /// Whether a snapshot up to `upto` would replace a failed segment.
    pub(super) fn covers_failed(&self, upto: LogId) -> bool {
        let list = self.list.lock();
        is_first_covered(&list, upto)
            && list.front().is_some_and(|first| self.is_failed(first.number))
    }
}

pub(super) fn log_lost(file: &Path) {
    log!(
        events::DATA_FILE_LOST,
        file = %file.display(),
        "a file in use was deleted or overwritten; writing its data again from memory"
    );
}

fn is_first_covered(list: &VecDeque<Segment>, upto: LogId) -> bool {
    list.get(1).is_some_and(|next| starts_within(next, upto))
}

/// Whether no entry before `segment` comes after `upto`.
fn starts_within(segment: &Segment, upto: LogId) -> bool {
    segment.last.is_none_or(|last| last.index <= upto.index)
}

/// The name of a segment's file.
pub(super) fn segment_name(number: u64) -> String {
    format!("{number:016}{SUFFIX}")
}

/// The number of the segment whose file has this name.
pub(super) fn segment_number(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX)?.parse().ok()
}
