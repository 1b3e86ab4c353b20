//! Tests protocol upgrades.

use std::io::{Read as _, Write as _};
use std::net::Shutdown;

use super::fixture::{Fixture, read_to_end, status};

fn upgrade_request(path: &str, protocol: &str) -> String {
    format!(
        "GET {path} HTTP/1.1\r\nhost: a\r\nconnection: Upgrade\r\nupgrade: {protocol}\r\n\
         sec-websocket-key: x\r\n\r\n"
    )
}

#[test]
fn websocket_relays_both_directions() {
    let fixture = Fixture::new();
    let mut stream = fixture.connect();
    stream.write_all(upgrade_request("/socket", "websocket").as_bytes()).unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"first") {
        let mut more = [0; 1_024];
        let read = stream.read(&mut more).unwrap();
        assert!(read > 0, "{}", String::from_utf8_lossy(&response));
        response.extend_from_slice(&more[..read]);
    }
    let head = String::from_utf8(response).unwrap();
    assert_eq!(status(&head), 101);
    assert!(head.contains("upgrade: websocket") && head.contains("sec-websocket-accept: x"));
    // No HTTP at all, and more than any buffer has.
    let payload = "\0\n\r\nGET ".repeat(50_000);
    let mut sender = stream.try_clone().unwrap();
    let sent = payload.clone();
    let sending = std::thread::spawn(move || {
        sender.write_all(sent.as_bytes()).unwrap();
        sender.shutdown(Shutdown::Write).unwrap();
    });
    assert!(
        read_to_end(&mut stream) == payload,
        "all of it comes back, also after one side has ended"
    );
    sending.join().unwrap();
}

/// CVE-2026-2833: bytes after an upgrade request are requests until the upstream accepts.
#[test]
fn tunnel_needs_upstream_acceptance() {
    let fixture = Fixture::new();
    for protocol in ["websocket", "foo", "h2c"] {
        let before = fixture.upstream.received().len();
        let request = upgrade_request("/plain", protocol);
        let tail = "GET /denied HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
        let response = fixture.send(format!("{request}{tail}").as_bytes());
        assert!(
            response.contains("HTTP/1.1 200") && response.contains("HTTP/1.1 429"),
            "{response}"
        );
        assert_eq!(fixture.upstream.received().len() - before, 1, "{protocol}");
    }
}
