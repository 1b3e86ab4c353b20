//! Removes the usage event from a chat stream whose client did not ask for it.
//!
//! That event has no choices, which crashes a loop over `choices[0]`. Only the start of an
//! unfinished event is ever held back, and a client cannot use that yet.

use std::ops::Range;

use bytes::Bytes;

use crate::event_stream::{EVENT_BYTES_MAX, EventStream, Span};
use crate::reader::Reader;
use crate::tokenizer::{Tokenizer, Visitor};

#[derive(Debug, Default)]
pub(crate) struct EventFilter {
    held: Vec<u8>,
    /// Whether the start of the current event has been forwarded.
    is_released: bool,
    removed_last_span: bool,
    tokenizer: Tokenizer,
    probed_bytes: usize,
}

impl EventFilter {
    /// Scans a chunk from the offset `at`, and returns what to forward of the whole chunk.
    pub(crate) fn scan(
        &mut self,
        chunk: Bytes,
        mut at: usize,
        stream: &mut EventStream,
        reader: &mut Reader,
    ) -> Bytes {
        let mut output = Output { copied: Vec::new(), run: 0..at };
        while at < chunk.len() {
            let (span, length) = stream.next(&chunk[at..], reader);
            let range = at..at + length;
            at += length;
            let can_remove = !self.is_released && self.held.len() + length <= EVENT_BYTES_MAX;
            self.removed_last_span = match span {
                Span::Unfinished => can_remove && self.could_be_usage(stream.pending_data()),
                Span::UsageEvent => can_remove,
                Span::LineFeed => self.removed_last_span,
                Span::Other => false,
            };
            if self.removed_last_span && span == Span::Unfinished {
                self.held.extend_from_slice(&chunk[range]);
                break;
            }
            if !self.removed_last_span {
                // Held bytes belong to a chunk's first span, so nothing is before them.
                if !self.held.is_empty() {
                    output.copied = std::mem::take(&mut self.held);
                }
                output.push(&chunk, range);
            }
            self.held.clear();
            self.probed_bytes = 0;
            self.is_released = span == Span::Unfinished;
        }
        output.into_bytes(chunk)
    }

    /// Releases the held bytes, unless `last` says that they are the usage event.
    pub(crate) fn flush(&mut self, last: Span) -> Bytes {
        let held = std::mem::take(&mut self.held);
        if last == Span::UsageEvent { Bytes::new() } else { held.into() }
    }

    fn could_be_usage(&mut self, data: &[u8]) -> bool {
        if self.probed_bytes == 0 {
            self.tokenizer.reset();
        }
        let mut probe = Probe { is_ordinary: !matches!(data.trim_ascii_start(), [] | [b'{', ..]) };
        self.tokenizer.feed(data.get(self.probed_bytes..).unwrap_or_default(), &mut probe);
        self.probed_bytes = data.len();
        !probe.is_ordinary
    }
}

/// Looks for proof that an event is not the usage event.
struct Probe {
    is_ordinary: bool,
}

impl Visitor for Probe {
    fn enter(&mut self, pointer: &[u8]) -> bool {
        self.is_ordinary |= matches!(pointer, b"/choices/0" | b"/error");
        pointer == b"/choices"
    }

    fn scalar(&mut self, pointer: &[u8], _: Option<&[u8]>) {
        self.is_ordinary |= pointer == b"/usage";
    }
}

/// The bytes to forward: `copied`, then the `run` of the chunk.
struct Output {
    copied: Vec<u8>,
    run: Range<usize>,
}

impl Output {
    fn push(&mut self, chunk: &[u8], range: Range<usize>) {
        if self.run.end == range.start {
            self.run.end = range.end;
        } else {
            self.copied.extend_from_slice(&chunk[std::mem::replace(&mut self.run, range)]);
        }
    }

    fn into_bytes(mut self, chunk: Bytes) -> Bytes {
        if self.copied.is_empty() {
            return if self.run.len() == chunk.len() { chunk } else { chunk.slice(self.run) };
        }
        self.copied.extend_from_slice(&chunk[self.run]);
        self.copied.into()
    }
}
