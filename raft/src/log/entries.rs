//! The entries of an in-memory log, and their retention.

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use openraft::EntryPayload;
use tollgate_core::time::{Monotonic, Now};

use crate::types::{Entry, LogId};

/// Per-entry overhead: the slot here, and the unused room of the queue.
const ENTRY_OVERHEAD: usize = size_of::<StoredEntry>() + 64;

/// Small entries share allocations of this size.
const CHUNK_BYTES: usize = 32 << 10;

/// Counted for each member that an entry names.
const MEMBER_OVERHEAD: usize = 256;

/// Bounds on the old entries that a log keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Younger entries stay, so that a follower that was away for less catches up by entries.
    pub age_min: Duration,
    /// Older entries are always purged.
    pub age_max: Duration,
    /// Up to this many bytes, only [`Retention::age_max`] purges entries.
    pub bytes_min: usize,
    /// Beyond this size even young entries are purged.
    pub bytes_max: usize,
}

impl Retention {
    /// The default [`Retention::age_max`].
    pub(crate) const AGE_MAX: Duration = Duration::from_secs(60);

    /// The bounds while a follower lacks old entries. Without them it would need a snapshot.
    #[must_use]
    pub const fn for_lagging_follower(self) -> Self {
        Self { bytes_min: self.bytes_max, ..self }
    }

    /// The bounds while a follower receives a snapshot, which is useless without the entries after
    /// it. If those grow faster than the snapshot is sent, the follower could never catch up.
    #[must_use]
    pub const fn during_snapshot(self, sent_bytes: usize) -> Self {
        let bytes_max = self.bytes_max.saturating_add(sent_bytes);
        Self { age_max: Duration::MAX, bytes_min: bytes_max, bytes_max, ..self }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            age_min: Duration::from_secs(5),
            age_max: Self::AGE_MAX,
            bytes_min: 4 << 20,
            bytes_max: 64 << 20,
        }
    }
}

/// An entry's timestamp and its local arrival time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The time that the leader wrote into the entry.
    pub at: Now,
    /// This process's clock when it appended the entry.
    pub received: Monotonic,
}

/// Why entries were not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("gap in the Raft log: entry {found} cannot follow entry {last}")]
pub struct LogGapError {
    /// The index of the entry that was to be appended.
    pub found: u64,
    /// The index of the last one.
    pub last: u64,
}

#[derive(Debug)]
struct StoredEntry {
    entry: Entry,
    bytes: usize,
    received: Monotonic,
    at: Option<Now>,
}

/// Entries without holes, after those that were purged.
#[derive(Debug, Default)]
pub(super) struct Entries {
    stored: VecDeque<StoredEntry>,
    /// The unused rest of the newest chunk.
    chunk: BytesMut,
    bytes: usize,
    purged: Option<LogId>,
    /// The stamp of the purged prefix or the installed snapshot.
    base_stamp: Stamp,
}

impl Entries {
    pub(super) fn push(
        &mut self,
        mut entry: Entry,
        at: Option<Now>,
        received: Monotonic,
    ) -> Result<(), LogGapError> {
        let found = entry.log_id.index;
        if let Some(last) = self.last().map(|last| last.index)
            && last.checked_add(1) != Some(found)
        {
            return Err(LogGapError { found, last });
        }
        if let EntryPayload::Normal(data) = &mut entry.payload {
            data.0 = self.copy(&data.0);
        }
        let bytes = entry_size(&entry);
        self.bytes += bytes;
        self.stored.push_back(StoredEntry { entry, bytes, received, at });
        Ok(())
    }

    /// Copies an entry's data. The original would keep its whole network buffer, or a page among
    /// short-lived allocations.
    fn copy(&mut self, data: &[u8]) -> Bytes {
        if data.len() > CHUNK_BYTES / 4 {
            return Bytes::copy_from_slice(data);
        }
        if data.len() > self.chunk.capacity() {
            self.chunk = BytesMut::with_capacity(CHUNK_BYTES);
        }
        self.chunk.extend_from_slice(data);
        self.chunk.split().freeze()
    }

    /// Drops every entry after `last`; all without one.
    pub(super) fn truncate_after(&mut self, last: Option<u64>) {
        while let Some(stored) = self.stored.back()
            && last.is_none_or(|last| stored.entry.log_id.index > last)
        {
            self.bytes -= stored.bytes;
            self.stored.pop_back();
        }
    }

    /// Drops every entry up to `upto`, which may lie beyond the last one.
    pub(super) fn purge(&mut self, upto: LogId) {
        while let Some(stored) = self.stored.front()
            && stored.entry.log_id.index <= upto.index
        {
            self.bytes -= stored.bytes;
            if let Some(at) = stored.at {
                self.base_stamp = Stamp { at, received: stored.received };
            }
            self.stored.pop_front();
        }
        if self.stored.len() < self.stored.capacity() / 8 {
            self.stored.shrink_to_fit();
        }
        if self.purged.is_none_or(|purged| purged.index < upto.index) {
            self.purged = Some(upto);
        }
    }

    /// Drops all entries and continues the log after `last`.
    pub(super) fn restart_after(&mut self, last: LogId) {
        self.truncate_after(None);
        self.purged = Some(last);
    }

    /// Records a snapshot up to `last` with time `stamp`. Covered entries lose their timestamps:
    /// they are older, or another leader replaced them.
    pub(super) fn on_snapshot_installed(&mut self, last: Option<u64>, stamp: Stamp) {
        self.base_stamp = stamp;
        let covered = |stored: &&mut StoredEntry| Some(stored.entry.log_id.index) <= last;
        self.stored.iter_mut().take_while(covered).for_each(|stored| stored.at = None);
    }

    /// The newest stamp. Truncated entries are excluded: their time may be ahead of every valid
    /// entry.
    pub(super) fn stamp(&self) -> Stamp {
        let newest = self.stored.iter().rev();
        let mut newest =
            newest.filter_map(|stored| stored.at.map(|at| Stamp { at, received: stored.received }));
        newest.next().unwrap_or(self.base_stamp)
    }

    /// Whether the last entry is a new leader's or a change of members, which carry no time.
    pub(super) fn ends_without_stamp(&self) -> bool {
        self.stored.back().is_some_and(|stored| stored.at.is_none())
    }

    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.stored.back().map(|stored| stored.entry.log_id).or(self.purged)
    }

    pub(super) fn len(&self) -> usize {
        self.stored.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn range(&self, range: impl RangeBounds<u64>) -> Vec<Entry> {
        self.within(range).map(|stored| stored.entry.clone()).collect()
    }

    /// A prefix of `start..end` within `bytes_max`, but at least one entry if there is any.
    pub(super) fn limited_range(&self, start: u64, end: u64, bytes_max: usize) -> Vec<Entry> {
        let mut bytes = 0_usize;
        let fits = |stored: &&StoredEntry| {
            let is_first = bytes == 0;
            bytes = bytes.saturating_add(stored.bytes);
            is_first || bytes <= bytes_max
        };
        self.within(start..end).take_while(fits).map(|stored| stored.entry.clone()).collect()
    }

    /// Up to where the log may be purged at `now`, once a snapshot covers it.
    pub(super) fn purgeable(&self, retention: &Retention, now: Monotonic) -> Option<Purgeable> {
        let mut left = self.bytes;
        let mut found = None;
        let mut is_overdue = false;
        for stored in &self.stored {
            let age = now.since(stored.received);
            let is_old = age > retention.age_max;
            let is_oversized = left > retention.bytes_max;
            if !(is_old || is_oversized || age > retention.age_min && left > retention.bytes_min) {
                break;
            }
            is_overdue |= is_old;
            left -= stored.bytes;
            found = Some(stored.entry.log_id.index);
        }
        let bytes = self.bytes - left;
        found.map(|upto| Purgeable { upto, bytes, is_overdue })
    }

    fn within(&self, range: impl RangeBounds<u64>) -> impl Iterator<Item = &StoredEntry> {
        let first = self.stored.front().map_or(0, |stored| stored.entry.log_id.index);
        let position =
            |index: u64| usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX);
        let start = match range.start_bound() {
            Bound::Included(&start) => position(start),
            Bound::Excluded(&start) => position(start.saturating_add(1)),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&end) if end >= first => position(end).saturating_add(1),
            Bound::Included(_) => 0,
            Bound::Excluded(&end) => position(end),
            Bound::Unbounded => usize::MAX,
        };
        let end = end.min(self.stored.len());
        self.stored.range(start.min(end)..end)
    }
}

/// The log prefix that may be purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purgeable {
    /// The prefix's last index.
    pub upto: u64,
    /// The prefix's size in bytes.
    pub bytes: usize,
    /// Part of the prefix exceeds the maximum age.
    pub is_overdue: bool,
}

fn entry_size(entry: &Entry) -> usize {
    let data = match &entry.payload {
        EntryPayload::Blank => 0,
        EntryPayload::Normal(data) => data.0.len(),
        EntryPayload::Membership(members) => {
            members.nodes().map(|(_, member)| MEMBER_OVERHEAD + member.name.len()).sum()
        }
    };
    ENTRY_OVERHEAD + data
}

#[cfg(test)]
#[path = "entries_tests.rs"]
mod tests;
