//! Finds and encodes HTTP/2 frames, beside the HTTP/2 library (RFC 9113 §4, §6).

use bytes::{BufMut as _, BytesMut};
use http::{HeaderMap, StatusCode};

pub(super) const DATA: u8 = 0x0;
pub(super) const HEADERS: u8 = 0x1;
pub(super) const RESET: u8 = 0x3;
pub(super) const WINDOW: u8 = 0x8;
pub(super) const CONTINUATION: u8 = 0x9;

pub(super) const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;

/// The frame size that every client accepts.
const FRAME_BYTES_MAX: usize = 16 * 1024;

/// The index of `:status` in the static table (RFC 7541, appendix A).
const STATUS: u8 = 8;

/// Bytes of a frame's own head.
pub(super) const HEAD_BYTES: usize = 9;

/// Length of the client preface.
const PREFACE_BYTES: usize = 24;

/// Tracks frame boundaries in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FrameCursor {
    /// Bytes remaining in this frame.
    pub(super) left: usize,
    /// The head of the next one, as far as it is known.
    head: [u8; HEAD_BYTES],
    filled: usize,
}

impl FrameCursor {
    /// The cursor for a client's bytes.
    pub(super) fn before_preface() -> Self {
        Self { left: PREFACE_BYTES, ..Self::default() }
    }

    /// The kind and the stream of the next frame that begins in `bytes` behind `at`, which moves on
    /// to its payload.
    pub(super) fn next(&mut self, bytes: &[u8], at: &mut usize) -> Option<(u8, u32)> {
        let within = self.left.min(bytes.len() - *at);
        self.left -= within;
        *at += within;
        let taken = (HEAD_BYTES - self.filled).min(bytes.len() - *at);
        self.head[self.filled..self.filled + taken].copy_from_slice(&bytes[*at..*at + taken]);
        self.filled += taken;
        *at += taken;
        if self.filled < HEAD_BYTES {
            return None;
        }
        let [first, second, third, kind, _, stream @ ..] = self.head;
        self.left = u32::from_be_bytes([0, first, second, third]) as usize;
        self.filled = 0;
        Some((kind, u32::from_be_bytes(stream) & (u32::MAX >> 1)))
    }

    /// Whether the frame that [`Self::next`] has just returned ends a header block.
    pub(super) const fn ends_headers(&self) -> bool {
        self.head[4] & END_HEADERS != 0
    }

    pub(super) fn advance(&mut self, bytes: &[u8]) {
        let mut at = 0;
        while self.next(bytes, &mut at).is_some() {}
    }
}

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
