//! Frames of a log's segments: what one write brought, with sums that tell a write which was
//! interrupted from one that was spoiled later.
//!
//! ```text
//! frame  := header · body · filling up to a multiple of 32 bytes
//! header := sum u32 · sum of the body u32 · length of the body u32 · form u32
//!           · segment u64 · safe u64                                  (little endian)
//! ```
//!
//! The header's sum covers where the frame stands, so a frame is right in its own place only. No
//! header crosses a sector of the disk, so it is there whole or not at all.

use std::ops::Range;

use prost::{EncodeError, Message};

/// Frames begin at multiples of this; a header is as long.
const ALIGN: usize = 32;

/// What a disk writes whole, or not at all.
const SECTOR: usize = 512;

/// The form of frames that this version writes, and the only one that it reads. Never zero, so that no
/// header is.
const FORM: u32 = u32::from_le_bytes(*b"TLG1");

/// What stands at a place of a segment.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// A whole frame: where its body is, and where the next frame begins.
    Frame(Range<usize>, usize),
    /// Nothing, or a frame whose writing was interrupted.
    End,
    /// Something that no interrupted write leaves behind.
    Damage,
}

/// Adds a frame to `frames`, which will be written at `base` of the segment. All of the segment before
/// `safe` is surely kept by then.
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
    let (len, body_sum) = (body.len(), crc32fast::hash(body));
    // Never zeros, so that a sector which is all zeros was not written.
    frames.resize(frames.len().next_multiple_of(ALIGN), 0xff);
    let header = &mut frames[start..start + ALIGN];
    header[4..8].copy_from_slice(&body_sum.to_le_bytes());
    // A body is far below 4 GiB: one is made of what openraft appends at once.
    header[8..12].copy_from_slice(&(len as u32).to_le_bytes());
    header[12..16].copy_from_slice(&FORM.to_le_bytes());
    header[16..24].copy_from_slice(&segment.to_le_bytes());
    header[24..32].copy_from_slice(&safe.to_le_bytes());
    let sum = header_sum(header, base + start as u64);
    header[..4].copy_from_slice(&sum.to_le_bytes());
    Ok(())
}

/// What stands at `at` of this segment.
pub(super) fn look(file: &[u8], segment: u64, at: usize) -> Found {
    let Some(header) = file.get(at..at + ALIGN) else {
        return if at == file.len() { Found::End } else { Found::Damage };
    };
    if header.iter().all(|&byte| byte == 0) {
        return if is_known_safe(file, segment, at) { Found::Damage } else { Found::End };
    }
    if !is_header(header, segment, at) {
        return Found::Damage;
    }
    let start = at + ALIGN;
    let len = word(header, 8) as usize;
    let next = start + len.next_multiple_of(ALIGN);
    let Some(body) = file.get(start..next) else { return Found::Damage };
    if crc32fast::hash(&body[..len]) == word(header, 4) {
        return Found::Frame(start..start + len, next);
    }
    if is_torn(body, start) && !is_known_safe(file, segment, at) {
        return Found::End;
    }
    Found::Damage
}

/// Whether a sector of these bytes was never written. etcd's log tells a torn write by the same sign.
fn is_torn(body: &[u8], start: usize) -> bool {
    let first = SECTOR - start % SECTOR;
    let (first, rest) = body.split_at(first.min(body.len()));
    let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR));
    sectors.any(|sector| !sector.is_empty() && sector.iter().all(|&byte| byte == 0))
}

/// Whether a later frame says that this place was surely kept when it was written.
fn is_known_safe(file: &[u8], segment: u64, at: usize) -> bool {
    let headers = (at + ALIGN..file.len()).step_by(ALIGN);
    let mut headers = headers.filter_map(|at| Some((at, file.get(at..at + ALIGN)?)));
    headers.any(|(place, header)| {
        let is_later = word(header, 12) == FORM && long(header, 24) > at as u64;
        is_later && is_header(header, segment, place)
    })
}

fn is_header(header: &[u8], segment: u64, at: usize) -> bool {
    let is_ours = word(header, 12) == FORM && long(header, 16) == segment;
    is_ours && word(header, 0) == header_sum(header, at as u64)
}

fn header_sum(header: &[u8], at: u64) -> u32 {
    let mut sum = crc32fast::Hasher::new();
    sum.update(&at.to_le_bytes());
    sum.update(&header[4..]);
    sum.finalize()
}

fn word(header: &[u8], at: usize) -> u32 {
    let bytes = header.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
    bytes.map(u32::from_le_bytes).unwrap_or_default()
}

fn long(header: &[u8], at: usize) -> u64 {
    let bytes = header.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
    bytes.map(u64::from_le_bytes).unwrap_or_default()
}
