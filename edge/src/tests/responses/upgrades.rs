//! Upgrades to the protocols that a route lists.

use super::*;
use crate::tests::fixture::{read_to_end, status};

#[test]
fn only_listed_protocol_gets_a_tunnel() {
    let service = raw_upstream(|stream| {
        let head = read_head(stream);
        let mut body = vec![0; if head.contains("content-length: 2") { 2 } else { 0 }];
        stream.read_exact(&mut body).unwrap();
        if !head.contains("upgrade: ") {
            return stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n").unwrap();
        }
        assert!(head.contains("upgrade: SPDY/3.1\r\n"), "{head}");
        assert_eq!(head.contains("close"), !body.is_empty(), "{head}");
        let protocol = if head.contains("/other") { "h2c" } else { "SPDY/3.1" };
        write!(stream, "HTTP/1.1 101 \r\nupgrade: {protocol}\r\n\r\n").unwrap();
        let _ = stream.read_to_end(&mut body).and_then(|_| stream.write_all(&body));
    });
    let edge = TestEdge::with(service, |forward| Forward {
        upgrades: ["spdy/3.1".into()].into(),
        ..forward
    });
    for (path, offered, body, expected) in [
        ("/", "SPDY/3.1", "", 101),
        ("/", "h2c, SPDY/3.1", "{}", 101),
        ("/", "h2c, SPDY/3, websocket", "", 200),
        ("/other", "h2c, SPDY/3.1", "", 502),
        ("/denied", "SPDY/3.1", "", 429),
    ] {
        let mut stream = edge.connect();
        let lines = format!("upgrade: {offered}\r\ncontent-length: {}", body.len());
        let head = format!("POST {path} HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\n{lines}");
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
        assert_eq!(status(&read_head(&mut stream)), expected, "{path} {offered}");
        if expected == 101 {
            stream.write_all(b"\0raw").unwrap();
            stream.shutdown(std::net::Shutdown::Write).unwrap();
            assert_eq!(read_to_end(&mut stream), format!("{body}\0raw"));
        }
    }
}
