//! Recovers a group's log and state from its newest snapshot and the log after it.
//!
//! Records are replayed in write order, so replay holds no more log in memory than a running node.
//! A torn write ends the log, because it was never acknowledged. Any other corruption fails
//! recovery and names the file: a log that lacks acknowledged entries is worse than none.

use std::collections::VecDeque;
use std::io::Read as _;
use std::sync::Arc;

use bytes::Bytes;

use super::dir::{Dir, TEMP_SUFFIX};
use super::frame::{self, FrameScan};
use super::record::{LogRecord, SegmentHeader};
use super::segments::{Segment, segment_name, segment_number};
use super::snapshots::{self, SnapshotInfo};
use super::writer::{HEADER_BYTES_MAX, LogTail, SEGMENT_BYTES};
use super::{RecoveryError, StorageOptions};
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
    /// The number of the last segment, and where it ended.
    pub(super) end: (u64, u64),
}

/// Reads a group's folder.
pub(super) fn replay(
    dir: &dyn Dir,
    options: &StorageOptions,
) -> Result<RecoveredGroup, RecoveryError> {
    let names = dir.list()?;
    for temp in names.iter().filter(|name| name.ends_with(TEMP_SUFFIX)) {
        dir.remove(temp)?;
    }
    let StorageOptions { owner, ref clock, ref watcher, executor, .. } = *options;
    let memory = MemoryLog::new(Arc::clone(clock), GroupState::read_stamp(owner.group));
    let (snapshot, machine) = newest_snapshot(dir, &names, owner)?;
    memory.on_snapshot_installed(machine.applied(), machine.latest());
    if let Some(applied) = machine.applied() {
        watcher.on_snapshot_installed(applied.index);
        let records = machine.read(|machine| machine.meta().map(|meta| meta.records().clone()));
        records.iter().for_each(|records| watcher.on_records_restored(records));
    }
    let store = StateMachine::new(machine.clone(), memory.clone(), Arc::clone(watcher), executor);
    let mut replay = Replay { options, memory, machine, store, tail: LogTail::default() };
    let (segments, end) = read_segments(dir, &names, owner, &mut replay)?;
    if snapshot.is_some() && segments.is_empty() {
        return Err(RecoveryError::Missing { file: segment_name(1) });
    }
    replay.finish()?;
    let Replay { memory, machine, store, tail, .. } = replay;
    Ok(RecoveredGroup { memory, machine, store, tail, snapshot, segments, end })
}

/// The group and cluster that wrote to `dir`, if any.
pub(super) fn read_owner(dir: &dyn Dir) -> Result<Option<GroupRef>, RecoveryError> {
    let first = dir.list()?.iter().filter_map(|name| segment_number(name)).min();
    first.map(|first| Ok(read_header(dir, first)?.owner)).transpose()
}

/// Loads the newest valid snapshot. An older one exists only until its successor is durable, so the
/// log still reaches back to it.
fn newest_snapshot(
    dir: &dyn Dir,
    names: &[String],
    owner: GroupRef,
) -> Result<(Option<SnapshotInfo>, SharedState), RecoveryError> {
    let mut snapshots: Vec<_> =
        names.iter().filter_map(|name| Some((snapshots::index(name)?, name))).collect();
    snapshots.sort_unstable();
    let mut failed = None;
    for (_, file) in snapshots.into_iter().rev() {
        match snapshots::read(dir, file, owner) {
            Ok((info, meta, data)) => {
                return Ok((Some(info), SharedState::from_snapshot(meta, data)));
            }
            Err(error) => {
                failed =
                    failed.or(Some(RecoveryError::Snapshot { file: file.clone(), reason: error }));
            }
        }
    }
    match failed {
        Some(error) => Err(error),
        None => Ok((None, SharedState::new(GroupState::for_group(owner.group)))),
    }
}

fn read_segments(
    dir: &dyn Dir,
    names: &[String],
    owner: GroupRef,
    replay: &mut Replay<'_>,
) -> Result<(VecDeque<Segment>, (u64, u64)), RecoveryError> {
    let mut numbers: Vec<_> = names.iter().filter_map(|name| segment_number(name)).collect();
    numbers.sort_unstable();
    let (mut segments, mut last) = (VecDeque::new(), (0, 0));
    for (position, &number) in numbers.iter().enumerate() {
        if position > 0 && number != last.0 + 1 {
            return Err(RecoveryError::Missing { file: segment_name(last.0 + 1) });
        }
        let next = numbers.get(position + 1).map(|&next| read_header(dir, next)).transpose()?;
        let end = next.map(|next| next.previous_end);
        let capacity = end.unwrap_or(SEGMENT_BYTES).min(SEGMENT_BYTES);
        let mut file = Vec::with_capacity(usize::try_from(capacity).unwrap_or_default());
        dir.read(&segment_name(number))?.take(end.unwrap_or(u64::MAX)).read_to_end(&mut file)?;
        let (header, end) = read_segment(&file, number, end, owner, replay)?;
        segments.push_back(Segment { number, last: header.last, bytes: end, unsynced: None });
        last = (number, end);
    }
    Ok((segments, last))
}

/// Replays a segment up to `end`, which is unknown for the last segment.
fn read_segment(
    file: &[u8],
    number: u64,
    end: Option<u64>,
    owner: GroupRef,
    replay: &mut Replay<'_>,
) -> Result<(SegmentHeader, u64), RecoveryError> {
    let corrupt = |at: usize| RecoveryError::Corrupt { file: segment_name(number), at: at as u64 };
    let (header, mut at) = parse_header(file, number).ok_or_else(|| corrupt(0))?;
    if header.owner != owner {
        return Err(RecoveryError::WrongOwner { file: segment_name(number), owner: header.owner });
    }
    if end.is_none() && file.len() as u64 != header.len {
        return Err(corrupt(file.len()));
    }
    replay.start_segment(&header)?;
    loop {
        if end == Some(at as u64) {
            return Ok((header, at as u64));
        }
        match frame::scan(file, number, at) {
            FrameScan::Frame(body, next) => {
                // A copy: entries that stay in memory must not hold the whole segment.
                let body = Bytes::copy_from_slice(&file[body]);
                let (change, committed) = LogRecord::decode(body).ok_or_else(|| corrupt(at))?;
                replay.record(change, committed)?;
                at = next;
            }
            FrameScan::End if end.is_none() => return Ok((header, at as u64)),
            FrameScan::End | FrameScan::Corrupt => return Err(corrupt(at)),
        }
    }
}

fn read_header(dir: &dyn Dir, number: u64) -> Result<SegmentHeader, RecoveryError> {
    let mut file = Vec::new();
    dir.read(&segment_name(number))?.take(HEADER_BYTES_MAX).read_to_end(&mut file)?;
    let header = parse_header(&file, number).map(|(header, _)| header);
    header.ok_or_else(|| RecoveryError::Corrupt { file: segment_name(number), at: 0 })
}

fn parse_header(file: &[u8], number: u64) -> Option<(SegmentHeader, usize)> {
    match frame::scan(file, number, 0) {
        FrameScan::Frame(body, next) => {
            Some((SegmentHeader::decode(Bytes::copy_from_slice(&file[body]))?, next))
        }
        FrameScan::End | FrameScan::Corrupt => None,
    }
}

/// A replay in progress.
struct Replay<'a> {
    options: &'a StorageOptions,
    memory: MemoryLog,
    machine: SharedState,
    store: StateMachine,
    tail: LogTail,
}

impl Replay<'_> {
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
