//! Tracks a log's segment files: their sizes, syncing and deletion.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::dir::{Dir, WritableFile};
use crate::types::LogId;

const SUFFIX: &str = ".log";

/// A segment's file.
pub(super) struct Segment {
    pub(super) number: u64,
    /// The last entry before it.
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
    /// Why nothing may be acknowledged any more.
    failed: OnceLock<String>,
}

impl Segments {
    pub(super) fn new(dir: Arc<dyn Dir>, segments: VecDeque<Segment>) -> Self {
        Self { folder: dir, list: Mutex::new(segments), failed: OnceLock::new() }
    }

    pub(super) fn add(&self, segment: Segment) {
        self.list.lock().push_back(segment);
    }

    /// Updates the last segment's length.
    pub(super) fn set_last_len(&self, bytes: u64) {
        if let Some(last) = self.list.lock().back_mut() {
            last.bytes = bytes;
        }
    }

    /// How many there are, and their bytes.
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
                let next = list.get(1).and_then(|next| next.last);
                let is_covered = next.is_some_and(|last| last.index <= upto.index);
                if !is_covered {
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
        // Both under one lock: a segment added in between would count as synced.
        let (unsynced, last): (Vec<_>, _) = {
            let list = self.list.lock();
            let files = list.iter().filter_map(|segment| segment.unsynced.clone());
            (files.collect(), list.back().map_or(0, |last| last.number))
        };
        let synced = unsynced.iter().try_for_each(|file| file.sync());
        // After a failed sync, the data may be gone from the page cache and is never rewritten.
        synced.and_then(|()| self.folder.sync()).inspect_err(|error| self.fail(error))?;
        let mut list = self.list.lock();
        let closed = list.iter_mut().filter(|segment| segment.number < last);
        closed.for_each(|segment| segment.unsynced = None);
        Ok(())
    }

    /// From now on nothing is acknowledged: what is written after a hole is lost with it.
    pub(super) fn fail(&self, error: &io::Error) {
        if self.failed.set(error.to_string()).is_ok() {
            // Event: Writing a Raft log failed. The node acknowledges no more writes in this group.
            // Action: Free or repair the disk, then restart the node.
            tracing::error!(
                event = "log_not_written",
                %error,
                "this node acknowledges nothing more in this group until it is started again"
            );
        }
    }

    pub(super) fn check(&self) -> io::Result<()> {
        match self.failed.get() {
            None => Ok(()),
            Some(before) => {
                Err(io::Error::other(format!("the log could not be written: {before}")))
            }
        }
    }
}

/// The name of a segment's file.
pub(super) fn segment_name(number: u64) -> String {
    format!("{number:016}{SUFFIX}")
}

/// The number of the segment whose file has this name.
pub(super) fn segment_number(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX)?.parse().ok()
}
