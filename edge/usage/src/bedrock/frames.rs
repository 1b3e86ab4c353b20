//! Splits `application/vnd.amazon.eventstream`, and passes each payload to a [`Reader`].
//!
//! A frame has a prelude, headers, a payload and a checksum (Smithy, "Amazon Event Stream
//! Specification"). The last checksum is not verified: the tokens of a damaged frame were used too.

use flate2::Crc;
use memchr::memmem;

use super::chunk::ChunkDecoder;
use crate::reader::Reader;

/// The frame's length, the length of its headers, and the CRC-32 of both.
const PRELUDE_BYTES: usize = 12;
const CHECKSUM_BYTES: usize = 4;

/// Further headers of a frame are skipped. Bedrock's take about 100 bytes.
const HEADERS_BYTES_MAX: usize = 4 * 1024;

/// Whole headers: the name's length, the name, 7 for a string, the value's length and the value.
const CHUNK: &[u8] = b"\x0b:event-type\x07\x00\x05chunk";
const EXCEPTION: &[u8] = b"\x0d:message-type\x07\x00\x09exception";
const ERROR: &[u8] = b"\x0d:message-type\x07\x00\x05error";

#[derive(Clone, Debug)]
pub(crate) struct FrameStream {
    part: Part,
    /// The bytes of that part that are still to come.
    left: usize,
    /// The prelude or the headers so far.
    collected: Vec<u8>,
}

#[derive(Clone, Debug)]
enum Part {
    Prelude,
    Headers {
        payload_bytes: usize,
    },
    Payload(Payload),
    Checksum,
    /// A prelude was invalid, so no later frame can be found.
    Broken,
}

#[derive(Clone, Debug)]
enum Payload {
    Json,
    /// The model's own JSON, in Base64.
    Chunk(ChunkDecoder),
    Error,
}

impl FrameStream {
    pub(crate) const fn new() -> Self {
        Self { part: Part::Prelude, left: PRELUDE_BYTES, collected: Vec::new() }
    }

    pub(crate) const fn is_broken(&self) -> bool {
        matches!(self.part, Part::Broken)
    }

    pub(crate) fn feed(&mut self, mut input: &[u8], reader: &mut Reader) {
        while !input.is_empty() && !self.is_broken() {
            let (piece, rest) = input.split_at(self.left.min(input.len()));
            input = rest;
            self.left -= piece.len();
            self.read(piece, reader);
            if self.left == 0 {
                self.end_part(reader);
            }
        }
    }

    fn read(&mut self, piece: &[u8], reader: &mut Reader) {
        match &mut self.part {
            Part::Prelude | Part::Headers { .. } => {
                let room = HEADERS_BYTES_MAX - self.collected.len();
                self.collected.extend_from_slice(&piece[..piece.len().min(room)]);
            }
            Part::Payload(Payload::Json) => reader.feed(piece),
            Part::Payload(Payload::Chunk(decoder)) => decoder.feed(piece, reader),
            Part::Payload(Payload::Error) | Part::Checksum | Part::Broken => {}
        }
    }

    fn end_part(&mut self, reader: &mut Reader) {
        match &self.part {
            Part::Prelude => match parse_prelude(&self.collected) {
                Some((headers_bytes, payload_bytes)) => {
                    self.begin(Part::Headers { payload_bytes }, headers_bytes);
                }
                None => self.begin(Part::Broken, 0),
            },
            Part::Headers { payload_bytes } => {
                let payload = Payload::for_headers(&self.collected);
                if matches!(payload, Payload::Error) {
                    reader.fail();
                }
                self.begin(Part::Payload(payload), *payload_bytes);
            }
            Part::Payload(Payload::Chunk(decoder)) if !decoder.is_complete() => {
                reader.end_unreadable_event();
                self.begin(Part::Checksum, CHECKSUM_BYTES);
            }
            Part::Payload(_) => {
                reader.end_event();
                self.begin(Part::Checksum, CHECKSUM_BYTES);
            }
            Part::Checksum => self.begin(Part::Prelude, PRELUDE_BYTES),
            Part::Broken => {}
        }
    }

    fn begin(&mut self, part: Part, bytes: usize) {
        self.part = part;
        self.left = bytes;
        self.collected.clear();
    }
}

impl Payload {
    /// The model writes no part of the headers, so a search is as exact as parsing them.
    fn for_headers(headers: &[u8]) -> Self {
        let has = |header| memmem::find(headers, header).is_some();
        if has(EXCEPTION) || has(ERROR) {
            Self::Error
        } else if has(CHUNK) {
            Self::Chunk(ChunkDecoder::default())
        } else {
            Self::Json
        }
    }
}

/// The lengths of a frame's headers and of its payload.
fn parse_prelude(prelude: &[u8]) -> Option<(usize, usize)> {
    let (&[total, headers, checksum], _) = prelude.as_chunks::<4>() else { return None };
    let mut crc = Crc::new();
    crc.update(&total);
    crc.update(&headers);
    if crc.sum() != u32::from_be_bytes(checksum) {
        return None;
    }
    let headers = u32::from_be_bytes(headers) as usize;
    let content =
        (u32::from_be_bytes(total) as usize).checked_sub(PRELUDE_BYTES + CHECKSUM_BYTES)?;
    Some((headers, content.checked_sub(headers)?))
}
