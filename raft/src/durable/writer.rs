//! Writes log records in order to successive segments.
//!
//! A segment is created as a sparse file of its full length, so a truncated file can be
//! distinguished from a partly filled one. It gets its final name once its header is written.
//!
//! Startup reads the whole last segment, including the hole, so a process starts with a short one.
//! Segments grow only under heavy writes.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::dir::{TEMP_SUFFIX, WritableFile};
use super::end::LogPosition;
use super::frame;
use super::record::{LogRecord, SegmentHeader};
use super::segments::{Segment, Segments, segment_name};
use crate::snapshot::GroupRef;
use crate::types::{LogId, RaftVote};

/// Full segment size. A segment whose first write is larger gets a multiple of it.
#[cfg(not(test))]
pub(super) const SEGMENT_BYTES: u64 = 16 << 20;
/// Small, so that a simulated node has several segments and reads few zeros at a restart.
#[cfg(test)]
pub(super) const SEGMENT_BYTES: u64 = 256 << 10;

/// Bytes of the first segment that a process begins.
const FIRST_BYTES: u64 = 1 << 20;

/// Each segment after it is so many times as long as the one before.
const GROWTH: u64 = 4;

/// Bytes that a segment's first frame has at most.
pub(super) const HEADER_BYTES_MAX: u64 = 4 << 10;

/// A larger buffer is shrunk to this.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// The log's state after the last written record.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct LogTail {
    pub(super) last: Option<LogId>,
    pub(super) vote: Option<RaftVote>,
    pub(super) committed: Option<LogId>,
}

/// How a log's files are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteOptions {
    /// Whether all writes are synced before they are acknowledged. Top-ups always are.
    pub(super) is_synced: bool,
    /// Full segment size.
    pub(super) segment_bytes: u64,
}

/// Writes a log's changes to segment files.
pub(super) struct SegmentWriter {
    segments: Arc<Segments>,
    owner: GroupRef,
    options: WriteOptions,
    tail: LogTail,
    /// The segment that is written.
    number: u64,
    file: Option<Arc<dyn WritableFile>>,
    /// The offset of the next frame.
    at: u64,
    /// The CRC-32 of the bytes before it.
    checksum: u32,
    /// The file's length in bytes.
    len: u64,
    /// Whether the segment has more than its header.
    has_records: bool,
    /// Whether the file `end` has yet to name the segment on the disk, as its header promises.
    must_announce: bool,
    frames: Vec<u8>,
}

impl SegmentWriter {
    /// Goes on in a new segment after the one that ended at `end`. The segment gets its name
    /// only once it has the `first` record too.
    pub(super) fn resume_after(
        end: LogPosition,
        segments: Arc<Segments>,
        owner: GroupRef,
        options: WriteOptions,
        tail: LogTail,
        first: Option<&LogRecord>,
    ) -> io::Result<Self> {
        let frames = Vec::new();
        let mut writer = Self {
            segments,
            owner,
            options,
            tail,
            number: end.segment,
            file: None,
            at: end.offset,
            checksum: 0,
            len: 0,
            has_records: false,
            must_announce: false,
            frames,
        };
        writer.encode(first.into_iter().map(|record| (record, None)))?;
        writer.start_segment(writer.frames.len() as u64, first)?;
        Ok(writer)
    }

    /// Writes records, each with its commit position, to the configured durability. After an error,
    /// only the same records may be written.
    pub(super) fn write<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a LogRecord, Option<LogId>)> + Clone,
    ) -> io::Result<()> {
        let segments = Arc::clone(&self.segments);
        let must_sync = self.options.is_synced || records.clone().any(|(it, _)| it.has_top_up());
        segments.health.write(|| {
            // Otherwise the periodic sync checks it.
            if must_sync {
                segments.check_in_place()?;
            }
            let written = self.write_all(records, must_sync);
            // An empty segment is written again in place, so that retries create no files.
            if written.is_err() && self.has_records {
                segments.mark_failed(self.number);
            }
            written
        })
    }

    /// Whether a failed write is to be repeated.
    pub(super) fn is_retrying(&self) -> bool {
        self.segments.health.is_retrying()
    }

    /// Writes down what is committed, and returns when everything is on the disk.
    pub(super) fn close(mut self, committed: Option<LogId>) -> io::Result<()> {
        self.write(std::iter::once((&LogRecord::Commit, committed)))?;
        self.segments.sync_with_end()
    }

    fn write_all<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a LogRecord, Option<LogId>)> + Clone,
        must_sync: bool,
    ) -> io::Result<()> {
        self.encode(records.clone())?;
        let is_full = self.at + self.frames.len() as u64 > self.len
            || self.at > self.segments.segment_bytes_max.load(Ordering::Relaxed);
        if is_full || self.segments.is_failed(self.number) {
            self.start_segment(self.frames.len() as u64, None)?;
            // A frame's checksum covers its offset.
            self.encode(records.clone())?;
        }
        if self.must_announce {
            self.set_written(self.at, self.checksum, self.options.is_synced)?;
            self.segments.sync_end()?;
            self.must_announce = false;
        }
        // A start stops at the first gap, so the earlier segments and this one's name come first.
        if must_sync && !self.options.is_synced && self.segments.end().synced.segment < self.number
        {
            self.segments.sync()?;
        }
        if let Some(file) = &self.file {
            file.write_at(&self.frames, self.at)?;
            if must_sync {
                file.sync()?;
            }
        }
        let mut checksum = crc32fast::Hasher::new_with_initial(self.checksum);
        checksum.update(&self.frames);
        let checksum = checksum.finalize();
        self.set_written(self.at + self.frames.len() as u64, checksum, must_sync)?;
        self.checksum = checksum;
        self.at += self.frames.len() as u64;
        self.has_records = true;
        self.frames.clear();
        self.frames.shrink_to(BUFFER_BYTES_MAX);
        for (record, committed) in records {
            self.tail.apply(record, committed);
        }
        Ok(())
    }

    fn encode<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a LogRecord, Option<LogId>)>,
    ) -> io::Result<()> {
        self.frames.clear();
        for (record, committed) in records {
            let body = record.to_message(committed);
            frame::push(&mut self.frames, self.number, self.at, self.at, &body)?;
        }
        Ok(())
    }

    /// Begins the next segment, with room for `capacity` bytes.
    fn start_segment(&mut self, capacity: u64, first: Option<&LogRecord>) -> io::Result<()> {
        let Self { owner, at, tail: LogTail { last, vote, committed }, .. } = *self;
        let number = self.number + 1;
        let usual = (self.len * GROWTH).max(FIRST_BYTES).min(self.options.segment_bytes);
        let allowed = self.segments.segment_bytes_max.load(Ordering::Relaxed);
        let usual = usual.min(allowed).next_multiple_of(HEADER_BYTES_MAX);
        let len = (HEADER_BYTES_MAX + capacity).next_multiple_of(usual);
        // Until the start has ended, the identity still says that the last run synced everything.
        let must_sync = self.options.is_synced || self.file.is_none();
        // That includes each run's first segment, so an `end` of an earlier run always shows.
        let is_announced = must_sync && first.is_none();
        let header = SegmentHeader {
            owner,
            len,
            previous_end: at,
            last,
            vote,
            committed,
            has_end: true,
            is_announced,
        };
        let mut frames = Vec::new();
        frame::push(&mut frames, number, 0, 0, &header.to_message())?;
        if let Some(record) = first {
            frame::push(&mut frames, number, 0, 0, &record.to_message(None))?;
            self.tail.apply(record, None);
        }
        let dir = &self.segments.folder;
        let name = segment_name(number);
        let temp = format!("{name}{TEMP_SUFFIX}");
        let file = dir.create(&temp)?;
        file.set_len(len)?;
        file.write_at(&frames, 0)?;
        if must_sync {
            file.sync()?;
        }
        dir.rename(&temp, &name)?;
        if must_sync {
            dir.sync()?;
        }
        let bytes = frames.len() as u64;
        let unsynced = (!self.options.is_synced).then(|| Arc::clone(&file));
        self.checksum = crc32fast::hash(&frames);
        self.segments.add(Segment { number, last, bytes, checksum: Some(self.checksum), unsynced });
        (self.number, self.file, self.at, self.len) = (number, Some(file), bytes, len);
        self.has_records = false;
        self.must_announce = is_announced;
        self.set_written(bytes, self.checksum, self.options.is_synced)
    }

    fn set_written(&self, offset: u64, checksum: u32, is_synced: bool) -> io::Result<()> {
        let written = LogPosition { segment: self.number, offset };
        self.segments.set_written(written, checksum, is_synced)
    }
}

impl LogTail {
    /// Advances the tail by one record.
    pub(super) fn apply(&mut self, record: &LogRecord, committed: Option<LogId>) {
        match record {
            LogRecord::Vote(vote) => self.vote = Some(*vote),
            LogRecord::Append(entries) => {
                self.last = entries.last().map(|entry| entry.log_id).or(self.last);
            }
            LogRecord::Truncate(last) => self.last = *last,
            LogRecord::Skip(upto) => self.last = Some(*upto),
            LogRecord::Commit => {}
        }
        self.committed = committed.or(self.committed);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use openraft::EntryPayload;
    use openraft::storage::RaftLogStorageExt as _;

    use super::super::fixture::{FaultyDir, options};
    use super::super::{Durability, open_in};
    use super::*;
    use crate::types::{Data, Entry, log_id};

    /// Bytes of each file after a process that wrote so many entries of 700 kB.
    async fn lens_after(dir: &FaultyDir, entries: u64) -> Vec<u64> {
        let shared = Arc::new(dir.clone());
        let mut opened = open_in(shared, &options(Durability::Disk), 16 << 20).expect("whole");
        for index in 0..entries {
            let payload = EntryPayload::Normal(Data(Bytes::from(vec![7; 700_000])));
            let entry = Entry { log_id: log_id(1, index), payload };
            opened.log.blocking_append([entry]).await.expect("appended");
        }
        drop(opened.log);
        opened.maintenance.closed().await.expect("closed");
        let segments = dir.names().into_iter().filter(|name| name.ends_with(".log"));
        segments.map(|name| dir.content(&name).len() as u64).collect()
    }

    #[tokio::test]
    async fn top_up_outlasts_a_power_loss() {
        // An empty `Batch.calls` with the field `charge`, and one with `top_up`.
        let charge = [26, 2, 18, 0].repeat(100_000);
        let top_up = vec![26, 3, 146, 1, 0];
        for seed in 0..12 {
            let dir = FaultyDir::default();
            let mut opened = dir.open(Durability::Os).expect("whole");
            let last = seed % 4;
            for index in 0..=last {
                let data = if index == last { top_up.clone() } else { charge.clone() };
                let payload = EntryPayload::Normal(Data(data.into()));
                let entry = Entry { log_id: log_id(1, index), payload };
                opened.log.blocking_append([entry]).await.expect("appended");
            }
            let after = dir.deep_clone();
            after.lose_power(seed);
            let reopened = after.open(Durability::Os).expect("whole");
            assert_eq!(reopened.memory.stats().last, Some(log_id(1, last)), "seed {seed}");
        }
    }

    #[tokio::test]
    async fn segments_grow_with_write_volume() {
        let dir = FaultyDir::default();
        assert_eq!(lens_after(&dir, 0).await, [FIRST_BYTES]);
        assert_eq!(lens_after(&dir, 0).await, [FIRST_BYTES; 2]);
        let (first, second) = (FIRST_BYTES, GROWTH * FIRST_BYTES);
        assert_eq!(lens_after(&dir, 3).await, [first, first, first, second]);
    }
}
