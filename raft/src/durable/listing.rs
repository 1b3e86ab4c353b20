//! Finds and reads the files in a group's directory, without judging the log in them.

use std::io::{self, Read as _};

use bytes::Bytes;

use super::dir::Dir;
use super::end::LogEnd;
use super::frame::{self, FrameScan};
use super::record::SegmentHeader;
use super::segments::{segment_name, segment_number};
use super::writer::HEADER_BYTES_MAX;
use super::{RecoveryError, snapshots};
use crate::snapshot::GroupRef;

/// The files of a group.
pub(super) struct Listing<'a> {
    pub(super) dir: &'a dyn Dir,
    /// The numbers of the segments, oldest first.
    pub(super) segments: Vec<u64>,
    /// The indexes of the snapshots, oldest first.
    pub(super) snapshots: Vec<u64>,
    has_end: bool,
}

impl<'a> Listing<'a> {
    pub(super) fn new(dir: &'a dyn Dir) -> io::Result<Self> {
        let mut names = dir.list()?;
        // Numbers have a fixed width.
        names.sort_unstable();
        Ok(Self {
            dir,
            segments: names.iter().filter_map(|name| segment_number(name)).collect(),
            snapshots: names.iter().filter_map(|name| snapshots::index(name)).collect(),
            has_end: names.iter().any(|name| name == LogEnd::FILE),
        })
    }

    /// The group and cluster that wrote the files; `None` if there are none.
    pub(super) fn owner(&self) -> Result<Option<GroupRef>, RecoveryError> {
        let header = self.segments.iter().find_map(|&number| self.header(number).ok());
        if let Some(header) = header {
            return Ok(Some(header.owner));
        }
        match (self.end()?, self.segments.first()) {
            (Some(end), _) => Ok(Some(end.owner)),
            (None, Some(&first)) => self.header(first).map(|header| Some(header.owner)),
            (None, None) if self.snapshots.is_empty() => Ok(None),
            (None, None) => Err(RecoveryError::Missing { file: segment_name(1) }),
        }
    }

    /// How far the log reaches; `None` if no version that records it has written a segment.
    pub(super) fn end(&self) -> Result<Option<LogEnd>, RecoveryError> {
        if self.has_end {
            return LogEnd::decode(self.dir.read(LogEnd::FILE)?).map(Some);
        }
        if self.segments.iter().any(|&number| self.header(number).is_ok_and(|it| it.has_end)) {
            return Err(RecoveryError::Missing { file: LogEnd::FILE.into() });
        }
        Ok(None)
    }

    /// Fails if a segment has records that no crash can have hidden from `end`.
    pub(super) fn check_one_run(&self, end: &LogEnd) -> Result<(), RecoveryError> {
        for &number in &self.segments {
            if number > end.written.segment
                && self.header(number).is_ok_and(|header| header.is_announced)
                && self.has_records(number)?
            {
                return Err(RecoveryError::Mixed { file: segment_name(number) });
            }
        }
        Ok(())
    }

    /// Whether anything was written after a segment's header.
    fn has_records(&self, number: u64) -> io::Result<bool> {
        let file = self.read(number, HEADER_BYTES_MAX)?;
        let FrameScan::Frame(_, next) = frame::scan(&file, number, 0) else { return Ok(false) };
        Ok(file.iter().skip(next).any(|byte| *byte != 0))
    }

    pub(super) fn header(&self, number: u64) -> Result<SegmentHeader, RecoveryError> {
        let file = self.read(number, HEADER_BYTES_MAX)?;
        let header = match frame::scan(&file, number, 0) {
            FrameScan::Frame(body, _) => SegmentHeader::decode(Bytes::copy_from_slice(&file[body])),
            FrameScan::End | FrameScan::Corrupt => None,
        };
        header.ok_or_else(|| RecoveryError::Corrupt { file: segment_name(number), at: 0 })
    }

    /// Where a segment ends, if the next one tells.
    pub(super) fn end_of(&self, number: u64) -> Option<u64> {
        let next = number.checked_add(1)?;
        self.segments.binary_search(&next).ok()?;
        Some(self.header(next).ok()?.previous_end)
    }

    /// The first bytes of a segment.
    pub(super) fn read(&self, number: u64, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut file = Vec::with_capacity(bytes_max.min(super::SEGMENT_BYTES + 1) as usize);
        self.dir.read(&segment_name(number))?.take(bytes_max).read_to_end(&mut file)?;
        Ok(file)
    }
}
