//! Encodes the HTTP/2 frames that the edge writes past its HTTP/2 library (RFC 9113 §4, §6).

use bytes::{BufMut as _, BytesMut};
use http::{HeaderMap, StatusCode};

pub(super) const DATA: u8 = 0x0;
pub(super) const HEADERS: u8 = 0x1;
pub(super) const RESET: u8 = 0x3;
pub(super) const SETTINGS: u8 = 0x4;
pub(super) const WINDOW: u8 = 0x8;
const CONTINUATION: u8 = 0x9;

pub(super) const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;

/// The frame size that every client accepts.
const FRAME_BYTES_MAX: usize = 16 * 1024;

/// The index of `:status` in the static table (RFC 7541, appendix A).
const STATUS: u8 = 8;

/// Appends a response's head. Its fields are not indexed, so the library's HPACK state stays valid.
pub(super) fn put_head(
    out: &mut BytesMut,
    stream: u32,
    status: StatusCode,
    headers: &HeaderMap,
    is_end_stream: bool,
) {
    let mut block = vec![STATUS];
    put_string(&mut block, status.as_str().as_bytes());
    for (name, value) in headers {
        block.push(0);
        put_string(&mut block, name.as_str().as_bytes());
        put_string(&mut block, value.as_bytes());
    }
    let (mut kind, mut flags) = (HEADERS, if is_end_stream { END_STREAM } else { 0 });
    let mut fragments = block.chunks(FRAME_BYTES_MAX).peekable();
    while let Some(fragment) = fragments.next() {
        let end = if fragments.peek().is_none() { END_HEADERS } else { 0 };
        put_frame(out, kind, flags | end, stream, fragment);
        (kind, flags) = (CONTINUATION, 0);
    }
}

pub(super) fn put_frame(out: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.put_uint(payload.len() as u64, 3);
    out.put_slice(&[kind, flags]);
    out.put_u32(stream);
    out.put_slice(payload);
}

/// Appends a string without Huffman coding (RFC 7541 §5.1, §5.2).
fn put_string(block: &mut Vec<u8>, text: &[u8]) {
    block.push(text.len().min(0x7f) as u8);
    if let Some(mut rest) = text.len().checked_sub(0x7f) {
        while rest >= 0x80 {
            block.push(0x80 | rest as u8);
            rest >>= 7;
        }
        block.push(rest as u8);
    }
    block.extend_from_slice(text);
}
