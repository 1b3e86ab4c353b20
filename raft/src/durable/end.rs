//! The file `end`, which says how far a log reaches.
//!
//! A log that lost its last frames or files is a valid, shorter log, so only another file can show
//! the loss. This one is rewritten in place after each write. It never claims more than the log
//! has, so a write needs no sync, and it stays true if a version that ignores it continues the log.
//! It is synced before a run's first record, so that an old copy of it beside newer segments cannot
//! pass for a crash.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use bytes::{Buf as _, BufMut as _};

use super::RecoveryError;
use crate::meta::ClusterId;
use crate::snapshot::GroupRef;

const MAGIC: [u8; 8] = *b"TOLLEND1";

/// Less than a sector, so that a disk writes all of it or nothing.
const BYTES: usize = 72;

/// A place in a log's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The segment's number.
    pub segment: u64,
    /// Bytes from the segment's start.
    pub offset: u64,
}

/// What a group's directory has at least.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The group and cluster that wrote the log.
    pub owner: GroupRef,
    /// The end of what survives the process.
    pub written: LogPosition,
    /// The end of what survives a power loss.
    pub synced: LogPosition,
    /// The index of the newest snapshot.
    pub snapshot: Option<u64>,
}

impl LogEnd {
    /// The file's name in a group's directory.
    pub const FILE: &str = "end";

    /// Reads the file in a group's directory.
    ///
    /// # Errors
    ///
    /// If it is missing, damaged or unreadable.
    pub fn read(dir: &Path) -> Result<Self, RecoveryError> {
        Self::decode(File::open(dir.join(Self::FILE))?)
    }

    /// Pretends that no write after the last sync was recorded for the log in `dir`.
    #[cfg(test)]
    pub(crate) fn rewind(dir: &Path) -> std::io::Result<()> {
        let Ok(end) = Self::read(dir) else { return Ok(()) };
        std::fs::write(dir.join(Self::FILE), Self { written: end.synced, ..end }.encode())
    }

    pub(super) fn decode(file: impl Read) -> Result<Self, RecoveryError> {
        let corrupt = || RecoveryError::Corrupt { file: Self::FILE.into(), at: 0 };
        let mut bytes = Vec::new();
        file.take(BYTES as u64 + 1).read_to_end(&mut bytes)?;
        let mut rest = bytes.get(MAGIC.len()..BYTES).ok_or_else(corrupt)?;
        let end = Self {
            owner: GroupRef { cluster: ClusterId(rest.get_u128_le()), group: rest.get_u32_le() },
            written: LogPosition { segment: rest.get_u64_le(), offset: rest.get_u64_le() },
            synced: LogPosition { segment: rest.get_u64_le(), offset: rest.get_u64_le() },
            snapshot: rest.get_u64_le().checked_sub(1),
        };
        if bytes == end.encode() { Ok(end) } else { Err(corrupt()) }
    }

    pub(super) fn encode(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        let (content, checksum) = bytes.split_at_mut(BYTES - size_of::<u32>());
        let mut rest = &mut *content;
        rest.put_slice(&MAGIC);
        rest.put_u128_le(self.owner.cluster.0);
        rest.put_u32_le(self.owner.group);
        for position in [self.written, self.synced] {
            rest.put_u64_le(position.segment);
            rest.put_u64_le(position.offset);
        }
        rest.put_u64_le(self.snapshot.map_or(0, |index| index + 1));
        checksum.copy_from_slice(&crc32fast::hash(content).to_le_bytes());
        bytes
    }
}
