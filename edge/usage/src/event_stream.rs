//! Splits server-sent events (WHATWG HTML §9.2.6), and passes their data to a [`Reader`].
//!
//! Unlike a browser, it also reads a last event that lacks its blank line: the tokens were used.
//! The space after `data:` stays, since JSON ignores it.

use memchr::memchr2;

use crate::reader::Reader;

/// An event's data is collected up to this size for the prefilter. More is tokenized as it comes.
pub(crate) const EVENT_BYTES_MAX: usize = 8 * 1024;

const DATA: &[u8] = b"data:";

#[derive(Clone, Debug, Default)]
pub(crate) struct EventStream {
    line: Line,
    is_after_cr: bool,
    is_in_event: bool,
    /// Whether the current event's data goes straight to the reader.
    is_large: bool,
    data: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Line {
    #[default]
    Start,
    /// So many bytes of [`DATA`] have matched.
    Name(usize),
    Data,
    Ignored,
}

/// What a run of bytes was.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Span {
    /// The start or the middle of an event.
    Unfinished,
    /// The end of an event that has nothing but usage.
    UsageEvent,
    /// The end of another event, or comments and blank lines between events.
    Other,
    /// The LF of a CRLF whose CR ended the previous span.
    LineFeed,
}

impl EventStream {
    /// Reads the first span of an input that is not empty, and returns it with its length.
    pub(crate) fn next(&mut self, input: &[u8], reader: &mut Reader) -> (Span, usize) {
        if !self.is_in_event && self.line == Line::Start {
            if std::mem::take(&mut self.is_after_cr) && input.starts_with(b"\n") {
                return (Span::LineFeed, 1);
            }
            if let Some((data, length)) = simple_event(input) {
                self.is_after_cr = input[length - 1] == b'\r';
                return (if reader.event(data) { Span::UsageEvent } else { Span::Other }, length);
            }
        }
        self.read_lines(input, reader)
    }

    fn read_lines(&mut self, input: &[u8], reader: &mut Reader) -> (Span, usize) {
        let mut at = 0;
        while let Some(&byte) = input.get(at) {
            let is_after_cr = std::mem::replace(&mut self.is_after_cr, byte == b'\r');
            if !matches!(byte, b'\r' | b'\n') {
                at += self.read_text(&input[at..], reader);
                continue;
            }
            at += 1;
            match std::mem::take(&mut self.line) {
                Line::Start if is_after_cr && byte == b'\n' => {}
                Line::Start => return (self.dispatch(reader), at),
                Line::Data => self.append(b"\n", reader),
                _ if !self.is_in_event => break,
                _ => {}
            }
        }
        (if self.is_in_event { Span::Unfinished } else { Span::Other }, at)
    }

    /// Reads some of a line, and returns how much.
    fn read_text(&mut self, input: &[u8], reader: &mut Reader) -> usize {
        let matched = match self.line {
            Line::Start => 0,
            Line::Name(matched) => matched,
            Line::Data | Line::Ignored => {
                let length = memchr2(b'\n', b'\r', input).unwrap_or(input.len());
                if self.line == Line::Data {
                    self.append(&input[..length], reader);
                }
                return length;
            }
        };
        self.is_in_event |= !input.starts_with(b":");
        self.line = match input.first() == DATA.get(matched) {
            true if matched + 1 == DATA.len() => Line::Data,
            true => Line::Name(matched + 1),
            false => Line::Ignored,
        };
        1
    }

    fn append(&mut self, piece: &[u8], reader: &mut Reader) {
        self.is_large |= self.data.len() + piece.len() > EVENT_BYTES_MAX;
        if self.is_large {
            reader.feed(&self.data);
            reader.feed(piece);
            self.data.clear();
        } else {
            self.data.extend_from_slice(piece);
        }
    }

    /// Ends the current event, if there is one.
    pub(crate) fn dispatch(&mut self, reader: &mut Reader) -> Span {
        let is_usage_only = if std::mem::take(&mut self.is_large) {
            reader.end_event()
        } else {
            !self.data.is_empty() && reader.event(&self.data)
        };
        self.data.clear();
        self.is_in_event = false;
        if is_usage_only { Span::UsageEvent } else { Span::Other }
    }

    /// The data of the unfinished event, unless that is large.
    pub(crate) fn pending_data(&self) -> &[u8] {
        &self.data
    }
}

/// The data and length of a whole event of the usual form: perhaps a type, then one line of data.
fn simple_event(input: &[u8]) -> Option<(&[u8], usize)> {
    let rest = if input.starts_with(b"event:") { split_line(input)?.1 } else { input };
    let (data, rest) = split_line(rest.strip_prefix(DATA)?)?;
    let is_simple = matches!(rest, [b'\n' | b'\r', ..]) && data.len() < EVENT_BYTES_MAX;
    is_simple.then_some((data, input.len() - rest.len() + 1))
}

fn split_line(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (line, rest) = input.split_at(memchr2(b'\n', b'\r', input)?);
    Some((line, rest.strip_prefix(b"\r\n").unwrap_or(&rest[1..])))
}
