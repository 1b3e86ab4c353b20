//! Walks JSON that arrives in pieces, and reports selected values with their pointers.
//!
//! Other values are skipped by counting brackets, so their size and depth take no memory. It does
//! not validate: servers emit `NaN` and broken UTF-8, and their usage still counts.

use memchr::memchr2;

/// Longer names and values are skipped. Costs read numbers and short labels.
pub(crate) const TOKEN_BYTES_MAX: usize = 1024;

/// Stands for a name that cannot be read. UTF-8 never has this byte, so no pointer matches.
const UNREADABLE: u8 = 0xff;

/// Receives the values of a sequence of documents.
pub(crate) trait Visitor {
    /// Whether to look into this object or array. The answers bound the tokenizer's depth.
    fn enter(&mut self, pointer: &[u8]) -> bool;
    /// A scalar as it was written; `None` if it is too long.
    fn scalar(&mut self, pointer: &[u8], text: Option<&[u8]>);
    /// The length of a scalar that is too long, or that broke off.
    fn long_scalar(&mut self, _pointer: &[u8], _bytes: usize) {}
    /// The outermost object or array has closed.
    fn end_document(&mut self) {}
}

/// The position in a sequence of JSON documents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tokenizer {
    /// Whether each element of an outermost array is a document.
    splits_array: bool,
    state: State,
    pointer: Vec<u8>,
    entered: Vec<Container>,
    skipped_depth: u64,
    expects_name: bool,
    /// The part of the current token that came in earlier pieces.
    partial: Vec<u8>,
    /// The bytes of that token for which there was no room.
    dropped: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum State {
    #[default]
    Between,
    String,
    Escape,
    Literal,
}

#[derive(Clone, Debug)]
struct Container {
    pointer_bytes: usize,
    /// `None` in an object.
    next_index: Option<u64>,
}

impl Tokenizer {
    pub(crate) fn new(splits_array: bool) -> Self {
        Self { splits_array, ..Self::default() }
    }

    /// Forgets an unfinished document.
    pub(crate) fn reset(&mut self) {
        (self.state, self.skipped_depth, self.expects_name) = (State::Between, 0, false);
        self.pointer.clear();
        self.entered.clear();
        self.partial.clear();
        self.dropped = 0;
    }

    /// Reports a document that is a bare number or boolean, which only the input's end delimits.
    pub(crate) fn end(&mut self, visitor: &mut impl Visitor) {
        if self.entered.is_empty() {
            self.feed(b" ", visitor);
        }
        self.reset();
    }

    /// Reports the length of a string value in which the input broke off.
    pub(crate) fn cut(&self, visitor: &mut impl Visitor) {
        if self.partial.starts_with(b"\"") && self.skipped_depth == 0 && !self.expects_name {
            // With the quote that would have closed it.
            visitor.long_scalar(&self.pointer, self.dropped.saturating_add(self.partial.len() + 1));
        }
    }

    pub(crate) fn feed(&mut self, input: &[u8], visitor: &mut impl Visitor) {
        let mut at = if self.state == State::Between { 0 } else { self.token(input, 0, visitor) };
        while let Some(&byte) = input.get(at) {
            match byte {
                b'"' => self.state = State::String,
                b'{' | b'[' => self.open(byte == b'[', visitor),
                b'}' | b']' => self.close(visitor),
                _ if self.skipped_depth > 0 => {}
                b',' => self.next_child(),
                _ if is_literal(byte) => self.state = State::Literal,
                _ => {}
            }
            at += match self.state {
                State::Between => 1,
                _ => self.token(&input[at..], 1, visitor),
            };
        }
    }

    /// Reads the token at the start of `input`, whose end is not before `from`. Returns its length.
    fn token(&mut self, input: &[u8], from: usize, visitor: &mut impl Visitor) -> usize {
        let end = match self.state {
            State::Literal => input.iter().position(|byte| !is_literal(*byte)),
            _ => self.string_end(input, from),
        };
        let Some(end) = end else {
            self.keep(input);
            return input.len();
        };
        self.state = State::Between;
        if self.partial.is_empty() {
            self.report(&input[..end], visitor);
        } else {
            self.keep(&input[..end]);
            let whole = std::mem::take(&mut self.partial);
            self.report(&whole, visitor);
            self.dropped = 0;
        }
        end
    }

    fn string_end(&mut self, input: &[u8], from: usize) -> Option<usize> {
        let mut at = from + usize::from(self.state == State::Escape);
        self.state = State::String;
        while let Some(rest) = input.get(at..) {
            at += memchr2(b'"', b'\\', rest)?;
            if input[at] == b'"' {
                return Some(at + 1);
            }
            at += 2;
        }
        self.state = State::Escape;
        None
    }

    fn keep(&mut self, piece: &[u8]) {
        // One byte beyond the bound marks the token as too long.
        let room = TOKEN_BYTES_MAX + 1 - self.partial.len();
        self.partial.extend_from_slice(&piece[..piece.len().min(room)]);
        self.dropped = self.dropped.saturating_add(piece.len().saturating_sub(room));
    }

    fn report(&mut self, token: &[u8], visitor: &mut impl Visitor) {
        if self.skipped_depth > 0 {
            return;
        }
        if token.len() > TOKEN_BYTES_MAX && !self.expects_name {
            visitor.long_scalar(&self.pointer, token.len().saturating_add(self.dropped));
        }
        let token = (token.len() <= TOKEN_BYTES_MAX).then_some(token);
        if !std::mem::take(&mut self.expects_name) {
            return visitor.scalar(&self.pointer, token);
        }
        let is_special = |byte: &u8| matches!(byte, b'\\' | b'/' | b'~');
        match token {
            Some([b'"', name @ .., b'"']) if !name.iter().any(is_special) => {
                self.pointer.extend_from_slice(name);
            }
            _ => match serde_json::from_slice::<String>(token.unwrap_or_default()) {
                Ok(name) => self.pointer.extend(name.replace('~', "~0").replace('/', "~1").bytes()),
                Err(_) => self.pointer.push(UNREADABLE),
            },
        }
    }

    fn open(&mut self, is_array: bool, visitor: &mut impl Visitor) {
        let is_root = self.entered.is_empty();
        if self.skipped_depth > 0 || !(is_root || visitor.enter(&self.pointer)) {
            self.skipped_depth += 1;
        } else if !(is_root && is_array && self.splits_array) {
            let next_index = is_array.then_some(0);
            self.entered.push(Container { pointer_bytes: self.pointer.len(), next_index });
            self.next_child();
        }
    }

    fn next_child(&mut self) {
        let Some(container) = self.entered.last_mut() else { return };
        self.pointer.truncate(container.pointer_bytes);
        self.pointer.push(b'/');
        self.expects_name = container.next_index.is_none();
        if let Some(index) = &mut container.next_index {
            self.pointer.extend_from_slice(itoa::Buffer::new().format(*index).as_bytes());
            *index += 1;
        }
    }

    fn close(&mut self, visitor: &mut impl Visitor) {
        if self.skipped_depth > 0 {
            self.skipped_depth -= 1;
        } else if let Some(container) = self.entered.pop() {
            self.pointer.truncate(container.pointer_bytes);
            self.expects_name = false;
            if self.entered.is_empty() {
                visitor.end_document();
            }
        }
    }
}

const fn is_literal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.')
}
