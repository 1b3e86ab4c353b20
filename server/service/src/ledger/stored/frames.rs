//! The framing of the counter files: a magic number, then each record's length, checksum and bytes.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use tollgate_raft::durable::WrittenFile;

/// Starts every file, and names its format.
pub(super) const MAGIC: [u8; 4] = *b"TLC1";

/// The length and the CRC-32, both little-endian.
pub(super) const HEADER: usize = 8;

/// Bytes read at once.
const CHUNK: u64 = 1 << 20;

/// The disk's unit of atomic writes.
const SECTOR: u64 = 512;

/// A file's frames up to some point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) bytes: u64,
    pub(super) checksum: u32,
}

impl Extent {
    pub(super) fn extend(&mut self, frames: &[u8]) {
        let mut checksum = crc32fast::Hasher::new_with_initial(self.checksum);
        checksum.update(frames);
        self.checksum = checksum.finalize();
        self.bytes += frames.len() as u64;
    }

    /// What the file at `path` holds if it has these frames.
    pub(super) fn in_file(self, path: PathBuf) -> WrittenFile {
        WrittenFile { path, range: MAGIC.len() as u64..self.file_bytes(), checksum: self.checksum }
    }

    /// The length of a file with these frames.
    pub(super) fn file_bytes(self) -> u64 {
        MAGIC.len() as u64 + self.bytes
    }
}

/// Appends the record that `write` appends.
pub(super) fn push(buffer: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = buffer.len();
    buffer.extend([0; HEADER]);
    write(buffer);
    let (header, record) = buffer[start..].split_at_mut(HEADER);
    header[..4].copy_from_slice(&(record.len() as u32).to_le_bytes());
    header[4..].copy_from_slice(&crc32fast::hash(record).to_le_bytes());
}

/// Reads a file's records, and the gaps between them.
pub(super) struct Reader {
    file: File,
    record_max: usize,
    buffer: Vec<u8>,
    /// The next byte in `buffer`.
    at: usize,
    /// The next byte in the file.
    pub(super) offset: u64,
    /// The frames that were read.
    pub(super) intact: Extent,
}

/// Bytes that are no intact frame.
pub(super) struct Gap {
    pub(super) at: u64,
    pub(super) bytes: u64,
    /// Whether an interrupted write explains it: a sector is unwritten, or the file ends early.
    pub(super) is_torn: bool,
    /// The record, if the gap is one damaged frame.
    pub(super) record: Vec<u8>,
}

impl Reader {
    /// Opens a file whose records have at most `record_max` bytes.
    pub(super) fn open(path: &Path, record_max: usize) -> io::Result<Self> {
        let file = File::open(path)?;
        let mut reader = Self {
            file,
            record_max,
            buffer: Vec::new(),
            at: 0,
            offset: 0,
            intact: Extent::default(),
        };
        if reader.peek(MAGIC.len())? == Some(&MAGIC[..]) {
            reader.advance(MAGIC.len());
        }
        Ok(reader)
    }

    /// The next record; `None` at a gap and at the end.
    pub(super) fn next_record(&mut self) -> io::Result<Option<&[u8]>> {
        let Some(bytes) = self.intact_frame()? else { return Ok(None) };
        self.advance(bytes);
        let frame = &self.buffer[self.at - bytes..self.at];
        self.intact.extend(frame);
        Ok(Some(&frame[HEADER..]))
    }

    pub(super) fn is_at_end(&mut self) -> io::Result<bool> {
        Ok(self.peek(1)?.is_none())
    }

    /// Moves to the next intact record; `None` at the end.
    pub(super) fn skip_gap(&mut self) -> io::Result<Option<Gap>> {
        let mut gap = Gap { at: self.offset, bytes: 0, is_torn: false, record: Vec::new() };
        let declared = HEADER + self.peek(HEADER)?.map_or(0, |header| number(header, 0) as usize);
        let mut zeros = 0;
        while self.intact_frame()?.is_none() {
            let Some(&[byte]) = self.peek(1)? else {
                gap.is_torn |= gap.bytes < declared as u64 || zeros >= HEADER;
                break;
            };
            if gap.bytes >= HEADER as u64 && gap.record.len() < self.record_max {
                gap.record.push(byte);
            }
            self.advance(1);
            gap.bytes += 1;
            zeros = if byte == 0 { zeros + 1 } else { 0 };
            gap.is_torn |= zeros >= HEADER && self.offset.is_multiple_of(SECTOR);
        }
        Ok((gap.bytes > 0).then_some(gap))
    }

    /// The length of the next frame, if it is intact.
    fn intact_frame(&mut self) -> io::Result<Option<usize>> {
        let length = self.peek(HEADER)?.map_or(0, |header| number(header, 0) as usize);
        if !(1..=self.record_max).contains(&length) {
            return Ok(None);
        }
        let frame = self.peek(HEADER + length)?;
        Ok(frame.filter(|it| number(it, 4) == crc32fast::hash(&it[HEADER..])).map(<[u8]>::len))
    }

    /// The next bytes; `None` if the file has fewer.
    fn peek(&mut self, count: usize) -> io::Result<Option<&[u8]>> {
        if self.buffer.len() < self.at + count {
            self.buffer.drain(..std::mem::take(&mut self.at));
            (&self.file).take(CHUNK.max(count as u64)).read_to_end(&mut self.buffer)?;
        }
        Ok(self.buffer.get(self.at..self.at + count))
    }

    fn advance(&mut self, count: usize) {
        self.at += count;
        self.offset += count as u64;
    }
}

fn number(header: &[u8], at: usize) -> u32 {
    header[at..].first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes))
}
