//! Segment framing: one frame per write, with checksums that distinguish a torn write from later
//! corruption.
//!
//! ```text
//! frame  := header · body · padding to a multiple of 32 bytes
//! header := checksum u32 · body checksum u32 · body length u32 · format u32
//!           · segment u64 · safe u64                                  (little endian)
//! ```
//!
//! The header checksum covers the frame's offset, so a frame is valid only there. Headers never
//! cross a disk sector, so they are written atomically.

use std::ops::Range;

use prost::{EncodeError, Message};

/// Frames begin at multiples of this; a header is as long.
const ALIGN: usize = 32;

/// The disk's unit of atomic writes.
const SECTOR: usize = 512;

/// The only frame format this version reads and writes. Non-zero, so a header is never all zeros.
const FORMAT: u32 = u32::from_le_bytes(*b"TLG1");

/// The result of reading a frame at an offset of a segment.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FrameScan {
    /// A whole frame: where its body is, and where the next frame begins.
    Frame(Range<usize>, usize),
    /// Nothing, or a frame whose writing was interrupted.
    End,
    /// Data that a torn write cannot explain.
    Corrupt,
}

/// Adds a frame to `frames`, which will be written at `base` of the segment. All of the segment
/// before `safe` is durable by then.
pub(super) fn push(
    frames: &mut Vec<u8>,
    segment: u64,
    base: u64,
    safe: u64,
    body: &impl Message,
) -> Result<(), EncodeError> {
    let start = frames.len();
    frames.resize(start + ALIGN, 0);
    body.encode(frames)?;
    let body = &frames[start + ALIGN..];
    let (len, body_checksum) = (body.len(), crc32fast::hash(body));
    // Never zeros, so that a sector which is all zeros was not written.
    frames.resize(frames.len().next_multiple_of(ALIGN), 0xff);
    let header = &mut frames[start..start + ALIGN];
    header[4..8].copy_from_slice(&body_checksum.to_le_bytes());
    // A body is far below 4 GiB: one is made of what openraft appends at once.
    header[8..12].copy_from_slice(&(len as u32).to_le_bytes());
    header[12..16].copy_from_slice(&FORMAT.to_le_bytes());
    header[16..24].copy_from_slice(&segment.to_le_bytes());
    header[24..32].copy_from_slice(&safe.to_le_bytes());
    let checksum = header_checksum(header, base + start as u64);
    header[..4].copy_from_slice(&checksum.to_le_bytes());
    Ok(())
}

/// Scans the frame at offset `at`.
pub(super) fn scan(file: &[u8], segment: u64, at: usize) -> FrameScan {
    let Some(header) = file.get(at..at + ALIGN) else {
        return if at == file.len() { FrameScan::End } else { FrameScan::Corrupt };
    };
    if header.iter().all(|&byte| byte == 0) {
        return if is_known_safe(file, segment, at) { FrameScan::Corrupt } else { FrameScan::End };
    }
    if !is_header(header, segment, at) {
        return FrameScan::Corrupt;
    }
    let start = at + ALIGN;
    let len = read_u32(header, 8) as usize;
    let next = start + len.next_multiple_of(ALIGN);
    let Some(body) = file.get(start..next) else { return FrameScan::Corrupt };
    if crc32fast::hash(&body[..len]) == read_u32(header, 4) {
        return FrameScan::Frame(start..start + len, next);
    }
    if is_torn(body, start) && !is_known_safe(file, segment, at) {
        return FrameScan::End;
    }
    FrameScan::Corrupt
}

/// The offsets of all intact frame headers.
pub(super) fn starts(file: &[u8], segment: u64) -> impl Iterator<Item = usize> {
    let headers = (0..).step_by(ALIGN).zip(file.as_chunks::<ALIGN>().0);
    headers.filter(move |(at, header)| is_header(*header, segment, *at)).map(|(at, _)| at)
}

/// Whether a sector of these bytes was never written. etcd's log detects torn writes the same way.
fn is_torn(body: &[u8], start: usize) -> bool {
    let first = SECTOR - start % SECTOR;
    let (first, rest) = body.split_at(first.min(body.len()));
    let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR));
    sectors.any(|sector| !sector.is_empty() && sector.iter().all(|&byte| byte == 0))
}

/// Whether a later frame records this offset as already durable.
fn is_known_safe(file: &[u8], segment: u64, at: usize) -> bool {
    let headers = (at + ALIGN..file.len()).step_by(ALIGN);
    let mut headers = headers.filter_map(|at| Some((at, file.get(at..at + ALIGN)?)));
    headers.any(|(offset, header)| {
        let is_later = read_u32(header, 12) == FORMAT && read_u64(header, 24) > at as u64;
        is_later && is_header(header, segment, offset)
    })
}

fn is_header(header: &[u8], segment: u64, at: usize) -> bool {
    let is_ours = read_u32(header, 12) == FORMAT && read_u64(header, 16) == segment;
    is_ours && read_u32(header, 0) == header_checksum(header, at as u64)
}

fn header_checksum(header: &[u8], at: u64) -> u32 {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&at.to_le_bytes());
    checksum.update(&header[4..]);
    checksum.finalize()
}

fn read_u32(header: &[u8], at: usize) -> u32 {
    let bytes = header.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
    bytes.map(u32::from_le_bytes).unwrap_or_default()
}

fn read_u64(header: &[u8], at: usize) -> u64 {
    let bytes = header.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
    bytes.map(u64::from_le_bytes).unwrap_or_default()
}
