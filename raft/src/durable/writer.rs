//! Writes changes down, in their order, to one segment after another.
//!
//! A segment's file has its whole length from its beginning, most of it a hole: so one that was cut
//! short is told from one that was written short. It gets its name when its first frame is written.
//!
//! A start reads the last one with its hole, so a process begins with a short one. Only whoever writes
//! much gets long ones.

use std::io;
use std::sync::Arc;

use super::change::{Change, Head};
use super::folder::{UNFINISHED, Written};
use super::frame;
use super::segments::{Segment, Segments, name};
use crate::snapshot::Whose;
use crate::types::{LogId, RaftVote};

/// Bytes of a segment, once much is written; one whose first changes are longer has as many of these as
/// it needs.
#[cfg(not(test))]
pub(super) const SEGMENT_BYTES: u64 = 16 << 20;
/// So small that a simulated node has several, and reads few zeros when it starts again.
#[cfg(test)]
pub(super) const SEGMENT_BYTES: u64 = 256 << 10;

/// Bytes of the first segment that a process begins.
const FIRST_BYTES: u64 = 1 << 20;

/// Each segment after it is so many times as long as the one before.
const GROWTH: u64 = 4;

/// Bytes that a segment's first frame has at most.
pub(super) const HEAD_BYTES_MAX: u64 = 4 << 10;

/// A buffer that grew beyond this is given back.
const BUFFER_KEPT: usize = 4 << 20;

/// What a log is at the end of what is written.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Tail {
    pub(super) last: Option<LogId>,
    pub(super) vote: Option<RaftVote>,
    pub(super) committed: Option<LogId>,
}

/// How a log's files are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    /// Whether everything is on the disk before anybody hears of it.
    pub(super) is_synced: bool,
    /// Bytes of a segment, once much is written.
    pub(super) segment_bytes: u64,
}

/// Where a log's changes are written to.
pub(super) struct Writer {
    segments: Arc<Segments>,
    whose: Whose,
    style: Style,
    tail: Tail,
    /// The segment that is written.
    number: u64,
    file: Option<Arc<dyn Written>>,
    /// Where its next frame begins.
    at: u64,
    /// Bytes of its file.
    len: u64,
    frames: Vec<u8>,
}

impl Writer {
    /// Goes on in a new segment after the one of this number, which ended at `end`.
    pub(super) fn after(
        number: u64,
        end: u64,
        segments: Arc<Segments>,
        whose: Whose,
        style: Style,
        tail: Tail,
    ) -> io::Result<Self> {
        let frames = Vec::new();
        let mut writer =
            Self { segments, whose, style, tail, number, file: None, at: end, len: 0, frames };
        writer.begin(0)?;
        Ok(writer)
    }

    /// Writes changes, each with what was committed by then, and returns when they are as safe as
    /// they are to be. After an error nothing more is written.
    pub(super) fn write<'a>(
        &mut self,
        changes: impl Iterator<Item = (&'a Change, Option<LogId>)> + Clone,
    ) -> io::Result<()> {
        self.segments.check()?;
        let written = self.write_all(changes);
        written.inspect_err(|error| self.segments.fail(error))
    }

    /// Writes down what is committed, and returns when everything is on the disk.
    pub(super) fn close(mut self, committed: Option<LogId>) -> io::Result<()> {
        self.write(std::iter::once((&Change::Note, committed)))?;
        self.segments.sync()
    }

    fn write_all<'a>(
        &mut self,
        changes: impl Iterator<Item = (&'a Change, Option<LogId>)> + Clone,
    ) -> io::Result<()> {
        self.encode(changes.clone())?;
        if self.at + self.frames.len() as u64 > self.len {
            self.begin(self.frames.len() as u64)?;
            // A frame's sum covers where it stands.
            self.encode(changes.clone())?;
        }
        if let Some(file) = &self.file {
            file.write_at(&self.frames, self.at)?;
            if self.style.is_synced {
                file.sync()?;
            }
        }
        self.at += self.frames.len() as u64;
        self.segments.grown(self.at);
        self.frames.clear();
        self.frames.shrink_to(BUFFER_KEPT);
        for (change, committed) in changes {
            self.tail.note(change, committed);
        }
        Ok(())
    }

    fn encode<'a>(
        &mut self,
        changes: impl Iterator<Item = (&'a Change, Option<LogId>)>,
    ) -> io::Result<()> {
        self.frames.clear();
        for (change, committed) in changes {
            let body = change.to_message(committed);
            frame::push(&mut self.frames, self.number, self.at, self.at, &body)?;
        }
        Ok(())
    }

    /// Begins the next segment, with room for so many bytes.
    fn begin(&mut self, room: u64) -> io::Result<()> {
        let Self { whose, at, tail: Tail { last, vote, committed }, .. } = *self;
        let number = self.number + 1;
        let usual = (self.len * GROWTH).max(FIRST_BYTES).min(self.style.segment_bytes);
        let len = (HEAD_BYTES_MAX + room).next_multiple_of(usual);
        let head = Head { whose, len, previous_end: at, last, vote, committed };
        let mut frames = Vec::new();
        frame::push(&mut frames, number, 0, 0, &head.to_message())?;
        let folder = &self.segments.folder;
        let name = name(number);
        let unfinished = format!("{name}{UNFINISHED}");
        let file = folder.create(&unfinished)?;
        file.set_len(len)?;
        file.write_at(&frames, 0)?;
        if self.style.is_synced {
            file.sync()?;
        }
        folder.rename(&unfinished, &name)?;
        if self.style.is_synced {
            folder.sync()?;
        }
        let bytes = frames.len() as u64;
        let unsynced = (!self.style.is_synced).then(|| Arc::clone(&file));
        self.segments.add(Segment { number, last, bytes, unsynced });
        (self.number, self.file, self.at, self.len) = (number, Some(file), bytes, len);
        Ok(())
    }
}

impl Tail {
    /// What it is after this change.
    pub(super) fn note(&mut self, change: &Change, committed: Option<LogId>) {
        match change {
            Change::Vote(vote) => self.vote = Some(*vote),
            Change::Append(entries) => {
                self.last = entries.last().map(|entry| entry.log_id).or(self.last);
            }
            Change::Cut(last) => self.last = *last,
            Change::Skip(upto) => self.last = Some(*upto),
            Change::Note => {}
        }
        self.committed = committed.or(self.committed);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use openraft::EntryPayload;
    use openraft::storage::RaftLogStorageExt as _;

    use super::super::rig::{Frail, options};
    use super::super::{Durability, open_in};
    use super::*;
    use crate::types::{Data, Entry, log_id};

    /// Bytes of each file after a process that wrote so many entries of 700 kB.
    async fn lens_after(frail: &Frail, entries: u64) -> Vec<u64> {
        let folder = Arc::new(frail.clone());
        let mut opened = open_in(folder, &options(Durability::Disk), 16 << 20).expect("whole");
        for index in 0..entries {
            let payload = EntryPayload::Normal(Data(Bytes::from(vec![7; 700_000])));
            let entry = Entry { log_id: log_id(1, index), payload };
            opened.log.blocking_append([entry]).await.expect("appended");
        }
        drop(opened.log);
        opened.keeper.closed().await.expect("closed");
        frail.names().iter().map(|name| frail.content(name).len() as u64).collect()
    }

    #[tokio::test]
    async fn only_who_writes_much_gets_long_segments() {
        let frail = Frail::default();
        assert_eq!(lens_after(&frail, 0).await, [FIRST_BYTES]);
        assert_eq!(lens_after(&frail, 0).await, [FIRST_BYTES; 2]);
        let (first, second) = (FIRST_BYTES, GROWTH * FIRST_BYTES);
        assert_eq!(lens_after(&frail, 3).await, [first, first, first, second]);
    }
}
