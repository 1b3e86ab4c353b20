//! An upstream that echoes and records raw requests.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;

/// Heads that have arrived.
#[derive(Clone, Debug, Default)]
pub(super) struct EchoUpstream {
    received: Arc<Mutex<Vec<String>>>,
}

impl EchoUpstream {
    /// Listens until the test's process ends.
    pub(super) fn start() -> (Self, SocketAddr) {
        let this = Self::default();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = this.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let server = server.clone();
                std::thread::spawn(move || server.serve(&stream));
            }
        });
        (this, address)
    }

    pub(super) fn received(&self) -> Vec<String> {
        self.received.lock().clone()
    }

    fn serve(&self, stream: &TcpStream) {
        let mut reader = BufReader::new(stream);
        while let Some((head, body)) = request(&mut reader) {
            self.received.lock().push(head.clone());
            let echo = format!("{head}\n{body}");
            let has = |what: &str| head.contains(what);
            if has("/socket") {
                let own =
                    "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-accept: x\r\n";
                let response = format!("HTTP/1.1 101 Switching Protocols\r\n{own}\r\nfirst");
                let _ = (&*stream).write_all(response.as_bytes());
                // Whatever comes goes back.
                let _ = std::io::copy(&mut reader, &mut &*stream);
                return;
            }
            if has("/silent") {
                // Until the edge gives it up.
                let _ = std::io::copy(&mut reader, &mut std::io::sink());
                return;
            }
            let version = if has("/old") { "HTTP/1.0" } else { "HTTP/1.1" };
            let response = if has("/closes") {
                format!("{version} 200 OK\r\nconnection: close\r\n\r\n{echo}")
            } else if has("/framed-twice") {
                "HTTP/1.1 200 OK\r\ncontent-length: 2\r\ntransfer-encoding: chunked\r\n\r\nhi"
                    .to_owned()
            } else if has("/chunks") {
                let chunks = echo.as_bytes().chunks(7).map(|chunk| {
                    format!("{:x}\r\n{}\r\n", chunk.len(), String::from_utf8_lossy(chunk))
                });
                let chunks: String = chunks.collect();
                format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{chunks}0\r\n\r\n")
            } else {
                let length = echo.len();
                let own = "x-own: 1\r\nkeep-alive: timeout=5\r\n";
                format!("{version} 200 OK\r\ncontent-length: {length}\r\n{own}\r\n{echo}")
            };
            let ends = has("/closes") || has("/leaves");
            if (&*stream).write_all(response.as_bytes()).is_err() || ends {
                return;
            }
        }
    }
}

/// The next request: its head, and its body without chunks.
fn request(reader: &mut BufReader<&TcpStream>) -> Option<(String, String)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head).ok()? == 0 {
            return None;
        }
    }
    let header = |name: &str| {
        let value = head.lines().find_map(|line| line.strip_prefix(name));
        value.map(|value| value.trim().to_owned())
    };
    let mut body = Vec::new();
    if let Some(length) = header("content-length:") {
        reader.take(length.parse().unwrap()).read_to_end(&mut body).ok()?;
    } else if header("transfer-encoding:").is_some() {
        loop {
            let mut size = String::new();
            reader.read_line(&mut size).ok()?;
            let size = u64::from_str_radix(size.trim(), 16).ok()?;
            reader.take(size).read_to_end(&mut body).ok()?;
            reader.read_line(&mut String::new()).ok()?;
            if size == 0 {
                break;
            }
        }
    }
    Some((head, String::from_utf8_lossy(&body).into_owned()))
}
