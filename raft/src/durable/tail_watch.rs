//! Notices that others delete, cut or overwrite files which only grow, while memory can replace them.
//!
//! It compares content, because a copy onto a file keeps its inode, and `touch` changes its times.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

/// The bytes that each check reads again. An older copy lacks them.
const TAIL_BYTES: u64 = 512;

/// More new bytes, as after a compaction, are not read: that would delay the next sync.
const NEW_BYTES_MAX: u64 = 64 << 20;

const READ_BYTES: u64 = 64 << 10;

/// A file, with the length and the checksum of the bytes written to it.
pub struct WrittenFile {
    /// Where a start looks for it.
    pub path: PathBuf,
    /// The bytes that `checksum` covers, up to the last one written. It may be empty.
    pub range: Range<u64>,
    /// A CRC-32.
    pub checksum: u32,
}

/// Reads what files have gained since the last check, and the bytes just before that.
#[derive(Debug, Default)]
pub struct TailWatch(BTreeMap<PathBuf, Checked>);

#[derive(Clone, Copy, Debug)]
struct Checked {
    end: u64,
    checksum: u32,
    tail_checksum: u32,
}

impl TailWatch {
    /// Finds the last of `files` that has lost bytes.
    pub fn find_lost(&mut self, files: impl IntoIterator<Item = WrittenFile>) -> Option<PathBuf> {
        let known = std::mem::take(&mut self.0);
        let mut lost = None;
        for file in files {
            let before = known.get(&file.path).copied();
            match check(&file, before) {
                Ok(checked) => drop(self.0.insert(file.path, checked)),
                Err(error) if is_loss(&error) => lost = Some(file.path),
                Err(_) => self.0.extend(before.map(|before| (file.path, before))),
            }
        }
        lost
    }
}

fn check(written: &WrittenFile, before: Option<Checked>) -> io::Result<Checked> {
    let file = File::open(&written.path)?;
    let tail = |end: u64| extend_checksum(0, &file, end.saturating_sub(TAIL_BYTES)..end);
    let end = written.range.end;
    // First, so that this check or the next finds a change at any moment.
    let tail_checksum = tail(end)?;
    let (start, initial) = before.map_or((written.range.start, 0), |it| (it.end, it.checksum));
    let checksum = if end > start + NEW_BYTES_MAX {
        written.checksum
    } else {
        extend_checksum(initial, &file, start..end)?
    };
    let has_old_tail = match before {
        Some(before) => tail(before.end)? == before.tail_checksum,
        None => true,
    };
    if !has_old_tail || checksum != written.checksum {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok(Checked { end, checksum, tail_checksum })
}

fn extend_checksum(initial: u32, file: &File, range: Range<u64>) -> io::Result<u32> {
    let mut checksum = crc32fast::Hasher::new_with_initial(initial);
    let mut buffer = Vec::new();
    for at in range.clone().step_by(READ_BYTES as usize) {
        buffer.resize((range.end - at).min(READ_BYTES) as usize, 0);
        file.read_exact_at(&mut buffer, at)?;
        checksum.update(&buffer);
    }
    Ok(checksum.finalize())
}

/// Other errors, such as a lack of descriptors, say nothing about the file.
fn is_loss(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), NotFound | UnexpectedEof | InvalidData)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_copy_is_found_despite_later_writes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let whole = vec![7; 200_000];
        let written = |end: usize| {
            let checksum = crc32fast::hash(&whole[..end]);
            [WrittenFile { path: path.clone(), range: 0..end as u64, checksum }]
        };
        for hole in [0..0, 10..5_000, 4_999..5_000, 5_000..5_001, 100_000..100_032] {
            let mut watch = TailWatch::default();
            std::fs::write(&path, &whole).unwrap();
            assert_eq!(watch.find_lost(written(5_000)), None);
            let mut content = whole.clone();
            content[hole.clone()].fill(0);
            std::fs::write(&path, content).unwrap();
            assert_eq!(watch.find_lost(written(whole.len())).is_none(), hole.is_empty());
        }
    }
}
