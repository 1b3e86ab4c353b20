//! The server's side of an HTTP/2 connection, frame by frame, for closes that hyper cannot send.

use std::collections::HashMap;
use std::io::{BufReader, Read as _, Write as _};
use std::net::TcpStream;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;

const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const ACK: u8 = 1;

pub(super) const NO_ERROR: u32 = 0;
pub(super) const INTERNAL_ERROR: u32 = 2;
const REFUSED_STREAM: u32 = 7;

/// Every method returns `None` once the connection is closed.
pub(super) struct FrameServer<'a> {
    reader: BufReader<&'a TcpStream>,
    bodies: HashMap<u32, Vec<u8>>,
}

impl<'a> FrameServer<'a> {
    /// Reads the preface and sends the settings.
    pub(super) fn accept(stream: &'a TcpStream) -> Option<Self> {
        let mut server = Self { reader: BufReader::new(stream), bodies: HashMap::new() };
        server.reader.read_exact(&mut [0; 24]).ok()?;
        server.send(SETTINGS, 0, 0, &[])?;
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
                SETTINGS if flags == 0 => self.send(SETTINGS, ACK, 0, &[])?,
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
        self.send(HEADERS, END_STREAM | END_HEADERS, id, &[0x88])
    }

    pub(super) fn refuse(&self, id: u32) -> Option<()> {
        self.send(RST_STREAM, 0, id, &REFUSED_STREAM.to_be_bytes())
    }

    pub(super) fn go_away(&self, last_stream: u32, code: u32) -> Option<()> {
        self.send(GOAWAY, 0, 0, &[last_stream.to_be_bytes(), code.to_be_bytes()].concat())
    }

    fn send(&self, kind: u8, flags: u8, id: u32, payload: &[u8]) -> Option<()> {
        let length = (payload.len() as u32).to_be_bytes();
        let frame = [&length[1..], &[kind, flags], &id.to_be_bytes(), payload].concat();
        let mut stream = *self.reader.get_ref();
        stream.write_all(&frame).ok()
    }
}
