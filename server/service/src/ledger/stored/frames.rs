//! The framing of the counter files: a magic number, then each record's length, checksum and bytes.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Starts every file, and names its format.
pub(super) const MAGIC: [u8; 4] = *b"TLC1";

/// The length and the CRC-32, both little-endian.
const HEADER: usize = 8;

/// Bytes read at once.
const CHUNK: u64 = 1 << 20;

/// Appends the record that `write` appends.
pub(super) fn push(buffer: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = buffer.len();
    buffer.extend([0; HEADER]);
    write(buffer);
    let (header, record) = buffer[start..].split_at_mut(HEADER);
    header[..4].copy_from_slice(&(record.len() as u32).to_le_bytes());
    header[4..].copy_from_slice(&crc32fast::hash(record).to_le_bytes());
}

/// Gives `apply` each intact record of at most `record_max` bytes, and returns the number of other
/// bytes. A power failure can leave a gap as well as a torn end, so it reads on after damage.
pub(super) fn read(
    path: &Path,
    record_max: usize,
    mut apply: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<u64> {
    let (file, mut buffer) = (File::open(path)?, Vec::new());
    (&file).take(MAGIC.len() as u64).read_to_end(&mut buffer)?;
    if !MAGIC.starts_with(&buffer) && buffer != [0; 4] {
        return Err(io::Error::other("it has an unknown format; start the version that wrote it"));
    }
    buffer.clear();
    let (mut at, mut skipped, mut is_at_end) = (0, 0, false);
    while at < buffer.len() || !is_at_end {
        let header = buffer[at..].split_first_chunk::<HEADER>();
        let number = |bytes: &[u8]| bytes.try_into().map_or(0, u32::from_le_bytes);
        let length = header.map(|(header, _)| number(&header[..4]) as usize);
        let is_plausible = length.is_none_or(|length| (1..=record_max).contains(&length));
        let record = header.zip(length).and_then(|((header, rest), length)| {
            Some((number(&header[4..]), rest.get(..length).filter(|_| is_plausible)?))
        });
        match record {
            Some((checksum, record)) if checksum == crc32fast::hash(record) => {
                apply(record)?;
                at += HEADER + record.len();
            }
            None if is_plausible && !is_at_end => {
                buffer.drain(..std::mem::take(&mut at));
                is_at_end = (&file).take(CHUNK).read_to_end(&mut buffer)? == 0;
            }
            _ => (at, skipped) = (at + 1, skipped + 1),
        }
    }
    Ok(skipped)
}
