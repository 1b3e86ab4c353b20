//! Tracks a log's segment files: their sizes, syncing and deletion.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::dir::{Dir, WritableFile};
use crate::disk_health::{DiskHealth, DiskOperation};
use crate::types::LogId;

const SUFFIX: &str = ".log";

/// A segment's file.
pub(super) struct Segment {
    pub(super) number: u64,
    /// The last entry before this segment.
    pub(super) last: Option<LogId>,
    /// Bytes that are written.
    pub(super) bytes: u64,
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
    /// Whether anything was written that no sync covers.
    is_dirty: AtomicBool,
}

impl Segments {
    pub(super) fn new(
        dir: Arc<dyn Dir>,
        segments: VecDeque<Segment>,
        health: Arc<DiskHealth>,
    ) -> Self {
        let (last_failed, is_dirty) = Default::default();
        Self { folder: dir, list: Mutex::new(segments), health, last_failed, is_dirty }
    }

    pub(super) fn add(&self, segment: Segment) {
        self.list.lock().push_back(segment);
        self.is_dirty.store(true, Ordering::Release);
    }

    /// Updates the last segment's length.
    pub(super) fn set_last_len(&self, bytes: u64) {
        if let Some(last) = self.list.lock().back_mut() {
            last.bytes = bytes;
        }
        self.is_dirty.store(true, Ordering::Release);
    }

    /// Whether a sync would have anything to do.
    pub(super) fn is_dirty(&self) -> bool {
        self.is_dirty.load(Ordering::Acquire)
    }

    /// The number of segments, and their size in bytes.
    pub(super) fn size(&self) -> (usize, u64) {
        let list = self.list.lock();
        (list.len(), list.iter().map(|segment| segment.bytes).sum())
    }

    /// Removes, oldest first, the segments with nothing beyond `upto`, which a durable snapshot
    /// covers.
    pub(super) fn remove_covered(&self, upto: LogId) -> io::Result<()> {
        loop {
            let first = {
                let mut list = self.list.lock();
                if !is_first_covered(&list, upto) {
                    return Ok(());
                }
                list.pop_front()
            };
            let Some(first) = first else { return Ok(()) };
            self.folder.remove(&segment_name(first.number))?;
        }
    }

    /// Returns when all that was written before is on the disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.is_dirty.swap(false, Ordering::AcqRel);
        // Both under one lock: a segment added in between would count as synced.
        let (unsynced, last): (Vec<_>, _) = {
            let list = self.list.lock();
            let files = list.iter().filter_map(|segment| segment.unsynced.clone());
            (files.collect(), list.back().map_or(0, |last| last.number))
        };
        let synced = unsynced.iter().try_for_each(|file| file.sync());
        let synced = synced.and_then(|()| self.folder.sync());
        let synced = synced.inspect_err(|_| self.mark_failed(last));
        self.health.record(DiskOperation::Sync, &synced);
        synced?;
        let mut list = self.list.lock();
        let closed = list.iter_mut().filter(|segment| segment.number < last);
        closed.for_each(|segment| segment.unsynced = None);
        Ok(())
    }

    /// Stops trusting the segments up to this one. After a failed sync, the kernel may drop data
    /// and report the next sync as successful. So the log continues in a new segment, whose header
    /// lets replay detect such a loss, and a snapshot replaces the failed ones.
    pub(super) fn mark_failed(&self, number: u64) {
        self.last_failed.fetch_max(number, Ordering::Relaxed);
        self.is_dirty.store(true, Ordering::Release);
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

fn is_first_covered(list: &VecDeque<Segment>, upto: LogId) -> bool {
    list.get(1).and_then(|next| next.last).is_some_and(|last| last.index <= upto.index)
}

/// The name of a segment's file.
pub(super) fn segment_name(number: u64) -> String {
    format!("{number:016}{SUFFIX}")
}

/// The number of the segment whose file has this name.
pub(super) fn segment_number(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX)?.parse().ok()
}
