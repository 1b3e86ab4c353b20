//! Scans a response body chunk by chunk: detects its framing, and undoes its compression.
//!
//! Scanning never fails. A body that cannot be read is forwarded, and has no final usage.

use bytes::Bytes;
use tollgate_core::response::{ResponseSelection, ResponseSummary, UsageFormat};

use crate::bedrock::FrameStream;
use crate::event_filter::EventFilter;
use crate::event_stream::EventStream;
use crate::inflater::Inflater;
use crate::reader::Reader;

/// What is known about a body before its first byte.
#[derive(Clone, Copy, Debug, Default)]
pub struct BodyHead<'a> {
    /// The header's value, or empty. The body's first byte overrules it.
    pub content_type: &'a [u8],
    /// The header's value, or empty.
    pub content_encoding: &'a [u8],
    /// Whether to remove the event that [`ask_for_usage`](crate::ask_for_usage) caused. A
    /// compressed stream keeps it.
    pub hides_usage_event: bool,
}

/// Finds the usage and the selected values of one response, in bounded memory.
#[derive(Debug)]
pub struct Scanner {
    mode: Mode,
    body: Body,
    claims_events: bool,
}

#[derive(Debug)]
enum Mode {
    Skip,
    Read,
    Inflate(Box<Inflater>),
    Filter(EventFilter),
}

/// A body without compression.
#[derive(Clone, Debug)]
struct Body {
    framing: Framing,
    reader: Reader,
    may_have_frames: bool,
}

#[derive(Clone, Debug)]
enum Framing {
    Unknown {
        claims_json: bool,
    },
    /// One document or several, as in NDJSON.
    Json,
    Events(EventStream),
    /// Bedrock's binary event stream.
    Frames(FrameStream),
}

impl Scanner {
    /// Starts on a body.
    pub fn new(selection: &ResponseSelection, head: &BodyHead<'_>) -> Self {
        let codings = head.content_encoding.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        let mut codings =
            codings.filter(|name| !name.is_empty() && !name.eq_ignore_ascii_case(b"identity"));
        let hides = head.hides_usage_event && selection.usage == Some(UsageFormat::OpenAiChat);
        let mode = match codings.next().map(<[u8]>::to_ascii_lowercase).as_deref() {
            _ if !selection.reads_body() || codings.next().is_some() => Mode::Skip,
            None if hides => Mode::Filter(EventFilter::default()),
            None => Mode::Read,
            Some(b"gzip" | b"x-gzip" | b"deflate") => Mode::Inflate(Box::new(Inflater::new())),
            Some(_) => Mode::Skip,
        };
        let claims_json =
            head.content_type.windows(4).any(|word| word.eq_ignore_ascii_case(b"json"));
        let framing = Framing::Unknown { claims_json };
        let claims_events = head.content_type.starts_with(b"text/event-stream");
        let may_have_frames = selection.usage == Some(UsageFormat::Bedrock);
        let body = Body { framing, reader: Reader::new(selection), may_have_frames };
        Self { mode, claims_events, body }
    }

    /// Reads the counts that the format has in the response's headers, whose values `header` finds.
    pub fn read_headers<'a>(&mut self, header: impl Fn(&str) -> Option<&'a [u8]>) {
        self.body.reader.read_headers(header);
    }

    /// Whether the output can differ from the input.
    pub fn may_edit(&self) -> bool {
        matches!(self.mode, Mode::Filter(_))
    }

    /// Whether the answer seems to be over, and its usage is still to come.
    pub fn awaits_usage(&self) -> bool {
        let is_json =
            matches!(self.body.framing, Framing::Json | Framing::Unknown { claims_json: true });
        !matches!(self.mode, Mode::Skip) && self.body.reader.awaits_usage(is_json)
    }

    /// Reads a chunk, and returns the bytes to forward, which may be none.
    pub fn scan(&mut self, chunk: Bytes) -> Bytes {
        let body = &mut self.body;
        match &mut self.mode {
            Mode::Skip => {}
            Mode::Read => body.feed(&chunk),
            Mode::Inflate(inflater) => inflater.feed(&chunk, |piece| body.feed(piece)),
            Mode::Filter(filter) => {
                let start = body.sniff(&chunk);
                if let Framing::Events(stream) = &mut body.framing {
                    return filter.scan(chunk, start, stream, &mut body.reader);
                }
                body.feed(&chunk[start..]);
            }
        }
        chunk
    }

    /// Returns the bytes that were held back, once the body has ended or broken off.
    pub fn flush(&mut self) -> Bytes {
        let Framing::Events(stream) = &mut self.body.framing else { return Bytes::new() };
        let last = stream.dispatch(&mut self.body.reader);
        match &mut self.mode {
            Mode::Filter(filter) => filter.flush(last),
            _ => Bytes::new(),
        }
    }

    /// Adds the body's content to the summary, whose `is_complete` must be set already.
    pub fn finish(mut self, summary: &mut ResponseSummary) {
        self.flush();
        self.body.finish(&self.mode, self.claims_events, summary);
    }

    /// The same for a body that may go on.
    pub fn peek(&self, summary: &mut ResponseSummary) {
        let mut body = self.body.clone();
        if let Framing::Events(stream) = &mut body.framing {
            stream.dispatch(&mut body.reader);
        }
        body.finish(&self.mode, self.claims_events, summary);
    }
}

impl Body {
    fn finish(mut self, mode: &Mode, claims_events: bool, summary: &mut ResponseSummary) {
        let is_cut = matches!(mode, Mode::Inflate(inflater) if !inflater.is_complete());
        let is_complete = summary.is_complete && !is_cut;
        match &self.framing {
            Framing::Json if is_complete => self.reader.end_json(),
            Framing::Json => self.reader.cut_json(),
            Framing::Frames(frames) if frames.is_broken() => self.reader.end_unreadable_event(),
            Framing::Unknown { .. } | Framing::Events(_) | Framing::Frames(_) => {}
        }
        let shows_text = match self.framing {
            Framing::Unknown { .. } => !matches!(mode, Mode::Skip),
            Framing::Json => false,
            Framing::Events(_) => claims_events,
            Framing::Frames(_) => true,
        };
        self.reader.finish(is_complete, shows_text, summary);
    }

    fn feed(&mut self, piece: &[u8]) {
        let mut rest = &piece[self.sniff(piece)..];
        match &mut self.framing {
            Framing::Unknown { .. } => {}
            Framing::Json => self.reader.feed(rest),
            Framing::Frames(frames) => frames.feed(rest, &mut self.reader),
            Framing::Events(stream) => {
                while !rest.is_empty() {
                    rest = &rest[stream.next(rest, &mut self.reader).1..];
                }
            }
        }
    }

    /// Detects the framing, and returns the length of any leading byte order mark and whitespace.
    fn sniff(&mut self, piece: &[u8]) -> usize {
        let Framing::Unknown { claims_json } = self.framing else { return 0 };
        let is_padding =
            |byte: &&u8| byte.is_ascii_whitespace() || "\u{feff}".as_bytes().contains(byte);
        let start = piece.iter().take_while(is_padding).count();
        self.framing = match piece.get(start) {
            None => return start,
            // A frame starts with its length in four bytes, which is below 32 MiB.
            Some(0 | 1) if self.may_have_frames => Framing::Frames(FrameStream::new()),
            Some(b'{' | b'[') => Framing::Json,
            Some(b'"' | b'-' | b'0'..=b'9' | b't' | b'f') if claims_json => Framing::Json,
            Some(_) => Framing::Events(EventStream::default()),
        };
        start
    }
}
