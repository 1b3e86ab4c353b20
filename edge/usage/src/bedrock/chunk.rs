//! Unwraps an event of `InvokeModelWithResponseStream` as it passes: `{"bytes":"BASE64","p":"…"}`.
//!
//! The tokenizer cannot do this, because it skips long strings, and the event with the usage may
//! repeat the whole answer.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::reader::Reader;

const NAME: &[u8] = br#""bytes""#;

/// So many characters are decoded at once. Base64 comes in groups of four.
const BLOCK_BYTES: usize = 1024;

#[derive(Clone, Debug, Default)]
pub(super) struct ChunkDecoder {
    state: State,
    /// The characters that are not decoded yet.
    block: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum State {
    #[default]
    BeforeName,
    /// So many bytes of [`NAME`] have matched.
    Name(usize),
    BeforeValue,
    Value,
    /// Some encoders write `/` as `\/`, and `+` or `=` as `\u` with four digits.
    Escape,
    Unicode {
        digits: u8,
        code: u32,
    },
    Complete,
    Invalid,
}

impl ChunkDecoder {
    /// Whether the whole value was found and decoded.
    pub(super) fn is_complete(&self) -> bool {
        self.state == State::Complete
    }

    pub(super) fn feed(&mut self, piece: &[u8], reader: &mut Reader) {
        for &byte in piece {
            self.state = self.next(byte, reader);
        }
    }

    fn next(&mut self, byte: u8, reader: &mut Reader) -> State {
        match (self.state, byte) {
            (State::Name(matched), _) if byte == NAME[matched] => {
                if matched + 1 == NAME.len() {
                    State::BeforeValue
                } else {
                    State::Name(matched + 1)
                }
            }
            (State::BeforeName | State::Name(_), b'"') => State::Name(1),
            (State::BeforeName | State::Name(_), _) => State::BeforeName,
            (State::BeforeValue, b'"') => State::Value,
            // That was another member's value.
            (State::BeforeValue, b',') => State::BeforeName,
            (State::Value, b'"') => self.decode(reader, State::Complete),
            (State::Value, b'\\') => State::Escape,
            (State::Escape, b'u') => State::Unicode { digits: 0, code: 0 },
            (State::Value | State::Escape, _) => self.push(byte, reader),
            (State::Unicode { digits, code }, _) => {
                let Some(digit) = char::from(byte).to_digit(16) else { return State::Invalid };
                let code = code * 16 + digit;
                if digits < 3 {
                    return State::Unicode { digits: digits + 1, code };
                }
                u8::try_from(code).map_or(State::Invalid, |character| self.push(character, reader))
            }
            (State::BeforeValue | State::Complete | State::Invalid, _) => self.state,
        }
    }

    fn push(&mut self, character: u8, reader: &mut Reader) -> State {
        self.block.push(character);
        if self.block.len() < BLOCK_BYTES {
            return State::Value;
        }
        self.decode(reader, State::Value)
    }

    /// Passes the block to the reader, and returns `next` if it is valid.
    fn decode(&mut self, reader: &mut Reader, next: State) -> State {
        let mut decoded = [0; BLOCK_BYTES];
        let Ok(length) = STANDARD.decode_slice(&self.block, &mut decoded) else {
            return State::Invalid;
        };
        reader.feed(&decoded[..length]);
        self.block.clear();
        next
    }
}
