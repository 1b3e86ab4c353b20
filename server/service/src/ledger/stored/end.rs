//! The file `end`, which says what the other counter files hold at least.
//!
//! It is rewritten in place after each change, and never claims more than they have. It also names
//! the end of the records' log, and a copy of it lies beside that log. So either directory shows
//! that the other is missing or older.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::{Buf as _, BufMut as _};
use tollgate_raft::durable::{LogPosition, write_atomic};
use tollgate_runtime::os::boot_id;

use super::frames::Extent;

/// The file's name among the counters.
pub(super) const END: &str = "end";

/// The directory of the records' log, within the data directory.
pub(super) const RECORDS_DIR: &str = "groups/0";

/// The name of the copy in that directory.
pub(super) const END_COPY: &str = "counters-end";

const MAGIC: [u8; 8] = *b"TOLLCNT1";

/// Less than a sector, so that a disk writes all of it or nothing.
const BYTES: usize = 148;

/// The file's content.
#[derive(Clone, Copy, Default)]
pub(super) struct JournalEnd {
    /// What the file `secret` holds.
    pub(super) secret: [u8; 16],
    /// Rises with each write.
    pub(super) revision: u64,
    /// The writer's [`this_boot`].
    pub(super) boot: u32,
    pub(super) records: RecordsEnd,
    /// The file that a compaction is replacing.
    pub(super) previous: FileEnd,
    pub(super) current: FileEnd,
    /// The file `saved`; empty unless the node stopped in order.
    pub(super) saved: Extent,
}

/// How far the records' log reached; all zeros if that is unknown.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RecordsEnd {
    pub(super) cluster: u128,
    pub(super) position: LogPosition,
}

/// How far a journal file reaches.
#[derive(Clone, Copy, Default)]
pub(super) struct FileEnd {
    /// Zero if there is no such file.
    pub(super) number: u64,
    pub(super) written: Extent,
    pub(super) synced: Extent,
}

impl JournalEnd {
    /// Whether the kernel that took the unsynced writes still runs.
    pub(super) fn is_same_boot(&self) -> bool {
        self.boot != 0 && self.boot == this_boot()
    }

    /// Replaces the file `name`, syncs it, and opens it for [`Self::write`].
    pub(super) fn create(&self, dir: &Path, name: &str) -> io::Result<File> {
        write_atomic(dir, name, &self.encode())?;
        File::options().write(true).open(dir.join(name))
    }

    pub(super) fn write(&self, file: &File) -> io::Result<()> {
        file.write_all_at(&self.encode(), 0)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes.get(MAGIC.len()..BYTES)?;
        let extent =
            |rest: &mut &[u8]| Extent { bytes: rest.get_u64_le(), checksum: rest.get_u32_le() };
        let file = |rest: &mut &[u8]| FileEnd {
            number: rest.get_u64_le(),
            written: extent(rest),
            synced: extent(rest),
        };
        let end = Self {
            secret: rest.get_u128_le().to_le_bytes(),
            revision: rest.get_u64_le(),
            boot: rest.get_u32_le(),
            records: RecordsEnd {
                cluster: rest.get_u128_le(),
                position: LogPosition { segment: rest.get_u64_le(), offset: rest.get_u64_le() },
            },
            previous: file(rest),
            current: file(rest),
            saved: extent(rest),
        };
        (end.encode() == bytes).then_some(end)
    }

    fn encode(&self) -> [u8; BYTES] {
        let put_extent = |rest: &mut &mut [u8], extent: Extent| {
            rest.put_u64_le(extent.bytes);
            rest.put_u32_le(extent.checksum);
        };
        let mut bytes = [0; BYTES];
        let (content, checksum) = bytes.split_at_mut(BYTES - size_of::<u32>());
        let rest = &mut &mut *content;
        rest.put_slice(&MAGIC);
        rest.put_slice(&self.secret);
        rest.put_u64_le(self.revision);
        rest.put_u32_le(self.boot);
        rest.put_u128_le(self.records.cluster);
        rest.put_u64_le(self.records.position.segment);
        rest.put_u64_le(self.records.position.offset);
        for file in [self.previous, self.current] {
            rest.put_u64_le(file.number);
            put_extent(rest, file.written);
            put_extent(rest, file.synced);
        }
        put_extent(rest, self.saved);
        checksum.copy_from_slice(&crc32fast::hash(content).to_le_bytes());
        bytes
    }
}

/// A hash of the kernel's boot id; zero if it is unknown.
pub(super) fn this_boot() -> u32 {
    boot_id().map_or(0, |id| crc32fast::hash(id.as_bytes()))
}
