//! Builds a state from every intact frame of a damaged group, and lists what is lost.
//!
//! Entries after a gap are applied too, so no replica ever had the result. Only an operator may
//! accept it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::frame::{self, FrameScan};
use super::listing::Listing;
use super::record::LogRecord;
use super::salvage::SalvagedGroup;
use super::segments::segment_name;
use super::{RecoveryError, StorageOptions, snapshots};
use crate::log::MemoryLog;
use crate::machine::{GroupState, SharedState, StateMachine};
use crate::snapshot::GroupRef;
use crate::types::{Entry, log_id};

/// Bytes read of a segment whose header is lost: more than the largest write.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;

/// Reads a group that `damage` keeps from being replayed.
pub(super) fn scavenge(
    files: &Listing<'_>,
    options: &StorageOptions,
    damage: &RecoveryError,
) -> SalvagedGroup {
    let owner = options.owner;
    let mut losses = vec![damage.to_string()];
    let machine = best_snapshot(files, owner, &mut losses);
    let memory = MemoryLog::new(Arc::clone(&options.clock), GroupState::read_stamp(owner.group));
    let watcher = Arc::clone(&options.watcher);
    let store = StateMachine::new(machine.clone(), memory, watcher, options.executor);
    let mut found = Scavenger {
        machine,
        store,
        pending: BTreeMap::new(),
        term: 0,
        losses,
        is_after_gap: false,
    };
    let mut reached = super::LogPosition::default();
    for &segment in &files.segments {
        found.is_after_gap |= segment != reached.segment + 1;
        match found.read_segment(files, segment, owner) {
            Ok(offset) => reached = super::LogPosition { segment, offset },
            Err(error) => found.losses.push(error.to_string()),
        }
    }
    found.apply(u64::MAX);
    let last = found.machine.applied().unwrap_or(log_id(0, 0));
    match files.end() {
        Ok(Some(end)) if end.written <= reached && !found.is_after_gap => {}
        _ => found.losses.push(format!("any log entries after {} are lost", last.index)),
    }
    found.losses.dedup();
    SalvagedGroup::new(owner, last, found.term, &found.machine, found.losses)
}

/// The newest intact snapshot, or else the intact parts of the newest one.
fn best_snapshot(files: &Listing<'_>, owner: GroupRef, losses: &mut Vec<String>) -> SharedState {
    for &index in files.snapshots.iter().rev() {
        match snapshots::read(files.dir, index, owner) {
            Ok((_, meta, data)) => return SharedState::from_snapshot(meta, data),
            Err(error) => losses.push(error.to_string()),
        }
    }
    let newest = files.snapshots.last();
    match newest.and_then(|&index| snapshots::read_records(files.dir, index, owner)) {
        Some(partial) => {
            losses.push(format!("records lost from the snapshot: {}", partial.lost));
            SharedState::from_snapshot(partial.meta, partial.data)
        }
        None => SharedState::new(GroupState::for_group(owner.group)),
    }
}

struct Scavenger {
    machine: SharedState,
    store: StateMachine,
    /// The entries that a later record may still replace, by index.
    pending: BTreeMap<u64, Entry>,
    term: u64,
    /// Whether no entry has followed the last damage, to show what that has cost.
    is_after_gap: bool,
    losses: Vec<String>,
}

impl Scavenger {
    /// Returns the end of the segment's last intact frame.
    fn read_segment(
        &mut self,
        files: &Listing<'_>,
        number: u64,
        owner: GroupRef,
    ) -> Result<u64, RecoveryError> {
        let mut len = SEGMENT_BYTES_MAX;
        if let Ok(header) = files.header(number) {
            header.check_owner(number, owner)?;
            self.term = self.term.max(header.vote.map_or(0, |vote| vote.leader_id.term));
            len = header.len;
        }
        let file = files.read(number, files.end_of(number).unwrap_or(len))?;
        let mut reached = 0;
        for at in frame::starts(&file, number) {
            let FrameScan::Frame(body, next) = frame::scan(&file, number, at) else { continue };
            // Bytes inside a frame are a caller's, even if they look like a frame.
            if at < reached {
                continue;
            }
            if at > reached {
                let gap = RecoveryError::Corrupt { file: segment_name(number), at: reached as u64 };
                self.losses.push(gap.to_string());
                self.is_after_gap = true;
            }
            reached = next;
            let body = Bytes::copy_from_slice(&file[body]);
            if at > 0
                && let Some((record, committed)) = LogRecord::decode(body)
            {
                self.add(record);
                self.apply(committed.map_or(0, |committed| committed.index + 1));
            }
        }
        self.is_after_gap |= files.end_of(number).is_some_and(|end| end > reached as u64);
        Ok(reached as u64)
    }

    fn add(&mut self, record: LogRecord) {
        match record {
            LogRecord::Vote(vote) => self.term = self.term.max(vote.leader_id.term),
            LogRecord::Append(entries) => {
                self.is_after_gap = false;
                for entry in entries {
                    // The truncation before it may be lost.
                    self.pending.split_off(&entry.log_id.index);
                    self.pending.insert(entry.log_id.index, entry);
                }
            }
            LogRecord::Truncate(last) => {
                self.pending.split_off(&last.map_or(0, |last| last.index + 1));
            }
            LogRecord::Skip(_) => self.pending.clear(),
            LogRecord::Commit => {}
        }
    }

    /// Applies the entries before the index `end`.
    fn apply(&mut self, end: u64) {
        while let Some(first) = self.pending.first_entry().filter(|first| *first.key() < end) {
            let (index, entry) = first.remove_entry();
            let applied = self.machine.applied();
            let next = applied.map_or(0, |applied| applied.index + 1);
            if index < next || Some(entry.log_id) < applied {
                continue;
            }
            if index > next {
                self.losses.push(format!("log entries {next} to {} are lost", index - 1));
            }
            self.store.replay(entry);
        }
    }
}
