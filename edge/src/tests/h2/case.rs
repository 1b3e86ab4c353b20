//! One rule of HTTP/2: what a client sends, and what may come back.

use super::peer::{Event, Frame, Peer};
use super::wire::*;
use crate::tests::fixture::Fixture;
use crate::{Protocol, Settings};

type Predicate = fn(&Frame) -> bool;

/// The expected reaction.
#[derive(Clone, Copy)]
pub(super) enum Expect {
    /// The next frame is such a one.
    Next(Predicate),
    /// The first frame of a kind is such a one.
    First(u8, Predicate),
    /// There is such a frame.
    Some(Predicate),
    /// There is such a frame, or the connection ends.
    SomeOrClosed(Predicate),
    /// A close, or a connection error with one of these codes.
    ConnectionError(&'static [u32]),
    /// Like `ConnectionError`, or an error of the stream alone.
    StreamError(&'static [u32]),
    /// The connection ends.
    Closed,
}

pub(super) const RESPONSE: Expect = Expect::First(HEADERS, |frame| frame.stream == 1);
pub(super) const SOME_DATA: Expect = Expect::First(DATA, |_| true);
pub(super) const ONE_BYTE: Expect = Expect::First(DATA, |frame| frame.payload.len() == 1);
pub(super) const PONG: Expect = Expect::First(PING, is_pong);
pub(super) const PONG_OR_CLOSED: Expect = Expect::SomeOrClosed(is_pong);
pub(super) const SETTINGS_ACK: Expect = Expect::First(SETTINGS, Frame::is_ack);
pub(super) const SERVER_PREFACE: Expect =
    Expect::Next(|frame| frame.kind == SETTINGS && !frame.is_ack());
pub(super) const RESPONSE_END: Expect =
    Expect::Some(|frame| frame.is_last() || frame.kind == RESET && frame.code() == Some(NO_ERROR));

fn is_pong(frame: &Frame) -> bool {
    frame.kind == PING && frame.is_ack() && frame.payload == PING_PAYLOAD
}

pub(super) struct Case {
    /// The h2spec ID: part, section, number.
    pub(super) section: &'static str,
    /// The rule under test.
    rule: &'static str,
    has_handshake: bool,
    sent: Vec<u8>,
    steps: Vec<(Vec<u8>, Expect)>,
}

/// Begins a case.
pub(super) fn case(section: &'static str, rule: &'static str) -> Case {
    Case { section, rule, has_handshake: true, sent: Vec::new(), steps: Vec::new() }
}

impl Case {
    /// Skips the initial handshake.
    pub(super) fn without_handshake(self) -> Self {
        Self { has_handshake: false, ..self }
    }

    pub(super) fn sends(mut self, bytes: impl AsRef<[u8]>) -> Self {
        self.sent.extend_from_slice(bytes.as_ref());
        self
    }

    /// Sets the expectation for everything sent since the last one.
    pub(super) fn expects(mut self, expected: Expect) -> Self {
        self.steps.push((std::mem::take(&mut self.sent), expected));
        self
    }

    /// Runs the case and describes the mismatch, if any.
    fn fault(&self, fixture: &Fixture) -> Option<String> {
        let mut peer =
            if self.has_handshake { Peer::handshake(fixture) } else { Peer::connect(fixture) };
        for (at, (sent, expected)) in self.steps.iter().enumerate() {
            peer.send(sent);
            let mut received = Vec::new();
            loop {
                let event = peer.next();
                let result = expected.check(&event);
                received.push(event);
                match result {
                    Some(true) => break,
                    Some(false) => {
                        let Self { section, rule, .. } = self;
                        return Some(format!("{section} ({rule}), step {at}: {received:?}"));
                    }
                    None => {}
                }
            }
        }
        None
    }
}

impl Expect {
    /// Whether the expectation is met; `None` while undecided.
    fn check(self, event: &Event) -> Option<bool> {
        let may_close =
            matches!(self, Self::SomeOrClosed(_) | Self::ConnectionError(_) | Self::StreamError(_))
                || matches!(self, Self::Closed);
        let frame = match event {
            Event::Frame(frame) => frame,
            Event::Closed => return Some(may_close),
            Event::Timeout => return Some(false),
        };
        let has = |codes: &[u32]| frame.code().is_some_and(|code| codes.contains(&code));
        match self {
            Self::Next(predicate) => Some(predicate(frame)),
            Self::First(kind, predicate) => (frame.kind == kind).then(|| predicate(frame)),
            Self::Some(predicate) | Self::SomeOrClosed(predicate) => {
                predicate(frame).then_some(true)
            }
            Self::ConnectionError(codes) => (frame.kind == GO_AWAY && has(codes)).then_some(true),
            Self::StreamError(codes) => has(codes).then_some(true),
            Self::Closed => None,
        }
    }
}

/// Reports every failing case, with HTTP/2 both negotiated and detected.
pub(super) fn run_all(cases: impl IntoIterator<Item = Case>) {
    let cases: Vec<_> = cases.into_iter().collect();
    for negotiated in [Some(Protocol::Http2), None] {
        let fixture = Fixture::with_protocol(negotiated, Settings::default());
        // Without negotiation, a wrong preface is served as HTTP/1.
        let applies = |case: &&Case| negotiated.is_some() || case.section != "http2/3.5/2";
        let faults = cases.iter().filter(applies).filter_map(|case| case.fault(&fixture));
        let faults: Vec<_> = faults.collect();
        assert!(faults.is_empty(), "{negotiated:?}: {}", faults.join("\n"));
    }
}
