//! A raw HTTP/2 client.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use super::wire::*;
use crate::tests::fixture::Fixture;

/// A frame that has come.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: u32,
    pub(super) payload: Vec<u8>,
}

/// What happens next on a connection.
#[derive(Debug)]
pub(super) enum Event {
    Frame(Frame),
    /// The edge has ended it.
    Closed,
    /// The read timed out.
    Timeout,
}

pub(super) struct Peer {
    stream: TcpStream,
}

impl Frame {
    pub(super) fn is_ack(&self) -> bool {
        self.flags & ACK != 0
    }

    /// Whether the frame ends its stream.
    pub(super) fn is_last(&self) -> bool {
        [DATA, HEADERS].contains(&self.kind) && self.flags & END_STREAM != 0
    }

    /// The error code, if the frame ends a stream or the connection.
    pub(super) fn code(&self) -> Option<u32> {
        let code = match self.kind {
            RESET => self.payload.first_chunk(),
            GO_AWAY => self.payload[4..].first_chunk(),
            _ => None,
        };
        code.copied().map(u32::from_be_bytes)
    }
}

impl Peer {
    /// Connects without sending anything.
    pub(super) fn connect(fixture: &Fixture) -> Self {
        let stream = fixture.connect();
        stream.set_nodelay(true).unwrap();
        Self { stream }
    }

    /// Connects and exchanges settings.
    pub(super) fn handshake(fixture: &Fixture) -> Self {
        Self::with_settings(fixture, &[])
    }

    pub(super) fn with_settings(fixture: &Fixture, own: &[(u16, u32)]) -> Self {
        let mut this = Self::connect(fixture);
        this.send(&[PREFACE, &settings(own)].concat());
        let (mut sent_ack, mut got_ack) = (false, false);
        while !(sent_ack && got_ack) {
            match this.next() {
                Event::Frame(frame) if frame.kind == SETTINGS && frame.is_ack() => got_ack = true,
                Event::Frame(frame) if frame.kind == SETTINGS => {
                    this.send(&super::wire::frame(SETTINGS, ACK, 0, &[]));
                    sent_ack = true;
                }
                Event::Frame(_) => {}
                event => panic!("{event:?} instead of the edge's settings"),
            }
        }
        this
    }

    /// Ignores write errors; the next read shows why the connection closed.
    pub(super) fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    /// Sends from another thread: a client that never reads blocks the edge's writes, and so its
    /// reads.
    pub(super) fn send_in_background(&self, bytes: Vec<u8>) {
        let mut stream = self.stream.try_clone().unwrap();
        std::thread::spawn(move || stream.write_all(&bytes));
    }

    /// Sends without reading; returns whether the edge accepted everything.
    pub(super) fn try_send(&mut self, bytes: &[u8]) -> bool {
        self.stream.set_write_timeout(self.stream.read_timeout().unwrap()).unwrap();
        match self.stream.write_all(bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                panic!("it neither reads nor ends")
            }
            sent => sent.is_ok(),
        }
    }

    /// Sets the timeout for reading a frame.
    pub(super) fn set_timeout(&mut self, max: Duration) {
        self.stream.set_read_timeout(Some(max)).unwrap();
    }

    pub(super) fn next(&mut self) -> Event {
        let mut head = [0; 9];
        if let Err(event) = self.fill(&mut head) {
            return event;
        }
        let [first, second, third, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, first, second, third]) as usize];
        match self.fill(&mut payload) {
            Ok(()) => {
                Event::Frame(Frame { kind, flags, stream: u32::from_be_bytes(stream), payload })
            }
            Err(event) => event,
        }
    }

    /// Discards frames until the close and returns the GOAWAY code, if any.
    pub(super) fn goaway_code(&mut self) -> Option<u32> {
        let mut reason = None;
        loop {
            match self.next() {
                Event::Frame(frame) if frame.kind == GO_AWAY => reason = frame.code(),
                Event::Frame(_) => {}
                Event::Closed => return reason,
                Event::Timeout => panic!("the connection does not end"),
            }
        }
    }

    /// The body of the answer on a stream.
    pub(super) fn response_body(&mut self, stream: u32) -> String {
        let mut body = Vec::new();
        loop {
            match self.next() {
                Event::Frame(frame) if frame.stream == stream => {
                    let is_over = frame.is_last() || frame.kind == RESET;
                    if frame.kind == DATA {
                        body.extend_from_slice(&frame.payload);
                    }
                    if is_over {
                        return String::from_utf8_lossy(&body).into_owned();
                    }
                }
                Event::Frame(frame) => assert_ne!(frame.kind, GO_AWAY, "{frame:?}"),
                event => panic!("{event:?} instead of an answer"),
            }
        }
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Event> {
        self.stream.read_exact(bytes).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => Event::Timeout,
            _ => Event::Closed,
        })
    }
}
