//! HOT PATH: splits an upstream's bytes into a response's head, data and trailers. It does no IO.

use bytes::{Buf as _, Bytes, BytesMut};
use http::{HeaderMap, Response, StatusCode};
use memchr::{memchr, memchr_iter};

use super::head::{self, Framing, Head, ResponseError};
use crate::framing::find_end;

/// Bytes of a head, at most.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Bytes of the trailers, at most; likewise of all chunks' extensions together, and of one chunk's
/// size line.
const METADATA_BYTES_MAX: usize = 16 * 1024;

/// The start of an incomplete head that is checked, so that another protocol fails at once.
const CHECKED_BYTES_MAX: usize = 1024;

/// The next part of a response.
#[derive(Debug)]
pub enum Decoded {
    /// Its final head. Interim responses are skipped.
    Head(Response<()>),
    /// A part of its body; never empty.
    Data(Bytes),
    /// Its trailers, which end it.
    Trailers(HeaderMap),
    /// It is complete.
    End,
}

/// Decodes one HTTP/1 response (RFC 9112).
#[derive(Debug)]
pub struct ResponseDecoder {
    state: State,
    is_head_request: bool,
    keep_alive: bool,
    /// Bytes at the buffer's start that do not complete the next part.
    searched: usize,
    extension_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Head,
    /// So many bytes of the body remain; never zero.
    Length(u64),
    UntilClose,
    ChunkSize,
    /// So many bytes of a chunk remain; never zero.
    ChunkData(u64),
    ChunkEnd,
    Trailers,
    Done,
}

impl ResponseDecoder {
    /// A decoder for the response to a `HEAD` request, or to another.
    pub const fn new(is_head_request: bool) -> Self {
        Self {
            state: State::Head,
            is_head_request,
            keep_alive: false,
            searched: 0,
            extension_bytes: 0,
        }
    }

    /// Whether the response is complete.
    pub const fn is_done(&self) -> bool {
        matches!(self.state, State::Done)
    }

    /// Whether another response may follow on the connection.
    pub const fn is_reusable(&self) -> bool {
        self.is_done() && self.keep_alive
    }

    /// The bytes of the body that remain, if that is known.
    pub const fn remaining(&self) -> Option<u64> {
        match self.state {
            State::Length(remaining) => Some(remaining),
            State::Done => Some(0),
            _ => None,
        }
    }

    /// Takes the next part from the buffer; `None` if more bytes must be appended first.
    ///
    /// # Errors
    /// [`ResponseError`] if the response is malformed or beyond a bound.
    pub fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Decoded>, ResponseError> {
        loop {
            match self.state {
                State::Done => return Ok(Some(Decoded::End)),
                _ if buffer.is_empty() => return Ok(None),
                State::Head => return self.decode_head(buffer),
                State::UntilClose => return Ok(Some(Decoded::Data(buffer.split().freeze()))),
                State::Length(remaining) => {
                    let (data, rest) = take(buffer, remaining);
                    self.state = if rest == 0 { State::Done } else { State::Length(rest) };
                    return Ok(Some(Decoded::Data(data)));
                }
                State::ChunkData(remaining) => {
                    let (data, rest) = take(buffer, remaining);
                    self.state = if rest == 0 { State::ChunkEnd } else { State::ChunkData(rest) };
                    return Ok(Some(Decoded::Data(data)));
                }
                State::ChunkEnd => match buffer[..] {
                    [b'\r'] => return Ok(None),
                    [b'\r', b'\n', ..] => {
                        buffer.advance(2);
                        self.state = State::ChunkSize;
                    }
                    _ => return Err(ResponseError::Invalid("end of a chunk")),
                },
                State::ChunkSize => match self.decode_chunk_size(buffer)? {
                    None => return Ok(None),
                    Some(0) => self.state = State::Trailers,
                    Some(size) => self.state = State::ChunkData(size),
                },
                State::Trailers => return self.decode_trailers(buffer),
            }
        }
    }

    /// Ends the response, because the connection has ended after all that [`Self::decode`] took.
    ///
    /// # Errors
    /// [`ResponseError::Incomplete`], unless that is how its body is delimited.
    pub fn decode_eof(&mut self) -> Result<Decoded, ResponseError> {
        if self.state != State::UntilClose {
            return Err(ResponseError::Incomplete);
        }
        (self.state, self.keep_alive) = (State::Done, false);
        Ok(Decoded::End)
    }

    fn decode_head(&mut self, buffer: &mut BytesMut) -> Result<Option<Decoded>, ResponseError> {
        loop {
            // RFC 9112 §2.2: empty lines before a message are ignored.
            while let Some(rest) =
                buffer.strip_prefix(b"\r\n").or_else(|| buffer.strip_prefix(b"\n"))
            {
                buffer.advance(buffer.len() - rest.len());
            }
            let Some(bytes) = self.take_section(buffer, HEAD_BYTES_MAX, "headers")? else {
                if buffer.len() <= CHECKED_BYTES_MAX {
                    head::check_partial(buffer)?;
                }
                return Ok(None);
            };
            let Head { response, framing, keep_alive } = head::parse(&bytes, self.is_head_request)?;
            if head::is_interim(response.status()) {
                continue;
            }
            self.keep_alive = keep_alive && response.status() != StatusCode::SWITCHING_PROTOCOLS;
            self.state = match framing {
                Framing::Length(0) => State::Done,
                Framing::Length(length) => State::Length(length),
                Framing::Chunked => State::ChunkSize,
                Framing::Close => State::UntilClose,
            };
            return Ok(Some(Decoded::Head(response)));
        }
    }

    /// Takes a line of hexadecimal digits, optional whitespace and extensions, which are ignored.
    fn decode_chunk_size(&mut self, buffer: &mut BytesMut) -> Result<Option<u64>, ResponseError> {
        const INVALID: ResponseError = ResponseError::Invalid("chunk size");
        const TOO_LARGE: ResponseError = ResponseError::TooLarge("chunk extensions");
        let end = memchr(b'\n', &buffer[self.searched..]).map(|at| self.searched + at);
        if end.unwrap_or(buffer.len()) > METADATA_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let Some(end) = end else {
            self.searched = buffer.len();
            return Ok(None);
        };
        let line = buffer[..end].strip_suffix(b"\r").filter(|line| !line.contains(&b'\r'));
        let line = line.ok_or(INVALID)?;
        let (mut digits, extensions) = line.split_at(memchr(b';', line).unwrap_or(line.len()));
        while let [rest @ .., b' ' | b'\t'] = digits {
            digits = rest;
        }
        let size = head::parse_number(digits, 16).ok_or(INVALID)?;
        self.extension_bytes += extensions.len().saturating_sub(1);
        if self.extension_bytes >= METADATA_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        buffer.advance(end + 1);
        self.searched = 0;
        Ok(Some(size))
    }

    fn decode_trailers(&mut self, buffer: &mut BytesMut) -> Result<Option<Decoded>, ResponseError> {
        let decoded = match buffer[..] {
            [b'\r'] => return Ok(None),
            [b'\r', b'\n', ..] => {
                buffer.advance(2);
                Decoded::End
            }
            [b'\r' | b'\n', ..] => return Err(ResponseError::Invalid("trailers")),
            _ => match self.take_section(buffer, METADATA_BYTES_MAX, "trailers")? {
                // Unlike in a head, parsers differ about a bare line feed here.
                Some(bytes)
                    if memchr_iter(b'\n', &bytes).all(|at| bytes[..at].ends_with(b"\r")) =>
                {
                    Decoded::Trailers(head::parse_trailers(&bytes)?)
                }
                Some(_) => return Err(ResponseError::Invalid("trailers")),
                None => return Ok(None),
            },
        };
        self.state = State::Done;
        Ok(Some(decoded))
    }

    /// Takes lines up to an empty one, if that has arrived.
    fn take_section(
        &mut self,
        buffer: &mut BytesMut,
        bytes_max: usize,
        what: &'static str,
    ) -> Result<Option<Bytes>, ResponseError> {
        let end = find_end(buffer, self.searched);
        if end.unwrap_or(buffer.len()) > bytes_max {
            return Err(ResponseError::TooLarge(what));
        }
        // A line end may be there in part.
        self.searched = if end.is_some() { 0 } else { buffer.len().saturating_sub(2) };
        Ok(end.map(|end| buffer.split_to(end).freeze()))
    }
}

/// Takes up to `wanted` bytes, and says how many more are wanted.
fn take(buffer: &mut BytesMut, wanted: u64) -> (Bytes, u64) {
    let count = usize::try_from(wanted).map_or(buffer.len(), |wanted| wanted.min(buffer.len()));
    (buffer.split_to(count).freeze(), wanted - count as u64)
}

#[cfg(test)]
#[path = "decoder_tests.rs"]
mod tests;
