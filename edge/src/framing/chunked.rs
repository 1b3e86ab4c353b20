//! Validates chunked transfer coding (RFC 9112 §7.1).
//!
//! Lines must end in `\r\n`; extensions and trailers are bounded.

use tollgate_core::error_code::ErrorCode;

use crate::codes;

/// Digits of a chunk's length, at most.
const DIGITS_MAX: u32 = 15;

/// Bytes of the extensions of all chunks of a body, at most.
const EXTENSION_BYTES_MAX: usize = 1024;

/// Bytes of a body's trailers, at most.
const TRAILER_BYTES_MAX: usize = 8 * 1024;

/// The parser state of one body.
#[derive(Debug, Default)]
pub(crate) struct ChunkedParser {
    state: State,
    /// Bytes remaining in this chunk.
    left: u64,
    digits: u32,
    extension_bytes: usize,
    trailer_bytes: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Size,
    Extension,
    SizeEnd,
    Data,
    DataEnd,
    DataEndLf,
    TrailerStart,
    Trailer,
    TrailerEnd,
    LastEnd,
    Done,
}

impl ChunkedParser {
    /// Whether the body is over.
    pub(crate) fn is_done(&self) -> bool {
        self.state == State::Done
    }

    /// Returns how many bytes belong to the body: all, unless it ends or an invalid byte causes an
    /// error.
    pub(crate) fn validate(&mut self, bytes: &[u8]) -> (usize, Result<(), ErrorCode>) {
        let mut at = 0;
        while let Some(&byte) = bytes.get(at) {
            if self.state == State::Done {
                break;
            }
            if self.state == State::Data {
                let rest = (bytes.len() - at) as u64;
                let taken = self.left.min(rest);
                self.left -= taken;
                at += taken as usize;
                if self.left == 0 {
                    self.state = State::DataEnd;
                }
                continue;
            }
            match self.step(byte) {
                Ok(next) => self.state = next,
                Err(refusal) => return (at, Err(refusal)),
            }
            at += 1;
        }
        (at, Ok(()))
    }

    fn step(&mut self, byte: u8) -> Result<State, ErrorCode> {
        match (self.state, byte) {
            (State::Size, b'0'..=b'9' | b'a'..=b'f' | b'A'..=b'F') if self.digits < DIGITS_MAX => {
                let digit = char::from(byte).to_digit(16).unwrap_or_default();
                self.left = self.left << 4 | u64::from(digit);
                self.digits += 1;
                Ok(State::Size)
            }
            (State::Size, b';') if self.digits > 0 => Ok(State::Extension),
            (State::Size, b'\r') if self.digits > 0 => Ok(State::SizeEnd),
            (State::Extension, b'\r') => Ok(State::SizeEnd),
            (State::Extension, b'\t' | b' '..=b'~')
                if self.extension_bytes < EXTENSION_BYTES_MAX =>
            {
                self.extension_bytes += 1;
                Ok(State::Extension)
            }
            (State::SizeEnd, b'\n') => {
                self.digits = 0;
                Ok(if self.left == 0 { State::TrailerStart } else { State::Data })
            }
            (State::DataEnd, b'\r') => Ok(State::DataEndLf),
            (State::DataEndLf, b'\n') => Ok(State::Size),
            (State::TrailerStart, b'\r') => Ok(State::LastEnd),
            (State::Trailer, b'\r') => Ok(State::TrailerEnd),
            (State::TrailerStart, b'!'..=b'~') | (State::Trailer, b'\t' | b' '..=b'~' | 0x80..)
                if self.trailer_bytes < TRAILER_BYTES_MAX =>
            {
                self.trailer_bytes += 1;
                Ok(State::Trailer)
            }
            (State::TrailerEnd, b'\n') => Ok(State::TrailerStart),
            (State::LastEnd, b'\n') => Ok(State::Done),
            _ => Err(codes::CHUNK),
        }
    }

    /// Bytes that are invalid for any parser in the current state.
    pub(crate) fn poison(&self) -> &'static [u8] {
        match self.state {
            State::SizeEnd | State::DataEndLf | State::TrailerEnd | State::LastEnd => b"x",
            // There a line end alone would be the end of all trailers.
            State::TrailerStart => b"\0:\r\n\r\n",
            _ => b"\n\0:\r\n\r\n",
        }
    }
}
