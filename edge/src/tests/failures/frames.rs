//! The server's side of an HTTP/2 connection, frame by frame, for closes that hyper cannot send.

use std::collections::HashMap;
use std::io::{BufReader, Read as _, Write as _};
use std::net::TcpStream;

use crate::tests::h2::wire::*;

/// Every method returns `None` once the connection is closed.
pub(super) struct FrameServer<'a> {
    reader: BufReader<&'a TcpStream>,
    bodies: HashMap<u32, Vec<u8>>,
}

impl<'a> FrameServer<'a> {
    /// Reads the preface and sends the settings.
    pub(super) fn accept(stream: &'a TcpStream) -> Option<Self> {
        let mut server = Self { reader: BufReader::new(stream), bodies: HashMap::new() };
        server.reader.read_exact(&mut [0; PREFACE.len()]).ok()?;
        server.send(&settings(&[]))?;
        Some(server)
    }

    /// The stream ID and body of the next complete request; IDs may come in any order.
    pub(super) fn next_request(&mut self) -> Option<(u32, Vec<u8>)> {
        loop {
            let mut head = [0; 9];
            self.reader.read_exact(&mut head).ok()?;
            let [first, second, third, kind, flags, id @ ..] = head;
            let mut payload = vec![0; u32::from_be_bytes([0, first, second, third]) as usize];
            self.reader.read_exact(&mut payload).ok()?;
            let id = u32::from_be_bytes(id);
            match kind {
                SETTINGS if flags == 0 => self.send(&frame(SETTINGS, ACK, 0, &[]))?,
                DATA => self.bodies.entry(id).or_default().extend(payload),
                _ => {}
            }
            if [DATA, HEADERS].contains(&kind) && flags & END_STREAM != 0 {
                return Some((id, self.bodies.remove(&id).unwrap_or_default()));
            }
        }
    }

    /// Sends `:status: 200`, and nothing more.
    pub(super) fn respond(&self, id: u32) -> Option<()> {
        self.send(&headers(id, END_BOTH, &[0x88]))
    }

    pub(super) fn refuse(&self, id: u32) -> Option<()> {
        self.send(&reset(id, REFUSED_STREAM))
    }

    pub(super) fn go_away(&self, last_stream: u32, code: u32) -> Option<()> {
        self.send(&frame(GO_AWAY, 0, 0, &[last_stream.to_be_bytes(), code.to_be_bytes()].concat()))
    }

    fn send(&self, frame: &[u8]) -> Option<()> {
        let mut stream = *self.reader.get_ref();
        stream.write_all(frame).ok()
    }
}
