//! Recovers a group's log and state from its newest snapshot and the log after it.
//!
//! Records are replayed in write order, so replay holds no more log in memory than a running node.
//! A torn write ends the log, because it was never acknowledged. Any other corruption fails
//! recovery and names the file: a log that lacks acknowledged entries is worse than none.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::end::{LogEnd, LogPosition};
use super::frame::{self, FrameScan};
use super::listing::Listing;
use super::record::{LogRecord, SegmentHeader};
use super::segments::{Segment, segment_name};
use super::snapshots::{self, SnapshotInfo};
use super::writer::LogTail;
use super::{RecoveryError, StorageOptions, Tolerance};
use crate::log::MemoryLog;
use crate::machine::{GroupState, SharedState, StateMachine};
use crate::snapshot::GroupRef;
use crate::types::{Entry, LogId};

/// A group's state, recovered from its directory.
pub(super) struct RecoveredGroup {
    pub(super) memory: MemoryLog,
    pub(super) machine: SharedState,
    pub(super) store: StateMachine,
    pub(super) tail: LogTail,
    pub(super) snapshot: Option<SnapshotInfo>,
    pub(super) segments: VecDeque<Segment>,
    /// The end of the last frame.
    pub(super) end: LogPosition,
    /// What ended an unsynced tail early, if that was tolerated.
    pub(super) lost_tail: Option<RecoveryError>,
}

/// Reads a group's folder, and changes nothing in it.
pub(super) fn replay(
    files: &Listing<'_>,
    options: &StorageOptions,
    tolerance: Tolerance,
) -> Result<RecoveredGroup, RecoveryError> {
    let StorageOptions { owner, ref clock, ref watcher, executor, .. } = *options;
    let expected = files.end()?;
    if let Some(other) = expected.filter(|end| end.owner != owner) {
        return Err(RecoveryError::WrongOwner { file: LogEnd::FILE.into(), owner: other.owner });
    }
    if let Some(end) = &expected {
        files.check_one_run(end)?;
    }
    let memory = MemoryLog::new(Arc::clone(clock), GroupState::read_stamp(owner.group));
    let (snapshot, machine) = newest_snapshot(files, owner, expected.and_then(|end| end.snapshot))?;
    memory.on_snapshot_installed(machine.applied(), machine.latest());
    if let Some(applied) = machine.applied() {
        watcher.on_snapshot_installed(applied.index);
        let records = machine.read(|machine| machine.meta().map(|meta| meta.records().clone()));
        records.iter().for_each(|records| watcher.on_records_restored(records));
    }
    let store = StateMachine::new(machine.clone(), memory.clone(), Arc::clone(watcher), executor);
    let mut replay = Replay {
        options,
        memory,
        machine,
        store,
        tail: LogTail::default(),
        segments: VecDeque::new(),
        end: LogPosition::default(),
    };
    let read = replay.read_segments(files, expected.map(|end| end.written).unwrap_or_default());
    let has_synced_part = expected.is_none_or(|expected| expected.synced <= replay.end);
    let lost_tail = match read {
        Err(
            error @ (RecoveryError::Corrupt { .. }
            | RecoveryError::Missing { .. }
            | RecoveryError::Short { .. }),
        ) if tolerance == Tolerance::UnsyncedTail && has_synced_part => Some(error),
        Err(error) => return Err(error),
        Ok(()) => None,
    };
    if snapshot.is_some() && files.segments.is_empty() {
        return Err(RecoveryError::Missing { file: segment_name(1) });
    }
    replay.finish()?;
    let Replay { memory, machine, store, tail, segments, end, .. } = replay;
    Ok(RecoveredGroup { memory, machine, store, tail, snapshot, segments, end, lost_tail })
}

/// Loads the newest snapshot, which goes at least up to the entry `expected`.
fn newest_snapshot(
    files: &Listing<'_>,
    owner: GroupRef,
    expected: Option<u64>,
) -> Result<(Option<SnapshotInfo>, SharedState), RecoveryError> {
    let newest = files.snapshots.last().copied();
    if let Some(index) = expected.filter(|_| newest < expected) {
        return Err(RecoveryError::Missing { file: snapshots::name(index) });
    }
    let Some(index) = newest else {
        return Ok((None, SharedState::new(GroupState::for_group(owner.group))));
    };
    let (info, meta, data) = snapshots::read(files.dir, index, owner)?;
    Ok((Some(info), SharedState::from_snapshot(meta, data)))
}

/// A replay in progress.
struct Replay<'a> {
    options: &'a StorageOptions,
    memory: MemoryLog,
    machine: SharedState,
    store: StateMachine,
    tail: LogTail,
    segments: VecDeque<Segment>,
    /// The end of the last frame that was replayed.
    end: LogPosition,
}

impl Replay<'_> {
    /// Replays all segments, which must reach `written`.
    fn read_segments(
        &mut self,
        files: &Listing<'_>,
        written: LogPosition,
    ) -> Result<(), RecoveryError> {
        let missing = |number| Err(RecoveryError::Missing { file: segment_name(number) });
        for &number in &files.segments {
            let is_first = self.segments.is_empty();
            if !is_first && number != self.end.segment + 1 {
                return missing(self.end.segment + 1);
            }
            let header = files.header(number)?;
            header.check_owner(number, self.options.owner)?;
            match self.start_segment(&header) {
                // Without `end`, a snapshot may be missing instead.
                Err(_) if is_first && header.has_end => return missing(number.saturating_sub(1)),
                started => started?,
            }
            self.read_segment(files, number, header.len)?;
            let bytes = self.end.offset;
            self.segments.push_back(Segment {
                number,
                last: header.last,
                bytes,
                checksum: None,
                unsynced: None,
            });
        }
        if self.end.segment < written.segment {
            return missing(written.segment);
        }
        if self.end < written {
            let file = segment_name(written.segment);
            return Err(RecoveryError::Short {
                file,
                at: self.end.offset,
                written: written.offset,
            });
        }
        Ok(())
    }

    /// Replays a segment whose file has `len` bytes.
    fn read_segment(
        &mut self,
        files: &Listing<'_>,
        number: u64,
        len: u64,
    ) -> Result<(), RecoveryError> {
        let corrupt =
            |at: usize| RecoveryError::Corrupt { file: segment_name(number), at: at as u64 };
        let end = files.end_of(number);
        let file = files.read(number, end.unwrap_or(len.saturating_add(1)))?;
        let mut at = 0;
        while end != Some(at as u64) {
            at = match frame::scan(&file, number, at) {
                // The header.
                FrameScan::Frame(_, next) if at == 0 => next,
                FrameScan::Frame(body, next) => {
                    // A copy: entries that stay in memory must not hold the whole segment.
                    let body = Bytes::copy_from_slice(&file[body]);
                    let (change, committed) = LogRecord::decode(body).ok_or_else(|| corrupt(at))?;
                    self.record(change, committed)?;
                    next
                }
                FrameScan::End if end.is_none() && file.len() as u64 == len => break,
                FrameScan::End | FrameScan::Corrupt => return Err(corrupt(at)),
            };
            self.end = LogPosition { segment: number, offset: at as u64 };
        }
        Ok(())
    }

    fn start_segment(&mut self, header: &SegmentHeader) -> Result<(), RecoveryError> {
        self.tail = LogTail { last: header.last, vote: header.vote, committed: header.committed };
        match header.last {
            Some(last) if self.memory.stats().last != Some(last) => self.restart_after(last),
            _ => Ok(()),
        }
    }

    fn record(&mut self, record: LogRecord, committed: Option<LogId>) -> Result<(), RecoveryError> {
        self.tail.apply(&record, committed);
        match record {
            LogRecord::Vote(_) | LogRecord::Commit => {}
            LogRecord::Append(entries) => self.append(entries)?,
            LogRecord::Truncate(last) => self.memory.truncate(last),
            LogRecord::Skip(upto) => self.restart_after(upto)?,
        }
        self.apply()
    }

    /// Of the entries in the purged prefix, only the newest at the purge index matters: a leader
    /// may have replaced entries that no segment holds any more.
    fn append(&self, mut entries: Vec<Entry>) -> Result<(), RecoveryError> {
        if let Some(purged) = self.memory.stats().purged {
            let covered = entries.partition_point(|entry| entry.log_id.index <= purged.index);
            if let Some(last) = entries.drain(..covered).next_back()
                && last.log_id.index == purged.index
            {
                self.memory.restart_after(last.log_id);
            }
        }
        self.memory.push(entries).map_err(|hole| RecoveryError::Gap { index: hole.last + 1 })
    }

    /// Applies committed entries and purges those beyond retention.
    fn apply(&mut self) -> Result<(), RecoveryError> {
        let Some(committed) = self.tail.committed else { return Ok(()) };
        let start = self.machine.applied().map_or(0, |applied| applied.index + 1);
        if start > committed.index {
            return Ok(());
        }
        let entries = self.memory.range(start..=committed.index);
        if entries.last().map(|entry| entry.log_id) != Some(committed)
            || entries.first().map(|entry| entry.log_id.index) != Some(start)
        {
            return Err(RecoveryError::Gap { index: start });
        }
        entries.into_iter().for_each(|entry| self.store.replay(entry));
        if let Some(releasable) = self.memory.purgeable(&self.options.retention) {
            let upto = releasable.upto.min(committed.index);
            if let Some(last) = self.memory.range(upto..=upto).first() {
                self.memory.purge_upto(last.log_id);
            }
        }
        Ok(())
    }

    /// Reconciles log and snapshot, in case the process died between writing the two.
    fn finish(&mut self) -> Result<(), RecoveryError> {
        self.apply()?;
        if let Some(applied) = self.machine.applied() {
            let entry = self.memory.range(applied.index..=applied.index);
            let is_same = entry.first().is_some_and(|entry| entry.log_id == applied);
            if !is_same && self.memory.stats().purged != Some(applied) {
                self.restart_after(applied)?;
            }
        }
        self.tail.last = self.memory.stats().last;
        if let Some(vote) = self.tail.vote {
            self.memory.set_vote(vote);
        }
        Ok(())
    }

    /// Drops all entries: those before this one are covered by the state, and those in its place or
    /// after it contradict it.
    fn restart_after(&self, last: LogId) -> Result<(), RecoveryError> {
        let applied = self.machine.applied().map(|applied| applied.index);
        if applied.is_none_or(|applied| applied < last.index) {
            return Err(RecoveryError::Gap { index: applied.map_or(0, |applied| applied + 1) });
        }
        self.memory.restart_after(last);
        Ok(())
    }
}
